//! How a snapshot takes the place of what a replica holds.
//!
//! ```text
//!   message Snapshot (its files are here) ──> raft takes it over ──> Persist.snapshot
//!     Engine   the applier makes the region Applying, synced      what raft wants written from
//!     Log      the log begins behind the snapshot, synced         here on is held back: it speaks
//!     Files    a job clears the range and takes the files in      of a log that is not there yet
//!     Finish   the applier makes the region Normal, synced
//!   region, view and range map change; what was held back leaves, with the acknowledgement
//! ```
//!
//! A restart in the middle goes on at *Files*, with the log brought in order first. If the files
//! are damaged nothing was changed yet, but what was there before is not enough any more for the
//! log: the replica is *lost*, and asks for another snapshot.

use std::sync::Arc;

use base::{KeyRange, Region};
use raft::{HardState, Persist, Snapshot, SnapshotRequestError};

use super::{Factory, Replica, discard};
use crate::Fatal;
use crate::apply::{ApplyInput, Installation};
use crate::codec::states;
use crate::command::members;
use crate::job::Job;
use crate::log_writer::LogStep;
use crate::outbox::Outbox;
use crate::snapshot::{InstallSnapshot, SnapshotData, SnapshotKey, SnapshotName};

/// A snapshot on its way into the replica.
struct Install {
    what: Installation,
    step: Step,
    /// An earlier process began the installation.
    resumed: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    Engine,
    Log,
    Files,
    Finish,
}

/// The snapshots that a replica receives.
#[derive(Default)]
pub(super) struct Installer {
    /// The snapshot of the last message: its files go unless raft accepts the snapshot.
    arrived: Option<SnapshotKey>,
    install: Option<Install>,
    /// Raft's writes that are held back until the snapshot is installed.
    held: Vec<Persist>,
    /// Installations begun so far.
    installs: u32,
    /// The data do not match the log: no entry is applied before a snapshot replaces both.
    lost: bool,
}

impl Installer {
    pub(super) fn is_busy(&self) -> bool {
        self.install.is_some()
    }

    /// Whether the running installation dates from before a restart. The replica does nothing else.
    pub(super) fn is_resumed(&self) -> bool {
        self.install.as_ref().is_some_and(|install| install.resumed)
    }

    pub(super) fn holds_writes(&self) -> bool {
        !self.held.is_empty()
    }

    pub(super) fn count(&self) -> u32 {
        self.installs
    }

    pub(super) fn arrived(&mut self, key: SnapshotKey) {
        self.arrived = Some(key);
    }

    /// The snapshot that arrived in this turn, if raft has not accepted it.
    pub(super) fn take_unused(&mut self) -> Option<SnapshotKey> {
        self.arrived.take()
    }

    /// Holds back a raft write until the snapshot is installed.
    pub(super) fn hold(&mut self, persist: &mut Persist) {
        let entries = std::mem::take(&mut persist.entries);
        let then = std::mem::take(&mut persist.then);
        let Persist { ticket, hard_state, .. } = *persist;
        self.held.push(Persist { ticket, snapshot: None, hard_state, entries, then });
    }
}

impl Replica {
    /// The range of the snapshot that is being installed.
    pub(crate) fn coming_range(&self) -> Option<&KeyRange> {
        self.installer.install.as_ref().map(|install| &install.what.region.range)
    }

    /// Whether a snapshot is being installed, or arrived in this turn: raft counts on it already.
    pub(crate) fn takes_snapshot(&self) -> bool {
        self.installer.is_busy() || self.installer.arrived.is_some()
    }

    /// Whether the replica's data are of no use, so that a snapshot must come.
    pub(crate) fn is_lost(&self) -> bool {
        self.installer.lost
    }

    /// The region as `snapshot`, which just arrived, describes it, or why it cannot be taken.
    pub(crate) fn admit(&self, snapshot: &Snapshot) -> Result<Region, &'static str> {
        if self.installer.install.is_some() {
            return Err("another one is being installed");
        }
        if self.proposals.is_applying() && self.waits_for().is_none() {
            // These entries may split off keys that the snapshot contains again.
            return Err("entries are being applied");
        }
        let data = SnapshotData::decode(self.region.id, &snapshot.data);
        let Ok(SnapshotData { region, .. }) = data else { return Err("it cannot be read") };
        if region.peer(self.peer.id).is_none_or(|peer| peer.store_id != self.peer.store_id) {
            return Err("this replica is no member by it");
        }
        if members::conf_of(&region) != snapshot.conf {
            return Err("it contradicts itself about the members");
        }
        Ok(region)
    }

    /// Whether this is the snapshot that is being installed.
    pub(crate) fn is_installing(&self, key: SnapshotKey) -> bool {
        self.installer.install.as_ref().is_some_and(|install| install.key() == key)
    }

    pub(super) fn begin_install(
        &mut self,
        snapshot: &Snapshot,
        hard_state: &HardState,
        out: &mut Outbox,
    ) {
        let id = self.region.id;
        let data = SnapshotData::decode(id, &snapshot.data).expect("it was read when it arrived");
        let pos = snapshot.pos;
        assert!(hard_state.commit >= pos.index, "region {id}: {hard_state:?} behind {pos}");
        // Entries behind it may be committed already, and are held back.
        let hard_state = HardState { commit: pos.index, ..*hard_state };
        let raft_state = states::encode_raft_state(&hard_state, pos.index);
        let region = Arc::new(data.region);
        let absorbed = Arc::new(data.absorbed);
        let what = Installation { region, peer: self.peer.id, pos, absorbed, raft_state };
        out.apply.push(ApplyInput::BeginInstall(what.clone()));
        // The awaited entries may be part of the snapshot, or lost.
        self.answer_undetermined(pos.index, out);
        self.installer.installs += 1;
        self.installer.install = Some(Install { what, step: Step::Engine, resumed: false });
        self.installer.arrived = None;
    }

    /// An earlier process left the region Applying; its log is in order.
    pub(crate) fn resume_install(&mut self, out: &mut Outbox) {
        let pos = raft::LogPos { index: self.applied.0, term: self.applied.1 };
        let raft_state = states::encode_raft_state(&self.node.hard_state(), pos.index);
        let region = self.region.clone();
        let absorbed = self.merging.absorbed().clone();
        let what = Installation { region, peer: self.peer.id, pos, absorbed, raft_state };
        let install = Install { what, step: Step::Files, resumed: true };
        out.jobs.push(install.job(None));
        self.installer.install = Some(install);
    }

    /// The region is durably Applying: its log goes, and begins anew.
    pub(crate) fn engine_is_ready(&mut self, out: &mut Outbox) {
        let what = self.expect_step(Step::Engine, Step::Log);
        let id = self.region.id;
        out.log.batch.truncate(id, what.pos.index, what.pos.term);
        out.log.batch.put_state(id, what.raft_state);
        out.log.tickets.push((id, LogStep::Restarted));
    }

    /// The log begins behind the snapshot: the data may be replaced.
    pub(crate) fn log_is_ready(&mut self, out: &mut Outbox) {
        self.expect_step(Step::Log, Step::Files);
        // All that was applied before is known by now, including the splits of the region.
        let old_range = self.is_initialised().then(|| self.region.range.clone());
        let install = self.installer.install.as_ref().expect("it is at a step");
        out.jobs.push(install.job(old_range));
    }

    /// The data are replaced.
    pub(crate) fn files_are_in(&mut self, out: &mut Outbox) {
        let what = self.expect_step(Step::Files, Step::Finish);
        out.apply.push(ApplyInput::FinishInstall(what));
    }

    /// The files, or those of the engine, were damaged. The held writes and messages refer to a
    /// log without an initial state, so they are dropped: raft restarts from its durable state, as
    /// after a crash, and asks for another snapshot.
    pub(crate) fn files_are_damaged(
        &mut self,
        factory: &mut Factory,
        out: &mut Outbox,
    ) -> Result<(), Fatal> {
        let what = self.expect_step(Step::Files, Step::Finish);
        let id = self.region.id;
        self.installer.held.clear();
        self.installed(out);
        let hard_state = states::decode_raft_state(id, &what.raft_state);
        let hard_state = hard_state.map_err(|cause| Fatal::raft(id, &cause))?;
        (self.node, self.life) =
            factory.raw_node(&self.region, self.peer, hard_state, what.pos.index)?;
        let last = self.node.last_index();
        assert!(last >= what.pos.index, "region {id}: its log ends at {last}, before {}", what.pos);
        self.lose().map_err(|cause| Fatal::raft(id, &cause))
    }

    /// The region is durably Normal: the replica is what the snapshot says.
    pub(crate) fn installed(&mut self, out: &mut Outbox) {
        let what = self.expect_step(Step::Finish, Step::Finish);
        let install = self.installer.install.take().expect("it is at a step");
        discard(SnapshotName::Received(install.key()), out);
        let raft::LogPos { index, term } = what.pos;
        assert!(index >= self.applied.0, "region {}: applied index went back", self.region.id);
        self.applied = (index, term);
        self.compaction.restarted(self.applied);
        // Entries that waited for a merge's source are never applied: the snapshot has them.
        self.proposals.applied(index);
        self.installer.lost = false;
        self.repaired();
        self.merging.replaced(what.absorbed);
        self.set_region(what.region);
        for mut held in std::mem::take(&mut self.installer.held) {
            self.write(&mut held, out);
        }
        self.answer_reads(out);
    }

    /// The state machine is lost: raft asks for a snapshot until one comes.
    pub(super) fn lose(&mut self) -> Result<(), SnapshotRequestError> {
        self.installer.lost = true;
        self.node.request_snapshot()
    }

    fn expect_step(&mut self, step: Step, next: Step) -> Installation {
        let id = self.region.id;
        let install = self.installer.install.as_mut().expect("a step of an install belongs to one");
        assert_eq!(install.step, step, "region {id}: the install is at another step");
        install.step = next;
        install.what.clone()
    }
}

impl Install {
    fn key(&self) -> SnapshotKey {
        SnapshotKey::new(self.what.region.id, self.what.pos)
    }

    fn job(&self, old_range: Option<KeyRange>) -> Job {
        let region = self.what.region.clone();
        Job::InstallSnapshot(InstallSnapshot { region, key: self.key(), old_range })
    }
}
