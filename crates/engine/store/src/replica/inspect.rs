//! The status and view that a replica publishes.

use std::sync::Arc;
use std::time::Duration;

use base::{Index, Instant, Peer, PeerId, Region, Term};
use raft::HardState;

use super::Replica;
use crate::RegionError;
use crate::applied::Applied;
use crate::read::{RegionView, RegionViews};
use crate::request::{Activity, MemberProgress, ReplicaStatus};

/// The state by which the coordinator sorts replicas.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Flags {
    pub(crate) wants_cut: bool,
    pub(crate) installs: bool,
    pub(crate) sleeps: bool,
}

impl Replica {
    pub(crate) fn region(&self) -> &Arc<Region> {
        &self.region
    }

    pub(crate) fn peer(&self) -> Peer {
        self.peer
    }

    /// Whether the replica knows its region's descriptor.
    pub(crate) fn is_initialised(&self) -> bool {
        !self.region.peers.is_empty()
    }

    pub(crate) fn life(&self) -> u64 {
        self.life
    }

    pub(crate) fn is_leaving(&self) -> bool {
        self.leaving
    }

    pub(crate) fn applied_term(&self) -> Term {
        self.applied.1
    }

    /// The replica's status, for people.
    pub(crate) fn status(&self, now: Instant, log_bytes: u64) -> ReplicaStatus {
        let status = self.node.status();
        let progress = |member: &raft::MemberStatus| MemberProgress {
            peer: member.id,
            matched: member.matched,
            flow: member.flow,
            alive: self.is_alive(member.id),
        };
        let view = self.view().filter(|view| view.has_lease(now));
        ReplicaStatus {
            region: self.region.clone(),
            peer: self.peer,
            activity: self.activity(),
            leader: self.leader(),
            term: status.term,
            last: status.last,
            committed: status.committed,
            applied: self.applied.0,
            truncated: self.compaction.truncated(),
            log_bytes,
            lease_left: view.map_or(Duration::ZERO, |view| view.lease_until.since(now)),
            quiet: status.quiet,
            check: self.check_status(),
            unreadable: self.unreadable(),
            members: match self.is_quiet() && self.node.is_leader() {
                true => self.level_members(status.last),
                false => status.members.iter().map(progress).collect(),
            },
        }
    }

    /// The members' progress in a sleeping group, where every member has the whole log.
    fn level_members(&self, last: Index) -> Vec<MemberProgress> {
        let others = self.region.peers.iter().filter(|peer| peer.id != self.peer.id);
        let flow = raft::FlowStatus::Replicate(0);
        let level =
            |peer: &Peer| MemberProgress { peer: peer.id, matched: last, flow, alive: true };
        others.map(level).collect()
    }

    fn activity(&self) -> Activity {
        if self.leaving {
            Activity::Leaving
        } else if self.installer.is_busy() {
            Activity::Installing
        } else if self.is_lost() {
            Activity::Lost
        } else if !self.is_initialised() {
            Activity::Uninitialised
        } else if self.is_merging() {
            Activity::Merging
        } else {
            Activity::Serving
        }
    }

    pub(crate) fn hard_state(&self) -> HardState {
        self.node.hard_state()
    }

    pub(crate) fn term(&self) -> Term {
        self.node.term()
    }

    pub(crate) fn is_leader(&self) -> bool {
        self.node.is_leader()
    }

    pub(crate) fn flags(&self) -> Flags {
        Flags {
            wants_cut: self.wants_cut().is_some(),
            installs: self.installer.is_busy(),
            sleeps: self.is_quiet(),
        }
    }

    /// Whether the replica has its data, and takes part in no snapshot, merge or removal: its
    /// writes, reads and messages then concern no other replica.
    pub(crate) fn is_ordinary(&self) -> bool {
        self.is_initialised() && self.has_data() && !self.takes_no_part() && !self.has_merge_to_do()
    }

    pub(crate) fn awaits_applied(&self) -> bool {
        self.reads.awaits_applied()
            || (self.node.is_leader() && !self.serves_reads())
            || self.is_fenced()
            || self.backlog.is_held()
            || self.installer.is_busy()
            || self.leaving
    }

    /// Whether the replica is leaving, or a restart found the replica without its data.
    pub(crate) fn takes_no_part(&self) -> bool {
        self.leaving || self.installer.is_resumed()
    }

    /// Whether the entry that was proposed at this term and index may still be applied in the term.
    pub(super) fn is_pending(&self, (term, index): (Term, Index)) -> bool {
        term == self.node.term() && index > self.applied.0
    }

    pub(super) fn serves_reads(&self) -> bool {
        self.node.is_leader() && self.applied.1 == self.node.term()
    }

    fn leader(&self) -> Option<Peer> {
        self.region.peer(self.node.leader().unwrap_or(PeerId::NONE)).copied()
    }

    pub(super) fn not_leader(&self) -> RegionError {
        RegionError::NotLeader { region: self.region.id, leader: self.leader() }
    }

    /// Whether the data in the engine match the applied index.
    pub(super) fn has_data(&self) -> bool {
        !self.installer.is_busy() && !self.is_lost()
    }

    /// A sole voter needs neither confirmation of its leadership nor ticks.
    fn lease_until(&self) -> Instant {
        match self.is_fenced() {
            true => Instant::ZERO,
            false if self.decides_alone() && self.node.confirmed_round() > 0 => Instant::MAX,
            false => self.lease.until(),
        }
    }

    /// Publishes the replica's view if it has changed.
    pub(crate) fn publish(&mut self, views: &RegionViews) {
        if !self.shown.as_ref().is_some_and(|shown| self.is_still(shown)) {
            self.shown = self.view().map(|view| views.publish(view));
        }
    }

    /// Publishes the view after a split or a merge. False if the replica has no view.
    pub(crate) fn publish_change(&mut self, applied: &Applied, views: &RegionViews) -> bool {
        let replace = |view| views.replace(view, &applied.children, &applied.merge.taken);
        self.shown = self.view().map(replace);
        self.shown.is_some()
    }

    /// Whether a view of this replica is what [`view`](Self::view) would say now.
    fn is_still(&self, view: &RegionView) -> bool {
        let RegionView { region, peer, leader, term, applied, serves_reads, .. } = view;
        let RegionView { lease_until, generation, has_data, traffic, written, .. } = view;
        Arc::ptr_eq(region, &self.region)
            && (*applied, *written) == (self.applied.0, self.reporting.written_keys())
            && *term == self.node.term()
            && *lease_until == self.lease_until()
            && *serves_reads == (self.serves_reads() && !self.is_fenced())
            && *leader == self.leader()
            && *peer == self.peer
            && *generation == (self.life, self.installer.count())
            && (*has_data, view.condition) == (self.has_data(), self.condition())
            && Arc::ptr_eq(traffic, &self.traffic)
    }

    /// The replica's current view; `None` if the replica is uninitialised or leaving.
    pub(crate) fn view(&self) -> Option<RegionView> {
        (self.is_initialised() && !self.leaving).then(|| RegionView {
            region: self.region.clone(),
            peer: self.peer,
            leader: self.leader(),
            term: self.node.term(),
            applied: self.applied.0,
            written: self.reporting.written_keys(),
            serves_reads: self.serves_reads() && !self.is_fenced(),
            lease_until: self.lease_until(),
            generation: (self.life, self.installer.count()),
            has_data: self.has_data(),
            condition: self.condition(),
            leads_after_loss: self.leads_after_loss(),
            traffic: self.traffic.clone(),
        })
    }
}
