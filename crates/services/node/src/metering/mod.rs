//! The cost of each SQL statement's requests in this store, for TiDB's Top SQL.
//!
//! ```text
//!   request ── its tag ──► Account ──► Stopwatch, keys ──► Ledger ── each second ──► subscribers
//! ```
//!
//! TiDB names a request's statement in a tag, which is opaque here. While nobody subscribes,
//! requests get no account: no clock is read, no lock is taken and no task runs.
//!
//! Invariant: memory does not grow with the number of tags (`ledger`), nor with a subscriber that
//! does not read. Subscribers share the last `REPORTS_KEPT` reports, and miss older reports.

mod ledger;

use std::cell::Cell;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use base::Instant;
use futures_util::{Stream, StreamExt, stream};
use proto::resource_usage_agent::ResourceUsageRecord;
use runtime::Runtime;
use tokio::sync::broadcast;
use tokio_stream::wrappers::BroadcastStream;

pub use self::ledger::Account;
use self::ledger::{Ledger, Usage};

/// A subscriber may be so many seconds behind.
const REPORTS_KEPT: usize = 32;

/// Long work is charged in steps of this time, so that it shows in the seconds in which it ran.
const LAP: Duration = Duration::from_millis(100);

/// Tells the processor time that the calling thread has used.
pub type ProcessorClock = fn() -> Duration;

/// The records of one second.
type Report = Arc<[ResourceUsageRecord]>;

/// The costs of a store's requests, by tag. Cheap to clone.
#[derive(Clone)]
pub struct Metering(Arc<Shared>);

struct Shared {
    runtime: Runtime,
    /// Whether there is a session, for requests that need no more.
    is_on: AtomicBool,
    session: Mutex<Option<Session>>,
}

/// Lasts from the first subscriber to the first second without any.
struct Session {
    ledger: Ledger,
    clock: ProcessorClock,
    reports: broadcast::Sender<Report>,
}

impl Metering {
    pub(crate) fn new(runtime: Runtime) -> Self {
        Self(Arc::new(Shared { runtime, is_on: AtomicBool::new(false), session: Mutex::default() }))
    }

    /// The records of each second from now on. Requests are measured by `clock` until the last
    /// such stream is dropped.
    pub fn subscribe(
        &self,
        clock: ProcessorClock,
    ) -> impl Stream<Item = ResourceUsageRecord> + use<> {
        let mut session = self.session();
        let session = session.get_or_insert_with(|| {
            self.0.is_on.store(true, Ordering::Relaxed);
            self.0.runtime.spawn(self.clone().report_each_second());
            let reports = broadcast::Sender::new(REPORTS_KEPT);
            Session { ledger: Ledger::default(), clock, reports }
        });
        // An error stands for reports that were missed.
        let reports = BroadcastStream::new(session.reports.subscribe());
        reports.flat_map(|report| stream::iter(report.map(|it| it.to_vec()).unwrap_or_default()))
    }

    async fn report_each_second(self) {
        loop {
            let now_ms = self.0.runtime.wall_ms();
            self.0.runtime.sleep(Duration::from_millis(1_000 - now_ms % 1_000)).await;
            if !self.report(now_ms / 1_000) {
                return;
            }
        }
    }

    /// Sends the records of a second. False if the session has ended instead.
    fn report(&self, unix_seconds: u64) -> bool {
        let mut session = self.session();
        let Some(running) = session.as_mut().filter(|it| it.reports.receiver_count() > 0) else {
            self.0.is_on.store(false, Ordering::Relaxed);
            *session = None;
            return false;
        };
        let records = running.ledger.close_second(unix_seconds);
        if !records.is_empty() {
            // The last subscriber may just have left.
            let _ = running.reports.send(records.into());
        }
        true
    }

    /// The account of a request with this tag; none without a tag or a subscriber.
    #[inline]
    pub fn account(&self, tag: &[u8]) -> Option<Account> {
        if tag.is_empty() || !self.0.is_on.load(Ordering::Relaxed) {
            return None;
        }
        Some(self.session().as_mut()?.ledger.open(tag))
    }

    /// Charges the calling thread's processor time, until the stopwatch is dropped on that thread.
    #[inline]
    pub fn stopwatch(&self, account: Option<Account>) -> Option<Stopwatch<'_>> {
        let account = account?;
        let clock = self.session().as_ref()?.clock;
        let charged = Cell::new((self.0.runtime.now(), clock()));
        Some(Stopwatch { metering: self, account, clock, charged })
    }

    /// Charges keys that were read.
    #[inline]
    pub fn read(&self, account: Option<Account>, keys: u64) {
        if let Some(account) = account {
            self.charge(account, Usage { read_keys: keys, ..Usage::default() });
        }
    }

    /// Charges keys that are written.
    pub fn wrote(&self, account: Account, keys: u64) {
        self.charge(account, Usage { written_keys: keys, ..Usage::default() });
    }

    fn charge(&self, account: Account, usage: Usage) {
        if let Some(session) = self.session().as_mut() {
            session.ledger.charge(account, usage);
        }
    }

    fn session(&self) -> MutexGuard<'_, Option<Session>> {
        self.0.session.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Measures the work of one thread for one account.
pub struct Stopwatch<'a> {
    metering: &'a Metering,
    account: Account,
    clock: ProcessorClock,
    /// The time and the processor time up to which the work is charged.
    charged: Cell<(Instant, Duration)>,
}

impl Stopwatch<'_> {
    /// To be called now and then during long work.
    pub fn lap(&self) {
        if self.metering.0.runtime.now().since(self.charged.get().0) >= LAP {
            self.charge();
        }
    }

    fn charge(&self) {
        let used = (self.clock)();
        let (_, before) = self.charged.replace((self.metering.0.runtime.now(), used));
        let usage = Usage { processor: used.saturating_sub(before), ..Usage::default() };
        self.metering.charge(self.account, usage);
    }
}

impl Drop for Stopwatch<'_> {
    fn drop(&mut self) {
        self.charge();
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;
    use proto::resource_usage_agent::resource_usage_record::RecordOneof;
    use runtime::clock::Clock;

    use super::*;

    fn metering() -> Metering {
        Metering::new(Runtime::tokio(Clock::start()))
    }

    #[tokio::test]
    async fn requests_are_measured_only_while_somebody_subscribes() {
        let metering = metering();
        assert_eq!(metering.account(b"tag"), None);
        let subscriber = metering.subscribe(Duration::default);
        assert!(metering.account(b"tag").is_some() && metering.account(b"").is_none());
        assert!(metering.report(1));
        drop(subscriber);
        assert!(!metering.report(2));
        assert!(metering.account(b"tag").is_none() && metering.session().is_none());
    }

    #[tokio::test]
    async fn a_subscriber_that_does_not_read_misses_the_older_seconds() {
        let metering = metering();
        let mut subscriber = Box::pin(metering.subscribe(Duration::default));
        for second in 0..100 {
            metering.read(metering.account(b"tag"), 1);
            metering.report(second);
        }
        let seconds =
            std::iter::from_fn(|| match subscriber.next().now_or_never()??.record_oneof? {
                RecordOneof::Record(record) => Some(record.items[0].timestamp_sec),
                RecordOneof::RegionRecord(_) => None,
            });
        assert_eq!(seconds.collect::<Vec<_>>(), Vec::from_iter(100 - REPORTS_KEPT as u64..100));
    }
}
