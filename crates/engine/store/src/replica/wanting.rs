//! Snapshots that members of a region led here wait for.
//!
//! A snapshot is built once the member's store has granted a credit for it. The leader repeats the
//! credit request: before the grant, to tolerate lost messages, and after the grant, to show that
//! the credit is still in use. A credit lapses when the requests stop (`store_wide/credits.rs`).
//!
//! The pause before a snapshot that has met a damaged file is tried again is set here.

use base::{Index, Peer, PeerId, Term};
use raft::{FlowStatus, Snapshot, SnapshotError, SnapshotWanted};

use super::Replica;
use crate::apply::ApplyInput;
use crate::messages::SnapshotCredit;
use crate::outbox::Outbox;
use crate::snapshot::CancelOnDrop;
use crate::store_wide::CREDIT_ASK_TICKS;

/// A snapshot that has met a damaged file is tried again after so many ticks.
const PAUSE_TICKS: u64 = 300;

/// A member that waits.
pub(super) struct SnapshotRequest {
    to: Peer,
    /// The lowest index that the snapshot must cover.
    at_least: Index,
    /// When the credit is asked for next.
    ask_at: u64,
    granted: bool,
    /// Dropped with this struct, which cancels the job that builds the snapshot.
    cancel: CancelOnDrop,
}

impl Replica {
    /// Raft wants a snapshot for a member.
    pub(super) fn want_snapshot(&mut self, wanted: SnapshotWanted, out: &mut Outbox) {
        assert!(wanted.to != self.peer.id, "region {}: a leader has its data", self.region.id);
        let member = self.region.peer(wanted.to).or_else(|| self.contacts.peer(wanted.to));
        let Some(to) = member.copied() else { return self.node.snapshot_failed(wanted.to) };
        // A snapshot being built for an earlier request may satisfy the new request.
        let before = self.wants.extract_if(.., |want| want.to.id == to.id).last();
        let cancel = before.map(|want| want.cancel).unwrap_or_default();
        let at_least = wanted.at_least;
        self.wants.push(SnapshotRequest {
            to,
            at_least,
            ask_at: self.ticks + CREDIT_ASK_TICKS,
            granted: false,
            cancel,
        });
        self.ask_for_credit(to, out);
    }

    /// A tick passed.
    pub(super) fn ask_for_credits(&mut self, out: &mut Outbox) {
        if self.wants.is_empty() {
            return;
        }
        self.forget_unwanted();
        let now = self.ticks;
        let mut due = Vec::new();
        for want in self.wants.iter_mut().filter(|want| now >= want.ask_at) {
            want.ask_at = now + CREDIT_ASK_TICKS;
            due.push(want.to);
        }
        due.into_iter().for_each(|to| self.ask_for_credit(to, out));
    }

    /// The store of the member has room. In an earlier term it was asked for what is not wanted any
    /// more.
    pub(crate) fn credit_granted(&mut self, to: PeerId, term: Term, out: &mut Outbox) {
        self.forget_unwanted();
        if term != self.node.term() || self.makes_no_snapshots() {
            return;
        }
        let region_id = self.region.id;
        if let Some(want) = self.wants.iter_mut().find(|want| want.to.id == to && !want.granted) {
            want.granted = true;
            let at_least = want.at_least;
            let cancel = want.cancel.token();
            out.apply.push(ApplyInput::Snapshot { region_id, to, at_least, cancel });
        }
    }

    /// There was no room to make it here: it is tried again when the credit is granted next time.
    pub(crate) fn make_snapshot_later(&mut self, to: PeerId) {
        let wants = self.wants.iter_mut().filter(|want| want.to.id == to);
        wants.for_each(|want| want.granted = false);
    }

    /// The data here could not be read, and the next try will most likely fail too.
    pub(crate) fn pause_snapshot(&mut self, to: PeerId) {
        for want in self.wants.iter_mut().filter(|want| want.to.id == to) {
            (want.granted, want.ask_at) = (false, self.ticks + PAUSE_TICKS);
        }
    }

    /// Whether nothing is made for the member as yet: its store has no room.
    pub(super) fn waits_for_credit(&self, id: PeerId) -> bool {
        self.wants.iter().any(|want| want.to.id == id && !want.granted)
    }

    /// Cancels all pending snapshots for members.
    pub(super) fn want_nothing(&mut self) {
        self.wants.clear();
    }

    /// The snapshot for `to` is built. `Err`: raft no longer wants the snapshot.
    pub(crate) fn snapshot_made(
        &mut self,
        to: PeerId,
        made: Snapshot,
    ) -> Result<(), SnapshotError> {
        self.node.snapshot_made(to, made)
    }

    /// The snapshot for `to` has arrived there, or is lost.
    pub(crate) fn snapshot_sent(&mut self, to: PeerId, arrived: bool) {
        self.wants.retain(|want| want.to.id != to);
        match arrived {
            true => self.node.snapshot_sent(to),
            false => self.node.snapshot_failed(to),
        }
    }

    fn ask_for_credit(&self, to: Peer, out: &mut Outbox) {
        if !self.makes_no_snapshots() {
            let region_id = self.region.id;
            let term = self.node.term();
            out.credits.push(SnapshotCredit { region_id, from: self.peer, to, term, asks: true });
        }
    }

    /// A region that merges makes none before it is known what becomes of it, and holds no credit.
    fn makes_no_snapshots(&self) -> bool {
        self.is_merging()
    }

    /// A member may have found another way, be removed, or be somebody else's.
    fn forget_unwanted(&mut self) {
        let members = self.node.status().members;
        let waits = |to: PeerId| {
            let mut found = members.iter().filter(|member| member.id == to);
            found.any(|member| matches!(member.flow, FlowStatus::Snapshot(_)))
        };
        self.wants.retain(|want| waits(want.to.id));
    }
}
