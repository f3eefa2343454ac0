//! The log writer and its host. Several shards share a thread for the log writer; a single shard
//! drives the log writer on its own thread, which saves two wake-ups in every put.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError, mpsc};
use std::thread;
use std::time::Duration;

use base::Instant;
use node::local_store::mailbox::channel::{Sender, Sleep, Taker, Woken, channel};
use store::{Effect, Host, LogOutbox, LogWrite, LogWriter, Router, ShardInput, Stopped};

use crate::{Mailbox, Wiring};

/// The log is idle after so long without a write.
const IDLE_AFTER: Duration = Duration::from_millis(50);

/// Shards take no turns while one write takes longer. That bounds the writes that wait, and a
/// leader whose disk hangs falls silent and is replaced.
const STALL: Duration = Duration::from_millis(50);

/// After a sync that served so many turns of shards, the node is busy ...
const BUSY_TURNS: usize = 4;

/// ... and the log thread pauses for as long as the sync took, or this long. A sync costs the same
/// however few writes it serves.
const PAUSE_MAX: Duration = Duration::from_micros(500);

/// The log writer, with the writes that wait for its next turn.
pub(crate) struct Log {
    writer: LogWriter,
    pub(crate) writes: Vec<LogWrite>,
    out: LogOutbox,
    host: LogHost,
}

struct LogHost {
    wiring: Arc<Wiring>,
    /// For the shards.
    notices: Vec<ShardInput>,
}

impl Log {
    pub(crate) fn new(writer: LogWriter, wiring: Arc<Wiring>) -> Self {
        let host = LogHost { wiring, notices: Vec::new() };
        Self { writer, writes: Vec::new(), out: LogOutbox::default(), host }
    }

    /// Makes the waiting writes durable, and returns the notices for the shards.
    pub(crate) fn write(&mut self) -> Result<impl Iterator<Item = ShardInput>, Stopped> {
        if !self.writes.is_empty() {
            let Wiring { metrics, clock, .. } = &*self.host.wiring;
            metrics.log_write_begins(clock.now());
            self.writer.turn(&mut self.writes, &mut self.out);
            metrics.log_write_ends(clock.now());
            Router::new(&mut self.host).after_log_writer(&mut self.out)?;
            self.host.wiring.metrics.log(&self.writer.stats());
            self.host.wiring.jobs.prepare_segment();
        }
        Ok(self.host.notices.drain(..))
    }

    pub(crate) fn idle(&mut self) -> Result<(), Stopped> {
        self.writer.idle(&mut self.out);
        Router::new(&mut self.host).after_log_writer(&mut self.out)
    }
}

impl Host for LogHost {
    fn deliver(&mut self, effect: Effect<'_>) {
        match effect {
            Effect::Shard(notices) => self.notices.push(notices),
            effect => self.wiring.deliver(effect),
        }
    }
}

/// The write that the log thread is busy with.
#[derive(Default)]
struct Writing {
    /// Zero between writes.
    since: AtomicU64,
    /// Held during the write, so that shards can wait for the end.
    lock: Mutex<()>,
}

/// The shards' way to the log thread, which ends once all clones are dropped.
#[derive(Clone)]
pub(crate) struct LogQueue {
    writes: Sender<LogWrite>,
    writing: Arc<Writing>,
}

impl LogQueue {
    /// A log thread that has ended has failed, and told why.
    pub(crate) fn send(&self, write: LogWrite) {
        let _ = self.writes.send(write);
    }

    /// Waits while the log stalls.
    pub(crate) fn keep_pace(&self, now: Instant) {
        let since = self.writing.since.load(Ordering::Relaxed);
        if since != 0 && now.since(Instant(since)) >= STALL {
            drop(self.writing.lock.lock());
        }
    }

    /// Waits until the shards have the notices of all writes so far, or the log has failed.
    pub(crate) fn wait_written(&self) {
        // The callers of a turn are answered before its notices are delivered, so wait for two.
        for _ in 0..2 {
            let (written, wait) = mpsc::channel::<()>();
            self.send(LogWrite { done: vec![Box::new(|| drop(written))], ..LogWrite::default() });
            let _ = wait.recv();
        }
    }
}

pub(crate) struct LogThread {
    log: Log,
    inbox: Taker<LogWrite>,
    writing: Arc<Writing>,
}

impl LogThread {
    pub(crate) fn new(log: Log) -> (Self, LogQueue) {
        let ((writes, inbox), writing) = (channel(), Arc::<Writing>::default());
        (Self { log, inbox, writing: writing.clone() }, LogQueue { writes, writing })
    }

    pub(crate) fn run(mut self) {
        if self.write_all().is_err() {
            self.log.host.wiring.mailbox.stop();
        }
    }

    fn write_all(&mut self) -> Result<(), Stopped> {
        let wiring = self.log.host.wiring.clone();
        let mut patience = None;
        loop {
            match self.inbox.wait(Sleep::Deeply, patience.take()) {
                Woken::Filled => patience = Some(IDLE_AFTER),
                Woken::Timeout => self.log.idle()?,
                Woken::Ended => return self.log.idle(),
            }
            self.inbox.take(usize::MAX, &mut self.log.writes);
            let (began, turns) = (wiring.clock.now(), self.log.writes.len());
            self.write(began, &wiring.mailbox)?;
            if turns >= BUSY_TURNS {
                thread::sleep(wiring.clock.now().since(began).min(PAUSE_MAX));
            }
        }
    }

    fn write(&mut self, now: Instant, mailbox: &Mailbox) -> Result<(), Stopped> {
        let _writing = self.writing.lock.lock().unwrap_or_else(PoisonError::into_inner);
        self.writing.since.store(now.0, Ordering::Relaxed);
        let notices = self.log.write();
        self.writing.since.store(0, Ordering::Relaxed);
        notices.map(|notices| notices.for_each(|notices| mailbox.notify(notices)))
    }
}
