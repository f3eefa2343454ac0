//! A node stops: other stores lead what it led before it takes no more calls.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use base::{PeerRole, RegionId};
use store::{RegionView, ShardInput};

use crate::local_store::handle::StoreHandle;

/// A node that stops waits so long for others to lead what it led, ...
const TIMEOUT: Duration = Duration::from_secs(5);

/// ... and not longer than this for the next of them: the others may be down.
const STALL: Duration = Duration::from_millis(1_200);

/// How often the node looks at its regions meanwhile.
const LOOK_INTERVAL: Duration = Duration::from_millis(20);

/// Regions that are led here and could be led elsewhere find new leaders while this node still
/// answers, so that its end costs no client an election timeout. Ends when none is left, when
/// nothing changes any more, or after a time.
///
/// The node first serves on for `wait`, in which clients find a store that has just come back.
/// Meanwhile the placement driver moves leaders to stores that have been up for longer.
pub async fn hand_over(store: &StoreHandle, wait: Duration) {
    let shared = |view: &&Arc<RegionView>| {
        let votes = |peer: &&base::Peer| peer.role != PeerRole::Learner;
        view.region.peers.iter().filter(votes).count() > 1
    };
    let (runtime, told_at) = (store.runtime(), store.runtime().now());
    let leads = || store.views().all().iter().filter(shared).any(|view| view.is_leader());
    if !wait.is_zero() && leads() {
        tracing::info!(?wait, "a store has just come back: the stop waits for clients to find it");
        while runtime.now().since(told_at) < wait && leads() {
            runtime.sleep(LOOK_INTERVAL).await;
        }
    }
    let views = store.views().all();
    let led = views.iter().filter(shared).filter(|view| view.is_leader());
    let led: BTreeSet<RegionId> = led.map(|view| view.region.id).collect();
    // A store that was asked to lead is not elected yet; the leadership may come back, too.
    let is_left = |view: &&Arc<RegionView>| {
        view.is_leader() || view.leader.is_none() && led.contains(&view.region.id)
    };
    let count = || store.views().all().iter().filter(shared).filter(is_left).count();
    let before = led.len();
    if before == 0 || store.tell(ShardInput::HandOver).is_err() {
        return;
    }
    let started = runtime.now();
    let mut left = before;
    let mut changed = started;
    while left > 0 && runtime.now().since(started) < TIMEOUT && runtime.now().since(changed) < STALL
    {
        runtime.sleep(LOOK_INTERVAL).await;
        let now = count();
        if now != left {
            (left, changed) = (now, runtime.now());
        }
    }
    let took_ms = runtime.now().since(started).as_millis() as u64;
    tracing::info!(regions = before - left.min(before), left, took_ms, "leaderships handed over");
}
