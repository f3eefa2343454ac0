//! Watches: every event once, from any revision that is not given up, and what else a stream says.

use std::time::Duration;

use pontoon_etcd::{EtcdWrite, HISTORY_TIME, Limits, PROGRESS_INTERVAL, Watches, Woken};
use proto::etcdserverpb::watch_create_request::FilterType;
use proto::etcdserverpb::watch_request::RequestUnion;
use proto::etcdserverpb::{
    TxnRequest, WatchCancelRequest, WatchCreateRequest, WatchProgressRequest, WatchRequest,
    WatchResponse,
};
use proto::mvccpb::event::EventType;

use crate::Host;
use crate::transactions::op;
use crate::{bytes, delete_request, put, put_request, text};

/// A stream and its host.
struct Stream {
    host: Host,
    watches: Watches,
}

impl Stream {
    fn new() -> Self {
        Self { host: Host::new(), watches: Watches::default() }
    }

    fn send(&mut self, request: RequestUnion) {
        let request = WatchRequest { request_union: Some(request) };
        self.watches.take(&self.host.keys, &mut self.host.watchers, request, self.host.now);
    }

    /// Creates a watch and returns its id.
    fn create(&mut self, request: WatchCreateRequest) -> i64 {
        self.send(RequestUnion::CreateRequest(request));
        let answer = self.next().unwrap();
        assert!(answer.created && !answer.canceled, "{answer:?}");
        answer.watch_id
    }

    fn next(&mut self) -> Option<WatchResponse> {
        self.watches.hear(&mut self.host.watchers);
        self.watches.look_at_progress();
        self.watches.next(&self.host.keys, self.host.now).unwrap()
    }

    /// Drains the stream's events as `revision:key`, with a minus for deletions.
    fn told(&mut self) -> Vec<String> {
        let mut told = Vec::new();
        while let Some(answer) = self.next() {
            assert!(!answer.events.is_empty(), "{answer:?}");
            told.extend(answer.events.iter().map(|event| {
                let kv = event.kv.as_ref().unwrap();
                let minus = if event.r#type() == EventType::Delete { "-" } else { "" };
                format!("{minus}{}:{}", kv.mod_revision, text(&kv.key))
            }));
        }
        told
    }
}

fn watch(key: &str, range_end: &str) -> WatchCreateRequest {
    WatchCreateRequest { key: bytes(key), range_end: bytes(range_end), ..Default::default() }
}

fn from(start_revision: i64, key: &str, range_end: &str) -> WatchCreateRequest {
    WatchCreateRequest { start_revision, ..watch(key, range_end) }
}

#[test]
fn a_watch_gets_new_events_and_past_events_on_request() {
    let mut stream = Stream::new();
    stream.host.put("a", "1");
    stream.host.put("b", "1");
    stream.create(watch("a", ""));
    assert!(stream.told().is_empty());
    stream.host.put("a", "2");
    stream.host.put("b", "2");
    stream.host.delete("a", "");
    assert_eq!(stream.told(), ["4:a", "-6:a"]);
    assert!(stream.told().is_empty());
    stream.create(from(1, "a", "z"));
    assert_eq!(stream.told(), ["2:a", "3:b", "4:a", "5:b", "-6:a"]);
    // The future has no events yet.
    stream.create(from(9, "a", "z"));
    stream.host.put("x", "7");
    stream.host.put("x", "8");
    assert_eq!(stream.told(), ["7:x", "8:x"], "of the second watch");
    stream.host.put("x", "9");
    assert_eq!(stream.told(), ["9:x", "9:x"]);
}

#[test]
fn a_new_leader_goes_on_where_the_old_one_stopped() {
    let mut stream = Stream::new();
    stream.create(watch("", "\0"));
    stream.host.put("a", "1");
    assert_eq!(stream.told(), ["2:a"]);
    stream.host.put("b", "1");
    stream.host.restart();
    stream.host.put("c", "1");
    assert_eq!(stream.told(), ["3:b", "4:c"]);
}

#[test]
fn the_events_of_a_transaction_come_in_one_answer() {
    use proto::etcdserverpb::request_op::Request;
    let mut stream = Stream::new();
    stream.create(watch("a", "z"));
    stream.host.put("c", "1");
    let success = vec![
        op(Request::RequestPut(put_request("b", "1"))),
        op(Request::RequestDeleteRange(delete_request("c", ""))),
        op(Request::RequestPut(put_request("a", "1"))),
    ];
    let txn = TxnRequest { success, ..Default::default() };
    stream.host.etcd(EtcdWrite::Txn(txn)).unwrap();
    assert_eq!(stream.next().unwrap().events.len(), 1);
    let answer = stream.next().unwrap();
    assert_eq!(answer.events.len(), 3);
    assert_eq!(answer.header.unwrap().revision, 3);
    let keys: String =
        answer.events.iter().map(|event| text(&event.kv.as_ref().unwrap().key)).collect();
    assert_eq!(keys, "bca", "in the order in which it was done");
}

#[test]
fn a_watch_that_keeps_up_has_an_answer_for_each_revision() {
    let mut stream = Stream::new();
    stream.create(watch("a", "z"));
    let writes = ["a", "b", "~", "c"].map(|key| put(key, "1"));
    let answers = |stream: &mut Stream| {
        let answers = std::iter::from_fn(|| stream.next());
        let told = answers.map(|answer| (answer.header.unwrap().revision, answer.events.len()));
        told.collect::<Vec<_>>()
    };
    stream.host.batch(&writes);
    assert_eq!(answers(&mut stream), [(2, 1), (3, 1), (5, 1)]);
    // A later watch catches up with one response, and then keeps up as well.
    stream.watches = Watches::default();
    stream.create(from(2, "a", "z"));
    assert_eq!(answers(&mut stream), [(5, 3)]);
    stream.host.batch(&writes);
    assert_eq!(answers(&mut stream), [(6, 1), (7, 1), (9, 1)]);
    // But not for ever.
    for _ in 0..300 {
        stream.host.batch(&writes);
    }
    assert_eq!(answers(&mut stream), [(9 + 1_200, 900)]);
}

#[test]
fn filters_and_former_values() {
    let mut stream = Stream::new();
    let filtered = |filter: FilterType| WatchCreateRequest {
        filters: vec![filter.into()],
        prev_kv: true,
        ..watch("a", "z")
    };
    let puts = stream.create(filtered(FilterType::Nodelete));
    let deletions = stream.create(filtered(FilterType::Noput));
    stream.host.put("a", "1");
    stream.host.put("a", "2");
    stream.host.delete("a", "");
    let mut seen = Vec::new();
    while let Some(answer) = stream.next() {
        for event in answer.events {
            let prev = event.prev_kv.as_ref().map(|kv| text(&kv.value)).unwrap_or_default();
            seen.push((answer.watch_id, event.r#type(), prev));
        }
    }
    // The order in which watches are served does not matter.
    seen.sort_by_key(|(id, ..)| *id);
    let expected = [
        (puts, EventType::Put, ""),
        (puts, EventType::Put, "1"),
        (deletions, EventType::Delete, "2"),
    ];
    assert_eq!(seen, expected.map(|(id, kind, prev)| (id, kind, prev.to_owned())));
}

#[test]
fn ids_are_made_up_or_chosen_and_not_taken_twice() {
    let mut stream = Stream::new();
    assert_eq!(stream.create(watch("a", "")), 0);
    assert_eq!(stream.create(WatchCreateRequest { watch_id: 1, ..watch("a", "") }), 1);
    assert_eq!(stream.create(watch("a", "")), 2);
    let again = WatchCreateRequest { watch_id: 1, ..watch("a", "") };
    for (request, reason) in [
        (again, "mvcc: duplicate watch ID provided on the WatchStream"),
        (watch("b", "a"), "mvcc: watcher range is empty"),
    ] {
        stream.send(RequestUnion::CreateRequest(request));
        let answer = stream.next().unwrap();
        assert!(answer.created && answer.canceled);
        assert_eq!((answer.watch_id, answer.cancel_reason.as_str()), (-1, reason));
    }
    stream.send(RequestUnion::CancelRequest(WatchCancelRequest { watch_id: 1 }));
    let answer = stream.next().unwrap();
    assert!(answer.canceled && !answer.created && answer.watch_id == 1);
    stream.send(RequestUnion::CancelRequest(WatchCancelRequest { watch_id: 1 }));
    assert!(stream.next().is_none(), "it is gone");
    stream.host.put("a", "1");
    assert_eq!(stream.told(), ["2:a", "2:a"], "of the two that are left");
}

#[test]
fn a_watch_of_compacted_history_gets_the_compacted_revision() {
    let mut stream = Stream::new();
    for value in ["1", "2", "3"] {
        stream.host.put("a", value);
    }
    stream.host.delete("a", "");
    stream.create(from(3, "a", ""));
    stream.host.compact(5).unwrap();
    let answer = stream.next().unwrap();
    assert!(answer.canceled && !answer.created && answer.events.is_empty());
    assert_eq!(answer.compact_revision, 5);
    stream.host.put("b", "1");
    assert!(stream.next().is_none(), "it is gone");
    // From the revision itself on all is there, swept or not.
    stream.host.sweep();
    stream.create(from(5, "a", ""));
    assert_eq!(stream.told(), ["-5:a"]);
}

#[test]
fn progress_is_told_when_all_is_told_before() {
    let mut stream = Stream::new();
    let id = stream.create(WatchCreateRequest { progress_notify: true, ..watch("a", "") });
    stream.create(watch("b", ""));
    stream.host.put("a", "1");
    stream.host.put("x", "1");
    stream.send(RequestUnion::ProgressRequest(WatchProgressRequest {}));
    assert_eq!(stream.next().unwrap().events.len(), 1);
    let answer = stream.next().unwrap();
    assert_eq!((answer.watch_id, answer.header.unwrap().revision), (-1, 3));
    assert!(answer.events.is_empty() && stream.next().is_none());

    stream.host.pass(PROGRESS_INTERVAL - Duration::from_secs(1));
    assert!(stream.next().is_none());
    stream.host.pass(Duration::from_secs(1));
    let answer = stream.next().unwrap();
    assert_eq!((answer.watch_id, answer.header.unwrap().revision), (id, 3));
    assert!(answer.events.is_empty() && stream.next().is_none());
}

#[test]
fn a_watch_hears_of_no_progress_below_its_first_revision() {
    let mut stream = Stream::new();
    let notified = |first| WatchCreateRequest { progress_notify: true, ..from(first, "a", "") };
    let id = stream.create(notified(4));
    stream.send(RequestUnion::ProgressRequest(WatchProgressRequest {}));
    assert!(stream.next().is_none(), "revision 1 is told to a watch from 4");
    stream.host.pass(PROGRESS_INTERVAL);
    assert!(stream.next().is_none(), "revision 1 is told to a watch from 4");
    stream.host.put("a", "2");
    assert!(stream.next().is_none(), "revision 2 is told to a watch from 4");
    stream.host.put("a", "3");
    // From now on all before the first revision has happened.
    let answers = [stream.next().unwrap(), stream.next().unwrap()];
    let told = answers.map(|answer| (answer.watch_id, answer.header.unwrap().revision));
    assert_eq!(told, [(-1, 3), (id, 3)]);
    stream.host.put("a", "4");
    assert_eq!(stream.told(), ["4:a"]);
}

#[test]
fn a_watch_from_a_negative_revision_is_told_that_it_is_compacted() {
    let mut stream = Stream::new();
    stream.host.put("a", "1");
    for revision in [-1, -2] {
        stream.send(RequestUnion::CreateRequest(from(revision, "a", "")));
        let answer = stream.next().unwrap();
        assert_eq!((answer.created, answer.canceled, answer.watch_id), (true, true, -1));
        assert_eq!(answer.cancel_reason, "etcdserver: mvcc: required revision has been compacted");
    }
    assert!(stream.next().is_none(), "it is gone");
}

#[test]
fn an_idle_watch_that_hears_of_progress_can_come_back_at_any_time() {
    let mut stream = Stream::new();
    stream.create(WatchCreateRequest { progress_notify: true, ..watch("a", "") });
    // As a client reckons where it would go on.
    let mut next = 2;
    let mut listen = |stream: &mut Stream| {
        while let Some(answer) = stream.next() {
            next = answer.header.unwrap().revision + 1;
        }
        let given_up = stream.host.keys.compacted();
        assert!(next >= given_up, "{next} is needed and {given_up} is left");
    };
    let writes: Vec<_> = (0..500).map(|_| put("other", &"x".repeat(200))).collect();
    for _ in 0..200 {
        stream.host.batch(&writes);
        listen(&mut stream);
        stream.host.pass(HISTORY_TIME / 50);
        stream.host.sweep();
    }
    listen(&mut stream);
    assert!(stream.host.keys.compacted() > 25_000, "what was old is given up");
    let value = "x".repeat(1 << 20);
    let before = stream.host.keys.compacted();
    for _ in 0..170 {
        stream.host.put("other", &value);
        stream.host.sweep();
        listen(&mut stream);
    }
    assert!(stream.host.keys.compacted() > before + 25_000, "half of all is given up");
}

#[test]
fn long_histories_come_in_whole_revisions() {
    let mut stream = Stream::new();
    for round in 0..100 {
        let writes: Vec<_> =
            (0..500).map(|i| put(if i % 7 == 0 { "mine" } else { "other" }, "")).collect();
        assert_eq!(stream.host.batch(&writes).len(), 500, "round {round}");
    }
    let value = "x".repeat(700_000);
    for _ in 0..4 {
        stream.host.put("mine", &value);
    }
    stream.create(from(1, "mine", ""));
    let mut next = 2;
    let mut count = 0;
    while let Some(answer) = stream.next() {
        assert!(answer.events.len() < 16_384);
        for event in &answer.events {
            let revision = event.kv.as_ref().unwrap().mod_revision;
            assert!(revision >= next, "{revision} after {next}");
            next = revision + 1;
            count += 1;
        }
        let told = answer.header.unwrap().revision;
        assert!(told >= next - 1);
        assert!(told == stream.host.keys.revision() || told < 50_006);
    }
    assert_eq!(count, 100 * 72 + 4);
}

#[test]
fn a_large_response_is_fragmented_if_the_client_allows() {
    use proto::etcdserverpb::request_op::Request;
    for fragment in [false, true] {
        let mut stream = Stream::new();
        stream.create(WatchCreateRequest { fragment, prev_kv: true, ..watch("a", "z") });
        let value = "x".repeat(400_000);
        for key in ["a", "b", "c", "d", "e"] {
            stream.host.put(key, &value);
        }
        while stream.next().is_some() {}
        let success = vec![op(Request::RequestDeleteRange(delete_request("a", "z")))];
        let txn = TxnRequest { success, ..Default::default() };
        stream.host.etcd(EtcdWrite::Txn(txn)).unwrap();
        let mut pieces = Vec::new();
        while let Some(answer) = stream.next() {
            pieces.push((answer.events.len(), answer.fragment));
        }
        let expected: &[_] =
            if fragment { &[(2, true), (2, true), (1, false)] } else { &[(5, false)] };
        assert_eq!(pieces, expected);
    }
}

/// A stream at a node whose memory holds two of the five values that one revision deletes.
fn before_a_large_deletion(fragment: bool) -> (Stream, [i64; 2]) {
    let host = Host::within(Limits { memory: 4 << 20, ..Limits::default() });
    let mut stream = Stream { host, watches: Watches::default() };
    let value = "x".repeat(400_000);
    ["a", "b", "c", "d", "e"].into_iter().for_each(|key| _ = stream.host.put(key, &value));
    let small = stream.create(watch("a", ""));
    let large = stream.create(WatchCreateRequest { fragment, prev_kv: true, ..watch("a", "z") });
    assert_eq!(stream.next(), None);
    stream.host.delete("a", "z");
    (stream, [large, small])
}

#[test]
fn a_revision_that_memory_cannot_hold_ends_only_its_own_watch() {
    let (mut stream, [large, _]) = before_a_large_deletion(false);
    let end = stream.next().unwrap();
    assert!(end.canceled && end.watch_id == large && end.cancel_reason.contains("fragment"));
    assert_eq!(end.compact_revision, 7, "the client reads the keys again");
    assert_eq!(stream.told(), ["-7:a"]);
}

#[test]
fn fragments_are_read_one_by_one_and_nothing_comes_between_them() {
    let (mut stream, [large, small]) = before_a_large_deletion(true);
    stream.host.put("f", "later");
    let mut answers = vec![stream.next().unwrap()];
    stream.send(RequestUnion::CreateRequest(watch("y", "")));
    answers.extend(std::iter::from_fn(|| stream.next()));
    let told = |it: &WatchResponse| {
        (it.watch_id, it.events.len(), it.fragment, it.header.unwrap().revision)
    };
    let wanted = [
        (large, 2, true, 7),
        (large, 2, true, 7),
        (large, 1, false, 7),
        (large + 1, 0, false, 8),
        (small, 1, false, 7),
        (large, 1, false, 8),
    ];
    assert_eq!(answers.iter().map(told).collect::<Vec<_>>(), wanted);
}

#[test]
fn a_compaction_between_two_fragments_ends_the_watch() {
    let (mut stream, [large, _]) = before_a_large_deletion(true);
    assert!(stream.next().unwrap().fragment);
    let revision = stream.host.put("f", "later");
    stream.host.compact(revision).unwrap();
    stream.host.sweep();
    let end = stream.next().unwrap();
    assert_eq!((end.watch_id, end.canceled, end.compact_revision), (large, true, revision));
}

#[test]
fn a_write_wakes_only_the_streams_that_it_concerns() {
    let mut host = Host::new();
    let spans = [("a", ""), ("a", "c"), ("b", "\0"), ("c", "")];
    let mut streams = [0, 1, 2, 3].map(Watches::new);
    for (stream, (key, end)) in streams.iter_mut().zip(spans) {
        let request_union = Some(RequestUnion::CreateRequest(watch(key, end)));
        stream.take(&host.keys, &mut host.watchers, WatchRequest { request_union }, host.now);
    }
    for (key, concerned) in [("a", vec![0, 1]), ("b", vec![1, 2]), ("0", vec![]), ("z", vec![2])] {
        host.put(key, "1");
        assert_eq!(host.woken, Woken::Some(concerned), "{key}");
        streams.iter_mut().for_each(|stream| stream.hear(&mut host.watchers));
    }
    streams.iter_mut().for_each(|stream| stream.close(&mut host.watchers));
    host.put("a", "2");
    assert_eq!((host.watchers.count(), &host.woken), (0, &Woken::Some(vec![])));
}

#[test]
fn an_idle_watch_outlives_a_compaction_but_not_a_gap() {
    let mut stream = Stream::new();
    stream.create(watch("a", ""));
    assert_eq!(stream.next(), None);
    stream.host.put("b", "1");
    let revision = stream.host.put("b", "2");
    stream.host.compact(revision).unwrap();
    stream.host.sweep();
    stream.host.put("a", "1");
    assert_eq!(stream.told(), ["4:a"]);

    // A snapshot brings keys whose history has lost a change of the watched key.
    let unaware = std::mem::take(&mut stream.host.watchers);
    stream.host.put("a", "2");
    let revision = stream.host.put("b", "3");
    stream.host.compact(revision).unwrap();
    stream.host.watchers = unaware;
    stream.host.restart();
    let end = stream.next().unwrap();
    assert!(end.canceled && end.compact_revision == revision, "{end:?}");
}

/// A follower may index several entries at once.
#[test]
fn an_idle_watch_outlives_writes_that_come_with_their_compaction_unless_they_are_swept() {
    for is_swept in [false, true] {
        let mut stream = Stream::new();
        stream.create(watch("a", ""));
        assert_eq!(stream.next(), None);
        let unaware = std::mem::take(&mut stream.host.watchers);
        stream.host.put("b", "1");
        stream.host.put("b", "2");
        let revision = stream.host.put("c", "1");
        stream.host.compact(revision).unwrap();
        if is_swept {
            stream.host.sweep();
        }
        stream.host.watchers = unaware;
        stream.host.put("a", "1");
        let answer = stream.next().unwrap();
        assert_eq!((answer.canceled, answer.events.len()), (is_swept, usize::from(!is_swept)));
    }
}

#[test]
fn only_a_busy_watch_gets_several_revisions_in_an_answer() {
    let mut stream = Stream::new();
    stream.create(watch("a", ""));
    let mut first_answer = |pause_ms, puts| {
        stream.host.pass(Duration::from_millis(pause_ms));
        stream.host.batch(&vec![put("a", ""); puts]);
        let first = stream.next().unwrap().events.len();
        assert_eq!(first + stream.told().len(), puts);
        first
    };
    assert_eq!([600, 600, 600].map(|puts| first_answer(100, puts)), [1, 1, 600]);
    assert_eq!(first_answer(3_000, 5), 1);
}

#[test]
fn only_a_stream_with_steady_events_in_a_crowd_gathers_them() {
    let mut stream = Stream::new();
    stream.create(watch("a", "c"));
    for number in 1..10 {
        let request_union = Some(RequestUnion::CreateRequest(watch("a", "")));
        let Host { keys, watchers, now, .. } = &mut stream.host;
        Watches::new(number).take(keys, watchers, WatchRequest { request_union }, *now);
    }
    // The events in the first answer to three puts, and the length of the pause behind them.
    let mut turn = |after_ms, key| {
        stream.host.pass(Duration::from_millis(after_ms));
        stream.host.batch(&vec![put(key, ""); 3]);
        let first = stream.next().unwrap().events.len();
        assert_eq!(first + stream.told().len(), 3);
        let now = stream.host.now;
        (first, stream.watches.pause(now).map(|until| until.since(now).as_millis()))
    };
    assert_eq!([turn(0, "b"), turn(0, "b")], [(1, None); 2], "no other stream hears of this key");
    assert_eq!([turn(100, "a"), turn(100, "a")], [(1, None); 2], "single events do not wait");
    assert_eq!([turn(3, "a"), turn(7, "a")], [(1, Some(7)), (3, Some(10))]);
    assert_eq!([turn(100, "a"), turn(100, "a")], [(3, None), (1, None)]);
}
