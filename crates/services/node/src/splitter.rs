//! Splits regions that are led here, with ids from the placement driver.
//!
//! ```text
//!   Report::WantsSplit ── run ──┐
//!   Tikv.SplitRegion ───────────┤                     ids              ShardInput::Split
//!   order of placement ─────────┼─> split_region ──> AskBatchSplit ──> the store ──> parts
//!   keyspace borders ───────────┘
//! ```
//!
//! The region keeps the right-most part under its id; the others are new. Many keys are cut at in
//! several steps, from left to right.
//!
//! Where the store has chosen a raw key, the cluster is asked first whether it has transactions,
//! whose clients could not read that border.

use std::sync::Arc;
use std::time::Duration;

use base::{Cut, Peer, PeerId, Region, RegionId, codec, is_border};
use bytes::Bytes;
use proto::pdpb;
use runtime::{Task, Tasks};
use store::split_check::{self, SplitWanted};
use store::{RegionError, RequestHeader, ShardInput, SplitRequest};
use tokio::sync::{Semaphore, mpsc};

use crate::pd::link::{LinkError, PlacementLink};

/// How long the placement driver may take to answer.
const CALL_BUDGET: Duration = Duration::from_secs(10);

/// Keys of one step. Each makes a region with its states in one batch of the engine.
const STEP_KEYS_MAX: usize = 1_024;

/// Splits by size or load that are under way at once.
const SPLITS_MAX: usize = 16;

/// Capacity of the split queue. Further splits are dropped; the region is checked again later.
const WAITING_MAX: usize = 1_024;

/// How long, and how often, the splitter looks whether the store knows the new regions.
const KNOWN_TIMEOUT: Duration = Duration::from_secs(1);
const KNOWN_LOOK_INTERVAL: Duration = Duration::from_millis(1);

/// A cluster that has refused raw borders is asked again after so long.
const ASK_AGAIN: Duration = Duration::from_secs(30);

/// Where the store's wishes go.
#[derive(Clone)]
pub(crate) struct Splitter(mpsc::Sender<SplitWanted>);

impl Splitter {
    /// Also returns the task that performs the splits.
    pub(crate) fn new(link: PlacementLink) -> (Self, Task) {
        let (sender, wanted) = mpsc::channel(WAITING_MAX);
        (Self(sender), Box::pin(run(link, wanted)))
    }

    /// A region should be cut.
    pub(crate) fn want(&self, wanted: SplitWanted) {
        if let Err(error) = self.0.try_send(wanted) {
            tracing::debug!(%error, "a split is put off");
        }
    }
}

async fn run(link: PlacementLink, mut wanted: mpsc::Receiver<SplitWanted>) {
    let places = Arc::new(Semaphore::new(SPLITS_MAX));
    let splits = Tasks::new(link.host().store().runtime().clone());
    while let Some(wanted) = wanted.recv().await {
        let place = places.clone().acquire_owned().await.expect("it is never closed");
        let link = link.clone();
        splits.spawn(async move {
            let id = wanted.region.id;
            let was_refused = split(&link, wanted).await.unwrap_or_else(|error| {
                tracing::debug!(region = %id, %error, "not split");
                false
            });
            drop(place);
            if was_refused {
                refrain(&link, id).await;
            }
        });
    }
}

/// Returns whether raw keys were refused.
async fn split(link: &PlacementLink, wanted: SplitWanted) -> Result<bool, LinkError> {
    let SplitWanted { region, peer, mut keys, reason } = wanted;
    let has_raw = !keys.iter().all(|key| is_border(key));
    let allows = if has_raw { allows_raw_borders(link).await } else { Ok(true) };
    keys.retain(|key| matches!(allows, Ok(true)) || is_border(key));
    if !keys.is_empty() {
        let parts = split_region(link, &region, peer, keys).await?.len();
        tracing::info!(region = %region.id, parts, ?reason, "split");
    }
    Ok(!allows?)
}

/// Has the store propose no raw keys for as long as the cluster refuses them.
async fn refrain(link: &PlacementLink, region: RegionId) {
    let store = link.host().store();
    if !store.views().allow_raw_borders(false) {
        return;
    }
    tracing::info!(
        %region,
        "the cluster has transactions, so raw keys with a common beginning stay in one region"
    );
    loop {
        store.runtime().sleep(ASK_AGAIN).await;
        if allows_raw_borders(link).await.unwrap_or(false) {
            store.views().allow_raw_borders(true);
            return;
        }
    }
}

/// Whether the cluster is without transactions. Where it cannot tell, this node decides.
async fn allows_raw_borders(link: &PlacementLink) -> Result<bool, LinkError> {
    let unanswered = |last| LinkError::Unavailable { call: "the kind of borders", last };
    if let Some(allows) = link.network().allows_raw_borders().await.map_err(unanswered)? {
        return Ok(allows);
    }
    let (host, store) = (link.host(), link.host().store());
    if host.read(|placement| placement.expects_transactions(host.now())).unwrap_or(false) {
        return Ok(false);
    }
    let engine = store.engine().clone();
    let look = move || split_check::rows::holds_raw_alone(&*engine.snapshot());
    Ok(store.runtime().block(look).await.ok_or(RegionError::Undetermined)??)
}

/// Moves the ascending borders of a restore to encoded keys, unless raw borders do no harm.
pub async fn round_for_transactions(link: &PlacementLink, borders: &mut Vec<Bytes>) {
    let has_raw = !borders.iter().all(|key| is_border(key));
    if has_raw && !allows_raw_borders(link).await.unwrap_or(false) {
        borders.iter_mut().for_each(|key| *key = base::border_from(key));
        borders.dedup();
    }
}

/// Cuts a region whose replica `peer` leads here at `borders`, which lie inside and ascend. Returns
/// all parts from left to right, the last of which is the region itself. After an error the region
/// may have been cut at some of them.
pub async fn split_region(
    link: &PlacementLink,
    region: &Arc<Region>,
    peer: Peer,
    borders: Vec<Bytes>,
) -> Result<Vec<Arc<Region>>, LinkError> {
    let mut borders: Vec<Bytes> = borders.iter().map(before_versions).collect();
    borders.retain(|border| *border > region.range.start);
    borders.dedup();
    let mut region = region.clone();
    let mut parts = Vec::with_capacity(borders.len() + 1);
    for keys in borders.chunks(STEP_KEYS_MAX) {
        let cuts = ids(link, &region, keys).await?;
        let stale = || RegionError::EpochNotMatch { current: vec![region.clone()] };
        let (rest, children) = region.split(&cuts).ok_or_else(stale)?;
        let header = RequestHeader::new(region.id, peer, region.epoch);
        let request = |reply| ShardInput::Split(SplitRequest { header, cuts, reply });
        link.host().store().ask(request).await?;
        known_here(link, rest.epoch.version, &children).await;
        parts.extend(children.into_iter().map(Arc::new));
        region = Arc::new(rest);
    }
    parts.push(region);
    Ok(parts)
}

/// An encoded key that goes on lies among the versions of that key, which one region must hold
/// together. The cut is then made in front of these versions, as in TiKV (`split_observer.rs`).
fn before_versions(border: &Bytes) -> Bytes {
    codec::first_encoding(border).map_or_else(|| border.clone(), |key| border.slice_ref(key))
}

/// Waits until the store knows the parts that the applier made, as it does in a moment: a client
/// that is told of them may ask for them at once.
async fn known_here(link: &PlacementLink, version: u64, children: &[Region]) {
    let views = link.host().store().views();
    let runtime = link.host().store().runtime();
    let is_known =
        |child: &Region| views.is_awaiting_leader(child.id) || views.get(child.id).is_some();
    let all_known = async {
        while !children.iter().all(is_known) {
            runtime.sleep(KNOWN_LOOK_INTERVAL).await;
        }
    };
    if runtime.timeout(KNOWN_TIMEOUT, all_known).await.is_none() {
        tracing::debug!(version, "parts of a split have left already");
    }
}

/// Splits a region led here into two of about the same size. Returns the two halves, or the
/// original region if no split is possible.
pub(crate) async fn halve_region(
    link: &PlacementLink,
    region: &Arc<Region>,
    peer: Peer,
) -> Result<Vec<Arc<Region>>, LinkError> {
    let store = link.host().store();
    let half = |any_key| {
        let (engine, region) = (store.engine().clone(), region.clone());
        store.runtime().block(move || split_check::half(&*engine, &region, any_key))
    };
    let mut key = half(true).await.ok_or(RegionError::Undetermined)??;
    if key.as_ref().is_some_and(|key| !is_border(key)) && !allows_raw_borders(link).await? {
        key = half(false).await.ok_or(RegionError::Undetermined)??;
    }
    split_region(link, region, peer, key.into_iter().collect()).await
}

/// Asks placement for the ids of the new regions and their peers.
async fn ids(link: &PlacementLink, region: &Region, keys: &[Bytes]) -> Result<Vec<Cut>, LinkError> {
    let request = pdpb::AskBatchSplitRequest {
        header: link.header(),
        region: Some(proto::region_to_proto(region)),
        split_count: u32::try_from(keys.len()).expect("keys of one step are few"),
        ..Default::default()
    };
    let ids = link.ask_batch_split(request, CALL_BUDGET).await?;
    assert_eq!(ids.len(), keys.len(), "placement gives one id for each new region");
    let cut = |(key, id): (&Bytes, pdpb::SplitId)| {
        let peer_ids = id.new_peer_ids.into_iter().map(PeerId).collect();
        Cut { key: key.clone(), region_id: RegionId(id.new_region_id), peer_ids }
    };
    Ok(keys.iter().zip(ids).map(cut).collect())
}
