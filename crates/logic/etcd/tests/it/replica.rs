//! Values on the disk and removals: every replica gives the same answers, whenever it has read the
//! rows.

use std::sync::Arc;

use pontoon_etcd::{EtcdError, EtcdWrite, Limits, Watchers, Watches};
use proto::etcdserverpb::watch_request::RequestUnion;
use proto::etcdserverpb::{
    DeleteRangeRequest, LeaseRevokeRequest, PutRequest, RangeRequest, WatchCreateRequest,
    WatchRequest,
};
use proto::mvccpb::Event;

use crate::{Disk, Host, bytes, delete, delete_request, put, put_request, range};

impl Host {
    /// All events from a revision on, as a new watch gets them.
    fn events(&self, start_revision: i64) -> Vec<Event> {
        let (key, range_end) = (bytes("\0"), bytes("\0"));
        let create = WatchCreateRequest { key, range_end, start_revision, ..Default::default() };
        let request = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
        let mut watches = Watches::default();
        watches.take(&self.keys, &mut Watchers::default(), request, self.now);
        let answers = std::iter::from_fn(|| watches.next(&self.keys, self.now).unwrap());
        answers.flat_map(|answer| answer.events).collect()
    }

    fn has_removal(&self) -> bool {
        self.rows.keys().any(|key| key.starts_with(b"etcd/removal/"))
    }
}

#[test]
fn a_call_that_may_not_wait_is_deferred_and_leaves_no_trace() {
    let mut host = Host::new();
    let large = "x".repeat(1_000);
    ["a", "b", "own/c"].into_iter().for_each(|key| _ = host.put(key, &large));
    host.put("small", "1");
    let cold = host.keys.clone().quick(Arc::new(Disk::default()));
    assert_eq!(cold.range(&range("a", "c")), Err(EtcdError::Deferred { bytes: 2_000 }));
    assert_eq!(cold.range(&range("own/", "z")).unwrap().kvs.len(), 2);
    assert!(cold.range(&RangeRequest { keys_only: true, ..range("a", "c") }).is_ok());

    let needs_value = EtcdWrite::Put(PutRequest { ignore_value: true, ..put_request("a", "") });
    let writes = [put("d", "1"), needs_value, put("e", "1")];
    let before = cold.plan(&writes, host.now, 0);
    assert_eq!((before.rows.len(), before.reply.replies.len()), (1, 1));
    let first = cold.plan(&writes[1..], host.now, 0);
    assert!(first.rows.is_empty());
    assert_eq!(first.reply.replies, [Err(EtcdError::Deferred { bytes: 1_000 })]);
    assert_eq!(host.batch(&writes).len(), 3);
    assert_eq!(host.get("a").unwrap().value, large);
}

#[test]
fn a_lost_row_is_an_error_and_never_an_empty_value() {
    let mut host = Host::new();
    host.put("a", &"x".repeat(1_000));
    host.disk.0.lock().unwrap().clear();
    assert_eq!(host.get_at("a", 0), Err(EtcdError::Unreadable));
    assert_eq!(host.keys.hash(0), Err(EtcdError::Unreadable));
    let keep = PutRequest { ignore_value: true, ..put_request("a", "") };
    assert_eq!(host.etcd(EtcdWrite::Put(keep)), Err(EtcdError::Unreadable));
    assert_eq!(host.delete("a", ""), 1, "the way back needs no value");
}

#[test]
fn an_answer_that_memory_cannot_hold_is_refused() {
    let mut host = Host::within(Limits { memory: 1 << 20, ..Limits::default() });
    (0..3).for_each(|i| _ = host.put(&format!("k{i}"), &"x".repeat(100_000)));
    assert_eq!(host.range(&range("k", "l")), Err(EtcdError::AnswerTooLarge));
    assert!(host.range(&RangeRequest { limit: 2, ..range("k", "l") }).unwrap().more);
    let all = DeleteRangeRequest { prev_kv: true, ..delete_request("k", "l") };
    assert_eq!(host.etcd(EtcdWrite::DeleteRange(all)), Err(EtcdError::AnswerTooLarge));
    assert_eq!(host.keys.size().keys, 3);
    assert!(host.keys.hash(0).is_ok());
}

/// The same calls with and without removals, with a new leader after so many rounds of chores.
#[test]
fn a_removal_has_the_events_of_a_plain_deletion_at_every_step() {
    for rounds in 0..6 {
        let mut hosts = [usize::MAX, 0].map(|deletion_bytes| {
            let mut host = Host::within(Limits { deletion_bytes, ..Limits::default() });
            host.grant(7, 60).unwrap();
            let leased =
                |i: i64| PutRequest { lease: 7 * (i % 2), ..put_request(&format!("k{i}"), "") };
            host.batch(&(0..6_000).map(leased).map(EtcdWrite::Put).collect::<Vec<_>>());
            let revoke = EtcdWrite::Revoke(LeaseRevokeRequest { id: 7 });
            let writes = [put("k", "new"), delete("k", "k6"), put("k1", "again"), revoke];
            assert_eq!(host.batch(&writes).iter().flatten().count(), 4);
            host.compact(6_003).unwrap();
            host
        });
        assert!(!hosts[0].has_removal() && hosts[1].has_removal());
        (0..rounds).for_each(|_| hosts[1].chores());
        hosts[1].restart();
        assert_eq!(hosts[0].events(6_003), hosts[1].events(6_003), "after {rounds} rounds");
        hosts.iter_mut().for_each(Host::sweep);
        assert!(hosts[0].rows == hosts[1].rows, "older releases can read all rows again");
        assert_eq!(hosts[0].keys.size(), hosts[1].keys.size());
    }
}

#[test]
fn a_deletion_of_any_size_needs_members_that_can_read_it() {
    let mut host = Host::new();
    let key = |i: usize| format!("{i:01000}");
    for from in (0..8_000).step_by(1_000) {
        host.batch(&(from..from + 1_000).map(|i| put(&key(i), "")).collect::<Vec<_>>());
    }
    let old = host.keys.clone().with_removals(false).plan(&[delete("0", "1")], host.now, 0);
    assert_eq!(old.reply.replies, [Err(EtcdError::TooLarge)]);
    assert_eq!(host.delete("0", "1"), 8_000);
    host.sweep();
    assert_eq!((host.all().len(), host.event_rows()), (0, 16_000));
}
