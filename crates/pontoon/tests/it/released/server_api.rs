//! Crate `server`: a node, its configuration and its errors.

use std::collections::BTreeMap;
use std::error::Error;
use std::fmt::{Debug, Display};
use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::time::Duration;

use base::{ClusterId, StoreId};
use net::{CertificateError, CertificateFiles};
use pontoon::{Config, StartError};
use server::config::{
    ByteSize, CoprocessorConfig, GcConfig, LoadConfig, PlacementConfig, RaftConfig,
    RaftstoreConfig, ServerConfig, StorageConfig,
};
use server::{
    ApiVersionName, Calls, ConfigError, FolderError, GcLifeTime, Interval, JoinError, LinkError,
    MemoryLimit, Node, SecurityConfig, SetLogLevel, let_log_level_change,
};
use tonic::transport::Endpoint;

use crate::released::{is, later};

fn traits()
where
    Config: Clone + Debug + Eq + Default + Send + Sync,
    StorageConfig: Clone + Debug + Eq + Default + Send + Sync,
    ApiVersionName: Copy + Debug + Eq + FromStr + Send + Sync,
    RaftConfig: Clone + Debug + Eq + Default + Send + Sync,
    PlacementConfig: Clone + Debug + Eq + Default + Send + Sync,
    GcConfig: Clone + Debug + Eq + Default + Send + Sync,
    ServerConfig: Clone + Debug + Eq + Default + Send + Sync,
    ConfigError: Error + Send + Sync,
    GcLifeTime: Copy + Debug + Eq + FromStr + Display + Send + Sync,
    MemoryLimit: Copy + Debug + Eq + FromStr + Display + Send + Sync,
    SecurityConfig: Clone + Debug + Default + Eq + Send + Sync,
    CoprocessorConfig: Clone + Debug + Default + Eq + Send + Sync,
    RaftstoreConfig: Clone + Debug + Eq + Default + Send + Sync,
    LoadConfig: Clone + Debug + Eq + Default + Send + Sync,
    ByteSize: Copy + Debug + Ord + FromStr + Display + Send + Sync,
    Interval: Copy + Debug + Ord + FromStr + Display + Send + Sync,
    FolderError: Error + Send + Sync,
    Node: Send + Sync,
    StartError: Error + Send + Sync,
    JoinError: Error + Send + Sync,
    Calls: Clone + Send + Sync,
    LinkError: Error + Send + Sync,
    CertificateFiles: Clone + Debug + Eq + Send + Sync,
    CertificateError: Error + Send + Sync,
{
}

fn config_fields(it: Config) {
    let Config {
        data_dir,
        listen,
        advertise,
        join,
        join_timeout_s,
        memory_limit,
        slow_log_threshold,
        storage,
        raft,
        coprocessor,
        raftstore,
        split,
        placement,
        gc,
        server,
        security,
    } = it;
    is::<PathBuf>(data_dir);
    is::<SocketAddr>(listen);
    is::<Option<String>>(advertise);
    is::<Vec<String>>(join);
    is::<u32>(join_timeout_s);
    is::<MemoryLimit>(memory_limit);
    is::<Interval>(slow_log_threshold);
    is::<StorageConfig>(storage);
    is::<RaftConfig>(raft);
    is::<CoprocessorConfig>(coprocessor);
    is::<RaftstoreConfig>(raftstore);
    is::<LoadConfig>(split);
    is::<PlacementConfig>(placement);
    is::<GcConfig>(gc);
    is::<ServerConfig>(server);
    is::<SecurityConfig>(security);
}

fn storage_config_fields(it: StorageConfig) {
    let StorageConfig {
        api_version,
        block_cache_mib,
        write_buffer_mib,
        background_jobs,
        reserve_mib,
    } = it;
    is::<ApiVersionName>(api_version);
    is::<u32>(block_cache_mib);
    is::<u32>(write_buffer_mib);
    is::<u32>(background_jobs);
    is::<u32>(reserve_mib);
}

fn api_version_name_variants(it: ApiVersionName) {
    match it {
        ApiVersionName::V1 | ApiVersionName::V1Ttl | ApiVersionName::V2 => {}
    }
}

fn raft_config_fields(it: RaftConfig) {
    let RaftConfig {
        tick_ms,
        election_ticks,
        heartbeat_ticks,
        log_entries_max,
        log_mib_max,
        log_store_mib_max,
        safe_ts_interval,
    } = it;
    is::<u32>(tick_ms);
    is::<u32>(election_ticks);
    is::<u32>(heartbeat_ticks);
    is::<u64>(log_entries_max);
    is::<u64>(log_mib_max);
    is::<u64>(log_store_mib_max);
    is::<Interval>(safe_ts_interval);
}

fn placement_config_fields(it: PlacementConfig) {
    let PlacementConfig { max_store_down_s } = it;
    is::<u32>(max_store_down_s);
}

fn gc_config_fields(it: GcConfig) {
    let GcConfig { poll_interval, life_time } = it;
    is::<Interval>(poll_interval);
    is::<Option<GcLifeTime>>(life_time);
}

fn server_config_fields(it: ServerConfig) {
    let ServerConfig { connections_max, streams_max, grpc_keepalive_time, labels } = it;
    is::<usize>(connections_max);
    is::<u32>(streams_max);
    is::<Interval>(grpc_keepalive_time);
    is::<BTreeMap<String, String>>(labels);
}

fn config_error_variants(it: ConfigError) {
    match it {
        ConfigError::Read { path, cause } => is::<(PathBuf, io::Error)>((path, cause)),
        ConfigError::Parse { path, cause } => is::<(PathBuf, String)>((path, cause)),
        ConfigError::Range { key, value, rule } => {
            is::<(&'static str, String, &'static str)>((key, value, rule))
        }
    }
}

fn gc_life_time_variants(it: GcLifeTime) {
    match it {
        GcLifeTime::Never => {}

        GcLifeTime::After(it) => is::<Interval>(it),
    }
}

fn memory_limit_variants(it: MemoryLimit) {
    match it {
        MemoryLimit::Size(it) => is::<ByteSize>(it),
        MemoryLimit::Percent(it) => is::<u8>(it),
    }
}

fn security_config_fields(it: SecurityConfig) {
    let SecurityConfig {
        ca_path,
        cert_path,
        key_path,
        cert_allowed_cn,
        cert_allowed_san,
        redact_info_log,
        ..
    } = it;
    is::<PathBuf>(ca_path);
    is::<PathBuf>(cert_path);
    is::<PathBuf>(key_path);
    is::<Vec<String>>(cert_allowed_cn);
    is::<Vec<String>>(cert_allowed_san);
    is::<_>(redact_info_log);
}

fn coprocessor_config_fields(it: CoprocessorConfig) {
    let CoprocessorConfig {
        region_max_size,
        region_split_size,
        region_max_keys,
        region_split_keys,
        batch_split_limit,
    } = it;
    is::<Option<ByteSize>>(region_max_size);
    is::<Option<ByteSize>>(region_split_size);
    is::<Option<u64>>(region_max_keys);
    is::<Option<u64>>(region_split_keys);
    is::<Option<u32>>(batch_split_limit);
}

fn raftstore_config_fields(it: RaftstoreConfig) {
    let RaftstoreConfig { split_region_check_tick_interval, hibernate_regions } = it;
    is::<Interval>(split_region_check_tick_interval);
    is::<bool>(hibernate_regions);
}

fn load_config_fields(it: LoadConfig) {
    let LoadConfig { qps_threshold, byte_threshold } = it;
    is::<u64>(qps_threshold);
    is::<ByteSize>(byte_threshold);
}

fn byte_size_fields(ByteSize(inner): ByteSize) {
    is::<u64>(inner);
}

fn interval_fields(Interval(inner): Interval) {
    is::<Duration>(inner);
}

fn folder_error_variants(it: FolderError) {
    match it {
        FolderError::Io { path, cause } => is::<(PathBuf, io::Error)>((path, cause)),
        FolderError::Locked(it) => is::<PathBuf>(it),
        FolderError::Foreign(it) => is::<PathBuf>(it),
        FolderError::Newer { path, found } => is::<(PathBuf, u32)>((path, found)),
        FolderError::Marker { path, text } => is::<(PathBuf, String)>((path, text)),
    }
}

fn start_error_variants(it: StartError) {
    match it {
        StartError::Shared | StartError::Stopped => {}

        StartError::Config(it) => is::<ConfigError>(it),
        StartError::Listen { address, cause } => is::<(SocketAddr, io::Error)>((address, cause)),
        StartError::Certificates(it) => is::<CertificateError>(it),
        StartError::Folder(it) => is::<FolderError>(it),
        StartError::Engine(it) => is::<_>(it),
        StartError::Log(it) => is::<_>(it),
        StartError::Identity(it) => is::<_>(it),
        StartError::ApiVersion { found, asked } => {
            is::<(&'static str, &'static str)>((found, asked))
        }
        StartError::UnknownApiVersion(it) => is::<i32>(it),
        StartError::Recover(it) => is::<_>(it),
        StartError::Snapshots(it) => is::<_>(it),
        StartError::Threads(it) => is::<io::Error>(it),
        StartError::Bootstrap(it) => is::<String>(it),
        StartError::Placement(it) => is::<LinkError>(it),
        StartError::Join(it) => is::<JoinError>(it),
    }
}

fn join_error_variants(it: JoinError) {
    match it {
        JoinError::Itself(it) => is::<String>(it),
        JoinError::Nobody { targets, seconds, last } => {
            is::<(String, u64, String)>((targets, seconds, last))
        }
        JoinError::ApiVersion { target, found, asked } => {
            is::<(String, String, &'static str)>((target, found, asked))
        }
        JoinError::Address { address, store } => is::<(String, u64)>((address, store)),
        JoinError::OtherCluster { store, ours, target, theirs } => {
            is::<(StoreId, ClusterId, String, ClusterId)>((store, ours, target, theirs))
        }
        JoinError::Refused { target, cause } => is::<(String, _)>((target, cause)),
    }
}

fn link_error_variants(it: LinkError) {
    match it {
        LinkError::Refused(it) => is::<_>(it),
        LinkError::Unavailable { call, last } => is::<(&'static str, String)>((call, last)),
        LinkError::Region(it) => is::<_>(it),
        LinkError::Engine(it) => is::<_>(it),
    }
}

fn certificate_files_fields(it: CertificateFiles) {
    let CertificateFiles { ca, own } = it;
    is::<PathBuf>(ca);
    is::<Option<(PathBuf, PathBuf)>>(own);
}

fn certificate_error_variants(it: CertificateError) {
    match it {
        CertificateError::File { path, cause } => is::<(PathBuf, io::Error)>((path, cause)),
        CertificateError::Unusable { path, why } => is::<(PathBuf, String)>((path, why)),
    }
}

fn config_calls() {
    let _ = |it: &Config| is::<Result<(), ConfigError>>(it.check());
    let _ = |path: &Path| is::<Result<(Config, Vec<String>), ConfigError>>(Config::from_file(path));
}

fn api_version_name_calls() {
    let _ = |it: ApiVersionName| is::<_>(it.version());
}

fn security_config_calls() {
    let _ = |it: &SecurityConfig| is::<Option<CertificateFiles>>(it.files());
}

fn node_calls() {
    let _ = |config: Config| later::<Result<Node, StartError>>(Node::open(config));
    let _ = |config: Config, in_memory: bool| {
        later::<Result<Node, StartError>>(Node::embed(config, in_memory))
    };
    let _ = |it: &Node| is::<Calls>(it.calls());
    let _ = |it: &Node| is::<SocketAddr>(it.address());
    let _ = |it: &Node| is::<StoreId>(it.store_id());
    let _ = |it: &Node| is::<ClusterId>(it.cluster_id());
    let _ = |it: &Node| later::<String>(it.failed());
    let _ = |it: Node| later::<()>(it.stop());
    let _ = |it: Node| later::<()>(it.halt());
}

fn calls_calls() {
    let _ = |it: &Calls| is::<ClusterId>(it.cluster_id());
    let _ = |it: &Calls| is::<StoreId>(it.store_id());
    let _ = |it: &Calls| is::<&_>(it.tikv());
    let _ = |it: &Calls| is::<&_>(it.pd());
}

fn free_calls() {
    let _ = |set: SetLogLevel| is::<()>(let_log_level_change(set));
}

const _: fn(Endpoint) -> Endpoint = server::http2::outbound;
