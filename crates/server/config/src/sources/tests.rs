//! Files of TiKV and PD, and files with slips.

use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::*;

fn read(text: &str) -> Setup {
    Setup::from_text(text).unwrap_or_else(|error| panic!("{text}: {error}"))
}

fn ignored(setup: &Setup) -> Vec<String> {
    setup.ignored().iter().map(ToString::to_string).collect()
}

#[test]
fn the_keys_of_tikv_set_their_equivalents() {
    let tikv = read(
        "memory-usage-limit = '1.5GiB'\nlog = { level = 'Warning', format = 'json' }\n\
         [server]\naddr = '127.0.0.1:20160'\nadvertise-addr = 'db-1:20160'\n\
         grpc-concurrent-stream = 77\nend-point-slow-log-threshold = '2s'\n\
         labels = 'zone=a, rack=1'\n\
         [storage]\ndata-dir = '/data/tikv'\nreserve-space = '5GB'\n\
         block-cache.capacity = '0.5GB'\n[pd]\nendpoints = ['http://pd-1:2379', 'pd-2:2379']\n\
         [raftstore]\nraft-base-tick-interval = '1s'\nraft-election-timeout-ticks = 20\n\
         raft-heartbeat-ticks = '4'\nraft-log-gc-count-limit = 73728\n\
         raft-log-gc-size-limit = '72MB'\nregion-max-size = '144MB'\nregion-split-size = '96MB'\n\
         [rocksdb]\nmax-background-jobs = 9\ndefaultcf.write-buffer-size = '128MB'\n\
         [resolved-ts]\nadvance-ts-interval = '1s'\n[gc]\nratio-threshold = -1.0\n[raftdb]",
    );
    let own = read(
        "data-dir = '/data/tikv'\nlisten = '127.0.0.1:20160'\nadvertise = 'db-1:20160'\n\
         join = ['pd-1:2379', 'pd-2:2379']\nmemory-limit = '1536MiB'\nslow-log-threshold = '2s'\n\
         [server]\nstreams-max = 77\nlabels = { zone = 'a', rack = '1' }\n\
         [storage]\nreserve-mib = 5120\nblock-cache-mib = 512\nbackground-jobs = 9\n\
         write-buffer-mib = 128\n[raft]\ntick-ms = 1000\nelection-ticks = 20\n\
         heartbeat-ticks = 4\nlog-entries-max = 73728\nlog-mib-max = 72\n\
         safe-ts-interval = '1s'\n\
         [coprocessor]\nregion-max-size = '144MiB'\nregion-split-size = '96MiB'",
    );
    assert_eq!(tikv.config, own.config);
    assert_eq!(tikv.config.raft.safe_ts_interval.0, Duration::from_secs(1));
    assert_eq!((ignored(&tikv), ignored(&own)), (vec![], vec![]));
    assert_eq!((tikv.log_level(), tikv.logs_json()), (Some("warn"), true));
    assert_eq!(tikv.gc_ratio, Some(-1.0));
}

#[test]
fn the_keys_of_pd_set_the_node_and_the_cluster() {
    let pd = read(
        "client-urls = 'http://localhost:2479'\nadvertise-client-urls = 'http://pd-1:2479'\n\
         join = 'http://user:password@pd-2:2479, pd-3:2479'\n[labels]\nzone = 'a'\n\
         [schedule]\nmax-store-down-time = '1h'\nlow-space-ratio = 0.9\n\
         [replication]\nmax-replicas = 5\nlocation-labels = ['zone', 'rack']\n\
         [keyspace]\npre-alloc = ['a', 'b']\n[replication-mode]\nreplication-mode = 'majority'",
    );
    assert_eq!(ignored(&pd), Vec::<String>::new());
    assert_eq!(pd.config.listen.to_string(), "127.0.0.1:2479");
    assert_eq!(pd.config.advertise.as_deref(), Some("pd-1:2479"));
    assert_eq!(pd.config.join, ["pd-2:2479", "pd-3:2479"]);
    assert_eq!(pd.config.server.labels["zone"], "a");
    assert_eq!(pd.cluster.keyspaces, ["a", "b"]);
    let settings = [
        ("schedule.max-store-down-time", "1h"),
        ("schedule.low-space-ratio", "0.9"),
        ("replication.location-labels", "zone,rack"),
        ("replication.max-replicas", "5"),
    ];
    assert_eq!(pd.cluster_settings(), settings);
}

#[test]
fn values_that_leave_the_choice_to_the_program_are_the_defaults() {
    let setup = read(
        "data-dir = ''\njoin = ''\nadvertise = ''\nadvertise-client-urls = ''\n\
         memory-usage-limit = '0B'\n[server]\nadvertise-addr = ''\nlabels = ''\n[pd]\n\
         endpoints = []\n[storage]\ndata-dir = './'\nblock-cache.capacity = '0B'\n\
         [replication]\nlocation-labels = []\nisolation-level = ''",
    );
    assert_eq!((&setup.config, ignored(&setup)), (&Config::default(), vec![]));
}

#[test]
fn a_key_that_is_not_obeyed_is_named_with_the_reason() {
    for (text, told) in [
        ("data-dir = 'a'\nstorage.data-dir = 'b'", "storage.data-dir is ignored: data-dir is set"),
        ("client-urls = '127.0.0.1:1'\nserver.addr = '127.0.0.1:2'", "client-urls is set too"),
        ("raftstore.raft-heartbeat-ticks = 5", "1 to a fifth of raft.election-ticks"),
        ("raft-engine.dir = '/fast'", "all files of a node lie in data-dir"),
        ("memory_limit = '1GiB'", "did you mean memory-limit, above the first section?"),
        ("[cdc]\nlisten = '127.0.0.1:1'", "did you mean listen, above"),
        ("[raft]\ntikc-ms = 70", "did you mean tick-ms in [raft]?"),
        ("[raftstore]\ntick-ms = 70", "did you mean tick-ms in [raft]?"),
        ("[Storage]\nreserve-mib = 1", "did you mean reserve-mib in [storage]?"),
        ("[log]\nlevle = 'debug'", "did you mean level in [log]?"),
        ("leader-schedule-limit = 1", "did you mean leader-schedule-limit in [schedule]?"),
        ("ca-path = ''", "did you mean ca-path in [security]?"),
    ] {
        let lines = ignored(&read(text));
        assert!(matches!(&lines[..], [line] if line.contains(told)), "{text}: {lines:?}");
    }
    let both = read("data-dir = 'a'\nstorage.data-dir = 'b'\nraftstore.raft-heartbeat-ticks = 5");
    assert_eq!(both.config, Config { data_dir: "a".into(), ..Config::default() });
    let foreign = read(
        "[raftdb]\nmax-background-jobs = 4\n[rocksdb.writecf]\nwrite-buffer-size = 1\n\
         [dashboard]\ntidb-cert-path = 'x'\n[server]\ngrpc-keepalive-timeout = '3s'\n\
         [pd-server]\nmetric-storage = 'x'",
    );
    let keys =
        "dashboard pd-server.metric-storage raftdb rocksdb.writecf server.grpc-keepalive-timeout";
    let plain: Vec<_> = keys.split(' ').map(|key| format!("{key} is ignored")).collect();
    assert_eq!(ignored(&foreign), plain);
}

#[test]
fn a_stray_key_that_protects_data_or_decides_their_place_is_an_error() {
    for (text, hint) in [
        ("ca-path = 'a'", "ca-path is no setting: did you mean ca-path in [security]?"),
        ("[pessimistic-txn]\nkey-path = 'a'", "key-path in [security]"),
        ("[server.labels]\nzone = 'a'\ncert-path = 'a'", "cert-path in [security]"),
        ("[Security]\nca-path = 'a'", "ca-path in [security]"),
        ("[secuirty]\nenable = true", "[security]"),
        ("[security]\nca_path = 'a'", "ca-path in [security]"),
        ("\"security.ca-path\" = 'a'", "ca-path in [security]"),
        ("[tls]\ncert = 'a'", "cert-path in [security]"),
        ("cluster-ssl-ca = 'a'", "[security]"),
        ("[rocksdb]\ndata-encryption-method = 'aes256-ctr'", "[security.encryption]"),
        ("data_dir = 'd'", "data-dir, above the first section"),
        ("DataDir = 'd'", "data-dir, above"),
        ("[server]\ndata-dir = 'd'", "data-dir, above"),
        ("[storage]\npath = 'd'", "data-dir, above"),
        ("[security]\njoin = ['a:1']", "join, above"),
        ("[pd]\nendpoint = 'a:1'", "endpoints in [pd]"),
        ("[gc]\nlifetime = 'never'", "life-time in [gc]"),
        ("gc-life-time = 'never'", "life-time in [gc]"),
        ("api-version = 2", "api-version in [storage]"),
        ("[placement]\nmax-replicas = 5", "max-replicas in [replication]"),
        ("[server]\nlabel = { zone = 'a' }", "labels in [server]"),
        ("[storage.labels]\nzone = 'a'", "labels in [server]"),
        ("join = 'https://a:1'", "join asks for TLS"),
        ("[server]\naddr = 'nowhere'", "server.addr: HOST:PORT"),
        ("memory-usage-limit = 'much'", "memory-usage-limit: "),
        ("[replication]\nmax-replicas = 0", "max-replicas"),
        ("[replication]\nisolation-level = 'zone'", "none of the location-labels"),
        ("[replication-mode]\nreplication-mode = 'dr-auto-sync'", "only \"majority\""),
    ] {
        let error = Setup::from_text(text).expect_err(text);
        assert!(error.contains(hint) && !error.contains('\n'), "{text}: {error}");
    }
}

fn folder_with_data() -> tempfile::TempDir {
    let folder = tempfile::tempdir().expect("a folder can be made");
    std::fs::create_dir(folder.path().join("engine")).expect("a folder can be made");
    folder
}

#[test]
fn only_the_first_member_of_an_initial_cluster_founds_it() {
    let members = "initial-cluster = 'a=http://a:2380,b=http://b:2380'";
    let settled = |text: &str, data_dir: &Path| {
        let mut setup = read(text);
        setup.config.data_dir = data_dir.to_owned();
        setup.settled().map(|config| config.join).map_err(|error| error.to_string())
    };
    let (new, old) = (PathBuf::from("/does/not/exist"), folder_with_data());
    assert_eq!(settled(&format!("name = 'a'\n{members}"), &new), Ok(vec![]));
    assert_eq!(settled("initial-cluster = 'pd=http://127.0.0.1:2380'", &new), Ok(vec![]));
    for text in [&format!("name = 'b'\n{members}"), "initial-cluster-state = 'existing'"] {
        assert!(settled(text, &new).expect_err(text).contains("in join"));
        assert_eq!(settled(&format!("join = 'a:1'\n{text}"), &new), Ok(vec!["a:1".to_owned()]));
        assert_eq!(settled(text, old.path()), Ok(vec![]));
    }
}

#[test]
fn a_node_that_is_its_own_pd_founds_the_cluster() {
    let mut setup = read("pd.endpoints = ['127.0.0.1:2379']");
    assert_eq!(setup.settled().expect("valid").join, Vec::<String>::new());
    setup.config.listen.set_port(20_160);
    assert_eq!(setup.settled().expect("valid").join, ["127.0.0.1:2379"]);
    setup.forget_foreign_addresses();
    assert_eq!(setup.settled().expect("valid").join, Vec::<String>::new());
}

#[test]
fn data_that_an_earlier_release_kept_elsewhere_are_not_left_behind() {
    let earlier = folder_with_data();
    let mut setup = read("storage.data-dir = '/does/not/exist'");
    let error = setup.check_no_data_left_behind(earlier.path()).expect_err("data are there");
    assert!(error.to_string().contains("move them here"), "{error}");
    setup.config.data_dir = "/by/flag".into();
    setup.check_no_data_left_behind(earlier.path()).expect("the user has chosen");
}
