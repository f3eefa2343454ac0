//! Compaction: what is given up, what stays, and that history does not grow without end.

use std::time::Duration;

use pontoon_etcd::{EtcdError, HISTORY_BYTES_KEPT, HISTORY_TIME, Limits};

use crate::Host;
use crate::put;

impl Host {
    /// Chores until none is left.
    pub(super) fn sweep(&mut self) {
        let mut rounds = 0;
        while self.keys.chores_wait(self.now) == Some(Duration::ZERO) {
            self.chores();
            rounds += 1;
            assert!(rounds < 10_000, "the sweep does not end");
        }
    }

    /// How many event rows there are.
    pub(super) fn event_rows(&self) -> usize {
        self.rows.keys().filter(|key| key.starts_with(b"etcd/event/")).count()
    }
}

#[test]
fn compacted_revisions_are_refused_and_live_keys_stay() {
    let mut host = Host::new();
    host.put("live", "1");
    host.put("a", "1");
    host.put("a", "2");
    host.put("gone", "1");
    host.delete("gone", "");
    host.put("a", "3");
    host.put("a", "4");
    assert_eq!(host.compact(9), Err(EtcdError::FutureRevision));
    host.compact(7).unwrap();
    assert_eq!(host.compact(7), Err(EtcdError::Compacted));
    for round in 0..3 {
        assert_eq!(host.get_at("a", 6), Err(EtcdError::Compacted), "round {round}");
        assert_eq!(host.get_at("a", 7).unwrap().unwrap().value, "3");
        assert_eq!(host.get("a").unwrap().value, "4");
        assert_eq!(host.get("live").unwrap().create_revision, 2);
        assert_eq!(host.get("gone"), None);
        match round {
            0 => host.sweep(),
            _ => host.restart(),
        }
    }
    assert_eq!(host.event_rows(), 3, "live, a at 7 and a at 8");
    assert_eq!(host.put("gone", "2"), 9);
    assert_eq!(host.get("gone").unwrap().version, 1);
}

#[test]
fn the_revision_does_not_go_back_when_the_last_event_is_swept() {
    let mut host = Host::new();
    host.put("a", "1");
    host.delete("a", "");
    host.put("b", "1");
    host.delete("b", "");
    host.compact(5).unwrap();
    host.sweep();
    host.restart();
    host.sweep();
    assert_eq!(host.keys.revision(), 5);
    assert_eq!(host.put("a", "1"), 6);
}

#[test]
fn a_sweep_that_was_cut_short_goes_on() {
    let mut host = Host::new();
    let writes: Vec<_> = (0..500).map(|i| put("a", &i.to_string())).collect();
    for _ in 0..20 {
        host.batch(&writes);
    }
    host.compact(10_001).unwrap();
    host.chores();
    let left = host.event_rows();
    assert!(left > 1 && left < 10_000, "{left}");
    host.restart();
    host.sweep();
    assert_eq!(host.event_rows(), 1);
    assert_eq!(host.keys.size().history_events(), 0);
    assert_eq!(host.get("a").unwrap().version, 10_000);
}

/// The keys deleted by one write stay until there is a later revision to compact.
#[test]
fn a_history_of_one_revision_is_no_work() {
    let mut host = Host::new();
    for from in (0..70_000).step_by(1_000) {
        let puts: Vec<_> = (from..from + 1_000).map(|i| put(&format!("k{i}"), "")).collect();
        host.batch(&puts);
    }
    host.delete("k", "l");
    assert!(host.keys.size().history_bytes() > HISTORY_BYTES_KEPT);
    for _ in 0..3 {
        host.pass(HISTORY_TIME);
        host.sweep();
        let wait = host.keys.chores_wait(host.now);
        assert_eq!(wait, None, "it would be done again and again");
    }
}

#[test]
fn history_is_kept_for_an_hour_and_for_longer_while_it_is_small() {
    let mut host = Host::new();
    let value = "x".repeat(1 << 20);
    let write = |host: &mut Host| {
        for _ in 0..20 {
            host.put("a", &value);
        }
        host.sweep();
        host.keys.revision()
    };
    let old = write(&mut host);
    host.pass(HISTORY_TIME * 2);
    host.sweep();
    assert_eq!(host.keys.compacted(), 0, "it is small");
    let young = write(&mut host);
    assert_eq!(host.keys.compacted(), old, "what is old goes");
    write(&mut host);
    host.pass(HISTORY_TIME / 2);
    host.sweep();
    assert_eq!(host.get_at("a", old).unwrap().unwrap().mod_revision, old, "what is young stays");
    assert_eq!(host.get_at("a", young).unwrap().unwrap().mod_revision, young);
    // A new leader does not know how old it is, and keeps it for an hour more.
    host.restart();
    host.pass(HISTORY_TIME * 2);
    host.put("b", "1");
    host.sweep();
    assert_eq!(host.keys.compacted(), old);
}

#[test]
fn long_history_is_cut_to_five_minutes() {
    let mut host = Host::within(Limits { quota: 64 << 20, ..Limits::default() });
    host.put("live", "");
    let value = "x".repeat(100_000);
    // A write each second, so revisions tell the age.
    for _ in 0..1_500 {
        let revision = host.put("a", &value);
        host.pass(Duration::from_secs(1));
        host.sweep();
        let kept = revision - host.keys.compacted();
        assert!(kept >= revision.min(299) && kept <= 365, "{kept} of {revision}");
        assert_eq!(host.keys.size().events, host.event_rows());
    }
    let compacted = host.keys.compacted();
    assert_eq!(host.get_at("a", compacted - 1), Err(EtcdError::Compacted));
    assert_eq!(host.get_at("a", compacted).unwrap().unwrap().value, value);
    assert_eq!(host.get("live").unwrap().mod_revision, 2);
}

#[test]
fn a_compaction_during_a_sweep_is_swept_too() {
    let mut host = Host::new();
    let writes: Vec<_> = (0..500).map(|i| put(&format!("k{}", i % 7), "")).collect();
    (0..20).for_each(|_| drop(host.batch(&writes)));
    host.compact(9_000).unwrap();
    host.chores();
    host.compact(10_001).unwrap();
    host.sweep();
    assert_eq!(host.event_rows(), 7);
}
