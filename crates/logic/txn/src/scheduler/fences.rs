//! Fences: how rows that come as tables commit beside running transactions.
//!
//! Tables hold records of one timestamp, which is chosen before they are built, and they take no
//! latches. That equals a transaction which writes all rows at this timestamp, provided that no
//! other transaction has met the range between that timestamp and the ingestion. A fence tells.
//!
//! ```text
//!   raise ──► earlier commands end ──► settle ──► no locks? timestamp, tables ──► shut, ingest
//!     └──────── a command or a newer read in the range takes the fence down ────────┘
//! ```
//!
//! So a fence holds nobody up, except that requests are sent again during the ingestion. An import
//! whose fence is down writes these rows by ordinary transactions.

use base::rule::{Rule, keep};
use base::{KeyRange, TimeStamp};

use super::{Leadership, Scheduler};
use crate::concurrency::Fenced;
use crate::latches::CommandId;

/// A fence that is not shut after this time is given up: it holds the safe timestamps back.
const LIFE_MS: u64 = 30_000;

/// Each read and command is compared with all fences of its scheduler.
const FENCES_MAX: usize = 64;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    /// Commands up to this one came before the fence, and may still write in its range.
    Raised(CommandId),
    /// No earlier command has committed above this timestamp.
    Settled(TimeStamp),
    Shut,
}

#[derive(Debug)]
struct Fence {
    /// A timestamp from before the fence was raised.
    id: TimeStamp,
    under: Leadership,
    /// In region form.
    range: KeyRange,
    state: State,
}

/// The fences that stand.
#[derive(Debug, Default)]
pub(super) struct Fences(Vec<Fence>);

impl Fences {
    /// A read at `ts` meets the ranges that `meets` accepts. Older reads cannot see the rows, and a
    /// read of the newest version is never repeated.
    pub(super) fn read(
        &mut self,
        ts: TimeStamp,
        meets: impl Fn(&KeyRange) -> bool,
    ) -> Result<(), Fenced> {
        self.meet(|fence| fence.id < ts && ts != TimeStamp::MAX && meets(&fence.range))
    }

    /// A command meets the ranges that `meets` accepts.
    pub(super) fn write(&mut self, meets: impl Fn(&KeyRange) -> bool) -> Result<(), Fenced> {
        self.meet(|fence| meets(&fence.range))
    }

    fn meet(&mut self, is_met: impl Fn(&Fence) -> bool) -> Result<(), Fenced> {
        if !keep(Rule::MeetFences) {
            return Ok(());
        }
        if let Some(shut) = self.0.iter().find(|it| it.state == State::Shut && is_met(it)) {
            return Err(Fenced(shut.under.region));
        }
        self.0.retain(|fence| !is_met(fence));
        Ok(())
    }

    /// The timestamp, at most `now`, up to which no tables will commit any more.
    pub(super) fn close_up_to(&mut self, now: TimeStamp) -> TimeStamp {
        let lives = |fence: &Fence| now.physical_ms() < fence.id.physical_ms() + LIFE_MS;
        self.0.retain(|fence| fence.state == State::Shut || lives(fence));
        self.0.iter().map(|fence| fence.id).fold(now, TimeStamp::min)
    }
}

impl Scheduler {
    /// Raises a fence around `range` (region form), unless there are too many or `id` is taken. An
    /// open fence in the range is taken down.
    pub fn raise_fence(&mut self, id: TimeStamp, under: Leadership, range: KeyRange) -> bool {
        self.fences.close_up_to(id);
        let is_free = self.fences.write(|other| !other.intersect(&range).is_empty()).is_ok();
        let fences = &mut self.fences.0;
        let is_raised = is_free && fences.len() < FENCES_MAX && fences.iter().all(|it| it.id != id);
        if is_raised {
            fences.push(Fence { id, under, range, state: State::Raised(self.last_id) });
        }
        is_raised
    }

    /// Whether the commands from before the fence have ended; `None` if the fence is down. From
    /// then on a snapshot shows every lock in the range.
    pub fn settle_fence(&mut self, id: TimeStamp) -> Option<bool> {
        let at = self.fences.0.iter().position(|fence| fence.id == id)?;
        let Fence { state: State::Raised(last), range, .. } = &self.fences.0[at] else {
            return Some(true);
        };
        if self.latches.oldest().is_some_and(|oldest| oldest <= *last) || self.waits_in(range) {
            return Some(false);
        }
        // A commit in one phase lies one above the newest read.
        let newest = TimeStamp(self.concurrency.max_ts().0 + 1);
        self.fences.0[at].state = State::Settled(newest.max(id));
        Some(true)
    }

    /// Whether tables with records of `commit_ts` may be ingested. If so, the range is closed to
    /// reads and commands until [`Self::drop_fence`].
    pub fn shut_fence(&mut self, id: TimeStamp, under: Leadership, commit_ts: TimeStamp) -> bool {
        let Some(fence) = self.fences.0.iter_mut().find(|fence| fence.id == id) else {
            return false;
        };
        let is_above = matches!(fence.state, State::Settled(newest) if newest < commit_ts);
        let may_ingest = is_above && fence.under == under;
        if may_ingest {
            assert!(id < commit_ts, "safe timestamps stay below the tables' records");
            fence.state = State::Shut;
        }
        may_ingest
    }

    /// Takes a fence down: its tables are applied, or will never be under this leader.
    pub fn drop_fence(&mut self, id: TimeStamp) {
        self.fences.0.retain(|fence| fence.id != id);
        assert!(self.fences.0.len() <= FENCES_MAX, "fences are bounded");
    }
}
