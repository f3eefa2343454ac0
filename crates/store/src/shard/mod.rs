//! The shard: owner of a store's replicas, driven by messages and by being told the time.
//!
//! A turn takes everything that waits, lets each touched replica turn it into raft's work once, and
//! publishes what changed. So load makes batches bigger and idleness makes them smaller; there is
//! no batching timer.
//!
//! | module | subject |
//! | --- | --- |
//! | `life`, `early`, `orphans` | life cycle; votes before a split; logs without a replica |
//! | `awake` | which replicas tick; signs of life |
//! | `splits`, `merge` | split checks; merges |
//! | `snapshots` | snapshots that arrive or were built, and their credits |
//! | `logs` | compactions for the store's sake, and truncations |

mod awake;
mod early;
mod life;
mod logs;
mod merge;
mod orphans;
mod snapshots;
mod splits;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use base::{Instant, KeyRange, Prng, RegionId, StoreId};
use raft::Ready;
use storage::log::LogReader;

use self::awake::Awake;
use self::early::Early;
use self::life::RemovedReplica;
use crate::RegionError;
use crate::config::ShardConfig;
use crate::input::ShardInput;
use crate::log_writer::LogStep;
use crate::messages::{SnapshotCredit, StoreAlive};
use crate::outbox::Outbox;
use crate::read::RegionViews;
use crate::replica::{Factory, Replica, Step};
use crate::request::{ImportRequest, InspectReply, Inspection, RegionRequest, ReplyTo};
use crate::snapshot::Doomed;
use crate::split_check::Checks;
use crate::store_wide::StoreWide;

/// The owner of a store's replicas.
pub struct Shard {
    config: ShardConfig,
    store_id: StoreId,
    wide: StoreWide,
    replicas: BTreeMap<RegionId, Replica>,
    /// Replicas to be looked at at the end of the turn, some of them more than once.
    touched: Vec<RegionId>,
    awake: Awake,
    /// New regions of splits whose logs are being written, and whether the parent is led here.
    unborn: BTreeMap<RegionId, bool>,
    /// Regions whose replica here left, and their keys as long as there may be data.
    removed: BTreeMap<RegionId, RemovedReplica>,
    leaving: BTreeMap<RegionId, Option<KeyRange>>,
    /// Snapshots that were given to raft in this turn, with their keys.
    admitted: Vec<(RegionId, KeyRange)>,
    /// Snapshots that came and were not wanted.
    doomed: Vec<Doomed>,
    /// Credit requests and signs of life received in this turn, answered at its end.
    asks: Vec<SnapshotCredit>,
    signs: Vec<StoreAlive>,
    /// Replicas that wait for something of a merge.
    merging: BTreeSet<RegionId>,
    factory: Factory,
    log: LogReader,
    views: Arc<RegionViews>,
    checks: Checks,
    early: Early,
    /// Buffer for raft's output, reused for each replica.
    ready: Ready,
    next_tick: Instant,
    next_orphans: Instant,
    /// The store is about to stop.
    handing_over: bool,
    /// Answered at the end of the turn.
    inspections: Vec<(RegionId, InspectReply)>,
}

impl Shard {
    /// A shard without replicas. `log` reads the log whose writer takes this shard's
    /// [`Outbox::log`]; `views` is where the replicas are made known.
    pub fn new(config: ShardConfig, log: LogReader, views: Arc<RegionViews>) -> Self {
        let mut prng = Prng::new(config.seed);
        Self {
            store_id: views.store_id(),
            wide: StoreWide::new(&config, prng.next_u64(), log.clone(), views.clone()),
            factory: Factory::new(config.clone(), log.clone(), prng),
            awake: Awake::default(),
            checks: Checks::new(config.split.clone()),
            early: Early::default(),
            signs: Vec::new(),
            asks: Vec::new(),
            config,
            replicas: BTreeMap::new(),
            touched: Vec::new(),
            unborn: BTreeMap::new(),
            removed: BTreeMap::new(),
            leaving: BTreeMap::new(),
            admitted: Vec::new(),
            doomed: Vec::new(),
            merging: BTreeSet::new(),
            log,
            views,
            ready: Ready::default(),
            next_tick: Instant::ZERO,
            next_orphans: Instant::ZERO,
            handing_over: false,
            inspections: Vec::new(),
        }
    }

    /// Takes everything in `inbox` at `now`, adds what must be done to `out`, and says when to come
    /// back at the latest, if nothing arrives before. After a turn that set `fatal` the shard must
    /// not be used again.
    pub fn turn(&mut self, now: Instant, inbox: &mut Vec<ShardInput>, out: &mut Outbox) -> Instant {
        let (jobs, signs) = (out.jobs.len(), out.alive.len());
        for input in inbox.drain(..) {
            self.take(input, out);
        }
        if now >= self.next_tick {
            self.tick(now, out);
        }
        let mut touched = std::mem::take(&mut self.touched);
        touched.sort_unstable();
        touched.dedup();
        for id in touched.drain(..) {
            let Some(replica) = self.replicas.get_mut(&id) else {
                // The replica was removed after being touched.
                self.awake.forget(id, &mut self.wide.liveness);
                continue;
            };
            replica.ready(now, &mut self.ready, out);
            replica.publish(&self.views);
            if !id.is_system() && replica.wants_look(now, &self.checks.config) {
                self.checks.waiting.insert(id);
            }
            self.awake.settle(id, replica, &mut self.wide.liveness);
        }
        assert!(self.touched.is_empty(), "the end of a turn touches no replica");
        self.touched = touched;
        self.admitted.clear();
        self.remember_doomed(&out.jobs[jobs..]);
        self.give_signs_of_life(signs, out);
        self.answer_asks(out);
        self.check_splits(now, out);
        self.inspect(now, out);
        self.sync_engine(now, out);
        self.next_tick
    }

    /// Whether anything waits for the applier: a read for its index, a new leader for the first
    /// entry of its term, a replica for a step of its life. Otherwise the next
    /// [`ShardInput::Applied`] may come late.
    pub fn awaits_applied(&self) -> bool {
        self.awake.awaits_applied()
    }

    fn take(&mut self, input: ShardInput, out: &mut Outbox) {
        match input {
            ShardInput::Message(message) => self.message(message, out),
            ShardInput::Propose(proposal) => {
                let id = proposal.header.region_id;
                if let Some(store) = self.wide.disks.full_disk(&proposal) {
                    out.replies.push((proposal.reply, Err(RegionError::DiskFull(store))));
                } else if let Some(replica) = self.replica(id) {
                    replica.propose(proposal, out);
                } else {
                    not_found(id, proposal.reply, out);
                }
            }
            ShardInput::ReadIndex(request) => match self.replica(request.header.region_id) {
                Some(replica) => replica.read_index(request, out),
                None => not_found(request.header.region_id, request.reply, out),
            },
            ShardInput::Flashback(request) => match self.replica(request.header.region_id) {
                Some(replica) => replica.flashback(request, out),
                None => not_found(request.header.region_id, request.reply, out),
            },
            ShardInput::Import(request) => self.import(request, out),
            ShardInput::Split(request) => self.begin(Step::Split(request), out),
            ShardInput::ChangePeers(request) => match self.replica(request.header.region_id) {
                Some(replica) => replica.change_peers(request, out),
                None => not_found(request.header.region_id, request.reply, out),
            },
            ShardInput::TransferLeader(request) => self.begin(Step::Transfer(request), out),
            ShardInput::Merge(request) => self.begin(Step::Merge(request), out),
            ShardInput::Check(request) => self.check(request, out),
            ShardInput::Rescue(request) => match self.replica(request.region_id) {
                Some(replica) => replica.recover_unsafely(request, out),
                None => not_found(request.region_id, request.reply, out),
            },
            ShardInput::CompactLog(request) => match self.replica(request.header.region_id) {
                Some(replica) => replica.compact_on_request(request, out),
                None => not_found(request.header.region_id, request.reply, out),
            },
            ShardInput::Create(start) => self.create(&start, out),
            ShardInput::Log(mut batch, done) => {
                out.log.batch.merge(&mut batch);
                out.log.done.push(done);
            }
            ShardInput::Persisted(steps) => {
                steps.into_iter().for_each(|(id, step)| self.persisted(id, step, out));
            }
            ShardInput::Applied(applied) => {
                self.wide.engine_sync.applied();
                let newest = applied.iter().map(|applied| applied.newest_record).max();
                self.views.applied_records(newest.unwrap_or_default());
                applied.iter().for_each(|applied| self.applied(applied, out));
            }
            ShardInput::EngineSynced => self.engine_synced(out),
            ShardInput::Alive(alive) => {
                self.wide.disks.hear(&alive, self.awake.ticks());
                self.wide.liveness.heard(alive.from, self.awake.ticks());
                self.signs.push(alive);
            }
            ShardInput::Credit(credit) => self.credit(credit, out),
            ShardInput::StandsStill(store) => self.wide.liveness.stands_still(store),
            ShardInput::Unreachable(store) => {
                self.wide.liveness.unreachable(store);
                self.replicas.values_mut().for_each(|replica| replica.unreachable(store));
            }
            ShardInput::SnapshotBuilt { region_id, to, result } => {
                self.snapshot_built(region_id, to, result, out);
            }
            ShardInput::SnapshotSent { region_id, to, arrived } => {
                if let Some(replica) = self.replica(region_id) {
                    replica.snapshot_sent(to, arrived);
                }
            }
            ShardInput::SnapshotInstalled { region_id, result } => {
                self.snapshot_installed(region_id, result, out);
            }
            ShardInput::SplitChecked(checked) => self.split_checked(checked, out),
            ShardInput::Reclaimed(range) => self.reclaimed(&range),
            ShardInput::DataDestroyed(region) => self.data_destroyed(region, out),
            ShardInput::OrphanKnown(region) => self.orphan_known(region, out),
            ShardInput::OrphanUnknown(id, stores) => self.orphan_unknown(id, &stores, out),
            ShardInput::HashComputed { region_id, hash } => {
                if let Some(replica) = self.replica(region_id) {
                    replica.hash_computed(hash, out);
                }
            }
            ShardInput::Inspect(Inspection { region_id, reply }) => {
                self.inspections.push((region_id, reply));
            }
            ShardInput::HandOver => self.hand_over(out),
            ShardInput::HandedOver { region_id, term, ticket } => {
                if let Some(replica) = self.replica(region_id) {
                    replica.handed_over(term, ticket, out);
                }
            }
            ShardInput::DiskRoom(room) => self.wide.disks.set_room(room),
        }
    }

    /// Begins a split, a merge or a leader transfer.
    fn begin(&mut self, step: Step, out: &mut Outbox) {
        let id = step.region();
        let patience = self.config.hand_over_ticks;
        if let Some(replica) = self.replica(id) {
            replica.begin(step, patience, out);
        } else if let Some(reply) = step.into_reply() {
            not_found(id, reply, out);
        }
    }

    fn import(&mut self, request: ImportRequest, out: &mut Outbox) {
        let id = request.header.region_id;
        if let Some(store) = self.views.full_disk_of(id) {
            out.replies.push((request.reply, Err(RegionError::DiskFull(store))));
        } else if let Some(replica) = self.replica(id) {
            replica.import(request, out);
        } else {
            not_found(id, request.reply, out);
        }
    }

    fn check(&mut self, request: RegionRequest, out: &mut Outbox) {
        let garbage = self.config.garbage.clone();
        match self.replica(request.header.region_id) {
            Some(replica) => replica.check_replicas(request, &*garbage, out),
            None => not_found(request.header.region_id, request.reply, out),
        }
    }

    /// The replica, to be looked at at the end of the turn. Not one that is about to leave.
    fn replica(&mut self, id: RegionId) -> Option<&mut Replica> {
        let replica = self.replicas.get_mut(&id).filter(|replica| !replica.is_leaving())?;
        self.touched.push(id);
        if let Some(ticks) = self.awake.slept(id) {
            replica.slept(ticks);
        }
        Some(replica)
    }

    fn persisted(&mut self, id: RegionId, step: LogStep, out: &mut Outbox) {
        match step {
            LogStep::Written { life, ticket } => {
                if let Some(replica) = self.replica(id) {
                    replica.persisted(life, ticket);
                }
            }
            LogStep::Restarted => {
                if let Some(replica) = self.replica(id) {
                    replica.log_is_ready(out);
                }
            }
            LogStep::Removed => self.log_removed(id, out),
        }
    }

    fn tick(&mut self, now: Instant, out: &mut Outbox) {
        // A host that slept too long catches up on one tick, not on all: a burst of ticks would
        // be an election.
        self.next_tick = now + self.config.tick;
        self.tick_merges(out);
        self.tick_replicas(now, out);
        self.keep_log_budget(out);
        if let Some(short) = self.wide.disks.tick(self.awake.ticks()) {
            self.shorten_logs(&short, out);
        }
        self.look_for_orphans(now, out);
        if self.handing_over {
            self.hand_over(out);
        }
    }

    /// Regions that could not be handed over, or came back, are tried again with every tick.
    fn hand_over(&mut self, out: &mut Outbox) {
        self.handing_over = true;
        for (id, replica) in self.replicas.iter_mut().filter(|(_, r)| r.is_leader()) {
            replica.begin(Step::Stop, self.config.hand_over_ticks, out);
            self.touched.push(*id);
        }
    }

    fn inspect(&mut self, now: Instant, out: &mut Outbox) {
        for (id, reply) in self.inspections.drain(..) {
            let replica = self.replicas.get(&id);
            let status = replica.map(|replica| replica.status(now, self.log.live_bytes_of(id)));
            out.inspected.push((reply, status));
        }
    }
}

fn not_found(region: RegionId, reply: ReplyTo, out: &mut Outbox) {
    out.replies.push((reply, Err(RegionError::RegionNotFound(region))));
}
