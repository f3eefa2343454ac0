//! The parts that raw and transactional requests share: the target, and mutations for the log.
//!
//! A read is refused here if it would wait longer than its `busy_threshold_ms`.

use std::time::Duration;

use base::Instant;
use node::StoreHandle;
use node::metering::Account;
use node::priority::Priority;
use proto::kvrpcpb::{self, Context};
use runtime::Runtime;
use store::{ReadFrom, RequestHeader, Writes};
use txn::Mutation;

/// A scan for at most so many rows is tried on the caller's thread.
pub(crate) const INLINE_ROWS_MAX: usize = 256;

/// A read that takes longer on the caller's thread, where others wait meanwhile, is begun anew on
/// the pool: it may be for one row behind a million that are deleted.
pub(crate) const INLINE_MAX: Duration = Duration::from_millis(1);

/// Gets that come together copy about so many bytes on the caller's thread; the rest go to the
/// pool.
pub(crate) const INLINE_BYTES_MAX: usize = 4 << 20;

/// Writes of a stream's message are joined up to so many bytes, so that a proposal stays far below
/// the largest entry.
pub(crate) const GROUP_BYTES_MAX: usize = 1 << 20;

/// Where a request goes and until when it is wanted.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Target {
    pub(crate) header: RequestHeader,
    /// The replicas that may serve a read.
    pub(crate) from: ReadFrom,
    /// Arrival time of the request.
    pub(crate) began: Instant,
    /// When the client stops waiting.
    pub(crate) deadline: Option<Instant>,
    /// If reads wait longer for a thread here, the client asks another replica.
    pub(crate) busy_threshold: Option<Duration>,
    /// The client wants it written on a full disk too.
    pub(crate) allowed_on_full_disk: bool,
    /// Whether the data that a transaction reads may stay in the cache. Clients that list or
    /// collect say no: one pass over much data would drive out the data that others read all the
    /// time. Raw gets and scans always fill the cache, as in TiKV.
    pub(crate) fills_cache: bool,
    /// Whether a long read lets others go first.
    pub(crate) is_low: bool,
    /// Of the request's resource group.
    pub(crate) priority: Priority,
    /// Where the request's cost is charged, while Top SQL listens.
    pub(crate) account: Option<Account>,
}

impl Target {
    /// Builds the target from the context of a request that arrived at `began`.
    pub(crate) fn new(context: &Context, from: ReadFrom, began: Instant) -> Self {
        let wait_ms = context.max_execution_duration_ms;
        let deadline = (wait_ms != 0).then(|| began + Duration::from_millis(wait_ms));
        let busy_threshold = Duration::from_millis(context.busy_threshold_ms.into());
        let busy_threshold = Some(busy_threshold).filter(|threshold| !threshold.is_zero());
        let header = RequestHeader::of(context);
        let allowed_on_full_disk = context.disk_full_opt != 0;
        let fills_cache = !context.not_fill_cache;
        let is_low = context.priority == kvrpcpb::CommandPri::Low as i32;
        Self {
            header,
            from,
            began,
            deadline,
            busy_threshold,
            allowed_on_full_disk,
            fills_cache,
            is_low,
            priority: Priority::of(context),
            account: None,
        }
    }

    /// Whether the client has stopped waiting.
    pub(crate) fn is_late(&self, runtime: &Runtime) -> bool {
        self.deadline.is_some_and(|deadline| runtime.now() >= deadline)
    }

    /// The current wait for a thread, if that is longer than the client accepts.
    pub(crate) fn unwanted_wait(&self, store: &StoreHandle) -> Option<Duration> {
        let threshold = self.busy_threshold?;
        Some(store.read_queue().wait()).filter(|wait| *wait > threshold)
    }

    /// Whether a get that missed the cache may share a thread's turn with other gets: the get
    /// neither lets others go first, nor is to be refused for the wait.
    pub(crate) fn may_join_group(&self, store: &StoreHandle) -> bool {
        !self.is_low && self.unwanted_wait(store).is_none()
    }

    /// The target of a group that begins with this get. Each get has accepted the wait on joining,
    /// so the first get's threshold must not refuse the group.
    pub(crate) fn for_group(self) -> Self {
        Self { busy_threshold: None, ..self }
    }
}

pub(crate) fn add(writes: &mut Writes, mutation: &Mutation) {
    match mutation {
        Mutation::Put { cf, key, value } => writes.put(*cf, key, value),
        Mutation::Delete { cf, key } => writes.delete(*cf, key),
        Mutation::DeleteRange { cf, start, end } => writes.delete_range(*cf, start, end),
    }
}

/// Bytes in a proposal, a little generous.
pub(crate) fn encoded_size(mutations: &[Mutation]) -> usize {
    const FRAMING: usize = 24;
    mutations.iter().map(|mutation| mutation.byte_size() + FRAMING).sum()
}
