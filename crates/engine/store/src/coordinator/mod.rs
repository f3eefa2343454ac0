//! The coordinator: takes the joint turns of a store's shards, with all replicas in hand. It owns
//! what concerns several replicas, or a replica that is not here, and the state that a store has
//! once.
//!
//! | module | subject |
//! | --- | --- |
//! | `life`, `early`, `orphans` | life cycle; votes before a split; logs without a replica |
//! | `awake` | which replicas tick; signs of life |
//! | `splits`, `merge` | split checks; merges |
//! | `snapshots` | snapshots that arrive or were built, and their credits |
//! | `repair` | damaged files, and the replicas that they cover |
//! | `logs` | compactions for the store's sake, and truncations |

mod awake;
mod early;
mod life;
mod logs;
mod merge;
mod orphans;
mod repair;
mod snapshots;
mod splits;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use base::rule::{Rule, keep};
use base::{Instant, KeyRange, Prng, RegionId, StoreId};
use raft::Ready;
use storage::log::LogReader;

use self::awake::Awake;
use self::early::Early;
use self::life::RemovedReplica;
use self::repair::Repairs;
use crate::RegionError;
use crate::applied::Applied;
use crate::config::ShardConfig;
use crate::input::ShardInput;
use crate::layout::Divided;
use crate::log_writer::LogStep;
use crate::messages::{SnapshotCredit, StoreAlive};
use crate::outbox::Outbox;
use crate::own_turn::Replicas;
use crate::read::RegionViews;
use crate::replica::{Factory, Replica, Step};
use crate::request::{ImportRequest, InspectReply, Inspection, RegionRequest, ReplyTo};
use crate::snapshot::Doomed;
use crate::split_check::Checks;
use crate::store_wide::StoreWide;

pub(crate) struct Coordinator {
    config: ShardConfig,
    store_id: StoreId,
    wide: StoreWide,
    /// Lent by the shards, as is the set of replicas that wait for the applier.
    replicas: Divided<Replica>,
    awaiting: Divided<()>,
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
    repairs: Repairs,
    /// Buffer for raft's output, reused for each replica.
    ready: Ready,
    next_tick: Instant,
    next_orphans: Instant,
    /// The store is about to stop.
    handing_over: bool,
    /// Answered at the end of the turn.
    inspections: Vec<(RegionId, InspectReply)>,
}

impl Coordinator {
    pub(crate) fn new(config: ShardConfig, log: LogReader, views: Arc<RegionViews>) -> Self {
        let mut prng = Prng::new(config.seed);
        Self {
            store_id: views.store_id(),
            wide: StoreWide::new(&config, prng.next_u64(), log.clone(), views.clone()),
            factory: Factory::new(config.clone(), log.clone(), prng),
            awake: Awake::default(),
            checks: Checks::new(config.split.clone()),
            early: Early::default(),
            repairs: Repairs::default(),
            signs: Vec::new(),
            asks: Vec::new(),
            config,
            replicas: Divided::default(),
            awaiting: Divided::default(),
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

    /// Takes the replicas of the next shard, with the news of its own turns.
    pub(crate) fn borrow(&mut self, shard: &mut Replicas) {
        let news = std::mem::take(&mut shard.news);
        if news.has_applied {
            self.wide.engine_sync.applied();
        }
        for store in news.heard {
            self.wide.liveness.heard(store, self.awake.ticks());
        }
        if keep(Rule::OwnTurnsAreTold) {
            self.touched.extend(news.touched);
        }
        self.replicas.borrow(&mut shard.all);
        self.awaiting.borrow(&mut shard.awaiting);
    }

    /// Gives the replicas of the last shard back.
    pub(crate) fn give_back(&mut self, shard: &mut Replicas) {
        self.replicas.give_back(&mut shard.all);
        self.awaiting.give_back(&mut shard.awaiting);
        shard.ticks = self.awake.ticks();
    }

    /// Returns the time of the next tick.
    pub(crate) fn turn(
        &mut self,
        now: Instant,
        inputs: impl Iterator<Item = ShardInput>,
        out: &mut Outbox,
    ) -> Instant {
        let (jobs, signs) = (out.jobs.len(), out.alive.len());
        // The replicas of own turns are sorted before any tick passes.
        self.look_at_touched(now, out);
        inputs.for_each(|input| self.take(input, out));
        if now >= self.next_tick {
            self.tick(now, out);
        }
        self.look_at_touched(now, out);
        self.admitted.clear();
        self.remember_doomed(&out.jobs[jobs..]);
        self.give_signs_of_life(signs, out);
        self.answer_asks(out);
        self.check_splits(now, out);
        self.inspect(now, out);
        self.sync_engine(now, out);
        self.next_tick
    }

    /// Has each touched replica do raft's work, and sorts the replica anew.
    fn look_at_touched(&mut self, now: Instant, out: &mut Outbox) {
        self.touched.sort_unstable();
        self.touched.dedup();
        for id in self.touched.drain(..) {
            let Some(replica) = self.replicas.get_mut(&id) else {
                // The replica was removed after being touched.
                self.awake.forget(id, &mut self.wide.liveness);
                self.awaiting.remove(&id);
                continue;
            };
            replica.ready(now, &mut self.ready, out);
            replica.publish(&self.views);
            if !id.is_system() && replica.wants_look(now, &self.checks.config) {
                self.checks.waiting.insert(id);
            }
            match replica.awaits_applied() {
                true => self.awaiting.insert(id, ()),
                false => self.awaiting.remove(&id),
            };
            self.awake.settle(id, replica, &mut self.wide.liveness);
        }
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
                self.views.applied_records(Applied::newest_record(&applied));
                applied.iter().for_each(|applied| self.applied(applied, out));
            }
            ShardInput::EngineSynced => self.engine_synced(out),
            ShardInput::SyncPutOff(write) => self.wide.engine_sync.put_off(write),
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
                self.repair_if_outvoted(region_id, out);
            }
            ShardInput::HashFailed(region, found) => {
                if let Some(replica) = self.replica(region) {
                    replica.hash_failed(found, out);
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
            ShardInput::Damage(files) => self.take_damage(files, out),
            ShardInput::DamageRemoved(file, is_gone) => self.damage_removed(&file, is_gone, out),
            ShardInput::DiskSpace(room) => self.wide.disks.set_room(room),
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
        replica.count_ticks(self.awake.ticks());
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
        self.repair(out);
        self.keep_log_budget(out);
        self.sync_again(now, out);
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
