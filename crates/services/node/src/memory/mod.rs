//! The memory that requests and answers may take: one budget for the node.
//!
//! ```text
//!   large request ── line of requests: its bytes ── read ── its weight ── decoded ── answered
//!   large read    ── line of reads: grows while there is room, else waits and begins again
//!   answer        ── counted until its client has it: too many unsent close the line of reads
//!   any call      ── refused as busy while the node is above its limit
//! ```
//!
//! There are two lines because a request keeps its memory while its read waits. The engine's cache
//! lends the memory: the host hears of growing claims [before](MemoryBudget::lend_from) the memory
//! is allocated. The host also measures the process, and [sets](MemoryBudget::set) the figures
//! several times a second.
//!
//! The size limits of one request and of one answer, as parts of `memory-limit`, are in this file.

mod answers;
mod queue;
mod requests;

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

pub use self::answers::{AnswerMeter, Unsent};
use self::queue::Line;
pub use self::requests::{Admission, AdmissionSlot, LeftOut};

/// The reason given to calls that are refused for lack of memory.
pub const NO_MEMORY: &str = "the store's memory is full";

/// Smaller requests take no place in the line: they fit into the window of their stream, so a wait
/// would save no memory.
pub const ADMITTED_BYTES: usize = 64 << 10;

/// Smaller answers take no place in the line.
pub const LARGE_BYTES: usize = 256 << 10;

/// Smaller requests are not weighed, and smaller answers are not counted at all.
pub const COUNTED_BYTES: usize = 32 << 10;

/// The memory of an idle connection, about.
pub const CONNECTION_BYTES: u64 = 16 << 10;

/// Large requests in progress have at most this part of the limit together ...
const REQUESTS_PARTS: u64 = 16;
/// ... and at most so many bytes: the disk gains nothing from more, and a region refuses writes
/// when more than this waits to be applied. A larger request runs alone.
const REQUESTS_BYTES_MAX: u64 = 64 << 20;

/// One request has at most this part of the limit: its bytes, packed and unpacked, and its weight.
/// Writes copy their values once more.
const REQUEST_PARTS: u64 = 4;

/// One answer, or one plan with its answer, has at most this part of the limit.
const ANSWER_PARTS: u64 = 8;

/// The lender hears of claims in steps of this part of the limit.
const LOAN_PARTS: u64 = 64;

/// The part of the limit for each thread that reads files. A thread holds two copies of a value of
/// up to 8 MiB before the value can be charged, which may take a quarter of the limit.
const READ_THREAD_BYTES: u64 = 64 << 20;

/// A node's memory, as its calls see it. Unlimited until it is set. Cheap to clone.
#[derive(Clone)]
pub struct MemoryBudget(Arc<Shared>);

type Lender = Box<dyn Fn(u64) + Send + Sync>;

#[derive(Default)]
struct Shared {
    limit: AtomicU64,
    refuses: AtomicBool,
    requests: Line,
    reads: Line,
    unsent: AtomicU64,
    lender: OnceLock<Lender>,
    /// Bytes that were given to calls since the last measurement.
    given: AtomicU64,
    has_freed_much: AtomicBool,
}

impl Default for MemoryBudget {
    fn default() -> Self {
        let budget = Self(Arc::default());
        budget.set(u64::MAX, u64::MAX);
        budget
    }
}

impl std::fmt::Debug for MemoryBudget {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("MemoryBudget").field("limit", &self.limit()).finish_non_exhaustive()
    }
}

impl MemoryBudget {
    /// Takes a measurement: the node's `limit`, and the bytes that reads may take. Without any
    /// `headroom` all reads and writes of clients are refused.
    pub fn set(&self, limit: u64, headroom: u64) {
        self.0.limit.store(limit, Ordering::Relaxed);
        self.0.refuses.store(headroom == 0, Ordering::Relaxed);
        self.0.given.store(0, Ordering::Relaxed);
        self.0.requests.set_capacity((limit / REQUESTS_PARTS).min(REQUESTS_BYTES_MAX));
        self.0.reads.set_capacity(self.reads_capacity().min(headroom));
        self.look_at_unsent();
    }

    /// Calls `lender` with the [claimed](Self::claimed) bytes before calls allocate many more. A
    /// budget keeps its first lender.
    pub fn lend_from(&self, lender: impl Fn(u64) + Send + Sync + 'static) {
        let _ = self.0.lender.set(Box::new(lender));
    }

    /// Notes that blocks of many MiB were freed. The allocator keeps such a block for a second, and
    /// the next block, on another thread, seldom takes its place.
    pub fn freed_much(&self) {
        self.0.has_freed_much.store(true, Ordering::Relaxed);
    }

    /// Whether that has happened since the last call.
    pub fn take_freed_much(&self) -> bool {
        self.0.has_freed_much.swap(false, Ordering::Relaxed)
    }

    /// The bytes that requests, reads and unsent answers have, or are about to allocate.
    pub fn claimed(&self) -> u64 {
        self.claims().iter().sum()
    }

    /// The same apart: of requests, of reads, and of unsent answers.
    pub fn claims(&self) -> [u64; 3] {
        [self.0.requests.held(), self.0.reads.held(), self.0.unsent.load(Ordering::Relaxed)]
    }

    /// Whether all reads and writes of clients are refused.
    pub fn refuses(&self) -> bool {
        self.0.refuses.load(Ordering::Relaxed)
    }

    /// The most bytes that one request may take.
    pub fn request_max(&self) -> u64 {
        self.limit() / REQUEST_PARTS
    }

    /// One part in so many of the node's limit, but at most `bytes_max`.
    pub fn part(&self, parts: u64, bytes_max: usize) -> usize {
        usize::try_from(self.limit() / parts).map_or(bytes_max, |part| part.min(bytes_max))
    }

    /// How many threads may read files at a time.
    pub(crate) fn read_threads(&self) -> u64 {
        self.limit() / READ_THREAD_BYTES
    }

    /// How many values a read may fetch before their size is known.
    pub fn unmeasured_values(&self) -> usize {
        usize::try_from(self.read_threads() / 2).unwrap_or(usize::MAX).max(1)
    }

    fn limit(&self) -> u64 {
        self.0.limit.load(Ordering::Relaxed)
    }

    /// Counts `bytes` that were just given to a call, and tells the lender of each step. Bytes that
    /// another call has given back count too: the allocator may still have them.
    fn make_room(&self, bytes: u64) {
        let Some(lender) = self.0.lender.get() else { return };
        if self.0.given.fetch_add(bytes, Ordering::Relaxed) + bytes > self.limit() / LOAN_PARTS {
            self.0.given.store(0, Ordering::Relaxed);
            lender(self.claimed());
        }
    }
}
