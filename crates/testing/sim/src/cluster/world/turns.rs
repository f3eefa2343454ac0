//! The turns of a node's actors, and the simulator as the host to which `store::Router` delivers
//! their outboxes.

use std::path::Path;
use std::time::Duration;

use base::{Peer, PeerId, PeerRole, Region, RegionId, StoreId};
use storage::disk::Disk;
use store::snapshot::{SnapshotData, SnapshotReader};
use store::{
    ApplyInput, ApplyOutbox, DiskSpace, Effect, Host, Job, LogOutbox, RaftMessage, Router,
    ShardInput, Stopped,
};

use super::World;
use super::event::{Event, Moment, Timer};
use crate::cluster::nodes::{Actor, Chore, Core};
use crate::cluster::platform::network::Damage;
use crate::cluster::platform::{Slot, ms};

/// Inputs that may wait for an actor.
const INBOX_MAX: usize = 20_000;

/// Inputs of a shard behind which messages of other stores are dropped, as the transport's credit
/// does in production.
const MESSAGES_MAX: usize = 10_000;

/// Writes that may wait for the log before a shard waits with them. In production no shard
/// takes a turn while the log stalls.
const LOG_WRITES_MAX: usize = 2_000;

/// Room on the disk below which writes are refused.
const RESERVE_BYTES: u64 = 64 << 10;

impl World {
    /// The actor has something to do: it runs soon.
    pub(crate) fn wake(&mut self, slot: Slot, actor: Actor) {
        let micros = match actor {
            Actor::Shard => 1 + self.prng.below(self.plan.shard_delay.as_micros() as u64),
            Actor::Applier => 1 + self.prng.below(self.plan.apply_delay.as_micros() as u64),
            Actor::Log => {
                let sync = self.plan.sync_delay.as_micros() as u64;
                (sync / 2 + self.prng.below(sync)) * u64::from(self.nodes[slot].disk_factor)
            }
            Actor::Disk => {
                let sync = self.plan.sync_delay.as_micros() as u64;
                (sync + self.prng.below(sync)) * u64::from(self.nodes[slot].disk_factor)
            }
            Actor::Build | Actor::Check | Actor::Range => {
                (100 + self.prng.below(2_000)) * u64::from(self.nodes[slot].disk_factor)
            }
        };
        self.wake_after(slot, actor, Duration::from_micros(micros));
    }

    /// It runs so much later, which is not now.
    fn wake_after(&mut self, slot: Slot, actor: Actor, delay: Duration) {
        let at = self.now() + delay;
        let life = self.nodes[slot].life;
        let Some(core) = self.nodes[slot].core() else { return };
        let wake = &mut core.wakes[actor as usize];
        if wake.is_some_and(|wake| wake <= at) {
            return;
        }
        *wake = Some(at);
        // A shard comes back to its next tick after each turn until then: one event does for all.
        let last = &mut core.last_wakes[actor as usize];
        if *last != Some(at) {
            *last = (*last).max(Some(at));
            self.queue.at(at, Event::Wake(slot, life, actor));
        }
    }

    /// The actor takes its turn, if this is when it is due.
    pub(crate) fn turn(&mut self, slot: Slot, actor: Actor) {
        let now = self.now();
        let node = &mut self.nodes[slot];
        let stalled = node.stalled.filter(|(which, _)| *which == actor).map(|(_, until)| until);
        let not_before = stalled.unwrap_or_default().max(node.paused_until);
        let Some(core) = node.core() else { return };
        if core.wakes[actor as usize] != Some(now) {
            return;
        }
        core.wakes[actor as usize] = None;
        if actor == Actor::Shard && core.log_inbox.len() >= LOG_WRITES_MAX {
            // The turn of the log wakes it.
            return;
        }
        if not_before > now {
            return self.wake_after(slot, actor, not_before.since(now));
        }
        self.totals.turns += 1;
        match actor {
            Actor::Shard => self.turn_shard(slot),
            Actor::Log => self.turn_log(slot),
            Actor::Applier => self.turn_applier(slot),
            Actor::Disk | Actor::Build | Actor::Check | Actor::Range => self.turn_lane(slot, actor),
        }
        self.take_requests(slot);
        match self.nodes[slot].core().and_then(|core| core.ready_at(actor)) {
            Some(at) if at > now => self.wake_after(slot, actor, at.since(now)),
            Some(_) => self.wake(slot, actor),
            None => {}
        }
    }

    fn turn_shard(&mut self, slot: Slot) {
        let now = self.now();
        let local = self.local(slot);
        let Some(core) = self.nodes[slot].core() else { return };
        assert!(core.shards.waiting() < INBOX_MAX, "bounded queues: node {slot}'s shard");
        let mut out = self.outbox.take().unwrap_or_default();
        let wake = core.shards.turn((now, local), &mut self.prng, &mut out);
        if out.fatal.is_none() {
            let at = self.nodes[slot].clock.true_time(wake);
            self.wake_after(slot, Actor::Shard, at.since(now).max(Duration::from_nanos(1)));
            self.trace.shard(now, slot, &out);
            self.checks.after_shard(now, slot, &self.nodes, &out);
            self.check_permits();
        }
        if out.is_empty() || Router::new(&mut self.host(slot)).after_shard(&mut out).is_ok() {
            self.outbox = Some(out);
        }
    }

    fn host(&mut self, slot: Slot) -> NodeHost<'_> {
        NodeHost { life: self.nodes[slot].life, world: self, slot }
    }

    fn core_of(&mut self, slot: Slot) -> &mut Core {
        self.nodes[slot].core().expect("it takes its turn")
    }

    fn queue_chore(&mut self, slot: Slot, actor: Actor, chore: Chore) {
        self.core_of(slot).chores[actor as usize].push_back(chore);
        self.wake(slot, actor);
    }

    fn turn_log(&mut self, slot: Slot) {
        let now = self.now();
        let Some(core) = self.nodes[slot].core() else { return };
        assert!(core.log_inbox.len() < INBOX_MAX, "bounded queues: node {slot}'s log");
        if core.log_inbox.is_empty() {
            return;
        }
        let mut out = LogOutbox::default();
        core.writer.turn(&mut core.log_inbox, &mut out);
        self.trace.synced(now, slot, &out.persisted);
        let _ = Router::new(&mut self.host(slot)).after_log_writer(&mut out);
        let Some(core) = self.nodes[slot].core() else { return };
        if core.preparer.is_needed() && !std::mem::replace(&mut core.preparing, true) {
            self.queue_chore(slot, Actor::Disk, Chore::PrepareSegment);
        }
        // The shard may have waited for room in the log's inbox.
        self.wake(slot, Actor::Shard);
    }

    fn turn_applier(&mut self, slot: Slot) {
        let now = self.now();
        let Some(core) = self.nodes[slot].core() else { return };
        assert!(core.appliers.waiting() < INBOX_MAX, "bounded queues: node {slot}'s applier");
        let mut out = ApplyOutbox::default();
        core.appliers.turn(now, &mut self.prng, &mut out);
        if out.fatal.is_none() {
            self.trace.applied(now, slot, &out);
            self.checks.after_applier(slot, &self.nodes[slot], &out);
        }
        let _ = Router::new(&mut self.host(slot)).after_applier(&mut out);
    }

    fn turn_lane(&mut self, slot: Slot, actor: Actor) {
        let Some(core) = self.nodes[slot].core() else { return };
        match core.chores[actor as usize].pop_front() {
            Some(Chore::PrepareSegment) => {
                // The writer tries itself if this fails.
                let _ = core.preparer.prepare();
                core.preparing = false;
            }
            Some(Chore::Job(job)) => self.run_job(slot, job),
            None => {}
        }
    }

    fn run_job(&mut self, slot: Slot, job: Job) {
        if !self.effect(slot) {
            return;
        }
        let now = self.now();
        self.trace.job(now, slot, &job);
        let core = self.core_of(slot);
        core.clears(&job);
        let folder = core.folder.clone();
        let engine = &self.nodes[slot].machine.engine;
        let damaged = engine.damaged_files();
        let outcome = job.run(engine, &folder);
        self.check_removals(slot, damaged);
        match outcome {
            Ok(Some(result)) => {
                if self.effect(slot) {
                    self.totals.job(&result);
                    self.moment(slot, Moment::JobDone(&result));
                    self.tell(slot, result);
                }
            }
            Ok(None) => drop(self.effect(slot)),
            Err(fatal) => self.stop_on(slot, &fatal.to_string()),
        }
    }

    /// A raft message arrives.
    pub(crate) fn arrive(
        &mut self,
        slot: Slot,
        message: RaftMessage,
        files: Option<Box<SnapshotReader>>,
    ) {
        if self.nodes[slot].store_id != Some(message.to.store_id) {
            return;
        }
        if let Some(process) = &mut self.nodes[slot].process {
            process.callers.insert(message.from.store_id);
        }
        let is_up = self.nodes[slot].core().is_some();
        if files.is_none() && self.is_flooded(slot) {
            return;
        }
        if let Some(files) = files {
            let arrived = is_up && self.take_files(slot, &message, *files);
            if let Some(from) = self.slot_of(message.from.store_id) {
                let life = self.nodes[from].life;
                self.snapshot_sent(from, life, message.clone(), arrived);
            }
            if !arrived {
                return;
            }
            self.totals.snapshots += 1;
        } else if !is_up {
            return self.unreachable(slot, message.from.store_id, message.to.store_id);
        }
        self.moment(slot, Moment::Arrives(&message));
        self.tell(slot, ShardInput::Message(message));
    }

    /// Whether a shard has so much to look at that the transport lets nothing more in.
    pub(crate) fn is_flooded(&mut self, slot: Slot) -> bool {
        self.nodes[slot].core().is_some_and(|core| core.shards.waiting() >= MESSAGES_MAX)
    }

    fn unreachable(&mut self, at: Slot, from: StoreId, to: StoreId) {
        let Some(from) = self.slot_of(from).filter(|from| *from != at) else { return };
        if self.prng.one_in(4) {
            let life = self.nodes[from].life;
            self.queue.after(ms(1), Event::Unreachable(from, life, to));
        }
    }

    fn take_files(&mut self, slot: Slot, message: &RaftMessage, mut files: SnapshotReader) -> bool {
        let raft::Body::Snapshot { snapshot, .. } = &message.message.body else { return false };
        let damage = self.network.damage;
        let folder = self.core_of(slot).folder.clone();
        let Ok(mut writer) = folder.writer(message.region_id, snapshot) else { return false };
        while let Ok(Some(chunk)) = files.next_chunk() {
            let mut chunk = chunk.to_vec();
            match damage {
                Some(Damage::Cut) => return false,
                Some(Damage::Flip) => {
                    let at = self.prng.below(chunk.len() as u64) as usize;
                    chunk[at] ^= 1 << self.prng.below(8);
                }
                Some(Damage::Rot) | None => {}
            }
            if writer.write(&chunk).is_err() {
                return false;
            }
        }
        let arrived = writer.finish().is_ok();
        let may_rot = damage == Some(Damage::Rot) && !self.damage.lasts();
        if arrived && may_rot && self.prng.one_in(2) {
            let data = SnapshotData::decode(message.region_id, &snapshot.data);
            if has_whole_majority(&data.expect("it was just read").region, message.to.id) {
                self.rot(slot, message.region_id);
            }
        }
        arrived
    }

    /// A bit of the files that just came for the region flips.
    fn rot(&mut self, slot: Slot, region: RegionId) {
        let disk = &self.nodes[slot].machine.disk;
        let folder = Path::new("snap");
        let of_region = format!("received-{region}-");
        let mut names = disk.list(folder).expect("the folder is there");
        names.retain(|name| name.starts_with(&of_region) && name.ends_with(".sst"));
        if names.is_empty() {
            return;
        }
        let path = folder.join(&names[self.prng.below(names.len() as u64) as usize]);
        let size = disk.contents(&path).map_or(0, |bytes| bytes.len() as u64);
        if size > 0 {
            disk.flip_bit(&path, self.prng.below(8 * size));
        }
    }

    /// How much room there is: writes are refused before there is none.
    pub(crate) fn disk_watch(&mut self, slot: Slot) {
        self.look_at_key(slot);
        self.look_at_engine_log(slot);
        self.moment(slot, Moment::DiskChecked);
        let life = self.nodes[slot].life;
        let disk = self.nodes[slot].machine.disk.clone();
        let available = disk.available(Path::new("log")).unwrap_or(u64::MAX);
        let room = DiskSpace::of(available, RESERVE_BYTES, RESERVE_BYTES / 4);
        let Some(core) = self.nodes[slot].core() else { return };
        if core.disk_room != room {
            core.disk_room = room;
            self.tell(slot, ShardInput::DiskSpace(room));
        }
        self.queue.after(ms(1_000), Event::Timer(slot, life, Timer::DiskMonitor));
    }
}

/// One life of a node's process, which may end before any effect.
struct NodeHost<'a> {
    world: &'a mut World,
    slot: Slot,
    life: u64,
}

impl Host for NodeHost<'_> {
    fn proceed(&mut self) -> Result<(), Stopped> {
        let lives = self.world.nodes[self.slot].life == self.life && self.world.effect(self.slot);
        lives.then_some(()).ok_or(Stopped)
    }

    fn deliver(&mut self, effect: Effect<'_>) {
        let Self { world, slot, .. } = self;
        let slot = *slot;
        let is_halfway = match &effect {
            Effect::Applier(input) => {
                matches!(input, ApplyInput::BeginInstall(_) | ApplyInput::Lose(_))
            }
            Effect::AllShards(ShardInput::Applied(all)) => {
                all.iter().any(|a| !a.children.is_empty())
            }
            _ => false,
        };
        if is_halfway {
            world.moment(slot, Moment::HalfDone);
        }
        match effect {
            Effect::Fatal(fatal) => world.stop_on(slot, &fatal.to_string()),
            Effect::Shard(input) => world.tell(slot, input),
            Effect::AllShards(input) => {
                world.core_of(slot).shards.tell_all(input);
                world.wake(slot, Actor::Shard);
            }
            Effect::Job(lane, job) => world.queue_chore(slot, Actor::of(lane), Chore::Job(job)),
            Effect::Applier(input) => {
                world.core_of(slot).appliers.tell(input);
                world.wake(slot, Actor::Applier);
            }
            Effect::LogWriter(write) => {
                world.core_of(slot).log_inbox.push(write);
                world.wake(slot, Actor::Log);
            }
            Effect::Send(messages) => {
                for (at, message) in messages.drain(..).enumerate() {
                    // The router has asked for the first message.
                    if at == 0 || self.proceed().is_ok() {
                        self.world.send(slot, message);
                    }
                }
            }
            Effect::Alive(alive) => world.send_alive(slot, alive),
            Effect::Credit(credit) => world.send_credit(slot, credit),
            Effect::Report(report) => world.report(slot, report),
            Effect::Leading(event) => world.leading(slot, event),
        }
    }
}

/// Whether enough others are left to decide without `peer`. Its log counts from the moment on at
/// which the snapshot has arrived, and its data may be lost then.
fn has_whole_majority(region: &Region, peer: PeerId) -> bool {
    let is_other = |other: &&Peer| other.role == PeerRole::Voter && other.id != peer;
    region.peers.iter().filter(is_other).count() >= 2
}
