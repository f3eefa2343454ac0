//! The applier: turns committed entries into engine writes, and is the only one that changes a
//! region.
//!
//! ```text
//!   shard ──ApplyTask──> applier ──one batch: data + apply states of all regions──> engine
//!     ^                     │ then, and only then
//!     └──────Applied────────┴──replies──> callers
//! ```
//!
//! Invariants:
//!
//! 1. An entry's data and the applied index that covers it are in the same batch.
//! 2. The applied index only grows, by one per entry.
//! 3. No caller is answered, and no `Applied` is sent, before the batch is written.
//! 4. A region's in-memory state changes only after its entry was staged without error.
//! 5. Steps of a replica's life (a snapshot arrives, the replica is removed) are reported only
//!    after the engine is synced, because the next step may destroy the log. So is a change of
//!    members: the receiver of the report may remove a store that the group needed before, and the
//!    group would need that store again if a power loss undid the change on the other stores.
//!
//! A store may have several appliers, each with the regions of one [place](crate::place_of). They
//! take turns as [shards](crate::Shard) do (`turns.rs`).
//!
//! `stage` applies ordinary entries, `merge` the entries of a merge, `import` entries with files,
//! and `life` the steps that are not in the log.

mod import;
mod life;
mod merge;
mod stage;
mod turns;

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use base::{Entry, EntryKind, Epoch, Index, KeyRange, PeerId, Region, RegionId, Term, TimeStamp};
use raft::LogPos;
use storage::engine::{Cf, Engine, WriteBatch};
use storage::keys;

use self::import::Import;
use self::life::QueuedSnapshot;
use self::merge::Paused;
use crate::applied::{Applied, Milestone};
use crate::codec::states::ApplyState;
use crate::command::{Merge, is_writes};
use crate::import::{ImportDir, ImportedFile};
use crate::job::Job;
use crate::layout::{Divided, Part};
use crate::merge::{Absorbed, MergeState};
use crate::read::taps::{Deed, EntryWrites, Tapped, Taps};
use crate::request::{ReplyTo, WriteResult};
use crate::snapshot::CancelToken;
use crate::{Fatal, RegionError, SystemChange, SystemFeed};

pub use life::Installation;

/// A batch over this size is written before more is staged.
const BATCH_BYTES_MAX: usize = 4 << 20;

/// Entries with more data are not left for later.
const FEW_BYTES: usize = 64 << 10;

/// Proposals of one entry that wait for it to be applied.
#[derive(Debug)]
pub struct Waiting {
    /// Where their entry was put.
    pub index: Index,
    /// The term of the entry. An entry of another term at this index has replaced it.
    pub term: Term,
    /// Callers that wait for an answer.
    pub replies: Vec<ReplyTo>,
}

/// Committed entries of one region, with the callers that wait for them.
#[derive(Debug)]
pub struct ApplyTask {
    /// The region.
    pub region_id: RegionId,
    /// In order, beginning right after the applied index. Committed, and persisted here.
    pub entries: Vec<Entry>,
    /// In the order of their indexes, none beyond the last entry's.
    pub waiting: Vec<Waiting>,
}

/// Input of the applier.
#[derive(Debug)]
pub enum ApplyInput {
    /// A region's replica exists from now on.
    Create {
        /// Its descriptor.
        region: Arc<Region>,
        /// How far it is applied.
        state: ApplyState,
        /// Term of the last entry applied.
        term: Term,
        /// The replica here.
        peer: PeerId,
        /// If it waits to become a part of a neighbour.
        merge: Option<Arc<MergeState>>,
        /// Regions absorbed by this region.
        absorbed: Arc<Absorbed>,
    },
    /// Entries to apply.
    Apply(ApplyTask),
    /// A member needs a snapshot that covers at least this entry: made once that is applied.
    Snapshot {
        /// The region.
        region_id: RegionId,
        /// The receiving peer.
        to: PeerId,
        /// The snapshot must cover this entry.
        at_least: Index,
        /// How long it is wanted.
        cancel: CancelToken,
    },
    /// A snapshot that was asked for is made, or failed: another one may be begun.
    SnapshotBuilt,
    /// A snapshot is about to replace what the replica holds, if it holds anything: the region is
    /// Applying from now on, and nothing of it is applied until it is installed.
    BeginInstall(Installation),
    /// The snapshot's data are in the engine: the region is Normal again.
    FinishInstall(Installation),
    /// The replica gives its data up: nothing of it is applied until a snapshot is installed.
    Lose(RegionId),
    /// Removes the replica for good. The descriptor has the epoch as of which the replica is no
    /// longer a member, or at which the region was merged into a neighbour.
    Destroy(Arc<Region>, PeerId, Option<Box<Region>>),
    /// An empty region begins to exist, over keys that no replica here has.
    Found(Arc<Region>),
    /// The data of a removed region are deleted too.
    Forget(RegionId),
}

impl ApplyInput {
    /// Whether this input may be delayed some milliseconds and batched with later inputs. True for
    /// a few writes on a follower: no caller waits and no region changes. Code that waits for the
    /// applied index must have the input applied at once.
    pub fn can_wait(&self) -> bool {
        let Self::Apply(ApplyTask { region_id, entries, waiting }) = self else { return false };
        // Watches of etcd's keys wait for the system region.
        if region_id.is_system() {
            return false;
        }
        let is_small = entries.iter().map(|entry| entry.data.len()).sum::<usize>() <= FEW_BYTES;
        let writes = |entry: &Entry| entry.kind == EntryKind::Normal && is_writes(&entry.data);
        waiting.is_empty() && is_small && entries.iter().all(writes)
    }
}

/// Output of a turn of the applier, in the order in which the router delivers it.
#[derive(Debug, Default)]
pub struct ApplyOutbox {
    /// The node must stop: the engine failed or an entry cannot be read.
    pub fatal: Option<Fatal>,
    /// Answers to callers.
    pub replies: Vec<(ReplyTo, WriteResult)>,
    /// For the pool.
    pub jobs: Vec<Job>,
    /// For the shards.
    pub applied: Vec<Applied>,
}

struct ApplyRegion {
    region: Arc<Region>,
    /// The replica here.
    peer: PeerId,
    state: ApplyState,
    term: Term,
    /// The effects of the staged entries, for the shard. The position is filled in last.
    notice: Applied,
    /// Keys written since one was taken as a sample.
    unsampled_keys: u64,
    /// The entry just staged asks for the hash of what it leaves behind, but for what stores may
    /// have collected up to this horizon.
    hash_asked: Option<bytes::Bytes>,
    /// Ranges that were deleted, engine form.
    deleted: Vec<(Cf, KeyRange)>,
    /// It waits to become a part of a neighbour.
    merge: Option<Arc<MergeState>>,
    absorbed: Arc<Absorbed>,
    /// The entry just staged takes another region over.
    takes_over: Option<Box<(Epoch, Merge)>>,
    /// The entry just staged names files.
    imports: Option<Import>,
    /// Entries that wait until a source can be taken over.
    paused: Option<Box<Paused>>,
    /// Members that wait for a snapshot of at least this entry.
    wanted: Vec<QueuedSnapshot>,
    /// An entry has removed the replica: those behind it are nobody's.
    removed: bool,
}

impl ApplyRegion {
    fn new(region: Arc<Region>, state: ApplyState, term: Term, peer: PeerId) -> Self {
        Self {
            notice: Applied::empty(region.id),
            region,
            peer,
            state,
            term,
            unsampled_keys: 0,
            hash_asked: None,
            deleted: Vec::new(),
            merge: None,
            absorbed: Arc::default(),
            takes_over: None,
            imports: None,
            paused: None,
            wanted: Vec::new(),
            removed: false,
        }
    }

    fn take_notice(&mut self) -> Applied {
        let notice = std::mem::replace(&mut self.notice, Applied::empty(self.region.id));
        let ApplyState { applied: index, truncated, .. } = self.state;
        Applied { index, term: self.term, truncated, ..notice }
    }

    /// The effect on the data of the entry just staged. `flashback` is the region's from before.
    fn deed(&self, entry: &Entry, flashback: Option<TimeStamp>) -> Option<Deed> {
        if entry.kind == EntryKind::Normal && is_writes(&entry.data) {
            Some(Deed::Wrote(EntryWrites(entry.data.clone())))
        } else if self.imports.is_some() {
            Some(Deed::Ingested)
        } else {
            (self.region.flashback != flashback).then_some(Deed::Flashback(self.region.flashback))
        }
    }

    fn pos(&self) -> LogPos {
        LogPos { index: self.state.applied, term: self.term }
    }
}

/// The applier of a part of a store's regions. Driven by messages; appliers alone write data to the
/// engine.
pub struct Applier {
    engine: Arc<dyn Engine>,
    /// This applier's regions, between turns.
    own: Part<ApplyRegion>,
    /// The regions in hand during a turn.
    regions: Divided<ApplyRegion>,
    /// Whether those are all regions of the store. Only then are `building`, `wanted` and `paused`
    /// looked at, which the first applier keeps for all.
    has_all: bool,
    batch: WriteBatch,
    /// Regions with something staged.
    staged: Vec<RegionId>,
    /// Snapshots that are being made.
    building: usize,
    /// Regions of which members wait for one, in the order in which they are served.
    wanted: VecDeque<RegionId>,
    /// Regions whose entries wait for another region's.
    paused: BTreeSet<RegionId>,
    /// Written, to be told once the engine is synced.
    unsynced: Vec<Applied>,
    /// Ends of regions that others of this batch have taken over: these are told first.
    taken: Vec<Applied>,
    /// Where files lie that entries name.
    folder: Option<ImportDir>,
    /// Files that go when the engine is synced.
    spent: Vec<ImportedFile>,
    /// Members changed in this turn: nobody is told before the engine is synced.
    members_changed: bool,
    replies: Vec<(ReplyTo, WriteResult)>,
    keys_written: u64,
    feed: Option<SystemFeed>,
    /// Changes of the system region, which go into the feed when the batch is written.
    unfed: Vec<SystemChange>,
    taps: Taps,
    /// Entries of other regions, which go into the taps when the batch is written.
    untapped: Vec<Tapped>,
}

impl Applier {
    /// An applier without regions.
    pub fn new(engine: Arc<dyn Engine>) -> Self {
        Self {
            engine,
            own: Part::new(),
            regions: Divided::default(),
            has_all: false,
            batch: WriteBatch::new(),
            staged: Vec::new(),
            building: 0,
            wanted: VecDeque::new(),
            paused: BTreeSet::new(),
            unsynced: Vec::new(),
            taken: Vec::new(),
            folder: None,
            spent: Vec::new(),
            members_changed: false,
            replies: Vec::new(),
            keys_written: 0,
            feed: None,
            unfed: Vec::new(),
            taps: Taps::default(),
            untapped: Vec::new(),
        }
    }

    /// Sends the changes of the system region to `feed`.
    pub fn with_feed(self, feed: SystemFeed) -> Self {
        Self { feed: Some(feed), ..self }
    }

    /// Sends the entries of all other regions to `taps`.
    pub fn with_taps(self, taps: Taps) -> Self {
        Self { taps, ..self }
    }

    /// Notes a step in the life of a replica, if it is that of the system region.
    fn feed(&mut self, id: RegionId, change: impl FnOnce(&dyn Engine) -> SystemChange) {
        self.unfed.extend(id.is_system().then(|| change(&*self.engine)));
    }

    /// Keys written so far: a counter for the driver to export.
    pub fn keys_written(&self) -> u64 {
        self.keys_written
    }

    /// Takes the inputs, writes them, and only then hands out answers and notices.
    fn take_all(&mut self, inputs: impl Iterator<Item = ApplyInput>, out: &mut ApplyOutbox) {
        for input in inputs {
            let result = self.take(input, out).and_then(|()| self.resume(out));
            let result = result.and_then(|()| match self.batch.byte_size() > BATCH_BYTES_MAX {
                true => self.write(out),
                false => Ok(()),
            });
            if let Err(fatal) = result {
                out.fatal = Some(fatal);
                return;
            }
        }
        out.fatal = self.write(out).and_then(|()| self.sync(out)).err();
    }

    fn take(&mut self, input: ApplyInput, out: &mut ApplyOutbox) -> Result<(), Fatal> {
        match input {
            ApplyInput::Create { region, state, term, peer, merge, absorbed } => {
                let region = ApplyRegion::new(region, state, term, peer);
                self.create(ApplyRegion { merge, absorbed, ..region });
                Ok(())
            }
            ApplyInput::Apply(task) => self.apply(task, out),
            ApplyInput::Snapshot { region_id, to, at_least, cancel } => {
                self.snapshot(region_id, QueuedSnapshot { to, at_least, cancel }, out)
            }
            ApplyInput::SnapshotBuilt => {
                assert!(self.building > 0, "a snapshot is made once");
                self.building -= 1;
                self.write(out)
            }
            ApplyInput::BeginInstall(installation) => self.begin_install(&installation, out),
            ApplyInput::FinishInstall(installation) => self.finish_install(installation, out),
            ApplyInput::Destroy(region, peer, merged_into) => {
                self.destroy(&region, peer, merged_into, out)
            }
            ApplyInput::Lose(region) => self.lose(region, out),
            ApplyInput::Found(region) => self.found(region, out),
            ApplyInput::Forget(region) => {
                self.batch.delete(Cf::Raft, &keys::apply_state_key(region));
                Ok(())
            }
        }
    }

    fn create(&mut self, region: ApplyRegion) {
        let id = region.region.id;
        let old = self.regions.insert(id, region);
        assert!(old.is_none(), "region {id} is applied already");
        self.feed(id, |engine| SystemChange::Whole(engine.snapshot()));
    }

    fn apply(&mut self, task: ApplyTask, out: &mut ApplyOutbox) -> Result<(), Fatal> {
        let id = task.region_id;
        let Some(mut region) = self.regions.get_mut(&id).filter(|region| !region.removed) else {
            // The entries are committed and other replicas apply them; the result is unknown here.
            self.replies.extend(undetermined(task.waiting));
            return Ok(());
        };
        if let Some(paused) = &mut region.paused {
            paused.tasks.push_back(task);
            return Ok(());
        }
        let mut waiting = task.waiting.into_iter().peekable();
        for (at, entry) in task.entries.iter().enumerate() {
            let (next, flashback) = (region.state.applied + 1, region.region.flashback);
            assert_eq!(entry.index, next, "region {id}: entries are applied in order");
            let mut result = region
                .stage(entry, &*self.engine, &mut self.batch)
                .map_err(|failure| failure.into_fatal(id, entry.index))?;
            if let Some(takes) = region.takes_over.take() {
                let Some(taken) = self.take_over(id, &takes.0, &takes.1, out)? else {
                    let entries = task.entries[at..].to_vec();
                    let rest = ApplyTask { region_id: id, entries, waiting: waiting.collect() };
                    self.pause(rest, takes.1);
                    return Ok(());
                };
                result = taken;
                region = self.regions.get_mut(&id).expect("it takes over, and stays");
            }
            let deed = region.deed(entry, flashback).filter(|_| result.is_ok());
            if let Some(import) = region.imports.take() {
                self.import(id, import, out)?;
                region = self.regions.get_mut(&id).expect("no entry has removed it");
            }
            match deed {
                Some(_) if id.is_system() => self.unfed.extend(SystemChange::rows_of(entry)),
                Some(deed) => self.untapped.push(Tapped { region: id, index: entry.index, deed }),
                None => {}
            }
            (region.state.applied, region.term) = (entry.index, entry.term);
            while let Some(proposal) = waiting.next_if(|w| w.index <= entry.index) {
                self.replies.extend(answers(id, proposal, entry, &result));
            }
            region.state.commit = (entry.index, entry.term);
            if region.removed {
                self.replies.extend(undetermined(waiting.by_ref()));
                break;
            }
            if region.hash_asked.is_some() {
                // The hash must not include the writes of later entries.
                self.staged.push(id);
                self.write(out)?;
                region = self.regions.get_mut(&id).expect("no entry has removed it");
            }
        }
        assert!(waiting.peek().is_none(), "region {id}: a caller waits for an entry of no task");
        if !task.entries.is_empty() && self.staged.last() != Some(&id) {
            self.staged.push(id);
        }
        Ok(())
    }

    /// Puts the apply states behind the data, writes the batch, then lets answers and notices go.
    fn write(&mut self, out: &mut ApplyOutbox) -> Result<(), Fatal> {
        self.staged.sort_unstable();
        self.staged.dedup();
        for id in &self.staged {
            let state = self.regions[id].state.encode();
            self.batch.put(Cf::Raft, &keys::apply_state_key(*id), &state);
        }
        if !self.batch.is_empty() {
            self.engine.write(&self.batch).map_err(|cause| Fatal::engine(&cause))?;
            self.batch.clear();
        }
        let is_gone = |id: &RegionId| id.is_system() && self.regions[id].removed;
        self.unfed.extend(self.staged.iter().any(is_gone).then_some(SystemChange::Gone));
        match &self.feed {
            Some(feed) if !self.unfed.is_empty() => feed.send(self.unfed.drain(..)),
            _ => self.unfed.clear(),
        }
        self.taps.send(&self.untapped);
        self.untapped.clear();
        out.replies.append(&mut self.replies);
        for id in std::mem::take(&mut self.staged) {
            let region = self.regions.get_mut(&id).expect("it was staged");
            let applied = region.take_notice();
            self.keys_written += applied.written_keys;
            self.members_changed |= !applied.conf_changes.is_empty();
            out.jobs.extend(region.hash(&*self.engine));
            let deleted = std::mem::take(&mut region.deleted).into_iter();
            out.jobs.extend(deleted.map(|(cf, range)| Job::Reclaim(cf, range)));
            if region.removed {
                let milestone = Some(Milestone::Destroyed(region.peer));
                self.unsynced.push(Applied { milestone, ..applied });
                self.regions.remove(&id);
            } else {
                out.applied.push(applied);
            }
        }
        self.unsynced.append(&mut self.taken);
        if self.has_all {
            self.begin_snapshots(out);
        }
        Ok(())
    }
}

/// The answers for callers whose entries this replica will not apply.
fn undetermined(
    late: impl IntoIterator<Item = Waiting>,
) -> impl Iterator<Item = (ReplyTo, WriteResult)> {
    let replies = late.into_iter().flat_map(|waiting| waiting.replies);
    replies.map(|reply| (reply, Err(RegionError::Undetermined)))
}

/// The replies to callers that wait for `entry`, or for a proposal replaced by `entry`.
fn answers(
    id: RegionId,
    waiting: Waiting,
    entry: &Entry,
    result: &WriteResult,
) -> impl Iterator<Item = (ReplyTo, WriteResult)> {
    let ours = waiting.index == entry.index && waiting.term == entry.term;
    let result = if ours { result.clone() } else { Err(RegionError::StaleCommand(id)) };
    waiting.replies.into_iter().map(move |reply| (reply, result.clone()))
}
