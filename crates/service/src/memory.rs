//! The memory that requests and answers may take.
//!
//! ```text
//!   large request ── waits for its share of the intake ── is read, written, answered
//!   large answer  ── is charged to the headroom as it grows ── none left: calls are refused
//!   any call      ── refused as busy while the node is above its limit
//! ```
//!
//! The host measures the process and [sets](MemoryBudget::set) the figures several times a second.
//! Large values can fill the memory between two measurements, so they are counted here.

use std::cell::Cell;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use tokio::sync::{Semaphore, oneshot};
use txn::NoRoom;

use crate::runtime::Runtime;

/// The reason given to calls that are refused for lack of memory.
pub(crate) const NO_MEMORY: &str = "the store's memory is full";

/// Smaller requests and answers are not counted.
pub const LARGE_BYTES: usize = 256 << 10;

/// Large requests in progress have at most this part of the limit together ...
const INTAKE_PARTS: u64 = 16;
/// ... and at most so many bytes: the disk gains nothing from more, and a region refuses writes
/// when more than this waits to be applied.
const INTAKE_BYTES_MAX: u64 = 64 << 20;

/// The intake is counted in shares, because its size follows the limit.
const INTAKE_SHARES: u32 = 1_024;

/// A request gives its shares back after this time even if it has no answer yet, so that a stalled
/// client or a region without a majority does not block the large writes of all others.
const HOLD_MAX: Duration = Duration::from_secs(5);

/// One answer has at most this part of the limit.
const ANSWER_PARTS: u64 = 8;

/// An answer is in memory three times: in the cache, as values, and encoded for the connection.
const ANSWER_COPIES: i64 = 3;

/// The part of the limit for each thread that reads files. A thread holds two copies of a value of
/// up to 8 MiB before the value can be charged, which may take a quarter of the limit.
const READ_THREAD_BYTES: u64 = 64 << 20;

/// A node's memory, as its calls see it. Unlimited until it is set. Cheap to clone.
#[derive(Clone, Debug)]
pub struct MemoryBudget(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    limit: AtomicU64,
    /// Bytes that large answers may take until the next measurement.
    headroom: AtomicI64,
    refuses: AtomicBool,
    intake: Arc<Semaphore>,
}

impl Default for MemoryBudget {
    fn default() -> Self {
        Self(Arc::new(Shared {
            limit: AtomicU64::new(u64::MAX),
            headroom: AtomicI64::new(i64::MAX),
            refuses: AtomicBool::new(false),
            intake: Arc::new(Semaphore::new(INTAKE_SHARES as usize)),
        }))
    }
}

impl MemoryBudget {
    /// Takes a measurement: the node's `limit`, and the bytes that answers may still take. Without
    /// any `headroom` all reads and writes of clients are refused.
    pub fn set(&self, limit: u64, headroom: u64) {
        self.0.limit.store(limit, Ordering::Relaxed);
        self.0.headroom.store(i64::try_from(headroom).unwrap_or(i64::MAX), Ordering::Relaxed);
        self.0.refuses.store(headroom == 0, Ordering::Relaxed);
    }

    /// Whether all reads and writes of clients are refused.
    pub fn refuses(&self) -> bool {
        self.0.refuses.load(Ordering::Relaxed)
    }

    /// Waits until a large request of `bytes` may be read. Requests enter in the order of arrival.
    pub async fn admit(&self, bytes: usize, runtime: &Runtime) -> Admission {
        let intake = (self.0.limit.load(Ordering::Relaxed) / INTAKE_PARTS).min(INTAKE_BYTES_MAX);
        let shares = (bytes as u64 * u64::from(INTAKE_SHARES)).div_ceil(intake.max(1));
        let shares = u32::try_from(shares).unwrap_or(u32::MAX).min(INTAKE_SHARES);
        let acquire = self.0.intake.clone().acquire_many_owned(shares);
        let (release, mut released) = oneshot::channel();
        let (admit, admitted) = oneshot::channel();
        let timer = runtime.clone();
        // A task holds the shares: the caller may not be polled while its client does not read.
        runtime.spawn(async move {
            tokio::select! {
                biased;
                _ = &mut released => {}
                _held = acquire => {
                    let _ = admit.send(());
                    timer.timeout(HOLD_MAX, released).await;
                }
            }
        });
        let _ = admitted.await;
        Admission { _release: release }
    }

    /// How many threads may read files at a time.
    pub(crate) fn read_threads(&self) -> u64 {
        self.0.limit.load(Ordering::Relaxed) / READ_THREAD_BYTES
    }

    /// Begins to count one answer.
    pub(crate) fn answer(&self) -> AnswerMeter<'_> {
        AnswerMeter { budget: self, charged: Cell::new(0) }
    }
}

/// A large request's share of the intake, given back when this value is dropped.
#[derive(Debug)]
pub struct Admission {
    _release: oneshot::Sender<()>,
}

/// Passes the admission of a call's newest message from the connection to the service. Cheap to
/// clone.
#[derive(Clone, Debug, Default)]
pub struct AdmissionSlot(Arc<Mutex<Option<Admission>>>);

impl AdmissionSlot {
    /// Puts `admission` into the slot, and returns the admission that was there.
    pub fn replace(&self, admission: Option<Admission>) -> Option<Admission> {
        std::mem::replace(&mut self.0.lock().unwrap_or_else(PoisonError::into_inner), admission)
    }
}

/// Charges one growing answer to the headroom.
pub(crate) struct AnswerMeter<'a> {
    budget: &'a MemoryBudget,
    charged: Cell<usize>,
}

impl AnswerMeter<'_> {
    /// Checks that the answer may have `bytes` in all.
    pub(crate) fn reach(&self, bytes: usize) -> Result<(), NoRoom> {
        let growth = bytes.saturating_sub(self.charged.get());
        if growth < LARGE_BYTES {
            return Ok(());
        }
        let shared = &self.budget.0;
        let bytes_max = shared.limit.load(Ordering::Relaxed) / ANSWER_PARTS;
        if bytes as u64 > bytes_max {
            return Err(NoRoom::TooLarge { bytes_max });
        }
        self.charged.set(bytes);
        let cost = ANSWER_COPIES.saturating_mul(i64::try_from(growth).unwrap_or(i64::MAX));
        let charge = |left: i64| (left >= cost).then(|| left - cost);
        let charged = shared.headroom.fetch_update(Ordering::Relaxed, Ordering::Relaxed, charge);
        if charged.is_err() {
            // The size of a value is known only after the read, so reads pause as a whole.
            shared.refuses.store(true, Ordering::Relaxed);
            return Err(NoRoom::Busy);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;
    use crate::clock::Clock;

    const MIB: usize = 1 << 20;

    fn budget(limit_mib: u64, headroom_mib: u64) -> MemoryBudget {
        let budget = MemoryBudget::default();
        budget.set(limit_mib << 20, headroom_mib << 20);
        budget
    }

    #[test]
    fn answers_share_the_headroom_until_the_next_measurement() {
        let budget = budget(800, 150);
        let first = budget.answer();
        assert_eq!([10, 30, 30].map(|mib| first.reach(mib * MIB)), [Ok(()); 3]);
        assert_eq!(budget.answer().reach(20 * MIB), Ok(()));
        assert_eq!(budget.answer().reach(LARGE_BYTES - 1), Ok(()), "small answers are free");
        assert!(!budget.refuses());
        assert_eq!(budget.answer().reach(MIB), Err(NoRoom::Busy));
        assert!(budget.refuses());
        budget.set(800 << 20, 150 << 20);
        assert!(!budget.refuses());
        assert_eq!(budget.answer().reach(21 * MIB), Ok(()));
    }

    #[test]
    fn an_answer_above_an_eighth_of_the_limit_never_fits() {
        let too_large = NoRoom::TooLarge { bytes_max: 100 << 20 };
        assert_eq!(budget(800, 700).answer().reach(101 * MIB), Err(too_large));
        assert_eq!(MemoryBudget::default().answer().reach(4_000 * MIB), Ok(()));
    }

    #[tokio::test]
    async fn a_large_request_waits_until_an_earlier_request_is_answered() {
        let runtime = Runtime::tokio(Clock::start());
        let budget = budget(256, 100);
        let first = budget.admit(8 * MIB, &runtime).await;
        let _second = budget.admit(8 * MIB, &runtime).await;
        let mut third = Box::pin(budget.admit(MIB, &runtime));
        assert!((&mut third).now_or_never().is_none(), "16 MiB are in progress");
        drop(first);
        assert!(runtime.timeout(HOLD_MAX / 2, third).await.is_some());
    }
}
