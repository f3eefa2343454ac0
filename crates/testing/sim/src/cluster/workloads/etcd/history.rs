//! The requests and answers of etcd's clients, and their comparison with the model.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::time::Duration;

use base::Instant;
use proto::etcdserverpb::TxnRequest;
use proto::mvccpb::Event;

use super::model::{Answer, Model, Span, pair};
use crate::cluster::plan::DRIFT_PPM_MAX;
use crate::cluster::plan::totals::EtcdCounts;

/// All that the clients of a run know together.
#[derive(Default)]
pub(super) struct History {
    /// The revisions that the witness has heard.
    pub(super) model: Model,
    /// When the witness heard each revision, by [`History::lease_time`].
    witnessed: BTreeMap<i64, Duration>,
    /// The newest revision of which any client has been told.
    pub(super) newest: i64,
    pub(super) answered: Vec<Answered>,
    /// Writes that may take effect at any time, each with `newest` as of its beginning.
    pub(super) unanswered: Vec<(TxnRequest, i64)>,
    pub(super) heard: Vec<Heard>,
    /// The revisions of all compactions that were asked for.
    pub(super) compactions: BTreeSet<i64>,
    /// The newest compaction that was acknowledged.
    pub(super) compacted: i64,
    pub(super) leases: BTreeMap<i64, Lease>,
    /// The sum of the jumps of all monotonic clocks.
    pub(super) jumps: Duration,
    /// The last number that was given to a value or a lease.
    pub(super) number: i64,
    /// The faults have ended.
    pub(super) is_calm: bool,
    /// Callers and lease holders that have not finished.
    pub(super) working: usize,
    /// The state that the auditor waits for, for people.
    pub(super) awaited: &'static str,
    /// The revision after which the clients write nothing.
    pub(super) last: Option<i64>,
    pub(super) counts: EtcdCounts,
}

/// A call with its answer, and the revision in the answer's header.
pub(super) struct Answered {
    pub(super) txn: TxnRequest,
    pub(super) answer: Answer,
    pub(super) revision: i64,
}

/// An answer of a watch: all its events of some revisions.
pub(super) struct Heard {
    pub(super) span: Span,
    pub(super) revisions: RangeInclusive<i64>,
    pub(super) events: Vec<Event>,
    /// Events above this revision must have the pair before them. `None`: the watch wants none.
    pub(super) prev_kv_above: Option<i64>,
}

/// A lease, as its holder knows it.
#[derive(Default)]
pub(super) struct Lease {
    /// The lease must not run out before this [`History::lease_time`].
    pub(super) promised: Duration,
    /// The holder asked for a revocation when this was the newest revision.
    pub(super) revoked_after: Option<i64>,
    /// The revision in the answer to the revocation.
    pub(super) revoked_at: Option<i64>,
}

impl History {
    /// A time that passes at least as fast as the monotonic clock of any node.
    pub(super) fn lease_time(&self, now: Instant) -> Duration {
        let passed = now.since(Instant::ZERO);
        passed + passed * DRIFT_PPM_MAX as u32 / 1_000_000 + self.jumps
    }

    /// A client has been told of a revision.
    pub(super) fn told(&mut self, revision: i64) {
        self.newest = self.newest.max(revision);
    }

    /// No compaction is beyond this revision.
    pub(super) fn compaction_bound(&self) -> i64 {
        self.compactions.last().copied().unwrap_or(0)
    }

    /// The witness has heard events.
    pub(super) fn witness(&mut self, events: &[Event], now: Instant) {
        for events in events.chunk_by(|a, b| pair(a).mod_revision == pair(b).mod_revision) {
            let (heard, next) = (pair(&events[0]).mod_revision, self.model.revision() + 1);
            assert!(heard == next, "etcd's watches hear all in order: {heard} instead of {next}");
            self.model.append(events.to_vec());
            self.witnessed.insert(heard, self.lease_time(now));
        }
    }

    /// A lease that was not revoked was found to be gone at a [`History::lease_time`].
    pub(super) fn ran_out(&self, id: i64, at: Duration) {
        let early = self.leases[&id].promised.saturating_sub(at);
        assert!(early.is_zero(), "etcd's leases never end early: {id}, by {early:?}");
    }

    /// Compares everything with the model.
    pub(super) fn check(&mut self) -> EtcdCounts {
        let (last, heard) = (self.last.expect("the audit is done"), self.model.revision());
        assert!(heard >= last, "etcd's watches hear all in order: {heard} of {last} revisions");
        let mut written = BTreeSet::new();
        for call in &self.answered {
            self.check_answer(call);
            let is_own = !call.answer.wrote() || written.insert(call.revision);
            assert!(is_own, "etcd's writes have one revision each: {} twice", call.revision);
        }
        for revision in (2..=heard).filter(|revision| !written.contains(revision)) {
            self.explain(revision);
        }
        self.heard.iter().for_each(|heard| self.check_watch(heard));
        self.check_leases(last);
        EtcdCounts {
            revisions: heard as u64 - 1,
            answers: self.answered.len() as u64,
            events: self.heard.iter().map(|heard| heard.events.len() as u64).sum(),
            ..self.counts
        }
    }

    fn check_answer(&self, Answered { txn, answer, revision }: &Answered) {
        // The cluster writes keys of its own to the end.
        if *revision > self.model.revision() {
            return;
        }
        let (expected, events) = self.model.run(revision - i64::from(answer.wrote()), txn);
        assert_eq!(*answer, expected, "etcd answers as the model: at {revision}, {txn:?}");
        if answer.wrote() {
            let heard = self.model.events(*revision);
            assert_eq!(heard, events, "etcd writes as the model: at {revision}, {txn:?}");
        }
    }

    /// Finds the cause of a revision that no answer accounts for.
    fn explain(&mut self, revision: i64) {
        let events = self.model.events(revision);
        // The placement driver's own keys, such as its safe point.
        if events.iter().all(|event| pair(event).key.starts_with(b"/")) {
            return;
        }
        let is_cause = |(txn, newest): &(TxnRequest, i64)| {
            *newest < revision && self.model.run(revision - 1, txn).1 == events
        };
        if let Some(at) = self.unanswered.iter().position(is_cause) {
            // A value names its write. Deletions look alike, so each stays a possible cause.
            if events.iter().any(|event| !pair(event).value.is_empty()) {
                self.unanswered.swap_remove(at);
            }
            self.counts.unanswered += 1;
            return;
        }
        let Some(id) = self.model.lease_ended_by(revision) else {
            panic!("etcd writes as the model: no request explains {events:?}");
        };
        if self.leases[&id].revoked_after.is_none_or(|after| after >= revision) {
            self.ran_out(id, self.witnessed[&revision]);
            self.counts.expired += 1;
        }
    }

    fn check_watch(&self, Heard { span, revisions, events, prev_kv_above }: &Heard) {
        let through = self.model.revision().min(*revisions.end());
        let mut expected = self.model.watched(span, *revisions.start()..=through);
        let events = &events[..events.partition_point(|it| pair(it).mod_revision <= through)];
        for (expected, event) in expected.iter_mut().zip(events) {
            let may_lack = |above| pair(event).mod_revision <= above && event.prev_kv.is_none();
            if prev_kv_above.is_none_or(may_lack) {
                expected.prev_kv = None;
            }
        }
        assert_eq!(events, expected, "etcd's watches hear all in order: {span:?}, {revisions:?}");
    }

    /// No key outlives its lease. All leases had ended by the last revision.
    fn check_leases(&self, last: i64) {
        for (id, lease) in &self.leases {
            for revision in lease.revoked_at.into_iter().chain([last]) {
                let left = self.model.keys(revision).values().find(|kv| kv.lease == *id);
                assert!(left.is_none(), "etcd's keys end with their lease: {left:?} at {revision}");
            }
        }
    }
}
