//! The state of a cluster whose placement driver does not answer.
//!
//! A member finds all stores in its replica of the system region. Another node asks the members;
//! without any, the node has only its own regions and the addresses that it remembers.

use std::collections::BTreeSet;

use base::RegionId;
use futures_util::StreamExt;
use futures_util::future::join_all;
use futures_util::stream::FuturesUnordered;
use placement::{Health, Probe, StoreHealth};
use proto::{metapb, region_to_proto};
use serde_json::{Value, json};
use store::RegionView;

use super::{HERE, PAGE_TIMEOUT, is_ours, probe};
use crate::text::peer_page;
use crate::{ShownNode, text};

/// The page of health, with the `replicas` of the node that judged.
pub(super) async fn page(node: &ShownNode, passes_on: bool) -> Value {
    let system = node.store.views().get(RegionId::SYSTEM).filter(|view| view.has_data);
    let system = system.map(|view| region_to_proto(&view.region));
    if system.is_none()
        && passes_on
        && let Some(page) = of_member(node).await
    {
        return page;
    }
    let views = node.store.views().all();
    let regions = views.iter().filter(|view| !view.region.id.is_system());
    let regions: Vec<_> = regions.map(|view| region_to_proto(&view.region)).collect();
    let (stores, silent) = match system {
        Some(_) => (recorded_stores(node).await, Vec::new()),
        None => remembered_stores(node, &regions).await,
    };
    let mut health = Health::without_driver(system.as_ref(), stores, &regions);
    if !silent.is_empty() {
        health.problems.push(format!("no node of the cluster answers at {}", silent.join(", ")));
    }
    let mut page = super::page(node, &health, false);
    page["is_member"] = json!(system.is_some());
    page["replicas"] = views.iter().map(|view| replica(view)).collect();
    page
}

/// The first page of a node that knows more than this node.
async fn of_member(node: &ShownNode) -> Option<Value> {
    let addresses = (node.process.known_addresses)();
    let asked = addresses.iter().map(|address| probe::get(node, address, HERE, PAGE_TIMEOUT));
    let mut asked: FuturesUnordered<_> = asked.collect();
    while let Some(answer) = asked.next().await {
        if let Ok((200, page)) = answer
            && is_ours(node, &page)
            && (page["is_member"] == true || page["has_placement_driver"] == true)
        {
            return Some(page);
        }
    }
    None
}

/// The stores in the local replica of the system region, each probed just now.
pub(crate) async fn recorded_stores(node: &ShownNode) -> Vec<StoreHealth> {
    let mut stores = (node.process.known_stores)();
    stores.retain(|store| store.state() != metapb::StoreState::Tombstone);
    let probes = probe::all(node, &stores).await;
    stores
        .iter()
        .zip(&probes)
        .map(|(store, (probe, _))| StoreHealth::probed(store, probe))
        .collect()
}

/// The stores that answer or have a replica of a local region, and the addresses that are silent.
async fn remembered_stores(
    node: &ShownNode,
    regions: &[metapb::Region],
) -> (Vec<StoreHealth>, Vec<String>) {
    let addresses = (node.process.known_addresses)();
    let asked = addresses.iter().map(|at| probe::get(node, at, "/status", probe::TIMEOUT));
    let answers = join_all(asked).await;
    let mut found = vec![(node.store.store_id().0, node.process.advertise.clone())];
    let mut silent = Vec::new();
    for (address, answer) in addresses.into_iter().zip(answers) {
        let status = answer.ok().map(|(_, status)| status).filter(|status| is_ours(node, status));
        match status.and_then(|status| status["store_id"].as_u64()) {
            Some(id) => found.push((id, address)),
            None => silent.push(address),
        }
    }
    let peers = regions.iter().flat_map(|region| &region.peers).map(|peer| peer.store_id);
    let ids: BTreeSet<u64> = peers.chain(found.iter().map(|(id, _)| *id)).collect();
    let health = |id: u64| {
        let (address, probe) = match found.iter().find(|(found, _)| *found == id) {
            Some((_, address)) => (address.clone(), Probe::Answers),
            None => (String::new(), Probe::Fails("not found at any known address".to_owned())),
        };
        StoreHealth::probed(&metapb::Store { id, address, ..Default::default() }, &probe)
    };
    (ids.into_iter().map(health).collect(), silent)
}

/// A local replica, in the shape of PD's page of a region.
fn replica(view: &RegionView) -> Value {
    let region = region_to_proto(&view.region);
    let epoch = view.region.epoch;
    json!({
        "id": region.id,
        "start_key": text::hex(&region.start_key),
        "end_key": text::hex(&region.end_key),
        "epoch": { "conf_ver": epoch.conf_ver, "version": epoch.version },
        "peers": region.peers.iter().map(peer_page).collect::<Vec<_>>(),
        "leader": view.leader.map(|leader| peer_page(&proto::peer_to_proto(&leader))),
    })
}
