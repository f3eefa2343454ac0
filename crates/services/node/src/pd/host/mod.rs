//! The placement driver's home: a [`Placement`] that exists while this node leads the system
//! region.
//!
//! ```text
//!   the region is led here, its rows are applied ──> load ──> Some(Placement)
//!   write: plan(&Placement) ──> rows ──> proposal, in this term only ──> applied ──> commit(rows)
//!   schedule: what regions need ──> orders ──> their leaders' heartbeat streams
//!   the leadership is lost ──> None: every call answers "not leader"
//! ```
//!
//! etcd's rows are not loaded: each replica keeps an index of them (`etcd_keys`).
//!
//! Writes take turns, so that a plan always sees what the one before it wrote. Nothing is answered
//! that is not applied. Raft itself checks the leadership: a plan made in one term cannot be
//! written in another. Timestamps alone come from memory, so they are given out under the lease of
//! the system region, or when the group was asked after they were taken: no other leader has given
//! out larger ones before.

mod changes;
mod etcd_keys;
mod lost_writes;
mod orders;
mod parts;
mod rules;
#[cfg(test)]
mod tests;
mod users;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::time::Duration;

use base::lock::{Lock, Locked};
use base::{ClusterId, Instant, KeyRange, RegionId, StoreId, Term, TimeStamp};
use bytes::Bytes;
use placement::etcd::{self, EtcdKeys};
use placement::{Change, Placement, PlacementError, RowChanges, Settings, TsoWait};
use proto::region_to_proto;
use runtime::Runtime;
use storage::engine::{Cf, Engine, EngineError, IterOptions};
use storage::keys;
use store::{ReadRequest, RegionError, RegionReport, RequestHeader, ShardInput, Writes};
use tokio::sync::watch;

pub use self::changes::LogStatuses;
pub use self::users::{EditError, FOLLOW_WAIT};
use crate::local_store::handle::StoreHandle;
use crate::pd::etcd_replica::{EtcdReplica, NoKeys};
use crate::users::TableCopy;

/// So long a question may wait for the placement driver to begin, and then for what it must know:
/// that the cluster is founded, where a region is led.
const KNOWLEDGE_WAIT: Duration = Duration::from_secs(1);

/// The placement driver does not run here: ask another member, or wait.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("not leader")]
pub struct NotPlacementLeader;

/// Why a call of the placement driver failed.
#[derive(Debug, thiserror::Error)]
pub enum HostError {
    /// See [`NotPlacementLeader`].
    #[error(transparent)]
    NotLeader(#[from] NotPlacementLeader),
    /// The plan refused.
    #[error(transparent)]
    Placement(#[from] PlacementError),
    /// The plan was made, but its rows could not be written.
    #[error("the system region refused: {0}")]
    Region(#[from] RegionError),
    /// Its rows could not be read.
    #[error(transparent)]
    Engine(#[from] EngineError),
    /// The index of etcd's keys could not be made.
    #[error("{0}")]
    Index(String),
}

/// A loaded placement driver and the term it may write in.
struct Led {
    placement: Placement,
    term: Term,
    header: RequestHeader,
    since: Instant,
}

struct Shared {
    store: StoreHandle,
    led: Lock<Option<Led>>,
    writes: Arc<tokio::sync::Mutex<()>>,
    leads: watch::Sender<bool>,
    reported: watch::Sender<()>,
    etcd: EtcdReplica,
    /// Rows of etcd are proposed and not yet in the index here. A follower may have them already.
    writes_keys: AtomicBool,
    /// The last term in which the numbers of lost writes were skipped.
    skipped_in: AtomicU64,
    settings: Settings,
    order_streams: orders::OrderStreams,
    access: TableCopy,
    followers: users::Followers,
    changes: changes::Changes,
}

/// The exclusive right to plan and write.
type Turn = tokio::sync::OwnedMutexGuard<()>;

/// The home. Cheap to clone.
#[derive(Clone)]
pub struct PlacementHost(Arc<Shared>);

impl PlacementHost {
    /// The home on this store. The placement driver does not run there yet.
    pub fn new(store: StoreHandle, settings: Settings) -> Self {
        Self(Arc::new(Shared {
            etcd: EtcdReplica::new(store.clone()),
            writes_keys: AtomicBool::new(false),
            skipped_in: AtomicU64::new(0),
            store,
            led: Lock::new("placement driver", None),
            writes: Arc::default(),
            leads: watch::Sender::new(false),
            reported: watch::Sender::new(()),
            settings,
            order_streams: orders::OrderStreams::default(),
            access: TableCopy::default(),
            followers: users::Followers::default(),
            changes: changes::Changes::default(),
        }))
    }

    /// The cluster.
    pub fn cluster_id(&self) -> ClusterId {
        self.0.store.cluster_id()
    }

    /// Milliseconds since 1970 by this node's clock.
    pub fn wall_ms(&self) -> u64 {
        self.runtime().wall_ms()
    }

    /// The placement driver's time, in ms since 1970, which does not go back when the wall clock is
    /// set back. Returns the wall clock's time if the placement driver does not run here.
    pub async fn time_ms(&self) -> u64 {
        self.wait_until_loaded().await;
        let now = self.now();
        let wall_ms = self.wall_ms();
        self.read(|placement| placement.time_ms(now, wall_ms)).unwrap_or(wall_ms)
    }

    /// Monotonic time.
    pub fn now(&self) -> Instant {
        self.runtime().now()
    }

    /// The clock and the tasks of this node.
    pub fn runtime(&self) -> &Runtime {
        self.0.store.runtime()
    }

    /// The store of this node.
    pub fn store(&self) -> &StoreHandle {
        &self.0.store
    }

    /// This node's copy of the users and roles, wherever the placement driver runs.
    pub fn access(&self) -> &TableCopy {
        &self.0.access
    }

    /// Whether the placement driver runs here, and when that changes.
    pub fn leads(&self) -> watch::Receiver<bool> {
        self.0.leads.subscribe()
    }

    /// The term in which the placement driver runs here.
    pub fn term(&self) -> Option<Term> {
        self.led().as_ref().map(|led| led.term)
    }

    /// Told whenever a leader's report has been taken in, or something else is to be looked at.
    pub fn reports(&self) -> watch::Receiver<()> {
        self.0.reported.subscribe()
    }

    /// A leader's report has been taken in, or there is something else to look at.
    pub fn look_soon(&self) {
        self.0.reported.send_replace(());
    }

    /// Returns when the cluster is there that this node is about to found, or after a while,
    /// whatever came of it. A client that is refused comes back half a second later, and that is
    /// long for a store that starts in a tenth of it.
    pub async fn wait_until_founded(&self) {
        self.wait_until_loaded().await;
        self.knows(Placement::is_bootstrapped, KNOWLEDGE_WAIT).await;
    }

    /// Returns when the placement driver has heard enough of the leaders of regions, of which it
    /// knows nothing when it begins here. Not later than a while after that: a leader that is
    /// silent for longer may be gone for good.
    pub async fn wait_until_heard(&self, enough: impl Fn(&Placement) -> bool) {
        self.wait_until_founded().await;
        let since = self.led().as_ref().map(|led| led.since);
        let runs = since.map_or(KNOWLEDGE_WAIT, |since| self.now().since(since));
        self.knows(enough, KNOWLEDGE_WAIT.saturating_sub(runs)).await;
    }

    /// Returns when the placement driver knows enough, has left, or the time is over. The placement
    /// driver learns from reports.
    async fn knows(&self, enough: impl Fn(&Placement) -> bool, patience: Duration) {
        let lacks = || self.read(|placement| !enough(placement)) == Ok(true);
        if patience.is_zero() || !lacks() {
            return;
        }
        let mut reports = self.reports();
        let mut leads = self.leads();
        let known = async { while lacks() && reports.changed().await.is_ok() {} };
        tokio::select! {
            biased;
            () = known => {}
            _ = leads.wait_for(|leads| !*leads) => {}
            () = self.runtime().sleep(patience) => {}
        }
    }

    /// Returns when the placement driver runs here, if this node was just elected to run it and is
    /// still reading its rows; else at once. Members name it as the leader already, so clients that
    /// come must not be sent away.
    pub async fn wait_until_loaded(&self) {
        if *self.0.leads.borrow() {
            return;
        }
        let mut leads = self.leads();
        let view = self.0.store.views().get(RegionId::SYSTEM);
        if view.is_some_and(|view| view.is_leader()) {
            let _ = self.runtime().timeout(KNOWLEDGE_WAIT, leads.wait_for(|leads| *leads)).await;
        }
    }

    /// The store where the placement driver runs, as far as a replica of the system region here
    /// knows.
    pub fn placement_leader(&self) -> Option<StoreId> {
        let view = self.0.store.views().get(RegionId::SYSTEM)?;
        view.leader.map(|leader| leader.store_id)
    }

    /// Answers from memory.
    pub fn read<R>(&self, f: impl FnOnce(&Placement) -> R) -> Result<R, NotPlacementLeader> {
        self.led().as_ref().map(|led| f(&led.placement)).ok_or(NotPlacementLeader)
    }

    /// Changes what is in memory alone (heartbeats).
    pub fn update<R>(&self, f: impl FnOnce(&mut Placement) -> R) -> Result<R, NotPlacementLeader> {
        self.led().as_mut().map(|led| f(&mut led.placement)).ok_or(NotPlacementLeader)
    }

    /// Plans, writes the plan's rows, and answers once they are applied. A leader that lost its
    /// group hears what became of a proposal when they meet again: nobody waits for that, so it is
    /// [`Undetermined`](RegionError::Undetermined).
    pub async fn write<R>(
        &self,
        plan: impl FnOnce(&Placement) -> Result<Change<R>, PlacementError>,
    ) -> Result<R, HostError> {
        let turn = self.turn().await?;
        let (term, planned) = self.read_in_term(plan)?;
        self.carry_out(turn, term, planned?).await
    }

    /// Returns when it is this write's turn.
    async fn turn(&self) -> Result<Turn, HostError> {
        self.wait_until_loaded().await;
        let mut leads = self.leads();
        loop {
            let turn = tokio::select! {
                biased;
                turn = self.0.writes.clone().lock_owned() => turn,
                _ = leads.wait_for(|leads| !*leads) => return Err(NotPlacementLeader.into()),
            };
            if let Some(turn) = self.pass_lost_writes(turn).await? {
                return Ok(turn);
            }
        }
    }

    /// Writes the changes planned in the given turn and term.
    async fn carry_out<R>(
        &self,
        turn: Turn,
        term: Term,
        change: Change<R>,
    ) -> Result<R, HostError> {
        let Change { rows, reply } = change;
        if !rows.is_empty() {
            let mut leads = self.leads();
            // A caller that goes away must not keep memory from following what is written: the rest
            // runs by itself.
            let host = self.clone();
            let written = self.runtime().finish(async move {
                let _turn = turn;
                host.write_rows(&rows, term).await
            });
            tokio::select! {
                biased;
                written = written => written.ok_or(NotPlacementLeader)??,
                _ = leads.wait_for(|leads| !*leads) => {
                    return Err(RegionError::Undetermined.into());
                }
            }
        }
        Ok(reply)
    }

    /// `count` timestamps: the largest of them; the others are right below it. `count` must not be
    /// zero.
    pub async fn timestamps(&self, count: u32) -> Result<TimeStamp, HostError> {
        let began = self.now();
        self.wait_until_loaded().await;
        loop {
            let now = self.now();
            let wall_ms = self.wall_ms();
            let (term, taken) = self.take_timestamps(now, wall_ms, count)?;
            match taken {
                // Made sure of after they were taken: whoever leads now in that term led then. Not
                // by waiting for a lease, which there may be none of for long: while the members of
                // the group change.
                Ok(timestamp) => {
                    self.confirm_term(term).await?;
                    let metrics = self.0.store.metrics();
                    metrics.timestamps(u64::from(count));
                    metrics.gave_timestamps(self.now().since(began));
                    return Ok(timestamp);
                }
                Err(TsoWait::NextMillisecond) => {
                    self.runtime().sleep(Duration::from_millis(1)).await;
                }
                Err(TsoWait::Window) => {
                    let time_ms = self.time_ms().await;
                    self.write(|placement| Ok(placement.plan_tso_window(time_ms, count))).await?;
                }
            }
        }
    }

    fn take_timestamps(
        &self,
        now: Instant,
        wall_ms: u64,
        count: u32,
    ) -> Result<(Term, Result<TimeStamp, TsoWait>), NotPlacementLeader> {
        let (term, taken, runs_low) = {
            let mut led = self.led();
            let led = led.as_mut().ok_or(NotPlacementLeader)?;
            let time_ms = self.runtime().stamp_ms(led.placement.follow_clocks(now, wall_ms));
            let taken = led.placement.timestamps(time_ms, count);
            (led.term, taken, taken.is_ok() && led.placement.tso_runs_low())
        };
        if runs_low {
            self.save_window_ahead();
        }
        Ok((term, taken))
    }

    /// Raises the bound of timestamps before a call has to wait for it. If that fails, the first
    /// call that reaches the bound tries again, and hears why.
    fn save_window_ahead(&self) {
        let host = self.clone();
        self.runtime().spawn(async move {
            let time_ms = host.time_ms().await;
            let plan = |placement: &Placement| Ok(placement.plan_tso_window(time_ms, 1));
            if let Err(error) = host.write(plan).await {
                tracing::debug!(%error, "the bound of timestamps was not raised ahead");
            }
        });
    }

    fn has_lease_in(&self, term: Term) -> bool {
        let view = self.0.store.views().get(RegionId::SYSTEM);
        view.is_some_and(|view| view.term == term && view.has_lease(self.now()))
    }

    /// Asks the group whether this node leads it still, which renews the lease.
    async fn confirm(&self) -> Result<(), HostError> {
        let header = self.led().as_ref().map(|led| led.header).ok_or(NotPlacementLeader)?;
        let question =
            |reply| ShardInput::ReadIndex(ReadRequest { header, any_replica: false, reply });
        Ok(self.0.store.ask(question).await?)
    }

    /// The caller holds the turn and planned the rows in `term`. If it is not known whether they
    /// were written, memory is no longer to be trusted.
    async fn write_rows(&self, rows: &RowChanges, term: Term) -> Result<(), HostError> {
        let led = self.led().as_ref().map(|led| (led.header, led.term));
        let (header, _) = led.filter(|(_, now)| *now == term).ok_or(NotPlacementLeader)?;
        let is_of_etcd = |key: &[u8]| key.starts_with(etcd::rows::PREFIX);
        let writing = rows.iter().any(|(key, _)| is_of_etcd(key)).then(|| self.writing_keys());
        let result = self.0.store.write(header, writes_of(rows), Some(term)).await;
        if matches!(result, Err(RegionError::Undetermined)) {
            self.leave(|led| led.term == term);
        }
        result?;
        let keys = match writing {
            Some(_) => Some(self.written_keys(term).await?),
            None => None,
        };
        let rows = &rows.without(is_of_etcd);
        let mut rules = self.prepare_rules(rows).await?;
        let others = rules.as_ref().map(|_| rows.without(placement::is_row_of_rules));
        let rows = others.as_ref().unwrap_or(rows);
        let mut led = self.led();
        let placement = led.as_mut().filter(|led| led.term == term).map(|led| &mut led.placement);
        let placement = placement.ok_or(NotPlacementLeader)?;
        if let Some(rules) = &mut rules {
            placement.commit_rules(rules);
        }
        if !rows.is_empty() || rules.is_some() {
            placement.commit(rows);
        }
        let before = keys.map(|keys| placement.etcd_follow(keys));
        // The lock first: nobody waits while the old index goes.
        drop(led);
        drop(before);
        Ok(())
    }

    /// This node leads the system region in the report's term, and has applied everything before
    /// it. Waits if the index of etcd's keys is still being made: GC must not miss TiDB's keys.
    pub async fn lead(&self, report: &RegionReport) -> Result<(), HostError> {
        if self.term() == Some(report.term) {
            return Ok(());
        }
        match self.0.etcd.current().await {
            Ok(keys) => self.lead_with(report, keys),
            Err(NoKeys::Broken(reason)) => Err(HostError::Index(reason)),
            // The replica has left since the report.
            Err(NoKeys::Absent | NoKeys::Loading) => Ok(()),
        }
    }

    /// As [`lead`](Self::lead), with the index of etcd's keys at hand: loads the other rows.
    pub fn lead_with(&self, report: &RegionReport, keys: EtcdKeys) -> Result<(), HostError> {
        // Without the lock: to read many rows takes long, and whoever asks meanwhile would hold up
        // a thread that serves others. There is one caller, so no other term begins here.
        let engine = &**self.0.store.engine();
        let before = rows(engine, &KeyRange::new(Bytes::new(), etcd::rows::PREFIX))?;
        let behind = rows(engine, &KeyRange::new(etcd::rows::END, Bytes::new()))?;
        let rows = before.into_iter().chain(behind);
        let mut placement = Placement::load(self.cluster_id(), rows, self.now(), self.wall_ms())?;
        drop(placement.etcd_follow(self.0.etcd.unpinned(keys)));
        placement.configure(self.0.settings.clone());
        let views = self.0.store.views().all();
        placement.recall(views.iter().map(|view| region_to_proto(&view.region)));
        let RegionReport { region, leader, term, .. } = report;
        let header =
            RequestHeader { term: *term, ..RequestHeader::new(region.id, *leader, region.epoch) };
        let since = self.now();
        let mut led = self.led();
        let before = led.replace(Led { placement, term: report.term, header, since });
        tracing::info!(term = report.term, "the placement driver runs here");
        if before.is_some() {
            // A store reports every region again when its stream ends.
            self.0.order_streams.close();
        }
        self.0.leads.send_replace(true);
        drop(led);
        drop(before);
        Ok(())
    }

    /// This node no longer leads the system region.
    pub fn step_down(&self) {
        self.leave(|_| true);
    }

    /// Ends the placement driver here, if it is the one that is meant.
    fn leave(&self, is_meant: impl FnOnce(&Led) -> bool) {
        let mut led = self.led();
        if !led.as_ref().is_none_or(is_meant) {
            return;
        }
        let left = led.take();
        if left.is_some() {
            tracing::info!("the placement driver has left this node");
        }
        self.0.leads.send_replace(false);
        self.0.order_streams.close();
        // The lock first: nobody waits while all that was in memory goes.
        drop(led);
        drop(left);
    }

    fn led(&self) -> Locked<'_, Option<Led>> {
        self.0.led.lock()
    }
}

fn writes_of(rows: &RowChanges) -> Writes {
    let mut writes = Writes::new();
    for (key, value) in rows.iter() {
        match value {
            Some(value) => writes.put(Cf::Default, key, value),
            None => writes.delete(Cf::Default, key),
        }
    }
    writes
}

/// The placement driver's rows in `range`, as far as the replica here has applied them.
pub fn rows(engine: &dyn Engine, range: &KeyRange) -> Result<Vec<(Bytes, Bytes)>, EngineError> {
    let (start, end) = keys::data_range(RegionId::SYSTEM, range);
    let snapshot = engine.snapshot();
    let options = IterOptions::within(KeyRange::new(start, end));
    let mut cursor = snapshot.iter(Cf::Default, options)?;
    let mut rows = Vec::new();
    let mut valid = cursor.seek_to_first()?;
    while valid {
        let key = keys::origin_key(cursor.key()).expect("the range has the prefix");
        rows.push((Bytes::copy_from_slice(key), Bytes::copy_from_slice(cursor.value())));
        valid = cursor.next()?;
    }
    Ok(rows)
}
