//! Requests that become entries of a replica's log (writes, splits, flashbacks, imports), from the
//! check to the hand-over to the applier.
//!
//! Refuses a write that is too large (`RaftEntryTooLarge`), and writes while too many wait to be
//! applied (`ServerIsBusy`).

mod deleted_ranges;

use std::collections::VecDeque;

use base::limits::RAFT_ENTRY_SIZE_MAX;
use base::{Entry, Index, Term};
use bytes::Bytes;
use raft::ProposeError;

use super::{GATHER_ENTRIES, Replica};
use crate::apply::{ApplyInput, ApplyTask, Waiting};
use crate::outbox::Outbox;
use crate::read::{Condition, RequestHeader, check_flashback};
use crate::request::{FlashbackRequest, ImportRequest, Proposal, ReplyTo, SplitRequest};
use crate::{RegionError, Writes, command, import};

/// Proposals are joined into one entry up to this size; a long one is an entry of its own.
const ENTRY_BYTES_MAX: usize = 1 << 20;

/// Proposals that wait for each other have at most so many bytes together.
const HELD_BYTES_MAX: usize = 64 << 10;

/// Writes are refused while more than this waits to be applied: the engine cannot keep up.
const APPLYING_BYTES_MAX: usize = 64 << 20;

/// The proposals of a replica, by stage.
#[derive(Default)]
pub(super) struct Proposals {
    /// Proposals of this turn, and earlier proposals that wait to be batched into the same entry.
    queue: Vec<Proposal>,
    /// Proposed, not yet handed to the applier; in the order of their indexes.
    waiting: VecDeque<Waiting>,
    /// Handed to the applier, not yet applied: last index and bytes of each task, and the sum of
    /// the bytes.
    applying: VecDeque<(Index, usize)>,
    applying_bytes: usize,
    /// No local reads before this entry is applied, a split that was proposed as leader of this
    /// term. In a later term the entry is applied before reads are served, or never.
    fence: (Term, Index),
}

impl Proposals {
    pub(super) fn has_queued(&self) -> bool {
        !self.queue.is_empty()
    }

    pub(super) fn is_applying(&self) -> bool {
        !self.applying.is_empty()
    }

    pub(super) fn applying_bytes(&self) -> usize {
        self.applying_bytes
    }

    pub(super) fn is_idle(&self) -> bool {
        self.queue.is_empty() && self.waiting.is_empty() && self.applying.is_empty()
    }

    /// The entries up to `index` are applied, or replaced by a snapshot.
    pub(super) fn applied(&mut self, index: Index) {
        while let Some((_, bytes)) = self.applying.pop_front_if(|(last, _)| *last <= index) {
            self.applying_bytes -= bytes;
        }
    }
}

impl Replica {
    /// Takes a proposal or gives back the refusal.
    pub(crate) fn propose(&mut self, proposal: Proposal, out: &mut Outbox) {
        match self.check(&proposal).and_then(|()| self.check_deleted_ranges(&proposal, out)) {
            Ok(()) => self.proposals.queue.push(proposal),
            Err(error) => out.replies.push((proposal.reply, Err(error))),
        }
    }

    fn check(&self, proposal: &Proposal) -> Result<(), RegionError> {
        self.check_header(&proposal.header)?;
        if self.is_of_other_term(proposal) {
            return Err(RegionError::StaleCommand(self.region.id));
        }
        let size = proposal.writes.byte_size();
        if size > RAFT_ENTRY_SIZE_MAX {
            let region = self.region.id;
            return Err(RegionError::RaftEntryTooLarge { region, size: size as u64 });
        }
        let is_held = self.backlog.is_held() && !self.serves_reads();
        if (is_held || self.proposals.applying_bytes > APPLYING_BYTES_MAX)
            && !proposal.writes.allowed_on_full_disk()
        {
            // Clients hand "server is busy" to their users. After a restart it is over in a moment.
            return Err(match self.serves_reads() {
                true => self.busy("too much waits to be applied"),
                false => RegionError::NotLeader { region: self.region.id, leader: None },
            });
        }
        Ok(())
    }

    /// Whether the proposal is computed from what was read in a term that is over.
    fn is_of_other_term(&self, proposal: &Proposal) -> bool {
        proposal.only_in_term.is_some_and(|t| t != self.node.term())
    }

    pub(super) fn check_header(&self, header: &RequestHeader) -> Result<(), RegionError> {
        self.check_leader(header)?;
        check_flashback(&self.region, header.purpose.of_change())
    }

    /// Like `check_header`, for what has nothing to do with the data.
    pub(super) fn check_leader(&self, header: &RequestHeader) -> Result<(), RegionError> {
        let view = self.view().ok_or(RegionError::RegionNotFound(self.region.id))?;
        view.check_leader(header)?;
        match self.is_merging() {
            // Clients hand "server is busy" to their users; this they try again.
            true => Err(RegionError::ProposalInMergingMode(self.region.id)),
            false => Ok(()),
        }
    }

    /// Proposes the split or gives back the refusal. Lease reads stop until the split is applied:
    /// the new regions may be led, and written, elsewhere before this store knows.
    pub(crate) fn split(&mut self, request: SplitRequest, out: &mut Outbox) {
        let SplitRequest { header, cuts, reply } = request;
        let fits = || self.region.split(&cuts).is_some();
        let checked = self.check_header(&header).and_then(|()| match fits() {
            true => Ok(()),
            false => Err(RegionError::EpochNotMatch { current: vec![self.region.clone()] }),
        });
        if let Err(error) = checked {
            return out.replies.push((reply, Err(error)));
        }
        let entry = command::encode_split(self.region.epoch, &cuts);
        if let Some(place) = self.propose_entry(entry, vec![reply], out) {
            self.proposals.fence = place;
        }
    }

    /// Proposes that the region be closed for a flashback, or opened again. As for a split, lease
    /// reads stop until the entry is applied.
    pub(crate) fn flashback(&mut self, request: FlashbackRequest, out: &mut Outbox) {
        let FlashbackRequest { header, began, reply } = request;
        self.wake();
        // Propose the queued writes first, to preserve the order.
        self.flush_proposals(out);
        if let Err(error) = self.check_leader(&header) {
            return out.replies.push((reply, Err(error)));
        }
        let entry = command::encode_flashback(self.region.epoch, began);
        if let Some(place) = self.propose_entry(entry, vec![reply], out) {
            self.proposals.fence = place;
        }
    }

    /// Proposes an entry with the names of imported files, or gives back the refusal.
    pub(crate) fn import(&mut self, request: ImportRequest, out: &mut Outbox) {
        let ImportRequest { header, files, only_in_term, reply } = request;
        self.wake();
        // Propose the queued writes first, to preserve the order.
        self.flush_proposals(out);
        let checked =
            self.check_header(&header).and_then(|()| match only_in_term == self.node.term() {
                // The engine reads its own files to take others in, and a failure stops the node.
                true if self.condition() != Condition::Sound => Err(self.busy("it is damaged")),
                true => import::check(&self.region, &files),
                false => Err(RegionError::StaleCommand(self.region.id)),
            });
        if let Err(error) = checked {
            return out.replies.push((reply, Err(error)));
        }
        self.propose_entry(command::encode_import(self.region.epoch, &files), vec![reply], out);
    }

    /// Whether a few small proposals stay for another turn: they would not leave this store before
    /// an answer comes, and cost a write and a sync of its own log less when they are one entry
    /// with those that come until then.
    pub(super) fn holds_proposals(&self) -> bool {
        let queue = &self.proposals.queue;
        let few = !queue.is_empty() && queue.len() as u64 <= GATHER_ENTRIES;
        let bytes = || queue.iter().map(|proposal| proposal.writes.byte_size()).sum::<usize>();
        few && bytes() <= HELD_BYTES_MAX && !self.moving.is_busy() && self.node.gathers()
    }

    /// Checks the queued proposals again: since the first check the region may have been split,
    /// closed, or led by another replica for a while.
    fn refuse_late(&self, queue: &mut Vec<Proposal>, out: &mut Outbox) {
        let version = self.region.epoch.version;
        let late = |p: &mut Proposal| p.header.epoch.is_none_or(|epoch| epoch.version != version);
        for Proposal { reply, .. } in queue.extract_if(.., late) {
            let current = vec![self.region.clone()];
            out.replies.push((reply, Err(RegionError::EpochNotMatch { current })));
        }
        for Proposal { reply, .. } in queue.extract_if(.., |p| self.is_of_other_term(p)) {
            out.replies.push((reply, Err(RegionError::StaleCommand(self.region.id))));
        }
        let check = |p: &Proposal| check_flashback(&self.region, p.header.purpose.of_change());
        for proposal in queue.extract_if(.., |p| check(p).is_err()) {
            let refused = check(&proposal);
            out.replies.push((proposal.reply, refused));
        }
    }

    pub(super) fn flush_proposals(&mut self, out: &mut Outbox) {
        if self.proposals.queue.is_empty() {
            return;
        }
        let mut queue = std::mem::take(&mut self.proposals.queue);
        self.refuse_late(&mut queue, out);
        // All of them are parts of a flashback, or none is.
        let flashback = self.region.flashback.is_some();
        let mut queue = queue.into_iter().peekable();
        while let Some(first) = queue.next() {
            let mut size = first.writes.byte_size();
            let mut together = vec![first];
            let is_long = |proposal: &Proposal| Writes::is_long(proposal.writes.byte_size());
            let joins = |size, next: &Proposal| {
                !is_long(next) && size + next.writes.byte_size() <= ENTRY_BYTES_MAX
            };
            while !is_long(&together[0])
                && let Some(next) = queue.next_if(|next| joins(size, next))
            {
                size += next.writes.byte_size();
                together.push(next);
            }
            let parts = together.into_iter().map(|proposal| (proposal.writes, proposal.reply));
            let (writes, replies) = parts.unzip();
            let entry = command::encode_writes(self.region.epoch, flashback, writes);
            // Followers tell watches of the system region's rows, so they hear of a commit at once.
            let proposed = match self.region.id.is_system() {
                true => self.node.propose(entry),
                false => self.node.propose_quietly(entry),
            };
            self.await_entry(proposed, replies, out);
        }
    }

    /// Proposes an entry whose callers wait until it is applied, or refuses the callers. Returns
    /// the entry's position.
    pub(super) fn propose_entry(
        &mut self,
        entry: Bytes,
        replies: Vec<ReplyTo>,
        out: &mut Outbox,
    ) -> Option<(Term, Index)> {
        let proposed = self.node.propose(entry);
        self.await_entry(proposed, replies, out)
    }

    fn await_entry(
        &mut self,
        proposed: Result<(Term, Index), ProposeError>,
        replies: Vec<ReplyTo>,
        out: &mut Outbox,
    ) -> Option<(Term, Index)> {
        match proposed {
            Ok((term, index)) => {
                self.wait(Waiting { index, term, replies }, out);
                Some((term, index))
            }
            Err(error) => {
                self.refuse(replies, &error, out);
                None
            }
        }
    }

    pub(super) fn refuse(&self, replies: Vec<ReplyTo>, error: &ProposeError, out: &mut Outbox) {
        let error = match error {
            ProposeError::NotLeader { .. } => self.not_leader(),
            // The next leader may not know yet, and would send the client back at once.
            ProposeError::Transferring => {
                RegionError::NotLeader { region: self.region.id, leader: None }
            }
            other => RegionError::ServerIsBusy { reason: other.to_string() },
        };
        out.replies.extend(replies.into_iter().map(|reply| (reply, Err(error.clone()))));
    }

    pub(super) fn busy(&self, why: &str) -> RegionError {
        RegionError::ServerIsBusy { reason: format!("region {}: {why}", self.region.id) }
    }

    /// Our own entry now stands at `waiting.index`: whatever waits for that index or a later one
    /// was overwritten.
    pub(super) fn wait(&mut self, waiting: Waiting, out: &mut Outbox) {
        assert!(waiting.index > self.applied.0, "a new entry stands behind what is applied");
        while let Some(stale) = self.proposals.waiting.pop_back_if(|w| w.index >= waiting.index) {
            self.answer_stale(stale, out);
        }
        self.proposals.waiting.push_back(waiting);
    }

    fn answer_stale(&self, stale: Waiting, out: &mut Outbox) {
        let error = RegionError::StaleCommand(self.region.id);
        out.replies.extend(stale.replies.into_iter().map(|reply| (reply, Err(error.clone()))));
    }

    /// Ends the replica's work. The outcome of proposed writes is unknown; queued writes did not
    /// happen.
    pub(crate) fn leave(&mut self, out: &mut Outbox) {
        self.leaving = true;
        self.tell_lost(out);
        self.drop_comparison(out);
        self.want_nothing();
        let error = || Err(RegionError::RegionNotFound(self.region.id));
        let queue =
            std::mem::take(&mut self.proposals.queue).into_iter().map(|proposal| proposal.reply);
        out.replies.extend(queue.chain(self.reads.drain()).map(|reply| (reply, error())));
        self.answer_undetermined(Index::MAX, out);
    }

    /// Answers `Undetermined` for the entries up to `last`: their outcome is unknown here.
    pub(super) fn answer_undetermined(&mut self, last: Index, out: &mut Outbox) {
        while let Some(waiting) = self.proposals.waiting.pop_front_if(|w| w.index <= last) {
            let replies = waiting.replies.into_iter();
            out.replies.extend(replies.map(|reply| (reply, Err(RegionError::Undetermined))));
        }
    }

    /// Hands committed entries to the applier, with their callers.
    pub(super) fn hand_out_page(&mut self, entries: Vec<Entry>, out: &mut Outbox) {
        if self.is_lost() {
            // A snapshot will bring the effects of these entries.
            return;
        }
        let Some((index, term)) = entries.last().map(|last| (last.index, last.term)) else {
            return;
        };
        assert!(self.is_initialised(), "region {}: nothing to apply to", self.region.id);
        let mut waiting = Vec::new();
        while let Some(due) = self.proposals.waiting.pop_front_if(|w| w.index <= index) {
            waiting.push(due);
        }
        while let Some(stale) = self.proposals.waiting.pop_front_if(|w| w.term < term) {
            self.answer_stale(stale, out);
        }
        let bytes = entries.iter().map(|entry| entry.data.len()).sum();
        self.proposals.applying.push_back((index, bytes));
        self.proposals.applying_bytes += bytes;
        self.backlog.handed_out(bytes);
        let task = ApplyTask { region_id: self.region.id, entries, waiting };
        out.apply.push(ApplyInput::Apply(task));
    }

    /// Whether a split or a flashback is on its way, or a merge that is not rolled back.
    pub(super) fn is_fenced(&self) -> bool {
        self.awaits_fence() || self.is_merging()
    }

    pub(super) fn awaits_fence(&self) -> bool {
        self.is_pending(self.proposals.fence)
    }
}
