//! The quota and the memory of the index: what a full store refuses, and the ways back.

use pontoon_etcd::{EtcdError, HISTORY_TIME_MIN, Limits};

use crate::{Host, put};

impl Host {
    /// Puts until the store refuses, and returns how many puts it took.
    fn fill(&mut self, key: impl Fn(usize) -> String, bytes: usize) -> usize {
        let value = "x".repeat(bytes);
        let is_refused = |i: &usize| {
            let was_full = self.keys.space().is_full();
            let refusal = self.etcd(put(&key(*i), &value)).err();
            assert_eq!(refusal, was_full.then_some(EtcdError::NoSpace), "alarm and refusal agree");
            was_full
        };
        (0..100_000).find(is_refused).unwrap()
    }
}

fn small() -> Host {
    Host::within(Limits { quota: 1 << 20, ..Limits::default() })
}

#[test]
fn a_full_store_takes_deletions_leases_and_the_owners_keys() {
    let mut host = small();
    assert_eq!(host.fill(|i| format!("k{i:03}"), 10_000), 102);
    assert!(host.keys.space().to_string().ends_with("keys and compact, or raise etcd.quota"));
    host.grant(0, 60).unwrap();
    host.put("own/a", "1");
    host.delete("k000", "k010");
    host.put("a", "there is room at once");
    assert!(host.get_at("k000", 2).unwrap().is_some(), "and the history is whole");
}

#[test]
fn the_owners_keys_have_a_bound_too() {
    let mut host = small();
    let value = "x".repeat(4 << 20);
    let taken = (0..100).position(|i| host.etcd(put(&format!("own/{i}"), &value)).is_err());
    assert_eq!(taken, Some(16));
}

#[test]
fn young_history_fills_the_store_until_it_is_old_or_compacted() {
    let mut host = small();
    assert_eq!(host.fill(|_| "a".into(), 10_000), 204);
    host.sweep();
    assert_eq!(host.keys.compacted(), 0);
    host.pass(HISTORY_TIME_MIN);
    host.sweep();
    assert_eq!(host.fill(|_| "a".into(), 10_000), 203);
    host.compact(host.keys.revision()).unwrap();
    host.sweep();
    host.put("a", "1");
}

#[test]
fn the_index_takes_a_part_of_the_memory_whatever_the_values_take() {
    let mut host = Host::within(Limits { memory: 1_000_000, ..Limits::default() });
    assert_eq!(host.fill(|i| format!("{i:080}"), 4_096), 1_000);
    assert!(host.keys.space().to_string().ends_with("raise memory-limit"));
    assert!(host.keys.size().bytes > 4_000_000);
}
