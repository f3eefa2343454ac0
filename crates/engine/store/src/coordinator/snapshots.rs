//! The coordinator's part in snapshots: granting credits, accepting or refusing received snapshots,
//! and sending or discarding built snapshots.

use base::{KeyRange, PeerId, RegionId};
use raft::{Body, Snapshot};

use super::Coordinator;
use crate::apply::ApplyInput;
use crate::job::Job;
use crate::messages::{RaftMessage, SnapshotCredit};
use crate::outbox::Outbox;
use crate::replica::Replica;
use crate::snapshot::{
    DiscardSnapshot, Doomed, SnapshotError, SnapshotFiles, SnapshotKey, SnapshotName,
};

/// Why a snapshot may be taken later.
const TAKEN: &str = "another region has a part of its keys";

fn doomed(jobs: &[Job]) -> impl Iterator<Item = Doomed> {
    jobs.iter().filter_map(|job| match job {
        Job::DiscardSnapshot(discard) => discard.doomed(),
        _ => None,
    })
}

impl Coordinator {
    /// Whether a message may go to raft: a snapshot only if it can be installed. Else its files go,
    /// and the leader hears nothing and makes another in time.
    pub(super) fn admits(&mut self, message: &RaftMessage, out: &mut Outbox) -> bool {
        let Body::Snapshot { snapshot, .. } = &message.message.body else { return true };
        let id = message.region_id;
        let key = SnapshotKey::new(id, snapshot.pos);
        let cause = match self.check_snapshot(self.replicas.get(&id), id, snapshot) {
            Ok(range) => {
                self.wide.credits.close(id);
                self.keep_files(key, out);
                self.admitted.push((id, range));
                return true;
            }
            Err(cause) => cause,
        };
        tracing::info!(snapshot = %key, cause, "a snapshot is not taken");
        self.refuse_files(message, out);
        if cause == TAKEN {
            self.make_room(id, snapshot, out);
        }
        false
    }

    /// If the message brought a snapshot its files go: there is nobody who could take it.
    pub(super) fn refuse_files(&mut self, message: &RaftMessage, out: &mut Outbox) {
        let Body::Snapshot { snapshot, .. } = &message.message.body else { return };
        let id = message.region_id;
        self.wide.credits.close(id);
        let key = SnapshotKey::new(id, snapshot.pos);
        if !self.replicas.get(&id).is_some_and(|replica| replica.is_installing(key)) {
            let name = SnapshotName::Received(key);
            out.jobs.push(Job::DiscardSnapshot(DiscardSnapshot::new(name)));
        }
    }

    /// The snapshot may have come before, and its files wait to be removed: they are the same.
    fn keep_files(&self, key: SnapshotKey, out: &Outbox) {
        let is_it = |doomed: &Doomed| doomed.key == key;
        doomed(&out.jobs).filter(is_it).for_each(|doomed| doomed.keep());
        self.doomed.iter().filter(|doomed| is_it(doomed)).for_each(Doomed::keep);
    }

    /// Remembers which files will go by these jobs, for as long as they wait.
    pub(super) fn remember_doomed(&mut self, jobs: &[Job]) {
        let mut new = doomed(jobs).peekable();
        if new.peek().is_some() {
            self.doomed.retain(Doomed::waits);
            self.doomed.extend(new);
        }
    }

    fn check_snapshot(
        &self,
        replica: Option<&Replica>,
        id: RegionId,
        snapshot: &Snapshot,
    ) -> Result<KeyRange, &'static str> {
        let region = replica.ok_or("no replica is here")?.admit(snapshot)?;
        match self.is_taken(&region.range, id) {
            true => Err(TAKEN),
            false => Ok(region.range),
        }
    }

    /// Whether another region has data in the range: it lives here, is about to, or did.
    pub(super) fn is_taken(&self, range: &KeyRange, but: RegionId) -> bool {
        if but.is_system() {
            return false;
        }
        let others = self.replicas.iter().filter(|(id, _)| **id != but && !id.is_system());
        let coming = others.filter_map(|(_, replica)| replica.coming_range());
        // Raft takes them over at the end of the turn.
        let admitted = self.admitted.iter().filter(|(id, _)| *id != but);
        let coming = coming.chain(admitted.map(|(_, range)| range));
        let left = self.leaving.iter().filter(|(id, _)| !id.is_system());
        let left = left.filter_map(|(_, range)| range.as_ref());
        self.views.overlapping(range, but).is_some()
            || coming.chain(left).any(|taken| taken.overlaps(range))
    }

    /// The files of a snapshot are in the engine, or were damaged.
    pub(super) fn snapshot_installed(
        &mut self,
        id: RegionId,
        result: Result<(), SnapshotError>,
        out: &mut Outbox,
    ) {
        let Some(replica) = self.replica(id) else { return };
        let Err(error) = result else {
            replica.files_are_in(out);
            self.views.undated_records_came();
            return self.publish(id);
        };
        tracing::error!(region = %id, %error, "a snapshot is not installed");
        let replica = self.replicas.get_mut(&id).expect("it is here");
        if let Err(fatal) = replica.files_are_damaged(&mut self.factory, out) {
            out.fatal = Some(fatal);
        }
        // As in a crash, the replica forgets the messages since the snapshot, including a later
        // term.
        self.views.remove(id);
        self.publish(id);
    }

    /// Sends the files with raft's message, or discards them.
    pub(super) fn snapshot_built(
        &mut self,
        region: RegionId,
        to: PeerId,
        result: Result<SnapshotFiles, SnapshotError>,
        out: &mut Outbox,
    ) {
        out.apply.push(ApplyInput::SnapshotBuilt);
        let replica = self.replica(region);
        let unwanted = match (result, replica) {
            (Ok(files), Some(replica)) => {
                let name = files.name();
                replica.snapshot_made(to, files.snapshot).err().map(|_| name)
            }
            (Ok(files), None) => Some(files.name()),
            // Raft has given it up, or wants another one by now.
            (Err(SnapshotError::Unwanted(_)), _) => None,
            (Err(error), replica) => {
                tracing::warn!(%region, %to, %error, "a snapshot is not made");
                match replica {
                    Some(replica) if error.is_full() => replica.make_snapshot_later(to),
                    Some(replica) if error.is_of_damaged_engine() => replica.pause_snapshot(to),
                    Some(replica) => replica.snapshot_sent(to, false),
                    None => {}
                }
                None
            }
        };
        let discard = |name| Job::DiscardSnapshot(DiscardSnapshot::new(name));
        out.jobs.extend(unwanted.map(discard));
    }

    /// Another store asks for a credit, or grants one. Requests are answered at the end of the
    /// turn, when the running installations are known.
    pub(super) fn credit(&mut self, credit: SnapshotCredit, out: &mut Outbox) {
        let SnapshotCredit { region_id: id, from, to, term, asks } = credit;
        if asks {
            self.asks.push(credit);
        } else if let Some(replica) = self.replica(id).filter(|replica| replica.peer().id == to.id)
        {
            replica.credit_granted(from.id, term, out);
        }
    }

    pub(super) fn answer_asks(&mut self, out: &mut Outbox) {
        for ask in std::mem::take(&mut self.asks) {
            let has_disk = !self.wide.disks.is_short() || ask.region_id.is_system();
            if self.has_use_for(&ask)
                && has_disk
                && self.wide.credits.ask(ask.region_id, self.awake.ticks(), self.awake.installing())
            {
                out.credits.push(SnapshotCredit { from: ask.to, to: ask.from, asks: false, ..ask });
            }
        }
    }

    /// Whether the snapshot would be taken if it came now.
    fn has_use_for(&self, ask: &SnapshotCredit) -> bool {
        let replica = self.replicas.get(&ask.region_id);
        replica.is_some_and(|replica| {
            replica.peer().id == ask.to.id
                && !self.repairs.holds(ask.region_id)
                && !replica.is_leaving()
                && replica.coming_range().is_none()
                && replica.term() <= ask.term
        })
    }
}
