//! Before the leadership moves, or the region's keys become another one's, those hand over who keep
//! something in memory for it. See the page of `crate::leading`.

use std::sync::Arc;

use base::limits::RAFT_INIT_LOG_TERM;
use base::{PeerId, Region, RegionId, Term};

use super::Replica;
use crate::RegionError;
use crate::leading::LeaderEvent;
use crate::outbox::Outbox;
use crate::read::RequestHeader;
use crate::request::{MergeRequest, ReplyTo, SplitRequest, TransferRequest};

/// A step that waits until the in-memory state is handed over.
#[derive(Debug)]
pub(crate) enum Step {
    Split(SplitRequest),
    Merge(MergeRequest),
    Transfer(TransferRequest),
    /// The store is about to stop: whoever can lead best shall.
    Stop,
    /// Another replica asks for the lead.
    Yield(PeerId),
}

impl Step {
    /// The region that it is a step of; nobody's if the store itself wants it.
    pub(crate) fn region(&self) -> RegionId {
        self.header().map_or(RegionId(0), |header| header.region_id)
    }

    fn header(&self) -> Option<&RequestHeader> {
        match self {
            Self::Split(SplitRequest { header, .. })
            | Self::Merge(MergeRequest { header, .. })
            | Self::Transfer(TransferRequest { header, .. }) => Some(header),
            Self::Stop | Self::Yield(_) => None,
        }
    }

    pub(crate) fn into_reply(self) -> Option<ReplyTo> {
        match self {
            Self::Split(SplitRequest { reply, .. })
            | Self::Merge(MergeRequest { reply, .. })
            | Self::Transfer(TransferRequest { reply, .. }) => Some(reply),
            Self::Stop | Self::Yield(_) => None,
        }
    }
}

/// The events sent so far to the keeper of the region's in-memory state.
#[derive(Debug, Default)]
pub(super) struct Moving {
    /// The term and descriptor of the announced leadership.
    told: Option<(Term, Arc<Region>)>,
    /// The pending request to hand over.
    asked: Option<Box<Asked>>,
    /// The hand-over finished or timed out; no state is kept until the next announcement.
    closed: bool,
    tickets: u64,
}

#[derive(Debug)]
struct Asked {
    ticket: u64,
    /// In ticks of the replica.
    since: u64,
    steps: Vec<Step>,
}

impl Moving {
    /// Whether a step waits, or is not over.
    pub(super) fn is_busy(&self) -> bool {
        self.asked.is_some() || self.closed
    }
}

impl Replica {
    /// Takes the step; before that those hand over who keep something, for so many ticks at most.
    pub(crate) fn begin(&mut self, step: Step, patience: u32, out: &mut Outbox) {
        let term = self.node.term();
        let led = self.moving.told.as_ref().is_some_and(|(told, _)| *told == term);
        let keeps = led && self.node.is_leader() && !self.moving.closed;
        let fits = step.header().is_none_or(|header| self.check_header(header).is_ok());
        if patience == 0 || !keeps || !fits {
            return self.take(step, out);
        }
        if let Some(asked) = &mut self.moving.asked {
            // Steps without a request are repeated on every tick, so queue only the first.
            if step.header().is_some() || asked.steps.iter().all(|step| step.header().is_some()) {
                asked.steps.push(step);
            }
            return;
        }
        self.wake();
        self.moving.tickets += 1;
        let ticket = self.moving.tickets;
        self.moving.asked = Some(Box::new(Asked { ticket, since: self.ticks, steps: vec![step] }));
        out.leading.push(LeaderEvent::HandOver { region_id: self.region.id, term, ticket });
    }

    fn take(&mut self, step: Step, out: &mut Outbox) {
        // Propose the queued writes first, to preserve the order.
        self.flush_proposals(out);
        match step {
            Step::Split(request) => self.split(request, out),
            Step::Merge(request) => self.prepare_merge(request, out),
            Step::Transfer(request) => self.transfer(request, out),
            Step::Stop => self.hand_over(),
            // The requesting replica learns the outcome from the raft roles.
            Step::Yield(to) => drop(self.node.transfer_leader(to)),
        }
    }

    /// The in-memory state is in the engine, or never will be: takes the waiting steps.
    pub(crate) fn handed_over(&mut self, term: Term, ticket: u64, out: &mut Outbox) {
        let answers = |asked: &mut Box<Asked>| asked.ticket == ticket;
        if term == self.node.term()
            && let Some(asked) = self.moving.asked.take_if(answers)
        {
            self.close(*asked, out);
        }
    }

    /// Gives up on a hand-over after `patience` ticks; the in-memory state is lost.
    pub(super) fn hurry(&mut self, patience: u32, out: &mut Outbox) {
        let late = |asked: &mut Box<Asked>| self.ticks - asked.since >= u64::from(patience);
        if let Some(asked) = self.moving.asked.take_if(late) {
            tracing::warn!(region = %self.region.id, "not handed over in time");
            self.close(*asked, out);
        }
    }

    fn close(&mut self, asked: Asked, out: &mut Outbox) {
        self.moving.closed = true;
        asked.steps.into_iter().for_each(|step| self.take(step, out));
    }

    /// Reports changes of the leadership to the keeper of in-memory state.
    pub(super) fn tell_leading(&mut self, out: &mut Outbox) {
        if self.region.id.is_system() {
            return;
        }
        let leads = self.serves();
        if self.moving.told.as_ref().is_some_and(|(term, _)| Some(*term) != leads) {
            self.tell_lost(out);
        }
        let Some(term) = leads.filter(|_| self.moving.asked.is_none()) else { return };
        let known = self.moving.told.as_ref();
        let same = known.is_some_and(|(_, region)| Arc::ptr_eq(region, &self.region));
        match self.moving.closed {
            true if self.is_under_way() => return,
            false if same => return,
            // A step from before the leader served has had no hand-over: no state may be kept yet.
            false if known.is_none() && self.has_unfinished_step() => return,
            _ => self.moving.closed = false,
        }
        let region = self.region.clone();
        self.moving.told = Some((term, region.clone()));
        let inherits = self.inherits();
        out.leading.push(LeaderEvent::Leads { region, term, inherits });
    }

    /// Whether nothing was lost when this replica came to lead. Transfers are asked for only once
    /// everything is handed over, and a region that is cut off another one begins like that.
    fn inherits(&self) -> bool {
        let succession = self.node.succession();
        succession.is_some_and(|from| from.is_asked || from.after == RAFT_INIT_LOG_TERM)
    }

    /// Whether a step that was taken is not over.
    fn is_under_way(&self) -> bool {
        self.has_unfinished_step() || self.is_merging()
    }

    fn has_unfinished_step(&self) -> bool {
        self.awaits_fence() || self.node.status().transferring_to.is_some()
    }

    /// It leads no longer. Steps that waited are refused.
    pub(super) fn tell_lost(&mut self, out: &mut Outbox) {
        let Some((term, _)) = self.moving.told.take() else { return };
        let region_id = self.region.id;
        out.leading.push(LeaderEvent::Lost { region_id, term });
        self.moving.closed = false;
        let steps = self.moving.asked.take().into_iter().flat_map(|asked| asked.steps);
        let error = match self.leaving {
            true => RegionError::RegionNotFound(region_id),
            false => self.not_leader(),
        };
        let replies = steps.filter_map(Step::into_reply);
        out.replies.extend(replies.map(|reply| (reply, Err(error.clone()))));
    }
}
