//! A client's way to etcd's services. Calls are errands, and what real time demands of their
//! answers is checked as they arrive.

use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use base::Prng;
use client::LinkError;
use etcd_api::{Etcd, leader_changed};
use placement::etcd::EtcdError;
use proto::etcdserverpb::kv_server::Kv;
use proto::etcdserverpb::request_op::Request as Op;
use proto::etcdserverpb::response_op::Response as Done;
use proto::etcdserverpb::{
    CompactionRequest, RangeRequest, RequestOp, ResponseHeader, ResponseOp, TxnRequest, TxnResponse,
};
use tonic::{Code, Request, Status};

use super::history::{Answered, History};
use super::model::Answer;
use crate::cluster::checks::damage::names_damage;
use crate::cluster::platform::errand::{Errand, Services};
use crate::cluster::platform::executor::Port;
use crate::cluster::platform::{Slot, ms};

/// Patience with one call.
pub(super) const PATIENCE: Duration = Duration::from_millis(1_500);

/// One client of etcd.
pub(super) struct Client {
    pub(super) port: Port,
    pub(super) nodes: usize,
    pub(super) prng: Prng,
    history: Arc<Mutex<History>>,
    /// Where the placement driver is thought to be.
    pub(super) leader: Slot,
}

/// Why a call has no answer.
#[derive(Debug)]
pub(super) enum Failure {
    /// The call had no effect: no leader took it, or the disk was full.
    NotTaken,
    /// The call may take effect, now or later.
    Unknown,
    /// The rules of etcd refuse the call, for one of [`REFUSALS`].
    Refused(EtcdError),
}

/// The refusals that the clients' requests can meet.
const REFUSALS: [EtcdError; 3] =
    [EtcdError::Compacted, EtcdError::FutureRevision, EtcdError::LeaseNotFound];

impl From<Status> for Failure {
    fn from(status: Status) -> Self {
        let is = |error: &EtcdError| status.message() == error.to_string();
        match (status.code(), REFUSALS.into_iter().find(is)) {
            (_, Some(refusal)) => Self::Refused(refusal),
            (Code::ResourceExhausted, _) => Self::NotTaken,
            _ if status.message() == leader_changed().message() => Self::NotTaken,
            (Code::Unavailable | Code::Unknown, _) => Self::Unknown,
            _ if names_damage(status.message()) => Self::Unknown,
            _ => panic!("etcd refuses for a reason: {status}"),
        }
    }
}

impl Client {
    pub(super) fn new(port: Port, nodes: usize, history: Arc<Mutex<History>>, prng: Prng) -> Self {
        Self { port, nodes, prng, history, leader: 0 }
    }

    pub(super) fn history(&self) -> MutexGuard<'_, History> {
        self.history.lock().expect("one thread")
    }

    pub(super) fn is_calm(&self) -> bool {
        self.history().is_calm
    }

    /// A number that the run has not had before.
    pub(super) fn number(&self) -> i64 {
        let mut history = self.history();
        history.number += 1;
        history.number
    }

    pub(super) fn pick<T: Copy>(&mut self, of: &[T]) -> T {
        of[self.prng.below(of.len() as u64) as usize]
    }

    pub(super) fn some_node(&mut self) -> Slot {
        self.prng.below(self.nodes as u64) as Slot
    }

    /// One of the `count` revisions up to `newest`.
    pub(super) fn some_revision(&mut self, newest: i64, count: u64) -> i64 {
        (newest - self.prng.below(count) as i64).max(1)
    }

    pub(super) async fn think(&mut self, most_ms: u64) {
        self.port.sleep(ms(1 + self.prng.below(most_ms))).await;
    }

    /// Runs work on the services of a node.
    pub(super) async fn at<T: Send + 'static, F>(
        &self,
        node: Slot,
        work: impl FnOnce(Services) -> F + Send + 'static,
    ) -> Result<T, Failure>
    where
        F: Future<Output = Result<T, Failure>> + Send + 'static,
    {
        let errand = Errand::request(|services| async move { Ok(work(services).await) });
        match Errand::outcome(self.port.call(node, errand, PATIENCE).await) {
            Ok(outcome) => outcome,
            Err(LinkError::Unsent(_)) => Err(Failure::NotTaken),
            Err(_) => Err(Failure::Unknown),
        }
    }

    /// Runs work at the leader, to which a server would forward the call.
    pub(super) async fn at_leader<T: Send + 'static, F>(
        &mut self,
        work: impl FnOnce(Services) -> F + Send + 'static,
    ) -> Result<T, Failure>
    where
        F: Future<Output = Result<T, Failure>> + Send + 'static,
    {
        let if_led = |node: Services| async move {
            if leads(&node) { work(node).await } else { Err(Failure::NotTaken) }
        };
        let outcome = self.at(self.leader, if_led).await;
        if matches!(outcome, Err(Failure::NotTaken | Failure::Unknown)) {
            self.leader = (self.leader + 1) % self.nodes;
        }
        outcome
    }

    /// Runs a transaction that may write, and returns the revision of its answer.
    pub(super) async fn write(&mut self, txn: TxnRequest) -> Result<i64, Failure> {
        let (newest, sent) = (self.history().newest, txn.clone());
        let outcome = self.at_leader(|node| async move { Ok(send(&node.api, sent).await?) }).await;
        if matches!(outcome, Err(Failure::Unknown)) {
            self.history().unanswered.push((txn.clone(), newest));
        }
        Ok(self.note(txn, outcome?, newest))
    }

    /// Reads at a node. Returns the revisions of the answer and of its first pair, or 0 for none.
    pub(super) async fn read(&self, node: Slot, range: RangeRequest) -> Option<(i64, i64)> {
        let (newest, compacted) = match range.serializable {
            true => (0, 0),
            false => {
                let history = self.history();
                (history.newest, history.compacted)
            }
        };
        let past = range.revision;
        let txn = only(Op::RequestRange(range));
        let sent = txn.clone();
        let read = |node: Services| async move { Ok((send(&node.api, sent).await?, leads(&node))) };
        let (response, led) = match self.at(node, read).await {
            Ok(answer) => answer,
            Err(Failure::Refused(refusal)) => {
                let is_right = match refusal {
                    EtcdError::Compacted => 0 < past && past < self.history().compaction_bound(),
                    _ => past > newest,
                };
                assert!(is_right, "etcd is linearizable: node {node} reads {past}: {refusal}");
                return None;
            }
            Err(Failure::NotTaken | Failure::Unknown) => return None,
        };
        let revision = self.note(txn, response, newest);
        let is_kept = past == 0 || (compacted..=revision).contains(&past);
        assert!(is_kept, "etcd is linearizable: {past} was read from {compacted}..={revision}");
        let mut history = self.history();
        history.counts.follower_reads += u64::from(!led);
        let first = history.answered.last().and_then(|call| call.answer.first_read());
        Some((revision, first.map_or(0, |kv| kv.mod_revision)))
    }

    /// Records an answer, which must not be older than what was `known` before the call.
    fn note(&self, txn: TxnRequest, response: TxnResponse, known: i64) -> i64 {
        let revision = revision_of(response.header.as_ref());
        let answer = Answer::of(response);
        let is_newer = revision >= known + i64::from(answer.wrote());
        assert!(is_newer, "etcd is linearizable: revision {revision} after {known}, for {txn:?}");
        let mut history = self.history();
        history.told(revision);
        history.answered.push(Answered { txn, answer, revision });
        revision
    }

    /// Gives up the history before a revision that exists. Whether that was acknowledged.
    pub(super) async fn compact(&mut self, revision: i64) -> bool {
        self.history().compactions.insert(revision);
        let request = Request::new(CompactionRequest { revision, physical: false });
        let compact =
            |node: Services| async move { Ok(node.api.compact(request).await.map(drop)?) };
        let outcome = self.at_leader(compact).await;
        let is_future = matches!(outcome, Err(Failure::Refused(EtcdError::FutureRevision)));
        assert!(!is_future, "etcd is linearizable: a compaction does not find {revision}");
        let mut history = self.history();
        if outcome.is_ok() {
            history.compacted = history.compacted.max(revision);
        }
        outcome.is_ok()
    }
}

/// A transaction of one operation and no comparison. It travels as that operation's own call.
pub(super) fn only(op: Op) -> TxnRequest {
    TxnRequest { success: branch([op]), ..TxnRequest::default() }
}

pub(super) fn branch(ops: impl IntoIterator<Item = Op>) -> Vec<RequestOp> {
    ops.into_iter().map(|op| RequestOp { request: Some(op) }).collect()
}

pub(super) fn revision_of(header: Option<&ResponseHeader>) -> i64 {
    header.expect("an answer has a header").revision
}

fn leads(node: &Services) -> bool {
    *node.etcd.host().leads().borrow()
}

async fn send(etcd: &Etcd, txn: TxnRequest) -> Result<TxnResponse, Status> {
    let single = match (&txn.compare[..], &txn.success[..]) {
        ([], [op]) => op.request.clone(),
        _ => None,
    };
    let (header, done) = match single {
        Some(Op::RequestRange(range)) => {
            let response = etcd.range(Request::new(range)).await?.into_inner();
            (response.header, Done::ResponseRange(response))
        }
        Some(Op::RequestPut(put)) => {
            let response = etcd.put(Request::new(put)).await?.into_inner();
            (response.header, Done::ResponsePut(response))
        }
        Some(Op::RequestDeleteRange(delete)) => {
            let response = etcd.delete_range(Request::new(delete)).await?.into_inner();
            (response.header, Done::ResponseDeleteRange(response))
        }
        Some(Op::RequestTxn(_)) | None => {
            return Ok(etcd.txn(Request::new(txn)).await?.into_inner());
        }
    };
    Ok(TxnResponse {
        header,
        succeeded: true,
        responses: vec![ResponseOp { response: Some(done) }],
    })
}
