//! A leader's reports to the placement driver: when the leadership begins or ends, after each
//! change of the region, and at intervals.

use std::time::Duration;

use base::{Instant, PeerId, Term};
use raft::MemberStatus;

use super::Replica;
use crate::applied::Applied;
use crate::config::ShardConfig;
use crate::outbox::Outbox;
use crate::report::{RegionReport, Report};
use crate::split_check::load::Reads;

/// The last report, and the writes since.
#[derive(Default)]
pub(super) struct Reporting {
    /// The term of the reported leadership; zero if the report is outdated.
    term: Option<Term>,
    at: Instant,
    /// The lagging and down members in the last report.
    weak: Vec<PeerId>,
    /// Bytes written since the last report.
    written_bytes: u64,
    /// Keys written ever, and up to the last report.
    written_keys: u64,
    told_keys: u64,
    /// The read counters at the last report.
    told_reads: Reads,
    tick: Duration,
}

impl Reporting {
    pub(super) fn new(tick: Duration) -> Self {
        Self { tick, ..Self::default() }
    }

    pub(super) fn written(&mut self, applied: &Applied) {
        self.written_bytes += applied.written_bytes;
        self.written_keys += applied.written_keys;
    }

    pub(super) fn written_keys(&self) -> u64 {
        self.written_keys
    }

    /// Has the region reported again at the end of the turn, or the loss of the leadership.
    pub(super) fn outdate(&mut self) {
        self.term = self.term.map(|_| Term::default());
    }

    /// Whether the last report is of `term`, and names no member that lags or is down.
    pub(super) fn is_settled(&self, term: Term) -> bool {
        self.term == Some(term) && self.weak.iter().all(|id| *id == PeerId::NONE)
    }
}

impl Replica {
    /// Whether the replica was last reported as the leader.
    pub(crate) fn was_reported(&self) -> bool {
        self.reporting.term.is_some()
    }

    /// The term in which the replica serves as leader.
    pub(super) fn serves(&self) -> Option<Term> {
        self.serves_reads().then(|| self.node.term())
    }

    /// Reports that the replica begins to serve as leader, or ceases to.
    pub(super) fn report_leadership(&mut self, now: Instant, out: &mut Outbox) {
        let serves = self.serves();
        if std::mem::replace(&mut self.reporting.term, serves) == serves {
            return;
        }
        match serves {
            Some(_) => self.report(now, out),
            None => out.reports.push(Report::Lost(self.region.id)),
        }
    }

    fn report(&mut self, now: Instant, out: &mut Outbox) {
        assert!(self.node.is_leader(), "region {}: only its leader reports it", self.region.id);
        self.growth.age(now);
        let size = self.growth.tell();
        let (pending, down) = self.weak();
        let lag = self.lag();
        let last = &mut self.reporting;
        last.at = now;
        last.weak = weak_ids(&pending, &down);
        let before = std::mem::replace(&mut last.told_reads, self.traffic.sums());
        let told_keys = std::mem::replace(&mut last.told_keys, last.written_keys);
        out.reports.push(Report::Leads(RegionReport {
            region: self.region.clone(),
            leader: self.peer,
            term: self.node.term(),
            applied: self.applied.0,
            written_bytes: std::mem::take(&mut last.written_bytes),
            written_keys: last.written_keys - told_keys,
            read_bytes: last.told_reads.bytes - before.bytes,
            read_keys: last.told_reads.keys - before.keys,
            read_requests: last.told_reads.requests - before.requests,
            approximate_bytes: size.bytes,
            approximate_keys: size.keys,
            lag,
            pending,
            down,
        }));
    }

    /// Repeats the leader's report if the last one is older than its interval, or if other
    /// members lag or are down by now.
    pub(crate) fn report_again(&mut self, now: Instant, config: &ShardConfig, out: &mut Outbox) {
        // Changes of this turn are reported at the end of the turn.
        if self.reporting.term.is_none() || self.reporting.term != self.serves() || self.leaving {
            return;
        }
        let look = self.region.peers.len() > 1
            && self.ticks.is_multiple_of(u64::from(config.election_ticks));
        let due = now.since(self.reporting.at) >= config.report_interval
            || look && {
                let (pending, down) = self.weak();
                weak_ids(&pending, &down) != self.reporting.weak
            };
        if due {
            self.report(now, out);
        }
    }

    /// Entries that the last of the members does not have yet.
    fn lag(&self) -> u64 {
        let status = self.node.status();
        let behind = status.members.iter().map(|member| status.last.saturating_sub(member.matched));
        behind.max().unwrap_or(0)
    }

    /// Members that lag, and members that are not heard with the seconds since.
    fn weak(&self) -> (Vec<PeerId>, Vec<(PeerId, u64)>) {
        let status = self.node.status();
        let behind = status.members.iter().filter(|member| self.is_behind(member, status.last));
        let silent = status.members.iter().filter(|member| !self.is_alive(member.id));
        let seconds = |member: &MemberStatus| {
            let ticks = self.contacts.silence(member.id, self.ticks).unwrap_or(self.ticks);
            (member.id, (self.reporting.tick * u32::try_from(ticks).unwrap_or(u32::MAX)).as_secs())
        };
        (behind.map(|member| member.id).collect(), silent.map(seconds).collect())
    }
}

fn weak_ids(pending: &[PeerId], down: &[(PeerId, u64)]) -> Vec<PeerId> {
    let down = down.iter().map(|(id, _)| *id);
    // The unused peer id 0 separates the two lists.
    pending.iter().copied().chain([PeerId::NONE]).chain(down).collect()
}
