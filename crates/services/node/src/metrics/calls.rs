//! How long the calls of clients take, from their arrival to their answer.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use base::Instant;
use bytes::Bytes;
use foldhash::HashMap;
use prost::Message;
use prost::encoding::{WireType, encode_key, encode_varint};
use proto::calls::{NAMES, place_of};
use proto::tikvpb::batch_commands_request::Request;
use proto::tikvpb::batch_commands_request::request::Cmd as Command;
use proto::tikvpb::batch_commands_response::Response;
use proto::tikvpb::{BatchCommandsRequest, BatchCommandsResponse};

use super::Metrics;
use super::series::{Durations, Labels, Series, Tally};
use super::slow::{RAW_WRITES, SlowRequest, Target};
use super::work::snake;

/// The service whose calls are measured.
const SERVICE: &str = "/tikvpb.Tikv/";

/// A call with one request and one answer, by its place in the list of all.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Method(usize);

impl Method {
    /// The method at this path of HTTP/2, if it is one that is measured.
    pub fn at(path: &str) -> Option<Self> {
        Self::named(path.strip_prefix(SERVICE)?)
    }

    fn named(name: &str) -> Option<Self> {
        NAMES.binary_search_by_key(&name, |(known, _)| known).ok().map(Self)
    }

    /// The method that does the same as a command of a batch.
    fn of(command: &Command) -> Option<Self> {
        place_of(command).map(Self)
    }

    /// The target of a request to this method. `begun` is the first piece of the request on the
    /// wire: the result is `None` if the message is longer than the piece, or compressed.
    fn target(self, begun: &[u8]) -> Option<Target> {
        self.in_batch::<Request>(begun)?.cmd.as_ref().map(Target::of)
    }

    /// A message of a call by itself as it would stand in a batch: in the same field of `M` there,
    /// be it a request or an answer.
    fn in_batch<M: Message + Default>(self, sent: &[u8]) -> Option<M> {
        let message = sent.strip_prefix(&[0])?.get(4..)?;
        let field = NAMES[self.0].1;
        if field == 0 {
            return None;
        }
        let mut command = Vec::with_capacity(message.len() + 8);
        encode_key(field, WireType::LengthDelimited, &mut command);
        encode_varint(message.len() as u64, &mut command);
        command.extend_from_slice(message);
        M::decode(&command[..]).ok()
    }

    /// Whether the method reads data, and changes none.
    fn reads(self) -> bool {
        let name = NAMES[self.0].0;
        ["Get", "Scan", "Coprocessor", "Checksum"].iter().any(|word| name.contains(word))
            && name.starts_with(['K', 'R', 'C'])
    }

    /// Whether the method changes data.
    fn writes(self) -> bool {
        let label = self.label();
        RAW_WRITES.contains(&&label[..])
            || command_label(&label).is_some_and(|command| WRITES.contains(&&command[..]))
    }

    /// As the boards of TiKV have it: `raw_get_key_ttl`.
    fn label(self) -> String {
        snake(NAMES[self.0].0)
    }
}

/// The calls since the start, by method.
#[derive(Debug)]
pub struct CallTimes(Vec<Calls>);

#[derive(Debug, Default)]
struct Calls {
    took: Durations,
    failed: AtomicU64,
}

impl Default for CallTimes {
    fn default() -> Self {
        Self(NAMES.iter().map(|_| Calls::default()).collect())
    }
}

impl CallTimes {
    /// A call has ended. It has `failed` if its status is an error; an answer that says what is
    /// wrong with a region or a key is none.
    fn add(&self, method: Method, took: Duration, failed: bool) {
        let calls = &self.0[method.0];
        calls.took.add(took);
        if failed {
            calls.failed.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// The durations of all reads and of all writes, and the number of failed calls.
    pub(super) fn totals(&self) -> (Tally, Tally, u64) {
        let (mut reads, mut writes, mut failed) = (Tally::default(), Tally::default(), 0);
        for (at, calls) in self.0.iter().enumerate().filter(|(_, calls)| calls.took.count() > 0) {
            if Method(at).reads() {
                reads = reads.plus(calls.took.tally());
            } else if Method(at).writes() {
                writes = writes.plus(calls.took.tally());
            }
            failed += calls.failed.load(Ordering::Relaxed);
        }
        (reads, writes, failed)
    }

    /// All counters start at zero. A histogram has some thirty lines, so a method that is not
    /// [`COMMON`] gets its histogram with its first call.
    pub(super) fn series(&self) -> Vec<Series> {
        let all = || self.0.iter().enumerate().map(|(at, calls)| (Method(at), calls));
        let is_common = |method: Method| COMMON.contains(&NAMES[method.0].0);
        let timed = || all().filter(|(method, calls)| is_common(*method) || calls.took.count() > 0);
        let of = |method: Method| -> Labels { vec![("type", method.label())] };
        let commands = all().filter_map(|(method, calls)| {
            Some((vec![("type", command_label(&method.label())?)], calls.took.count() as f64))
        });
        let failed = |calls: &Calls| calls.failed.load(Ordering::Relaxed) as f64;
        vec![
            Series::histogram(
                "tikv_grpc_msg_duration_seconds",
                "Calls, from their arrival to their answer",
                timed().map(|(method, calls)| (of(method), &calls.took)),
            ),
            Series::counter(
                "tikv_grpc_msg_fail",
                "Calls that ended with an error",
                all().map(|(method, calls)| (of(method), failed(calls))),
            ),
            Series::counter("tikv_storage_command", "Commands on data", commands),
            Series::histogram(
                "tikv_scheduler_command_duration_seconds",
                "Commands of transactions that write, from their arrival to their answer",
                timed().filter_map(|(method, calls)| {
                    let label = command_label(&method.label())?;
                    WRITES.contains(&&label[..]).then(|| (vec![("type", label)], &calls.took))
                }),
            ),
        ]
    }
}

/// Methods whose histograms are exported from the start.
const COMMON: [&str; 5] = ["KvCommit", "KvGet", "KvPrewrite", "RawGet", "RawPut"];

/// Commands that TiKV's scheduler runs.
const WRITES: [&str; 11] = [
    "acquire_pessimistic_lock",
    "check_secondary_locks",
    "check_txn_status",
    "cleanup",
    "commit",
    "flush",
    "pessimistic_rollback",
    "prewrite",
    "resolve_lock",
    "rollback",
    "txn_heart_beat",
];

/// The name of a method's command in TiKV's storage layer, if there is such a command.
fn command_label(method: &str) -> Option<String> {
    let label = match method {
        "kv_pessimistic_lock" => "acquire_pessimistic_lock",
        "kv_batch_rollback" => "rollback",
        _ if method.starts_with("raw_") => method,
        _ => method.strip_prefix("kv_")?,
    };
    Some(label.to_owned())
}

/// A call by itself that is to be told, once its answer has said where its time went.
#[derive(Debug)]
pub struct LongCall(Method, SlowRequest);

impl Metrics {
    /// A call by itself that came at `began` has ended. `begun` is what came first of its request.
    /// If it took long, its answer is to be [told](Self::long_call).
    pub fn call(
        &self,
        method: Method,
        began: Instant,
        ended: Instant,
        failed: bool,
        begun: Option<&Bytes>,
    ) -> Option<LongCall> {
        let took = ended.since(began);
        self.calls().add(method, took, failed);
        self.tells(took, ended).then(|| {
            let target = begun.and_then(|begun| method.target(begun)).unwrap_or_default();
            let call = method.label();
            LongCall(method, SlowRequest { call, target, took, ended, ..SlowRequest::default() })
        })
    }

    /// Tells a call. `answer` is the first piece of its answer, if there is one.
    pub fn long_call(&self, LongCall(method, request): LongCall, answer: Option<&Bytes>) {
        let answer = answer.and_then(|answer| method.in_batch::<Response>(answer)?.cmd);
        self.tell(request, answer.as_ref());
    }
}

/// The commands of a stream of batches that are not answered yet. A stream that is cut takes them
/// with it: they are in no count.
#[derive(Debug, Default)]
pub struct Awaited(HashMap<u64, (Method, Instant, Target)>);

impl Awaited {
    /// Records the arrival of a batch's requests.
    pub fn begin(&mut self, batch: &BatchCommandsRequest, now: Instant) {
        for (id, request) in batch.request_ids.iter().zip(&batch.requests) {
            let Some(command) = &request.cmd else { continue };
            if let Some(method) = Method::of(command) {
                self.0.insert(*id, (method, now, Target::of(command)));
            }
        }
    }

    /// These are answered now.
    pub fn end(&mut self, batch: &BatchCommandsResponse, metrics: &Metrics, now: Instant) {
        for (at, id) in batch.request_ids.iter().enumerate() {
            let Some((method, began, target)) = self.0.remove(id) else { continue };
            let took = now.since(began);
            metrics.calls().add(method, took, false);
            if metrics.tells(took, now) {
                let answer = batch.responses.get(at).and_then(|response| response.cmd.as_ref());
                let call = method.label();
                let ended = now;
                let request = SlowRequest { call, target, took, ended, ..SlowRequest::default() };
                metrics.tell(request, answer);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use proto::kvrpcpb::{
        CommitRequest, CommitResponse, Context, ExecDetailsV2, GetRequest, RawPutRequest,
        WriteDetail,
    };

    use super::*;

    #[test]
    fn every_method_is_found_and_has_the_label_of_the_boards() {
        assert!(NAMES.is_sorted_by_key(|(name, _)| name));
        for (at, (name, _)) in NAMES.iter().enumerate() {
            assert_eq!(Method::at(&format!("{SERVICE}{name}")), Some(Method(at)));
        }
        assert_eq!(
            Method::at("/tikvpb.Tikv/BatchCommands"),
            None,
            "it lasts as long as its client"
        );
        assert_eq!(Method::at("/pdpb.PD/Tso"), None);
        for (name, label) in [
            ("KvGet", "kv_get"),
            ("RawGetKeyTTL", "raw_get_key_ttl"),
            ("UnsafeDestroyRange", "unsafe_destroy_range"),
        ] {
            assert_eq!(Method::named(name).unwrap().label(), label);
        }
    }

    #[test]
    fn reads_and_writes_are_told_apart_and_calls_without_data_are_neither() {
        let kind = |name| Method::named(name).map(|method| (method.reads(), method.writes()));
        for name in ["KvGet", "KvScan", "RawBatchGet", "Coprocessor"] {
            assert_eq!(kind(name), Some((true, false)), "{name}");
        }
        for name in ["KvPrewrite", "KvPessimisticLock", "RawPut", "RawCompareAndSwap"] {
            assert_eq!(kind(name), Some((false, true)), "{name}");
        }
        for name in ["GetHealthFeedback", "GetLockWaitInfo", "SplitRegion"] {
            assert_eq!(kind(name), Some((false, false)), "{name}");
        }
    }

    #[test]
    fn the_target_of_an_unbatched_call_is_read_from_its_first_bytes() {
        let context = Some(Context { region_id: 7, ..Default::default() });
        let request = GetRequest { context, key: "a".into(), ..Default::default() };
        let expected = Target::of(&Command::Get(request.clone()));
        let message = request.encode_to_vec();
        let length = u32::try_from(message.len()).unwrap().to_be_bytes();
        let sent = [&[0][..], &length, &message].concat();
        let get = Method::named("KvGet").unwrap();
        assert_eq!(get.target(&sent), Some(expected));
        assert_eq!(get.target(&sent[..sent.len() - 1]), None);
        assert_eq!(get.target(&[]), None);
        assert_eq!(Method::named("ReadIndex").unwrap().target(&sent), None);
    }

    #[test]
    fn a_long_call_by_itself_says_where_its_time_went() {
        let write_detail = WriteDetail { latch_wait_nanos: 7_000_000, ..Default::default() };
        let details = ExecDetailsV2 { write_detail: Some(write_detail), ..Default::default() };
        let answer = CommitResponse { exec_details_v2: Some(details), ..Default::default() };
        let sent = |message: Vec<u8>| {
            let length = u32::try_from(message.len()).unwrap().to_be_bytes();
            Bytes::from([&[0][..], &length, &message].concat())
        };
        let request = CommitRequest { keys: vec!["k".into()], ..Default::default() };
        let request = sent(request.encode_to_vec());
        let answer = sent(answer.encode_to_vec());
        let metrics = Metrics::default();
        let commit = Method::named("KvCommit").unwrap();
        let at = |ms| Instant::ZERO + Duration::from_millis(ms);
        assert!(metrics.call(commit, at(0), at(1), false, Some(&request)).is_none());
        let long = metrics.call(commit, at(0), at(20), false, Some(&request)).expect("20 ms");
        metrics.long_call(long, Some(&answer));
        let slowest = metrics.slowest().now(at(30));
        let [told] = &slowest[..] else { panic!("{slowest:?}") };
        assert_eq!((&told.call[..], &told.target.key[..]), ("kv_commit", &b"k"[..]));
        assert_eq!((told.took.as_millis(), told.spent.latch.as_millis()), (20, 7));
    }

    #[test]
    fn the_commands_of_a_batch_count_one_by_one() {
        let metrics = Metrics::default();
        let mut awaited = Awaited::default();
        let request = |cmd| Request { cmd: Some(cmd) };
        let batch = BatchCommandsRequest {
            requests: vec![
                request(Command::Get(GetRequest::default())),
                request(Command::RawPut(RawPutRequest::default())),
            ],
            request_ids: vec![7, 8],
            ..Default::default()
        };
        awaited.begin(&batch, Instant::ZERO);
        let answer =
            |ids: &[u64]| BatchCommandsResponse { request_ids: ids.to_vec(), ..Default::default() };
        let after = |ms| Instant::ZERO + Duration::from_millis(ms);
        awaited.end(&answer(&[8]), &metrics, after(1));
        awaited.end(&answer(&[7, 9]), &metrics, after(300));
        assert!(awaited.0.is_empty());
        let mut page = String::new();
        crate::metrics::series::write(&mut page, metrics.calls().series());
        for line in [
            "tikv_grpc_msg_duration_seconds_count{type=\"raw_put\"} 1",
            "tikv_grpc_msg_duration_seconds_bucket{le=\"0.0008\",type=\"raw_put\"} 0",
            "tikv_grpc_msg_duration_seconds_bucket{le=\"0.0016\",type=\"raw_put\"} 1",
            "tikv_grpc_msg_duration_seconds_sum{type=\"kv_get\"} 0.3",
            "tikv_grpc_msg_fail_total{type=\"kv_get\"} 0.0",
            "tikv_storage_command_total{type=\"get\"} 1.0",
        ] {
            assert!(page.lines().any(|found| found == line), "{line} is not in {page}");
        }
    }
}
