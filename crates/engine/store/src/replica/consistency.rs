//! A replica's part in comparing the replicas of its region ([`ComputeHash`] says how).
//!
//! [`ComputeHash`]: crate::ComputeHash

use base::{KeyRange, PeerId, PeerRole, Term};
use raft::Body;
use storage::engine::{Doubt, GarbageRule, Removed};
use storage::keys;

use super::Replica;
use crate::apply::Waiting;
use crate::consistency::{RegionHash, Unreadable};
use crate::messages::RaftMessage;
use crate::outbox::Outbox;
use crate::report::Report;
use crate::request::{CheckStatus, RegionRequest, ReplyTo};
use crate::{RegionError, command};

/// The state of the last consistency check.
#[derive(Debug, Default)]
pub(super) struct Comparison {
    /// Ours, and the leader's: whichever comes second is compared.
    ours: Option<RegionHash>,
    leaders: Option<RegionHash>,
    agreed: Option<RegionHash>,
    /// Our hash, if it differs from the leader's.
    differs: Option<RegionHash>,
    /// The last hash of each other voter.
    told: Vec<(PeerId, RegionHash)>,
    /// Our hash, if a majority of the voters shares another one.
    outvoted: Option<RegionHash>,
    /// Belongs to `ours`.
    removed: Removed,
    /// Boxed, because few replicas ever have one.
    unreadable: Option<Box<Unreadable>>,
    /// The local caller, and the term in which the hash was requested.
    asked: Option<(Term, ReplyTo)>,
}

impl Replica {
    /// Has every member make a hash of what it holds, but for what stores may have collected or
    /// removed by `garbage`.
    pub(crate) fn check_replicas(
        &mut self,
        request: RegionRequest,
        garbage: &dyn GarbageRule,
        out: &mut Outbox,
    ) {
        let RegionRequest { header, reply } = request;
        self.wake();
        let term = self.node.term();
        let checked = self.check_leader(&header).and_then(|()| match &self.comparison.asked {
            Some((of, _)) if *of == term => {
                Err(self.busy("its replicas are being compared already"))
            }
            _ if !self.serves_reads() => Err(self.busy("its leader has just begun")),
            _ if self.is_merging() => Err(self.busy("it is about to become part of another")),
            _ => Ok(()),
        });
        if let Err(error) = checked {
            out.replies.push((reply, Err(error)));
            return;
        }
        let (start, end) = keys::data_range(self.region.id, &self.region.range);
        let horizon = garbage.horizon_of(&KeyRange::new(start, end));
        match self.node.propose(command::encode_compute_hash(self.region.epoch, horizon)) {
            Ok((term, index)) => {
                self.drop_comparison(out);
                self.comparison.asked = Some((term, reply));
                self.wait(Waiting { index, term, replies: Vec::new() }, out);
            }
            Err(error) => self.refuse(vec![reply], &error, out),
        }
    }

    /// Takes the local hash; `None` if this store has collected garbage beyond the check's horizon.
    /// A leader sends its hash to the other replicas, no matter where the check was requested.
    pub(crate) fn hash_computed(&mut self, hash: Option<(RegionHash, Removed)>, out: &mut Outbox) {
        // The other replicas would take for damage what a leader has removed since its horizon.
        let hash =
            hash.filter(|(_, removed)| removed.doubt != Doubt::Own || !self.node.is_leader());
        let Some((hash, removed)) = hash else {
            if let Some((_, reply)) = self.comparison.asked.take() {
                let what =
                    "how far garbage is collected is not known, or was not the same throughout";
                out.replies.push((reply, Err(self.busy(what))));
            }
            return;
        };
        let old = self.comparison.ours.map_or(0, |ours| ours.index);
        if hash.index <= old {
            return;
        }
        self.comparison.ours = Some(hash);
        self.comparison.removed = removed;
        self.compare(out);
        self.tell_hash(hash, out);
        if !self.node.is_leader() {
            return;
        }
        if self.is_merging() {
            return self.drop_comparison(out);
        }
        let asked = self.comparison.asked.take();
        let replies: Vec<ReplyTo> = asked.into_iter().map(|(_, reply)| reply).collect();
        self.propose_entry(command::encode_verify_hash(self.region.epoch, &hash), replies, out);
    }

    /// A message that gets lost costs only this comparison. Earlier releases take it for a hint.
    fn tell_hash(&self, hash: RegionHash, out: &mut Outbox) {
        if self.comparison.removed.doubt == Doubt::Own || self.peer.role == PeerRole::Learner {
            return;
        }
        for to in self.region.peers.iter().filter(|peer| peer.id != self.peer.id) {
            let notice = RaftMessage::notice(self.region.id, self.peer, *to, 1, Body::TermOver);
            out.send.push(RaftMessage { hash: Some(Box::new(hash)), ..notice });
        }
    }

    /// Takes the hash of another member.
    pub(crate) fn hear_hash(&mut self, from: PeerId, hash: RegionHash) {
        let is_other = |id: PeerId| id != from && self.region.peer(id).is_some();
        self.comparison.told.retain(|(id, _)| is_other(*id));
        self.comparison.told.push((from, hash));
    }

    /// True once for each comparison in which a majority of the voters shares a hash that is not
    /// ours. After an UnsafeDestroyRange that has missed a store, no side need be right.
    pub(crate) fn take_outvoted(&mut self) -> bool {
        let Comparison { ours: Some(ours), told, removed, outvoted, .. } = &self.comparison else {
            return false;
        };
        let voters = self.region.peers.iter().filter(|peer| peer.role != PeerRole::Learner);
        let has_majority = |hash: &RegionHash| {
            let share = voters.clone().filter(|peer| told.contains(&(peer.id, *hash)));
            share.count() * 2 > voters.clone().count()
        };
        let mut others = told.iter().map(|(_, hash)| hash).filter(|it| it.index == ours.index);
        let is_new = removed.doubt == Doubt::None && *outvoted != Some(*ours);
        let Some(right) = others.find(|hash| is_new && *hash != ours && has_majority(hash)) else {
            return false;
        };
        let (region, index) = (self.region.id, ours.index);
        tracing::error!(%region, index, %ours, majority = %right, "the replica is wrong");
        self.comparison.outvoted = Some(*ours);
        true
    }

    /// The check ends here for a leader, whose caller finds the cause in the replica's status.
    pub(crate) fn hash_failed(&mut self, found: Unreadable, out: &mut Outbox) {
        self.comparison.unreadable = Some(Box::new(found));
        if let Some((_, reply)) = self.comparison.asked.take() {
            out.replies.push((reply, Ok(())));
        }
    }

    /// The leader's hash came by the log.
    pub(super) fn verify(&mut self, leaders: Option<RegionHash>, out: &mut Outbox) {
        if leaders.is_some() {
            self.comparison.leaders = leaders;
            self.compare(out);
        }
    }

    fn compare(&mut self, out: &mut Outbox) {
        let Comparison { ours: Some(ours), leaders: Some(leaders), .. } = self.comparison else {
            return;
        };
        let id = self.region.id;
        if ours.index != leaders.index {
            return;
        }
        if ours != leaders {
            let is_in_doubt = self.comparison.removed.doubt != Doubt::None;
            let why = if is_in_doubt { ", perhaps by UnsafeDestroyRange" } else { "" };
            let index = ours.index;
            tracing::warn!(
                region = %id, index, %ours, %leaders,
                "the replica differs from the leader's{why}"
            );
            out.reports.extend((!is_in_doubt).then_some(Report::Differs(id)));
            self.comparison.differs = Some(ours);
            return;
        }
        tracing::info!(region = %id, index = ours.index, hash = %ours, "as the leader's replica");
        self.comparison.agreed = Some(ours);
    }

    /// Fails the pending check with `StaleCommand`.
    pub(super) fn drop_comparison(&mut self, out: &mut Outbox) {
        if let Some((_, reply)) = self.comparison.asked.take() {
            out.replies.push((reply, Err(RegionError::StaleCommand(self.region.id))));
        }
    }

    pub(super) fn unreadable(&self) -> Option<Unreadable> {
        let hashed = self.comparison.ours.map_or(0, |ours| ours.index);
        self.comparison.unreadable.as_deref().filter(|found| found.index > hashed).cloned()
    }

    pub(super) fn check_status(&self) -> Option<CheckStatus> {
        // An older `ctl` would take the comparison before for the one that has failed.
        let hash = self.comparison.ours.filter(|_| self.unreadable().is_none())?;
        Some(CheckStatus {
            hash,
            agreed: self.comparison.agreed == Some(hash),
            differs: self.comparison.differs == Some(hash),
            is_in_doubt: self.comparison.removed.doubt != Doubt::None,
            left_out: self.comparison.removed.left_out.clone(),
        })
    }
}
