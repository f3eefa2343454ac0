//! Requests that took long: one line each in the log, with where they went, and where their time.
//! Those that are slow only beside others are kept for people who look (`slowest`).

use std::fmt;
use std::sync::atomic::{AtomicU8, AtomicU64, Ordering};
use std::time::Duration;

use base::{Instant, Readable};
use bytes::Bytes;
use proto::calls::StoreReply;
use proto::kvrpcpb::{Context, ExecDetailsV2};
use proto::tikvpb::batch_commands_request::request::Cmd as Command;
use proto::tikvpb::batch_commands_response::response::Cmd as Answer;

use super::Metrics;
use super::writes::Steps;

/// How keys of users stand in the log. There is one log for the whole process.
static KEYS: AtomicU8 = AtomicU8::new(KeysInLog::Shown as u8);

/// How keys of users stand in the log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum KeysInLog {
    /// As hex digits.
    #[default]
    Shown,
    /// As a question mark.
    Hidden,
    /// As hex digits between marks, so that a tool can take them out later.
    Marked,
}

impl KeysInLog {
    /// From now on.
    pub fn set(self) {
        KEYS.store(self as u8, Ordering::Relaxed);
    }

    fn now() -> Self {
        let now = KEYS.load(Ordering::Relaxed);
        let is_now = |keys: &Self| *keys as u8 == now;
        [Self::Shown, Self::Marked].into_iter().find(is_now).unwrap_or(Self::Hidden)
    }
}

/// A user's key in a line of the log.
pub struct LoggedKey<'a>(pub &'a [u8]);

impl fmt::Display for LoggedKey<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write_key(f, self.0, KeysInLog::now())
    }
}

fn write_key(f: &mut impl fmt::Write, key: &[u8], how: KeysInLog) -> fmt::Result {
    let (before, after) = match how {
        KeysInLog::Hidden => return f.write_char('?'),
        KeysInLog::Shown => ("", ""),
        KeysInLog::Marked => ("\u{2039}", "\u{203a}"),
    };
    f.write_str(before)?;
    key.iter().try_for_each(|byte| write!(f, "{byte:02X}"))?;
    f.write_str(after)
}

/// The key as its user wrote it. Any redaction leaves it out, since text could contain the marks.
fn key_text(key: &[u8], how: KeysInLog) -> Option<String> {
    (how == KeysInLog::Shown).then(|| Readable::new(key).to_string())
}

/// From when on a request is slow.
#[derive(Debug)]
pub struct SlowLog {
    threshold_ns: AtomicU64,
}

impl Default for SlowLog {
    fn default() -> Self {
        Self { threshold_ns: AtomicU64::new(u64::MAX) }
    }
}

impl SlowLog {
    /// Requests that take so long are told from now on.
    pub fn tell_from(&self, threshold: Duration) {
        let ns = u64::try_from(threshold.as_nanos()).unwrap_or(u64::MAX);
        self.threshold_ns.store(ns, Ordering::Relaxed);
    }

    /// Whether this is to be told.
    pub fn is_slow(&self, took: Duration) -> bool {
        took.as_nanos() >= u128::from(self.threshold_ns.load(Ordering::Relaxed))
    }
}

/// The region and key that a request addressed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Target {
    /// The region, 0 if it is not known.
    pub region: u64,
    /// The first key.
    pub key: Bytes,
}

impl Target {
    pub(super) fn of(command: &Command) -> Self {
        let (context, key) = context_and_key(command);
        let region = context.map_or(0, |context| context.region_id);
        Self { region, key: key.cloned().unwrap_or_default() }
    }
}

/// Where the time of a request went, as far as its answer tells.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Spent {
    /// Waiting for a thread.
    pub queue: Duration,
    /// Waiting for commands on the same keys.
    pub latch: Duration,
    /// Waiting for the lock of another transaction.
    pub lock: Duration,
    /// Reading, and deciding what to write.
    pub engine: Duration,
    /// From the proposal until it was committed.
    pub raft: Duration,
    /// Of this: while the raft log here was written and synced.
    pub disk: Duration,
    /// Until what was committed was in the engine.
    pub apply: Duration,
}

impl Spent {
    fn told_by(answer: &Answer) -> Self {
        let reply = StoreReply::from_answer(answer.clone()).ok();
        let details = reply.and_then(|mut reply| reply.fields().exec_details()?.take());
        let ExecDetailsV2 { time_detail_v2, write_detail, .. } = details.unwrap_or_default();
        let time = time_detail_v2.unwrap_or_default();
        let write = write_detail.unwrap_or_default();
        let waited = write.latch_wait_nanos + write.pessimistic_lock_wait_nanos;
        Self {
            queue: Duration::from_nanos(time.wait_wall_time_ns.saturating_sub(waited)),
            latch: Duration::from_nanos(write.latch_wait_nanos),
            lock: Duration::from_nanos(write.pessimistic_lock_wait_nanos),
            engine: Duration::from_nanos(time.process_wall_time_ns),
            raft: Duration::from_nanos(write.commit_log_nanos),
            disk: Duration::from_nanos(write.persist_log_nanos),
            apply: Duration::from_nanos(write.apply_log_nanos),
        }
    }
}

impl From<Steps> for Spent {
    fn from(steps: Steps) -> Self {
        let Steps { committing: raft, syncing: disk, applying: apply } = steps;
        Self { raft, disk, apply, ..Self::default() }
    }
}

/// Raw calls that write. Answers to raw calls have no place for where their time went.
pub(super) const RAW_WRITES: [&str; 6] = [
    "raw_put",
    "raw_batch_put",
    "raw_delete",
    "raw_batch_delete",
    "raw_delete_range",
    "raw_compare_and_swap",
];

/// A request that took long.
#[derive(Clone, Debug, Default)]
pub struct SlowRequest {
    /// As the boards of TiKV call it: `raw_put`.
    pub call: String,
    /// The request's region and first key.
    pub target: Target,
    /// Time from the request's arrival to the answer.
    pub took: Duration,
    /// When it was answered.
    pub ended: Instant,
    /// Where the time went.
    pub spent: Spent,
}

impl SlowRequest {
    fn log(&self) {
        let Self { call, target, took, spent, .. } = self;
        let ms = |time: Duration| time.as_secs_f64() * 1e3;
        tracing::warn!(
            call,
            region = target.region,
            key = %LoggedKey(&target.key),
            took_ms = ms(*took),
            queue_ms = ms(spent.queue),
            latch_ms = ms(spent.latch),
            lock_ms = ms(spent.lock),
            engine_ms = ms(spent.engine),
            raft_ms = ms(spent.raft),
            disk_ms = ms(spent.disk),
            apply_ms = ms(spent.apply),
            key_text = key_text(&target.key, KeysInLog::now()),
            "slow request"
        );
    }
}

impl Metrics {
    /// Whether a request that took so long until `now` is told, in the log or to people who look.
    pub(super) fn tells(&self, took: Duration, now: Instant) -> bool {
        self.slow.is_slow(took) || self.slowest.wants(took, now)
    }

    /// Tells a slow request. The answer says where the time went.
    pub(super) fn tell(&self, mut request: SlowRequest, answer: Option<&Answer>) {
        request.spent = answer.map(Spent::told_by).unwrap_or_default();
        if request.call.starts_with("raw_") {
            let is_write = RAW_WRITES.contains(&&request.call[..]);
            let work = if is_write { &self.slow_writes } else { &self.slow_reads };
            let began = request.ended - request.took;
            let spent = work.within(request.target.region, began, request.ended);
            request.spent = spent.unwrap_or_default();
        }
        if self.slow.is_slow(request.took) {
            request.log();
        }
        // A slice would keep the whole message of the request in memory.
        request.target.key = Bytes::copy_from_slice(&request.target.key);
        self.slowest.add(request);
    }
}

fn context_and_key(command: &Command) -> (Option<&Context>, Option<&Bytes>) {
    match command {
        Command::Get(r) => (r.context.as_ref(), Some(&r.key)),
        Command::Scan(r) => (r.context.as_ref(), Some(&r.start_key)),
        Command::Prewrite(r) => (r.context.as_ref(), r.mutations.first().map(|m| &m.key)),
        Command::Commit(r) => (r.context.as_ref(), r.keys.first()),
        Command::Cleanup(r) => (r.context.as_ref(), Some(&r.key)),
        Command::BatchGet(r) => (r.context.as_ref(), r.keys.first()),
        Command::BatchRollback(r) => (r.context.as_ref(), r.keys.first()),
        Command::ScanLock(r) => (r.context.as_ref(), Some(&r.start_key)),
        Command::ResolveLock(r) => (r.context.as_ref(), r.keys.first()),
        Command::DeleteRange(r) => (r.context.as_ref(), Some(&r.start_key)),
        Command::RawGet(r) => (r.context.as_ref(), Some(&r.key)),
        Command::RawBatchGet(r) => (r.context.as_ref(), r.keys.first()),
        Command::RawPut(r) => (r.context.as_ref(), Some(&r.key)),
        Command::RawBatchPut(r) => (r.context.as_ref(), r.pairs.first().map(|pair| &pair.key)),
        Command::RawDelete(r) => (r.context.as_ref(), Some(&r.key)),
        Command::RawBatchDelete(r) => (r.context.as_ref(), r.keys.first()),
        Command::RawScan(r) => (r.context.as_ref(), Some(&r.start_key)),
        Command::RawDeleteRange(r) => (r.context.as_ref(), Some(&r.start_key)),
        Command::RawBatchScan(r) => (r.context.as_ref(), r.ranges.first().map(|r| &r.start_key)),
        Command::Coprocessor(r) => (r.context.as_ref(), r.ranges.first().map(|r| &r.start)),
        Command::PessimisticLock(r) => (r.context.as_ref(), r.mutations.first().map(|m| &m.key)),
        Command::PessimisticRollback(r) => (r.context.as_ref(), r.keys.first()),
        Command::CheckTxnStatus(r) => (r.context.as_ref(), Some(&r.primary_key)),
        Command::TxnHeartBeat(r) => (r.context.as_ref(), Some(&r.primary_lock)),
        Command::CheckSecondaryLocks(r) => (r.context.as_ref(), r.keys.first()),
        Command::Flush(r) => (r.context.as_ref(), r.mutations.first().map(|m| &m.key)),
        Command::BufferBatchGet(r) => (r.context.as_ref(), r.keys.first()),
        _ => (None, None),
    }
}

#[cfg(test)]
mod tests {
    use proto::kvrpcpb::{KvPair, RawBatchPutRequest};

    use super::*;

    #[test]
    fn keys_stand_in_the_log_as_they_are_told_to() {
        let key = |how| {
            let mut text = String::new();
            write_key(&mut text, b"t\x80\xff", how).unwrap();
            text
        };
        assert_eq!(key(KeysInLog::Shown), "7480FF");
        assert_eq!(key(KeysInLog::Hidden), "?");
        assert_eq!(key(KeysInLog::Marked), "\u{2039}7480FF\u{203a}");
    }

    #[test]
    fn a_key_is_logged_as_text_only_without_redaction() {
        let text = |how| key_text("Zoë\n".as_bytes(), how);
        assert_eq!(text(KeysInLog::Shown).unwrap(), r"Zoë\n");
        assert_eq!((text(KeysInLog::Hidden), text(KeysInLog::Marked)), (None, None));
    }

    #[test]
    fn a_request_is_known_by_its_region_and_its_first_key() {
        let pair = |key: &'static [u8]| KvPair { key: key.into(), ..Default::default() };
        let command = Command::RawBatchPut(RawBatchPutRequest {
            context: Some(Context { region_id: 7, ..Default::default() }),
            pairs: vec![pair(b"a"), pair(b"b")],
            ..Default::default()
        });
        assert_eq!(Target::of(&command), Target { region: 7, key: "a".into() });
    }

    #[test]
    fn no_call_is_slow_until_a_threshold_is_set() {
        let log = SlowLog::default();
        assert!(!log.is_slow(Duration::from_secs(3_600)));
        log.tell_from(Duration::from_secs(1));
        assert!(log.is_slow(Duration::from_secs(1)) && !log.is_slow(Duration::from_millis(999)));
    }
}
