//! The runtime of a node: clocks, timers, tasks, and threads that may wait for the disk.
//!
//! Services and backup jobs take all of these from a [`Runtime`] and from nowhere else. A server's
//! is tokio; the simulator has one for each of its nodes, on simulated time.
//!
//! Layer `common`: may use only crates of that layer.
//!
//! Where to start: [`Runtime`]. [`Cores`] sizes thread pools, and [`backoff`] spaces retries.

pub mod backoff;
pub mod clock;
mod cores;
mod outside;

use std::pin::pin;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use base::Instant;
use futures_util::future::{BoxFuture, Either, select};
use jiff::tz::TimeZone;
use tokio::runtime::Handle;
use tokio::sync::{oneshot, watch};

pub use self::cores::Cores;
use crate::clock::{Clock, nanos_since_1970};

/// Read from the machine's files at the start, and not by a request.
static TIME_ZONE: LazyLock<TimeZone> = LazyLock::new(TimeZone::system);

/// Work for the host to run: it does nothing before, and ends when it is dropped.
pub type Task = BoxFuture<'static, ()>;

/// Callback by which a component reports a fatal error to the node.
pub type OnFatal = Arc<dyn Fn(String) + Send + Sync>;

/// The machine that a node runs on. Cheap to clone.
#[derive(Clone)]
pub struct Runtime(Kind);

/// An enum rather than a trait, so that calls on a server pay for no indirection.
#[derive(Clone)]
enum Kind {
    Tokio(Handle, Clock, Cores),
    Simulated(Arc<dyn SimulatedMachine>),
}

/// A machine whose time is simulated.
pub trait SimulatedMachine: Send + Sync {
    /// Monotonic time since the process started.
    fn now(&self) -> Instant;

    /// Milliseconds since 1970 by the wall clock.
    fn wall_ms(&self) -> u64;

    /// The physical part of timestamps at `time_ms`; may advance in steps, as with a coarse clock.
    fn stamp_ms(&self, time_ms: u64) -> u64;

    /// Returns after this time.
    fn sleep(&self, time: Duration) -> Task;

    /// Spawns a concurrent task.
    fn spawn(&self, task: Task);

    /// Runs `work` on a thread that may wait for the disk.
    fn block(&self, work: Box<dyn FnOnce() + Send>);

    /// The cores that the node uses.
    fn cores(&self) -> Cores {
        Cores::new(2).expect("within the bounds")
    }
}

impl Runtime {
    /// The tokio runtime from within which this is called.
    pub fn tokio(clock: Clock) -> Self {
        Self::tokio_on(clock, Cores::of_machine())
    }

    /// The same, for a node that uses so many cores.
    pub fn tokio_on(clock: Clock, cores: Cores) -> Self {
        LazyLock::force(&TIME_ZONE);
        Self(Kind::Tokio(Handle::current(), clock, cores))
    }

    /// A simulated machine.
    pub fn simulated(machine: Arc<dyn SimulatedMachine>) -> Self {
        Self(Kind::Simulated(machine))
    }

    /// Monotonic time since the node started.
    #[inline]
    pub fn now(&self) -> Instant {
        match &self.0 {
            Kind::Tokio(_, clock, _) => clock.now(),
            Kind::Simulated(machine) => machine.now(),
        }
    }

    /// Milliseconds since 1970. May jump, also backwards.
    pub fn wall_ms(&self) -> u64 {
        match &self.0 {
            Kind::Tokio(_, clock, _) => clock.wall_ms(),
            Kind::Simulated(machine) => machine.wall_ms(),
        }
    }

    /// Seconds since 1970. May jump, also backwards.
    pub fn unix_seconds(&self) -> u64 {
        self.wall_ms() / 1000
    }

    /// The physical part of timestamps at `time_ms`.
    pub fn stamp_ms(&self, time_ms: u64) -> u64 {
        match &self.0 {
            Kind::Tokio(..) => time_ms,
            Kind::Simulated(machine) => machine.stamp_ms(time_ms),
        }
    }

    /// The machine's time zone.
    pub fn time_zone(&self) -> TimeZone {
        match &self.0 {
            Kind::Tokio(..) => TIME_ZONE.clone(),
            Kind::Simulated(_) => TimeZone::UTC,
        }
    }

    /// A clock of nanoseconds since 1970, for code that takes a plain function. Such a function
    /// cannot reach a simulated machine, so there the clock stands still.
    pub fn wall_clock(&self) -> fn() -> i64 {
        match &self.0 {
            Kind::Tokio(..) => nanos_since_1970,
            Kind::Simulated(_) => || 0,
        }
    }

    /// Lets other threads have the processor of the calling thread.
    pub fn yield_processor() {
        std::thread::yield_now();
    }

    /// The cores that the node uses.
    pub fn cores(&self) -> Cores {
        match &self.0 {
            Kind::Tokio(.., cores) => *cores,
            Kind::Simulated(machine) => machine.cores(),
        }
    }

    /// Returns after this time.
    pub async fn sleep(&self, time: Duration) {
        match &self.0 {
            Kind::Tokio(..) => tokio::time::sleep(time).await,
            Kind::Simulated(machine) => machine.sleep(time).await,
        }
    }

    /// Returns at this time of [`now`](Self::now); `None` means never.
    pub async fn sleep_until(&self, at: Option<Instant>) {
        match at {
            Some(at) => self.sleep(at.since(self.now())).await,
            None => std::future::pending().await,
        }
    }

    /// The output of `future`; `None` if that takes longer than `limit`.
    pub async fn timeout<F: Future>(&self, limit: Duration, future: F) -> Option<F::Output> {
        let future = pin!(future);
        match &self.0 {
            Kind::Tokio(..) => tokio::time::timeout(limit, future).await.ok(),
            Kind::Simulated(machine) => match select(future, machine.sleep(limit)).await {
                Either::Left((output, _)) => Some(output),
                Either::Right(_) => None,
            },
        }
    }

    /// Spawns a concurrent task. May be called on any thread.
    pub fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        match &self.0 {
            Kind::Tokio(handle, ..) => drop(handle.spawn(task)),
            Kind::Simulated(machine) => machine.spawn(Box::pin(task)),
        }
    }

    /// Runs `work` to its end, even if the caller goes away. `None`: the work panicked, or the node
    /// stops.
    pub async fn finish<T: Send + 'static>(
        &self,
        work: impl Future<Output = T> + Send + 'static,
    ) -> Option<T> {
        match &self.0 {
            Kind::Tokio(handle, ..) => finished(handle.spawn(work).await),
            Kind::Simulated(machine) => {
                let (send, receive) = oneshot::channel();
                machine.spawn(Box::pin(async move { drop(send.send(work.await)) }));
                receive.await.ok()
            }
        }
    }

    /// Runs `work` on a thread that may wait for the disk. `None` as for [`finish`](Self::finish).
    pub async fn block<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Option<T> {
        match &self.0 {
            Kind::Tokio(handle, ..) => finished(handle.spawn_blocking(work).await),
            Kind::Simulated(machine) => {
                let (send, receive) = oneshot::channel();
                machine.block(Box::new(move || drop(send.send(work()))));
                receive.await.ok()
            }
        }
    }

    /// Leaves `work` to a thread that may wait for the disk. May be called on any thread.
    pub fn block_later(&self, work: impl FnOnce() + Send + 'static) {
        match &self.0 {
            Kind::Tokio(handle, ..) => drop(handle.spawn_blocking(work)),
            Kind::Simulated(machine) => machine.block(Box::new(work)),
        }
    }

    /// Runs `work`, which may wait for ever at a `place` outside of the node. The error says why
    /// the work was not done, and may pass.
    pub async fn outside<T: Send + 'static>(
        &self,
        place: &str,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, String> {
        match &self.0 {
            Kind::Tokio(..) => outside::run(place, work).await,
            Kind::Simulated(_) => self.block(work).await.ok_or_else(|| "the node stops".to_owned()),
        }
    }
}

/// Tasks that end with their owner: none of them keeps the engine open once that is gone.
pub struct Tasks {
    runtime: Runtime,
    owner: watch::Sender<()>,
}

impl Tasks {
    /// Creates a task set whose tasks run as long as the owner keeps the set.
    pub fn new(runtime: Runtime) -> Self {
        Self { runtime, owner: watch::Sender::new(()) }
    }

    /// Spawns a concurrent task.
    pub fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        let mut owner = self.owner.subscribe();
        self.runtime.spawn(async move {
            tokio::select! {
                biased;
                // Nothing is ever sent: this is the end of the owner.
                _ = owner.changed() => {}
                () = task => {}
            }
        });
    }
}

fn finished<T>(outcome: Result<T, tokio::task::JoinError>) -> Option<T> {
    outcome.inspect_err(|error| tracing::error!(%error, "work was not finished")).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn tasks_end_with_their_owner() {
        let (held, released) = oneshot::channel::<()>();
        let tasks = Tasks::new(Runtime::tokio(Clock::start()));
        tasks.spawn(async move {
            std::future::pending::<()>().await;
            drop(held);
        });
        drop(tasks);
        let ended = tokio::time::timeout(Duration::from_secs(10), released).await;
        assert!(ended.expect("the task is gone").is_err());
    }
}
