//! Asks nodes over HTTP for their identity: the store id and the API version. Refuses addresses
//! that belong to different clusters.

use std::time::Duration;

use net::{Dialer, host_and_port};
use proto::metapb;
use serde_json::Value;
use tokio::task::JoinSet;

use super::http::{self, Answer, HttpFailure};
use super::placement::Placement;
use crate::{ApiVersion, ClientError};

/// Timeout for a page about a node. The node serves the page from memory.
const PAGE_TIMEOUT: Duration = Duration::from_secs(2);

/// Once a node has told its cluster, the other nodes have so long to tell theirs.
const STRAGGLER_WAIT: Duration = Duration::from_secs(1);

/// Gets a page from all nodes at once. A result comes with the address asked.
pub fn get_all(
    dialer: &Dialer,
    addresses: &[String],
    path: &'static str,
    timeout: Duration,
) -> JoinSet<(String, Result<Answer, HttpFailure>)> {
    let get = |address: &String| {
        let (dialer, address) = (dialer.clone(), host_and_port(address).to_owned());
        async move {
            let answer = http::request_over(&dialer, &address, "GET", path, None, timeout).await;
            (address, answer)
        }
    };
    addresses.iter().map(get).collect()
}

/// The addresses whose nodes tell their cluster, each with the cluster's id, in the given order.
pub async fn clusters_at(dialer: &Dialer, addresses: &[String]) -> Vec<(String, u64)> {
    let mut asked = get_all(dialer, addresses, "/status", STRAGGLER_WAIT + PAGE_TIMEOUT);
    let mut told = Vec::new();
    loop {
        let patience = if told.is_empty() { super::CALL_TIMEOUT } else { STRAGGLER_WAIT };
        let next = tokio::time::timeout(patience, asked.join_next()).await;
        let Ok(Some(Ok((address, answer)))) = next else { break };
        let cluster = answer.ok().and_then(|answer| answer.body["cluster_id"].as_u64());
        told.extend(cluster.map(|cluster| (address, cluster)));
    }
    told.sort_by_key(|(at, _)| addresses.iter().position(|given| host_and_port(given) == at));
    told
}

/// Refuses addresses of different clusters. Of several addresses, returns those that answer.
pub async fn one_cluster(
    dialer: &Dialer,
    addresses: &[String],
) -> Result<Vec<String>, ClientError> {
    if addresses.len() < 2 {
        return Ok(Vec::new());
    }
    let told = clusters_at(dialer, addresses).await;
    if told.iter().all(|(_, cluster)| *cluster == told[0].1) {
        return Ok(told.into_iter().map(|(address, _)| address).collect());
    }
    let each: Vec<_> = told.iter().map(|(at, id)| format!("{at} is of cluster {id}")).collect();
    let message = format!(
        "the addresses belong to different clusters: {}; a node that lost its disk and started \
         without --join has founded a new cluster",
        each.join(", ")
    );
    Err(ClientError::Refused { call: "the list of addresses", message })
}

/// The store that the node at `address` is, if it is one of the cluster. Placement drivers of their
/// own are none.
pub async fn store_at(dialer: &Dialer, address: &str, cluster_id: u64) -> Option<u64> {
    let status = page(dialer, address, "/status").await?;
    let store_id = status["store_id"].as_u64()?;
    (status["cluster_id"].as_u64() == Some(cluster_id)).then_some(store_id)
}

/// Whether the placement driver is led by the node at `address`, whatever address it has for
/// itself.
pub(super) async fn leads_placement(dialer: &Dialer, address: &str) -> bool {
    page(dialer, address, "/status").await.is_some_and(|status| status["leads_placement"] == true)
}

/// The version of the API that the cluster's stores serve: one of them is enough to know it of all.
/// None if none says so, as where only gRPC is let through.
pub(super) async fn api_version(placement: &Placement) -> Option<ApiVersion> {
    if let Some(version) = configured_version(placement.dialer(), placement.answered()).await {
        return Some(version);
    }
    let page_of = |store: metapb::Store| match store.status_address.is_empty() {
        true => store.address,
        false => store.status_address,
    };
    for store in placement.stores().await.ok()? {
        if let Some(version) = configured_version(placement.dialer(), &page_of(store)).await {
            return Some(version);
        }
    }
    None
}

/// TiKV's names, which a node of ours has too.
async fn configured_version(dialer: &Dialer, address: &str) -> Option<ApiVersion> {
    let storage = &page(dialer, address, "/config").await?["storage"];
    match (storage["api-version"].as_u64()?, storage["enable-ttl"].as_bool()) {
        (1, Some(true)) => Some(ApiVersion::V1Ttl),
        (1, _) => Some(ApiVersion::V1),
        (2, _) => Some(ApiVersion::V2),
        _ => None,
    }
}

async fn page(dialer: &Dialer, address: &str, path: &str) -> Option<Value> {
    let address = host_and_port(address);
    let answer = http::request_over(dialer, address, "GET", path, None, PAGE_TIMEOUT).await.ok()?;
    (answer.status == 200).then_some(answer.body)
}
