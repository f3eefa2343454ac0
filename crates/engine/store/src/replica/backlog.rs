//! Entries in memory for a replica that is behind, here or on another store.
//!
//! ```text
//!   leader's log ──catch-up──▶ follower's log ──backlog──▶ applier
//!                  a share                      a share
//! ```
//!
//! A follower without room hands nothing to the applier, and later reads the entries back from its
//! log. A follower that is far behind its own log, or whose log is behind, drops appends, which
//! slows its leader. A leader without room reads nothing from its log for a member that lags.

use std::collections::VecDeque;

use raft::{Body, Persist, Ticket};

use super::Replica;
use crate::config::ShardConfig;
use crate::store_wide::Share;

/// A follower takes no entries while more than this waits in its log.
const LOGGED_BYTES_MAX: usize = 64 << 20;

/// A follower of the system region takes no entries while more than this waits to be applied. It
/// may soon lead, and timestamps would then wait for its backlog.
const SYSTEM_APPLYING_BYTES_MAX: usize = 16 << 20;

pub(super) struct Backlog {
    applying: Share,
    catching_up: Share,
    /// A follower's entries that are not durable yet, and their bytes by ticket.
    writing: Share,
    writes: VecDeque<(Ticket, usize)>,
    /// About the bytes that were logged and not handed to the applier, since the hold began.
    logged_bytes: usize,
    /// Committed entries wait for room.
    is_held: bool,
}

impl Backlog {
    /// The bounds of a store. A replica gets its share from [`Self::another`].
    pub(super) fn of_store(config: &ShardConfig) -> Self {
        let backlog = config.backlog_bytes_max;
        Self::with([backlog, config.catch_up_bytes_max, backlog].map(Share::of))
    }

    pub(super) fn another(&self) -> Self {
        Self::with([&self.applying, &self.catching_up, &self.writing].map(Share::another))
    }

    fn with([applying, catching_up, writing]: [Share; 3]) -> Self {
        let writes = VecDeque::new();
        Self { applying, catching_up, writing, writes, logged_bytes: 0, is_held: false }
    }

    pub(super) fn is_held(&self) -> bool {
        self.is_held
    }

    /// A follower hands entries to its log.
    pub(super) fn logged(&mut self, persist: &Persist) {
        let bytes = persist.entries.iter().map(|entry| entry.data.len()).sum();
        if self.is_held {
            self.logged_bytes += bytes;
        }
        if bytes > 0 {
            self.writes.push_back((persist.ticket, bytes));
            self.writing.set(self.writing.own() + bytes);
        }
    }

    pub(super) fn persisted(&mut self, ticket: Ticket) {
        while let Some((_, bytes)) = self.writes.pop_front_if(|(written, _)| *written <= ticket) {
            self.writing.set(self.writing.own() - bytes);
        }
    }

    pub(super) fn handed_out(&mut self, bytes: usize) {
        self.logged_bytes = self.logged_bytes.saturating_sub(bytes);
    }
}

impl Replica {
    /// Tells raft how much it may hand out and read, before each `Ready`. The system region has
    /// bounds of its own, and never waits for other regions.
    pub(super) fn ration(&mut self) {
        if self.region.id.is_system() {
            return;
        }
        // The entries of a leader that serves are its clients' requests, which have their bound.
        let serves = self.node.is_leader() && self.serves_reads();
        // The source of a merge needs room to end the wait of its target.
        let (is_paused, applying) = (self.waits_for().is_some(), self.proposals.applying_bytes());
        let backlog = &mut self.backlog;
        backlog.applying.set(if serves || is_paused { 0 } else { applying });
        let is_full = is_paused || applying >= backlog.applying.room();
        backlog.is_held = self.node.hold_committed(is_full && !serves);
        backlog.catching_up.set(self.node.catch_up_bytes());
        self.node.limit_catch_up(backlog.catching_up.room());
    }

    /// Ends a turn.
    pub(super) fn settle_backlog(&mut self) {
        if !self.backlog.is_held {
            self.backlog.logged_bytes = 0;
        } else if self.is_quiet() {
            // Only a replica that ticks finds out that there is room again.
            self.rouse();
        }
    }

    /// Whether a message's entries count as lost, so that the leader sends them again.
    pub(super) fn is_overfed_by(&self, body: &Body) -> bool {
        let is_behind = match self.region.id.is_system() {
            true => self.proposals.applying_bytes() > SYSTEM_APPLYING_BYTES_MAX,
            false => {
                self.backlog.logged_bytes > LOGGED_BYTES_MAX || self.backlog.writing.room() == 0
            }
        };
        is_behind && matches!(body, Body::Append { entries, .. } if !entries.is_empty())
    }
}
