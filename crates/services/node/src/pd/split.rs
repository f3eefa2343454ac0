//! `SplitRegions`: the leaders are told where to cut, and the placement driver waits until their
//! reports show that they did.

use std::collections::BTreeSet;
use std::time::Duration;

use base::Instant;
use bytes::Bytes;
use placement::{Borders, Step};
use proto::pdpb;

use crate::pd::host::{HostError, PlacementHost};

/// How long a call waits for the leaders.
const BUDGET: Duration = Duration::from_secs(10);

/// Keys at which nothing was cut in this time are told again: a leader may have changed.
const REPEAT_AFTER: Duration = Duration::from_millis(500);

/// The result of a split request.
#[derive(Debug, Default)]
pub struct Outcome {
    /// The percentage of the keys that are region borders by now.
    pub percentage: u64,
    /// The regions that begin to exist by it.
    pub new: Vec<u64>,
}

/// Has the regions cut at `keys`, which are in the form in which regions are split.
pub async fn split(
    host: &PlacementHost,
    header: Option<&pdpb::RequestHeader>,
    keys: Vec<Bytes>,
) -> Result<Outcome, HostError> {
    let keys: Vec<Bytes> = keys.into_iter().collect::<BTreeSet<_>>().into_iter().collect();
    let mut reports = host.reports();
    let before: BTreeSet<u64> = look(host, header, &keys).await?.left.into_iter().collect();
    let started = host.now();
    let mut told_at: Option<Instant> = None;
    loop {
        reports.borrow_and_update();
        let Borders { left, missing, orders } = look(host, header, &keys).await?;
        if missing == 0 || host.now().since(started) >= BUDGET {
            let done = keys.len() - missing;
            let percentage = (done * 100).checked_div(keys.len()).unwrap_or(100) as u64;
            let new = left.into_iter().filter(|id| !before.contains(id)).collect();
            return Ok(Outcome { percentage, new });
        }
        if told_at.is_none_or(|at| host.now().since(at) >= REPEAT_AFTER) {
            told_at = Some(host.now());
            orders.into_iter().for_each(|order| host.order(order));
        }
        // A sender that lives as long as the host never fails.
        let _ = host.store().runtime().timeout(REPEAT_AFTER, reports.changed()).await;
    }
}

/// How far the regions are cut at ascending keys.
async fn look(
    host: &PlacementHost,
    header: Option<&pdpb::RequestHeader>,
    keys: &[Bytes],
) -> Result<Borders, HostError> {
    let mut all = Borders::default();
    for part in host.in_parts(keys, |placement, keys| placement.borders(header, keys)).await? {
        all.left.extend(part.left);
        all.missing += part.missing;
        for order in part.orders {
            // A second order for a region would be void after the first.
            let last = all.orders.last_mut().filter(|last| last.region_id == order.region_id);
            match (last.map(|last| &mut last.step), &order.step) {
                (Some(Step::Split(keys)), Step::Split(more)) => keys.extend_from_slice(more),
                _ => all.orders.push(order),
            }
        }
    }
    Ok(all)
}

/// SplitAndScatterRegions.
pub async fn and_scatter(
    host: &PlacementHost,
    request: pdpb::SplitAndScatterRegionsRequest,
) -> Result<pdpb::SplitAndScatterRegionsResponse, HostError> {
    let pdpb::SplitAndScatterRegionsRequest { header, split_keys, group, .. } = request;
    let Outcome { percentage, new } = split(host, header.as_ref(), split_keys).await?;
    let scatter =
        pdpb::ScatterRegionRequest { header, regions_id: new.clone(), group, ..Default::default() };
    let scattered = match new.is_empty() {
        true => 100,
        false => host.scatter(scatter).await?.finished_percentage,
    };
    Ok(pdpb::SplitAndScatterRegionsResponse {
        header: Some(placement::header::success(host.cluster_id())),
        split_finished_percentage: percentage,
        scatter_finished_percentage: scattered,
        regions_id: new,
    })
}
