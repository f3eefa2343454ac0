//! The store's reports to the placement driver: region heartbeats when something changed and once a
//! minute (less often for idle regions: [`placement::Repeats`]), store heartbeats every ten
//! seconds, and, for the system region itself, that the placement driver lives here now. And back:
//! the orders that come for the regions led here.
//!
//! ```text
//!   store thread ── Report ──> pass_on ─> PlacementHost: lead, step down
//!                                │
//!                                ├─────> ask_about: a region whose log lies here without a replica
//!                                ├─────> look_for: a store of which nothing is heard
//!                                └─────> Regions ──┬─ it runs here: PlacementHost, orders
//!                                                  └─ elsewhere: a RegionHeartbeat stream, orders
//!                                           orders ──> obey: ShardInput, or the splitter
//!                     Stores ── StoreHeartbeat every ten seconds, wherever it runs
//! ```
//!
//! Each runs by itself: the news that this node leads must not wait for a call to the leader of
//! before. A placement driver that has just begun, here or elsewhere, knows no region: all that are
//! led here are reported to it at once.
//!
//! `regions` has the heartbeats of regions and the orders, `flow` how much was read and written,
//! `damage` the damaged replicas, whose changes are reported within a second, and `recovery` what a
//! store does for regions whose majority is lost for ever.

mod damage;
mod flow;
mod recovery;
mod regions;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use base::{Peer, PeerRole, RegionId, StoreId};
use proto::{metapb, pdpb};
use runtime::backoff::Backoff;
use runtime::{OnFatal, Task, Tasks};
use storage::engine::EngineError;
use store::{Report, ShardInput};
use tokio::sync::{Notify, mpsc, watch};

use self::damage::Damage;
use self::flow::Unreported;
use self::regions::Regions;
use crate::pd::host::HostError;
use crate::pd::link::{LinkError, PlacementLink};
use crate::splitter::Splitter;

/// Time between two heartbeats of the store.
const STORE_HEARTBEAT_INTERVAL: Duration = Duration::from_secs(10);

/// The same while regions are rescued.
const RESCUE_INTERVAL: Duration = Duration::from_secs(1);

/// The first pause before a refused heartbeat of the store is sent again. A node that founds its
/// cluster is refused until that is done, some milliseconds later.
const RETRY_FIRST: Duration = Duration::from_millis(10);

/// The longest such pause: a store that starts is not known yet.
const RETRY_LONGEST: Duration = Duration::from_millis(200);

/// A heartbeat of the store that is not answered for so long is sent again.
const HEARTBEAT_BUDGET: Duration = Duration::from_secs(2);

/// Tells how many bytes the disk has, and how many of them are free.
pub type DiskSizes = Arc<dyn Fn() -> (u64, u64) + Send + Sync>;

/// Reports to the placement driver.
#[derive(Clone)]
pub struct Reporter {
    link: PlacementLink,
    /// The store's record, as announced to the placement driver.
    store: metapb::Store,
    disk_space: DiskSizes,
    /// Whether the node is about to stop: the placement driver gives it nothing to lead then.
    stopping: watch::Sender<bool>,
}

impl Reporter {
    /// Creates a reporter; `store` is the local store's record, as announced.
    pub fn new(link: PlacementLink, store: metapb::Store, disk_space: DiskSizes) -> Self {
        Self { link, store, disk_space, stopping: watch::Sender::new(false) }
    }

    /// Where the node says that it is about to stop.
    pub fn stopping(&self) -> watch::Sender<bool> {
        self.stopping.clone()
    }

    /// Its tasks, and whether the last heartbeat of the store was taken. `on_fatal` is told if the
    /// placement driver's rows cannot be read.
    pub fn start(
        self,
        reports: mpsc::UnboundedReceiver<Report>,
        on_fatal: OnFatal,
    ) -> ([Task; 4], watch::Receiver<bool>) {
        let (accepted, accepts) = watch::channel(false);
        let (sender, regions) = mpsc::unbounded_channel();
        let again = Arc::new(Notify::new());
        let hurry = Arc::new(Notify::new());
        let (splitter, splits) = Splitter::new(self.link.clone());
        let passing_on = pass_on(self.link.clone(), reports, sender, splitter, on_fatal);
        let unreported = Unreported::default();
        let stores = Stores::new(self.clone(), unreported.clone(), again.clone(), hurry.clone());
        let led = BTreeMap::new();
        let retries = retries(&self.link);
        let regions = Regions { link: self.link, retries, regions, led, unreported, again, hurry };
        let passing_on = Box::pin(passing_on);
        let stores = Box::pin(stores.run(accepted));
        ([splits, passing_on, stores, Box::pin(regions.run())], accepts)
    }
}

/// Tells the store what placement knows of a region. Without an answer, the store asks again.
async fn ask_about(link: PlacementLink, region: RegionId) {
    let Ok(known) = link.region(region, HEARTBEAT_BUDGET).await else { return };
    let input = match known.region {
        // As it was founded: its leader has not reported yet.
        Some(_) if known.leader.is_none() => return,
        Some(known) => ShardInput::OrphanKnown(proto::region_from_proto(&known)),
        None => {
            let Ok(stores) = link.stores(HEARTBEAT_BUDGET).await else { return };
            let stores = stores.iter().map(|store| StoreId(store.id)).collect();
            ShardInput::OrphanUnknown(region, stores)
        }
    };
    // A store that has stopped needs to know nothing more.
    let _ = link.host().store().tell(input);
}

/// Tells the store if another one stands still: the system takes connections for a process that
/// does nothing, and refuses them when there is none.
async fn look_for(link: PlacementLink, store: StoreId) {
    if link.network().is_there(store).await {
        let _ = link.host().store().tell(ShardInput::StandsStill(store));
    }
}

/// Passes reports on, and tells the placement driver's home what concerns it.
async fn pass_on(
    link: PlacementLink,
    mut reports: mpsc::UnboundedReceiver<Report>,
    regions: mpsc::UnboundedSender<Report>,
    splitter: Splitter,
    on_fatal: OnFatal,
) {
    let questions = Tasks::new(link.host().store().runtime().clone());
    while let Some(report) = reports.recv().await {
        match report {
            Report::WantsSplit(wanted) => {
                splitter.want(wanted);
                continue;
            }
            Report::Orphan(region) => {
                questions.spawn(ask_about(link.clone(), region));
                continue;
            }
            Report::Silent(store) => {
                questions.spawn(look_for(link.clone(), store));
                continue;
            }
            // Taken before it came here.
            Report::LeftPlacement(_) => continue,
            // The store has logged it, and repairs the replica that is wrong.
            Report::Differs(_) => continue,
            Report::Leads(_) | Report::Lost(_) => {}
        }
        let taken: Result<(), HostError> = match &report {
            Report::Leads(report) if report.region.id.is_system() => link.host().lead(report).await,
            Report::Lost(region) if region.is_system() => {
                link.host().step_down();
                Ok(())
            }
            _ => Ok(()),
        };
        if let Err(error) = taken {
            give_up_placement(&link, &error, &on_fatal);
        }
        if regions.send(report).is_err() {
            return;
        }
    }
}

/// The placement driver's rows cannot be read. If a damaged file is the cause, the store hands the
/// system region to a sound voter. A node that has the only voter can serve nothing.
fn give_up_placement(link: &PlacementLink, error: &HostError, on_fatal: &OnFatal) {
    let (store, text) =
        (link.host().store(), format!("the placement driver cannot start: {error}"));
    let is_named = |file: &EngineError| text.contains(&*file.path.to_string_lossy());
    if !store.engine().damage().iter().any(is_named) {
        return on_fatal(text);
    }
    let is_other = |it: &Peer| it.store_id != store.store_id() && it.role != PeerRole::Learner;
    match store.views().get(RegionId::SYSTEM) {
        Some(view) if !view.region.peers.iter().any(is_other) => {
            on_fatal(format!("{}: {text}", store::DAMAGED));
        }
        _ => tracing::warn!("{text}"),
    }
}

/// Sends the store's heartbeats.
struct Stores {
    reporter: Reporter,
    started_unix_seconds: u64,
    /// When the last heartbeat was taken.
    told_unix_seconds: u64,
    unreported: Unreported,
    /// Told when a placement driver has taken a heartbeat after one that was not taken.
    again: Arc<Notify>,
    /// Tells that another placement driver has begun.
    hurry: Arc<Notify>,
    /// The recovery plan in the last response, for regions without a quorum.
    rescue: Option<pdpb::RecoveryPlan>,
    /// As in the last heartbeat.
    damage: Damage,
}

impl Stores {
    fn new(
        reporter: Reporter,
        unreported: Unreported,
        again: Arc<Notify>,
        hurry: Arc<Notify>,
    ) -> Self {
        let started_unix_seconds = reporter.link.host().wall_ms() / 1000;
        let told_unix_seconds = started_unix_seconds;
        Self {
            reporter,
            started_unix_seconds,
            told_unix_seconds,
            unreported,
            again,
            hurry,
            rescue: None,
            damage: Damage::default(),
        }
    }

    async fn run(mut self, accepted: watch::Sender<bool>) {
        let mut was_taken = false;
        let mut retry = retries(&self.reporter.link);
        let mut stopping = self.reporter.stopping.subscribe();
        loop {
            let taken = self.heartbeat().await;
            if taken && !was_taken {
                self.again.notify_one();
            }
            was_taken = taken;
            accepted.send_replace(taken);
            if taken {
                let link = &self.reporter.link;
                let stores = link.stores(HEARTBEAT_BUDGET).await.unwrap_or_default();
                link.network().remember(stores).await;
            }
            let wait = match taken {
                true => {
                    retry.reset();
                    match &self.rescue {
                        Some(_) => RESCUE_INTERVAL,
                        None => STORE_HEARTBEAT_INTERVAL,
                    }
                }
                false => retry.pause(),
            };
            // Wait for the timer or a notification.
            tokio::select! {
                biased;
                () = self.reporter.link.host().store().runtime().sleep(wait) => {}
                () = self.hurry.notified() => {}
                Ok(()) = stopping.changed() => {}
                () = self.damage.changed(self.reporter.link.host().store()) => {}
            }
        }
    }

    /// Returns whether it was taken.
    async fn heartbeat(&mut self) -> bool {
        let Reporter { link, store, disk_space, stopping } = &self.reporter;
        let (capacity, available) = disk_space();
        let handle = link.host().store();
        let flow = self.unreported.so_far();
        let now = link.host().wall_ms() / 1000;
        let mut stats = pdpb::StoreStats {
            store_id: store.id,
            capacity,
            available,
            used_size: handle.engine().properties().file_bytes,
            region_count: u32::try_from(handle.views().all().len()).unwrap_or(u32::MAX),
            start_time: u32::try_from(self.started_unix_seconds).unwrap_or(u32::MAX),
            is_stopping: *stopping.borrow(),
            slow_score: handle.metrics().slow_score(handle.runtime().now()).into(),
            ..Default::default()
        };
        flow.tell(&mut stats, self.told_unix_seconds, now);
        self.damage = Damage::of(handle);
        self.damage.tell(&mut stats);
        let report = self.rescue.as_ref().and_then(|plan| recovery::report(handle, plan));
        if let Some(report) = &report {
            // The equal numbers tell the placement driver that the report is complete.
            stats.region_count = u32::try_from(report.peer_reports.len()).unwrap_or(u32::MAX);
        }
        let header = link.header();
        let request = pdpb::StoreHeartbeatRequest {
            header,
            stats: Some(stats),
            store_report: report,
            ..Default::default()
        };
        match link.store_heartbeat(request, HEARTBEAT_BUDGET).await {
            Ok(answer) => {
                if let Some(plan) = &answer.recovery_plan {
                    recovery::obey(handle, plan);
                }
                self.rescue = answer.recovery_plan;
                self.unreported.told(flow);
                self.told_unix_seconds = now;
                true
            }
            Err(error @ LinkError::Unavailable { .. }) => {
                tracing::debug!(%error, "heartbeat not delivered");
                false
            }
            Err(error) => {
                tracing::debug!(%error, "heartbeat refused");
                false
            }
        }
    }
}

/// Pauses of this store until the placement driver is spoken to again.
fn retries(link: &PlacementLink) -> Backoff {
    Backoff::new(RETRY_FIRST, RETRY_LONGEST, link.host().store().store_id().0)
}
