//! All regions for the page's grid, without their keys: 10,000 regions take about 350 KB.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::Json;
use axum::extract::State;
use placement::RegionInfo;
use serde::Serialize;

use crate::Node;
use crate::error::HttpError;

/// The states of a region, as the page numbers them.
const WELL: u8 = 0;
const UNDER_REPLICATED: u8 = 1;
const UNAVAILABLE: u8 = 2;

/// Id, state, the leader's store or 0, bytes, keys read and written in a second, and the stores.
#[derive(Serialize)]
pub(super) struct Row(u64, u8, u64, u64, u64, Vec<u64>);

/// The system region first, then the others in the order of their keys.
pub(super) async fn all(State(node): Node) -> Result<Json<Vec<Row>>, HttpError> {
    let now = node.host.now();
    let (regions, troubled) = node.placement(|placement| {
        let system = placement.system_region().cloned().map(Arc::new);
        let regions = system.into_iter().chain(placement.regions().iter().cloned());
        (regions.collect::<Vec<_>>(), placement.troubled_regions(now))
    })?;
    let short = troubled.under_replicated.into_iter().map(|id| (id, UNDER_REPLICATED));
    let states: BTreeMap<_, _> =
        short.chain(troubled.unavailable.into_iter().map(|id| (id, UNAVAILABLE))).collect();
    let row = |region: &Arc<RegionInfo>| {
        Row(
            region.id().0,
            states.get(&region.id()).copied().unwrap_or(WELL),
            region.leader_store().map_or(0, |store| store.0),
            region.approximate_size,
            region.load.rate.read_keys + region.load.rate.written_keys,
            region.meta.peers.iter().map(|peer| peer.store_id).collect(),
        )
    };
    Ok(Json(regions.iter().map(row).collect()))
}
