//! Probes: asks the node at a store's address for its identity. An address that takes connections
//! proves nothing: the process may stand still, or be another store.

use std::time::Duration;

use base::ClusterId;
use futures_util::future::join_all;
use net::http::{HttpFailure, exchange};
use placement::{Probe, StoreTroubles};
use proto::metapb;
use serde_json::Value;

use crate::{ShownNode, damage};

/// A node serves `/status` from memory, and is of no use to its regions if that takes longer.
pub(super) const TIMEOUT: Duration = Duration::from_secs(2);

/// A store that has troubles is asked for the details, and has so long for them.
const DETAILS_TIMEOUT: Duration = Duration::from_secs(1);

/// A store's account of its files and background jobs.
pub(super) enum Told {
    Troubles(StoreTroubles),
    /// The error of a damaged file, from a store that gives no details.
    Damage(String),
    Nothing,
}

/// The result of a probe.
pub(super) type Found = (Probe, Told);

/// Probes the stores at once. The results are in the order of `stores`.
pub(super) async fn all(node: &ShownNode, stores: &[metapb::Store]) -> Vec<Found> {
    join_all(stores.iter().map(|store| one(node, store))).await
}

async fn one(node: &ShownNode, store: &metapb::Store) -> Found {
    let answers = |is_full| if is_full { Probe::DiskFull } else { Probe::Answers };
    if store.id == node.store.store_id().0 {
        let page = if damage::has_troubles(node) { damage::page(node) } else { Value::Null };
        let told = Told::Troubles(damage::troubles(&page));
        return (answers(node.store.views().is_disk_full()), told);
    }
    let address =
        if store.status_address.is_empty() { &store.address } else { &store.status_address };
    let status = match get(node, address, "/status", TIMEOUT).await {
        Ok((_, status)) => status,
        Err(cause) => return (Probe::Fails(cause), Told::Nothing),
    };
    let other = match (status["cluster_id"].as_u64(), status["store_id"].as_u64()) {
        (Some(id), _) if id != node.host.cluster_id().0 => Probe::Stranger(ClusterId(id)),
        (_, Some(0)) => Probe::Fails("a node with an empty data folder answers there".to_owned()),
        (_, Some(id)) if id != store.id => Probe::Fails(format!("store {id} answers there")),
        // A store of another make (TiFlash) tells no identity: its heartbeats decide.
        _ => return (answers(status["disk_is_full"] == true), told(node, address, &status).await),
    };
    (other, Told::Nothing)
}

/// `/status` is open to all, so the details have a page of their own.
async fn told(node: &ShownNode, address: &str, status: &Value) -> Told {
    let damage = status["damage"].as_str().map(str::to_owned);
    match status["has_troubles"].as_bool() {
        Some(false) => Told::Troubles(StoreTroubles::default()),
        Some(true) => {
            Told::Troubles(match get(node, address, damage::PATH, DETAILS_TIMEOUT).await {
                Ok((200, page)) => damage::troubles(&page),
                _ => {
                    let mut troubles = StoreTroubles::default();
                    troubles.files.extend(damage);
                    troubles
                }
            })
        }
        None => damage.map_or(Told::Nothing, Told::Damage),
    }
}

/// The status and the JSON of another node's page, or why there is no answer.
pub(super) async fn get(
    node: &ShownNode,
    address: &str,
    path: &str,
    timeout: Duration,
) -> Result<(u16, Value), String> {
    let head = format!("GET {path} HTTP/1.1\r\nhost: {address}\r\nconnection: close\r\n\r\n");
    // The outer limit comes first, and includes the connecting.
    let asked = exchange(&node.process.dialer, address, &head, &[], 2 * timeout);
    match tokio::time::timeout(timeout, asked).await {
        Ok(Ok(answer)) => {
            Ok((answer.status, serde_json::from_slice(&answer.body).unwrap_or_default()))
        }
        Ok(Err(HttpFailure::Unreachable { cause, .. } | HttpFailure::Lost { cause, .. })) => {
            Err(cause)
        }
        Err(_) => Err(format!("no answer within {} s", timeout.as_secs())),
    }
}
