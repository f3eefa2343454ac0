//! Log compaction: the leader proposes an index, and every replica drops the entries up to that
//! index once its engine is synced past it (`Shard::sync_engine`).
//!
//! ```text
//!   the region's own limits:  over one   up to what every living member has
//!                             over two   up to what is applied here, but for what a member needs
//!                                        once it has the snapshot that is on its way
//!   the store's budget:       over half  as over one, the largest logs of the store first
//!                             over all   up to what is applied here
//!   a member's disk is full:             up to what every member has
//! ```
//!
//! A member that lacks compacted entries gets a snapshot. A silent member does not delay
//! compaction.

use base::limits::RAFT_INIT_LOG_INDEX;
use base::{Entry, Index, Term};
use raft::{FlowStatus, MemberStatus};

use super::Replica;
use super::leading::lacks_snapshot;
use crate::command;
use crate::config::ShardConfig;
use crate::outbox::Outbox;
use crate::request::{RegionRequest, ReplyTo};

/// The system region keeps so many times its limits for a living member. The region is never split,
/// so its snapshot may have gigabytes of etcd's keys.
const SYSTEM_PATIENCE: u64 = 16;

/// The members for which a compaction leaves entries that they lack.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Leave {
    /// Every member, also a silent one. A full disk has no room for a snapshot.
    Everybody,
    /// Every living member.
    Living,
    /// Every living member that is receiving a snapshot. Such a member would never catch up if each
    /// snapshot were outdated on arrival.
    Fed,
    /// No other member: only this store counts.
    Nobody,
}

/// Where a replica's log begins, and where the log should begin.
pub(super) struct Compaction {
    /// The applied compactions allow the log to go up to this entry.
    truncated: (Index, Term),
    /// The log has gone up to this index.
    cut: Index,
    /// Bytes appended since the last compaction was proposed here, or another leader's was applied.
    log_bytes: u64,
    /// The term and index of the last compaction that was proposed here.
    asked: (Term, Index),
}

impl Compaction {
    /// For a log that begins behind `start`.
    pub(super) fn new(start: (Index, Term)) -> Self {
        Self { truncated: start, cut: start.0, log_bytes: 0, asked: (0, 0) }
    }

    pub(super) fn truncated(&self) -> (Index, Term) {
        self.truncated
    }

    pub(super) fn cut(&self) -> Index {
        self.cut
    }

    /// Takes the position from the apply state, which a restart may find behind the log.
    pub(super) fn recovered(&mut self, (index, term): (Index, Term)) {
        self.truncated = (index.max(self.cut), term);
    }

    pub(super) fn applied(&mut self, truncated: (Index, Term)) {
        if truncated.0 > self.truncated.0.max(self.asked.1) {
            self.log_bytes = 0;
        }
        self.truncated = truncated;
    }

    /// The log begins anew, behind a snapshot.
    pub(super) fn restarted(&mut self, start: (Index, Term)) {
        (self.truncated, self.cut) = (start, start.0);
    }

    pub(super) fn appended(&mut self, entries: &[Entry]) {
        self.log_bytes += entries.iter().map(|entry| entry.data.len() as u64).sum::<u64>();
    }
}

impl Replica {
    /// Up to where the log may be cut once the engine is synced, if that is further than it was cut
    /// already.
    pub(crate) fn wants_cut(&self) -> Option<(Index, Term)> {
        let idle = !self.installer.is_busy() && !self.leaving;
        (idle && self.compaction.truncated.0 > self.compaction.cut)
            .then_some(self.compaction.truncated)
    }

    /// Notes that the log is cut up to `index`, or returns false if the log must not be.
    pub(crate) fn cut(&mut self, index: Index) -> bool {
        if self.leaving || self.installer.is_busy() || index <= self.compaction.cut {
            return false;
        }
        assert!(index <= self.applied.0, "region {}: cut beyond applied", self.region.id);
        self.compaction.cut = index;
        true
    }

    /// Proposes a compaction if the log holds more than the limits say.
    pub(crate) fn compact_log(&mut self, config: &ShardConfig, out: &mut Outbox) {
        let entries = self.applied.0.saturating_sub(self.compaction.truncated.0);
        let over = |factor| {
            entries >= config.log_entries_max * factor
                || self.compaction.log_bytes >= config.log_bytes_max * factor
        };
        if !self.serves_reads() {
            return;
        }
        if !over(1) {
            return self.announce_log_start(config, out);
        }
        let patience = if self.region.id.is_system() { SYSTEM_PATIENCE } else { 2 };
        let index = self.compactable(if over(patience) { Leave::Fed } else { Leave::Living });
        let freed = index.saturating_sub(self.compaction.truncated.0);
        if freed > 0 && index > self.compact_asked() && freed * 2 >= entries {
            self.propose_compaction(index, Vec::new(), out);
        }
    }

    /// Tells the members where the leader's log begins, once in a term. A log that began with a
    /// snapshot is shorter than those of older members, which might otherwise exceed their limit.
    fn announce_log_start(&mut self, config: &ShardConfig, out: &mut Outbox) {
        let (index, term) = self.compaction.truncated;
        let longest = self.applied.0.saturating_sub(RAFT_INIT_LOG_INDEX);
        let may_differ = index > RAFT_INIT_LOG_INDEX && self.region.peers.len() > 1;
        let is_due = longest >= config.log_entries_max && self.compact_asked() == 0;
        if !may_differ || !is_due || self.is_merging() {
            return;
        }
        let entry = command::encode_compact_log(self.region.epoch, index, term);
        if let Some((term, _)) = self.propose_entry(entry, Vec::new(), out) {
            self.compaction.asked = (term, index);
        }
    }

    /// Estimates how many of the log's `bytes` a compaction for the store's budget would free, or a
    /// compaction in flight will free. Zero if less than half of the entries would go.
    pub(crate) fn forgettable(&self, leave: Leave, bytes: u64) -> u64 {
        let entries = self.node.last_index().saturating_sub(self.compaction.cut);
        let index = self.compactable(leave).max(self.compact_asked());
        let freed = index.saturating_sub(self.compaction.cut);
        if freed * 2 < entries || entries == 0 || !self.serves_reads() {
            return 0;
        }
        u64::try_from(u128::from(bytes) * u128::from(freed) / u128::from(entries)).unwrap_or(bytes)
    }

    /// Proposes such a compaction, unless a compaction on its way does nearly the same.
    pub(crate) fn compact_for_store(&mut self, leave: Leave, out: &mut Outbox) {
        let index = self.compactable(leave);
        let done = self.compaction.cut.max(self.compact_asked());
        let entries = self.node.last_index().saturating_sub(self.compaction.cut);
        if index > done && (index - done) * 2 >= entries && index > self.compaction.truncated.0 {
            self.propose_compaction(index, Vec::new(), out);
        }
    }

    /// Proposes a compaction at the request of a client.
    pub(crate) fn compact_on_request(&mut self, request: RegionRequest, out: &mut Outbox) {
        let RegionRequest { header, reply } = request;
        self.wake();
        if let Err(error) = self.check_leader(&header) {
            return out.replies.push((reply, Err(error)));
        }
        let index = self.compactable(Leave::Living);
        match self.serves_reads() && index > self.compaction.truncated.0 {
            true => self.propose_compaction(index, vec![reply], out),
            false => out.replies.push((reply, Ok(()))),
        }
    }

    /// Up to where the log may be forgotten now.
    fn compactable(&self, leave: Leave) -> Index {
        match leave {
            // The end of its log may be wanted yet.
            _ if self.is_merging() => self.compaction.truncated.0,
            Leave::Living => self.applied.0.min(self.slowest(|_| true)),
            Leave::Everybody => {
                let members = self.node.status().members;
                members.iter().map(|member| member.matched).fold(self.applied.0, Index::min)
            }
            Leave::Fed => {
                let is_fed = |member: &MemberStatus| {
                    lacks_snapshot(member) && !self.waits_for_credit(member.id)
                };
                self.applied.0.min(self.slowest(is_fed))
            }
            Leave::Nobody => self.applied.0,
        }
    }

    /// The index of the last compaction proposed in this term.
    fn compact_asked(&self) -> Index {
        let (term, index) = self.compaction.asked;
        if term == self.node.term() { index } else { 0 }
    }

    fn propose_compaction(&mut self, index: Index, replies: Vec<ReplyTo>, out: &mut Outbox) {
        let id = self.region.id;
        assert!(index <= self.applied.0, "region {id}: the log would forget {index}, not applied");
        assert!(index > self.compaction.truncated.0, "region {id}: the log forgot {index} already");
        let Some(term) = self.node.term_at(index) else {
            out.replies.extend(replies.into_iter().map(|reply| (reply, Ok(()))));
            return;
        };
        let entry = command::encode_compact_log(self.region.epoch, index, term);
        if let Some((term, _)) = self.propose_entry(entry, replies, out) {
            self.compaction.asked = (term, index);
            self.compaction.log_bytes = 0;
        }
    }

    /// The last entry held by all living members selected by `count`. A member that is receiving a
    /// snapshot will need the entries after the snapshot.
    fn slowest(&self, count: impl Fn(&MemberStatus) -> bool) -> Index {
        let members = self.node.status().members;
        let alive = members.iter().filter(|member| self.is_alive(member.id) && count(member));
        let has = |member: &MemberStatus| match member.flow {
            FlowStatus::Snapshot(index) => index.unwrap_or(self.compaction.truncated.0),
            _ => member.matched,
        };
        alive.map(has).min().unwrap_or(Index::MAX)
    }
}
