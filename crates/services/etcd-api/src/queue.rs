//! The write queue of etcd's keys: one writer takes all requests that wait, and writes them
//! together.
//!
//! ```text
//!   Put, Txn, KeepAlive ... ──> queue ──> writer: plan all ── one proposal ── index ──> answers
//!                                           └── chores when they are due: leases, history
//! ```
//!
//! While a proposal is on its way the next requests gather, so the rate does not hang on how long
//! one takes. Renewals of leases and the look for leases that have run out take turns as well: a
//! lease that was renewed is not taken away by a plan that was made before.

use std::future::ready;
use std::time::Duration;

use base::Instant;
use base::rule::{Rule, keep};
use node::PlacementHost;
use node::pd::host::{HostError, NotPlacementLeader};
use placement::etcd::{EtcdBatch, EtcdChores, EtcdError, EtcdKeys, EtcdReply, EtcdWrite};
use placement::{Change, Placement};
use runtime::Task;
use store::RegionError;
use tokio::sync::{mpsc, oneshot};

/// Capacity of the queue of writes; senders wait when it is full.
const WAITING_MAX: usize = 4_096;

/// So many are planned together.
const BATCH_MAX: usize = 512;

/// When so many callers write at once, ...
const CROWD: usize = 3;

/// ... a batch waits at most so long for all of them. A proposal costs more than a dozen puts.
const GATHER_TIME: Duration = Duration::from_millis(1);

/// After chores that could not be done.
const RETRY_INTERVAL: Duration = Duration::from_millis(500);

/// Why a request was not answered.
#[derive(Debug)]
pub enum QueueError {
    /// The rules say no; nothing was written.
    Refused(EtcdError),
    /// The placement driver does not run here, or does so no longer. With
    /// [`HostError::NotLeader`] nothing was written.
    Host(HostError),
    /// The batch failed, and the first of its requests was told why. The rows may be written all
    /// the same.
    Lost,
}

struct Waiting {
    write: EtcdWrite,
    answer: oneshot::Sender<Result<EtcdReply, QueueError>>,
}

/// The queue. Cheap to clone.
#[derive(Clone)]
pub struct EtcdQueue {
    host: PlacementHost,
    waiting: mpsc::Sender<Waiting>,
}

/// The only writer of etcd's keys.
struct EtcdWriter {
    host: PlacementHost,
    waiting: mpsc::Receiver<Waiting>,
    /// When chores are due.
    chores_at: Option<Instant>,
    /// The callers of the last batch and those that waited behind it, who are likely to come again.
    expected: usize,
}

impl EtcdQueue {
    /// Opens the queue, with the task of its writer and of the replica's indexer.
    pub fn open(host: PlacementHost) -> (Self, Task) {
        let (sender, waiting) = mpsc::channel(WAITING_MAX);
        let queue = Self { host: host.clone(), waiting: sender };
        let index = host.etcd().index();
        let task = async {
            tokio::select! {
                biased;
                () = index => {}
                () = EtcdWriter { host, waiting, chores_at: None, expected: 0 }.run() => {}
            }
        };
        (queue, Box::pin(task))
    }

    /// The placement driver, should it run here.
    pub fn host(&self) -> &PlacementHost {
        &self.host
    }

    /// Answers once what was asked is applied.
    pub async fn write(&self, write: EtcdWrite) -> Result<EtcdReply, QueueError> {
        let (answer, receive) = oneshot::channel();
        // Both fail when the node stops.
        self.waiting.send(Waiting { write, answer }).await.map_err(|_| QueueError::Lost)?;
        receive.await.unwrap_or(Err(QueueError::Lost))
    }

    /// The newest keys, with the times of their leases, which only the leader has.
    pub async fn keys(&self) -> Result<EtcdKeys, HostError> {
        let (term, ()) = self.host.read_in_term(|_| ())?;
        let newest = self.host.newest_keys().await?;
        let mut keys = self.host.read(Placement::etcd)?;
        // Another leader may have renewed leases.
        self.host.confirm_term(term).await?;
        drop(keys.follow(newest));
        Ok(keys)
    }
}

impl EtcdWriter {
    /// Works until the last [`EtcdQueue`] is gone.
    async fn run(mut self) {
        let mut leads = self.host.leads();
        // It may run here already.
        leads.mark_changed();
        let mut changes = self.host.etcd().changes();
        loop {
            let is_idle = self.chores_at.is_none() && *leads.borrow();
            tokio::select! {
                // Requests come last: there may always be another one.
                biased;
                changed = leads.changed() => {
                    changed.expect("the sender lives as long as the host");
                    let leads = *leads.borrow_and_update();
                    self.chores_at = leads.then(|| self.host.now());
                }
                () = self.host.runtime().sleep_until(self.chores_at) => {
                    let done = self.do_chores().await;
                    let wait = if done { self.chores_wait() } else { Some(RETRY_INTERVAL) };
                    self.chores_at = wait.map(|wait| self.host.now() + wait);
                    // A long sweep leaves every other turn to the requests.
                    if let Ok(first) = self.waiting.try_recv() {
                        self.serve(first).await;
                    }
                }
                // A restore writes leases and compactions past this queue.
                _ = changes.changed(), if is_idle => {
                    self.chores_at = self.chores_wait().map(|wait| self.host.now() + wait);
                }
                waiting = self.waiting.recv() => {
                    let Some(first) = waiting else { return };
                    self.serve(first).await;
                    changes.mark_unchanged();
                    let next = self.chores_wait().map(|wait| self.host.now() + wait);
                    self.chores_at = self.chores_at.into_iter().chain(next).min();
                }
            }
        }
    }

    fn chores_wait(&self) -> Option<Duration> {
        self.host.read(Placement::etcd).ok()?.chores_wait(self.host.now())
    }

    /// `first` and the requests that wait behind it, or are expected soon.
    async fn gather(&mut self, first: Waiting) -> Vec<Waiting> {
        let mut batch = vec![first];
        let expected = if self.expected >= CROWD { self.expected.min(BATCH_MAX) } else { 0 };
        let rest = async {
            while batch.len() < expected
                && let Some(next) = self.waiting.recv().await
            {
                batch.push(next);
            }
        };
        self.host.runtime().timeout(GATHER_TIME, rest).await;
        while batch.len() < BATCH_MAX
            && let Ok(next) = self.waiting.try_recv()
        {
            batch.push(next);
        }
        batch
    }

    /// Writes `first` and the requests that come with it.
    async fn serve(&mut self, first: Waiting) {
        let mut waiting = self.gather(first).await;
        // Skip abandoned writes: a caller that gave up must not find its write applied later.
        waiting.retain(|waiting| !waiting.answer.is_closed());
        let mut writes = Vec::new();
        let mut answers = Vec::new();
        for Waiting { write, answer } in waiting {
            writes.push(write);
            answers.push(answer);
        }
        while !writes.is_empty() {
            match self.write(&writes).await {
                Ok(batch) => {
                    self.expected = writes.len() + self.waiting.len();
                    writes.drain(..batch.replies.len());
                    let told = answers.drain(..batch.replies.len());
                    for (answer, reply) in told.zip(batch.replies) {
                        // The caller may have gone away.
                        let _ = answer.send(reply.map_err(QueueError::Refused));
                    }
                }
                Err(HostError::NotLeader(_)) => {
                    let refusal = || Err(QueueError::Host(NotPlacementLeader.into()));
                    return answers.into_iter().for_each(|answer| drop(answer.send(refusal())));
                }
                Err(error) => {
                    tracing::debug!(%error, "a batch of writes to etcd's keys");
                    let mut error = Some(QueueError::Host(error));
                    for answer in answers.drain(..) {
                        let _ = answer.send(Err(error.take().unwrap_or(QueueError::Lost)));
                    }
                    return;
                }
            }
        }
    }

    async fn write(&self, writes: &[EtcdWrite]) -> Result<EtcdBatch, HostError> {
        let (term, ()) = self.host.read_in_term(|_| ())?;
        let mut has_rows = false;
        let plan = async |keys| {
            let change = self.plan(keys, writes).await?;
            has_rows = !change.rows.is_empty();
            Ok(change)
        };
        let written = self.host.write_keys(plan).await;
        // The leadership may end behind the commit.
        let in_doubt = |error| match error {
            HostError::NotLeader(_) if has_rows => RegionError::Undetermined.into(),
            error => error,
        };
        let batch = written.map_err(in_doubt)?;
        if !has_rows && keep(Rule::EtcdAnswersOfLeader) {
            self.host.confirm_term(term).await?;
        }
        // The time that the write took is not the leases'.
        let now = self.host.now();
        let settled = self.host.update(|placement| placement.etcd_settle(&batch, now));
        settled.map(|()| batch).map_err(|error| in_doubt(error.into()))
    }

    /// Plans on this thread, unless the first request needs the disk or much time.
    async fn plan(
        &self,
        keys: EtcdKeys,
        writes: &[EtcdWrite],
    ) -> Result<Change<EtcdBatch>, HostError> {
        let (now, wall_ms) = (self.host.now(), self.host.wall_ms());
        let quick = self.host.etcd().quick(keys.clone()).plan(writes, now, wall_ms);
        let [Err(EtcdError::Deferred { bytes })] = quick.reply.replies[..] else {
            return Ok(quick);
        };
        // No place in the line of reads: all writes and leases would wait for slow readers.
        let _answer = self.host.store().memory().unsent(bytes);
        let keys = keys.with_removals(self.host.read(Placement::all_read_removals)?);
        let writes = writes.to_vec();
        let planned = self.host.runtime().block(move || keys.plan(&writes, now, wall_ms));
        Ok(planned.await.ok_or(NotPlacementLeader)?)
    }

    /// A round of chores. Whether it was done.
    async fn do_chores(&self) -> bool {
        let now = self.host.now();
        if let Err(error) = self.host.move_old_config().await {
            tracing::debug!(%error, "the global config of an older version");
        }
        match self.host.write_keys(|keys| ready(Ok(keys.plan_chores(now)))).await {
            Ok(chores) => self.finish_chores(&chores),
            Err(error) => {
                tracing::debug!(%error, "chores of etcd's keys");
                false
            }
        }
    }

    fn finish_chores(&self, chores: &EtcdChores) -> bool {
        let now = self.host.now();
        self.host.update(|placement| placement.etcd_chores_done(chores, now)).is_ok()
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use futures_util::FutureExt;
    use node::testing::{leading, proposed};
    use placement::Placement;
    use proto::etcdserverpb::{LeaseGrantRequest, LeaseTimeToLiveRequest};
    use store::{SystemChange, Write};

    use super::*;

    #[tokio::test]
    async fn a_lease_has_its_whole_time_once_it_is_written() {
        let (host, next) = leading(5);
        let (queue, writer) = EtcdQueue::open(host.clone());
        host.runtime().spawn(writer);
        let feed = host.store().views().system_feed();
        feed.send([SystemChange::Whole(host.store().engine().snapshot())]);
        let grant = EtcdWrite::Grant(LeaseGrantRequest { ttl: 60, id: 1 });
        let mut granted = pin!(queue.write(grant));
        assert!(granted.as_mut().now_or_never().is_none(), "it is to be written");
        let proposal = proposed(next).await;
        let planned = host.now();
        while host.now() == planned {}
        let written = host.now();
        feed.send(proposal.writes.iter().map(|write| match write {
            Write::Put { key, value, .. } => {
                SystemChange::Row(key.to_vec().into(), Some(value.to_vec().into()))
            }
            other => panic!("{other:?}"),
        }));
        proposal.reply.answer(Ok(()));
        granted.await.expect("it is written");
        let request = LeaseTimeToLiveRequest { id: 1, keys: false };
        let keys = host.read(Placement::etcd).expect("it leads");
        assert_eq!(keys.time_to_live(&request, written).ttl, 60);
    }
}
