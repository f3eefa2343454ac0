//! Crate `pontoon`: the embedded store, and clients of a running cluster.

use std::error::Error;
use std::fmt::Debug;
use std::ops::Deref;
use std::time::Duration;

use base::TimeStamp;
use bytes::Bytes;
use client::Link;
use net::Dialer;
use pontoon::blocking::{self, Store, Transaction};
use pontoon::remote::http::{self, Answer, HttpFailure};
use pontoon::remote::{self, GrpcLink, Placement, RegionInfo};
use pontoon::{
    ApiVersion, ClientError, Config, Db, Embedded, LocalLink, OpenOptions, Pair, StartError,
};
use proto::{metapb, pdpb};
use serde_json::Value;

use crate::released::{is, later};

type Work = fn(&mut Transaction<'_>) -> Result<(), ClientError>;

fn traits()
where
    OpenOptions: Clone + Debug + Send + Sync,
    Embedded: Deref<Target = Db<LocalLink>> + Send + Sync,
    LocalLink: Clone + Link + Send + Sync,
    Store: Send + Sync,
    Transaction<'static>: Send + Sync,
    GrpcLink: Debug + Link + Send + Sync,
    RegionInfo: Clone + Debug + PartialEq + Send + Sync,
    Placement: Debug + Send + Sync,
    Answer: Clone + Debug + Send + Sync,
    HttpFailure: Error + Send + Sync,
{
}

fn region_info_fields(it: RegionInfo) {
    let RegionInfo { region, leader } = it;
    is::<metapb::Region>(region);
    is::<Option<metapb::Peer>>(leader);
}

fn answer_fields(it: Answer) {
    let Answer { status, location, body } = it;
    is::<u16>(status);
    is::<Option<String>>(location);
    is::<Value>(body);
}

fn http_failure_variants(it: HttpFailure) {
    match it {
        HttpFailure::Unreachable { address, cause } => is::<(String, String)>((address, cause)),
        HttpFailure::Lost { address, cause } => is::<(String, String)>((address, cause)),
    }
}

fn pontoon_calls() {
    let _ = |dir: &str| later::<Result<Embedded, StartError>>(pontoon::open(dir));
    let _ = || later::<Result<Embedded, StartError>>(pontoon::memory());
}

fn open_options_calls() {
    let _ = |dir: &str| is::<OpenOptions>(OpenOptions::new(dir));
    let _ =
        |it: OpenOptions, api_version: ApiVersion| is::<OpenOptions>(it.api_version(api_version));
    let _ = |it: OpenOptions, mib: u32| is::<OpenOptions>(it.block_cache_mib(mib));
    let _ = |it: OpenOptions, config: Config| is::<OpenOptions>(it.config(config));
    let _ = |it: OpenOptions| later::<Result<Embedded, StartError>>(it.open());
}

fn embedded_calls() {
    let _ = |it: &Embedded| is::<Db<LocalLink>>(it.db());
    let _ = |it: &Embedded| later::<String>(it.failed());
    let _ = |it: Embedded| later::<()>(it.close());
}

fn blocking_calls() {
    let _ = |dir: &str| is::<Result<Store, StartError>>(blocking::open(dir));
    let _ = || is::<Result<Store, StartError>>(blocking::memory());
}

fn store_calls() {
    let _ = |options: OpenOptions| is::<Result<Store, StartError>>(Store::open(options));
    let _ = |it: &Store, key: &[u8]| is::<Result<Option<Bytes>, ClientError>>(it.get(key));
    let _ = |it: &Store, start: &[u8], end: &[u8], limit: usize| {
        is::<Result<Vec<Pair>, ClientError>>(it.scan(start, end, limit))
    };
    let _ =
        |it: &Store, work: Work| is::<Result<Option<TimeStamp>, ClientError>>(it.transaction(work));
    let _ = |it: &Store, future: std::future::Ready<u8>| is::<u8>(it.wait(future));
    let _ = |it: &Store| is::<Db<LocalLink>>(it.db());
    let _ = |it: Store| is::<()>(it.close());
}

fn transaction_calls() {
    let _ = |it: &mut Transaction<'_>, key: &[u8]| {
        is::<Result<Option<Bytes>, ClientError>>(it.get(key))
    };
    let _ = |it: &Transaction<'_>, start: &[u8], end: &[u8], limit: usize| {
        is::<Result<Vec<Pair>, ClientError>>(it.scan(start, end, limit))
    };
    let _ = |it: &mut Transaction<'_>, key: &[u8], value: Vec<u8>| {
        is::<Result<(), ClientError>>(it.put(key, value))
    };
    let _ = |it: &mut Transaction<'_>, key: &[u8]| is::<Result<(), ClientError>>(it.delete(key));
}

fn remote_calls() {
    let _ = |addresses: &str, version: ApiVersion, connections: usize| {
        later::<Result<Db<GrpcLink>, ClientError>>(remote::connect(addresses, version, connections))
    };
    let _ = |addresses: &str, connections: usize| {
        later::<Result<GrpcLink, ClientError>>(remote::link(addresses, connections))
    };
    let _ = |dialer: &Dialer, addresses: &str, connections: usize| {
        later::<Result<GrpcLink, ClientError>>(remote::link_over(dialer, addresses, connections))
    };
    let _ = |link: GrpcLink, api_version: ApiVersion| {
        is::<Db<GrpcLink>>(remote::client(link, api_version))
    };
}

fn grpc_link_calls() {
    let _ = |it: &GrpcLink| later::<Option<ApiVersion>>(it.api_version());
    let _ = |it: &GrpcLink| is::<&Placement>(it.placement());
}

fn placement_calls() {
    let _ =
        |addresses: &str| later::<Result<Placement, ClientError>>(Placement::connect(addresses));
    let _ = |dialer: &Dialer, addresses: &str| {
        later::<Result<Placement, ClientError>>(Placement::connect_over(dialer, addresses))
    };
    let _ = |it: &Placement| is::<u64>(it.cluster_id());
    let _ = |it: &Placement| later::<Result<pdpb::GetMembersResponse, ClientError>>(it.members());
    let _ = |it: &Placement, key: &[u8]| {
        later::<Result<RegionInfo, ClientError>>(it.region_holding(key))
    };
    let _ = |it: &Placement, start: &[u8], limit: usize| {
        later::<Result<Vec<RegionInfo>, ClientError>>(it.regions(start, limit))
    };
    let _ = |it: &Placement, id: u64| later::<Result<metapb::Store, ClientError>>(it.store(id));
    let _ = |it: &Placement| later::<Result<Vec<metapb::Store>, ClientError>>(it.stores());
    let _ = |it: &Placement, keys: &[Bytes]| later::<Result<usize, ClientError>>(it.split(keys));
    let _ = |it: &Placement, service: &str, ts: TimeStamp, seconds: i64| {
        later::<Result<TimeStamp, ClientError>>(it.keep_versions(service, ts, seconds))
    };
}

fn http_calls() {
    let _ = |address: &str, method: &str, path: &str, body: Option<&Value>, timeout: Duration| {
        later::<Result<Answer, HttpFailure>>(http::request(address, method, path, body, timeout))
    };
    let _ = |dialer: &Dialer,
             address: &str,
             method: &str,
             path: &str,
             body: Option<&Value>,
             timeout: Duration| {
        later::<Result<Answer, HttpFailure>>(http::request_over(
            dialer, address, method, path, body, timeout,
        ))
    };
}

const _: Duration = remote::CALL_TIMEOUT;
