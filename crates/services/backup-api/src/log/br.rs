//! The task of `br log start`: BR puts it among etcd's keys, and reads its progress there.
//!
//! This node writes the whole log, and so knows the global checkpoint without TiDB's advancer.
//! The storage is BR's, which may list and read it at any time: no file is merged or deleted there.

use std::convert::Infallible;
use std::future::pending;

use backup::log::files;
use backup::log::keys::LogKey;
use backup::{BackupError, Destinations};
use base::{KeyRange, TimeStamp};
use bytes::Bytes;
use prost::Message;
use proto::backup::stream_backup_task_security_config::Encryption;
use proto::backup::{StreamBackupError, StreamBackupTaskInfo};
use proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use proto::etcdserverpb::kv_server::Kv;
use proto::etcdserverpb::request_op::Request as Op;
use proto::etcdserverpb::{Compare, PutRequest, RangeRequest, RequestOp, TxnRequest};
use proto::mvccpb::KeyValue;
use proto::pontoonpb::LogStatus;
use tonic::Request;

use super::Intervals;
use super::local_cluster::Node;
use super::writer::{Ended, Owner, Writer};
use crate::storage::Below;

const KEYS: &str = "/tidb/br-stream";

/// The name of the log's hold on garbage collection.
const HOLD: &str = "pontoon-log-of-br";

/// Of a task's ranges, and of any other keys below a path, no more are read.
const RANGES_MAX: i64 = 1_024;

/// The task as etcd's keys have it. BR allows one at a time.
#[derive(PartialEq)]
struct Task {
    key: Bytes,
    created: i64,
    info: StreamBackupTaskInfo,
    /// Plain keys. BR asks for TiDB's schemas and tables.
    ranges: Vec<KeyRange>,
    is_paused: bool,
}

/// The pairs below a path, or the pair of a path that does not end with a slash.
fn read(node: &Node, path: &str) -> Option<Vec<KeyValue>> {
    let key = format!("{KEYS}{path}");
    let range_end = key.strip_suffix('/').map(|folder| format!("{folder}0")).unwrap_or_default();
    let request = RangeRequest {
        key: key.into(),
        range_end: range_end.into(),
        limit: RANGES_MAX,
        ..<_>::default()
    };
    Some(node.host().etcd().keys().ok()?.range(&request).ok()?.kvs)
}

/// `None`: the keys cannot be read now.
fn current(node: &Node) -> Option<Option<Task>> {
    let Some(pair) = read(node, "/info/")?.into_iter().next() else { return Some(None) };
    let Ok(info) = StreamBackupTaskInfo::decode(pair.value) else { return Some(None) };
    let is_paused = !read(node, &format!("/pause/{}", info.name))?.is_empty();
    let path = format!("/ranges/{}/", info.name);
    let range =
        |pair: KeyValue| KeyRange::new(pair.key.slice(KEYS.len() + path.len()..), pair.value);
    let mut ranges: Vec<_> = read(node, &path)?.into_iter().map(range).collect();
    // Too much in the log does no harm.
    if ranges.is_empty() || ranges.len() == RANGES_MAX as usize {
        ranges = vec![KeyRange::all()];
    }
    Some(Some(Task { key: pair.key, created: pair.create_revision, info, ranges, is_paused }))
}

/// Carries out whichever task there is. Runs until it is dropped.
pub(super) async fn follow(node: &Node, pace: Intervals) {
    loop {
        let task = current(node);
        let changed = async {
            while current(node) == task {
                node.runtime().sleep(pace.look).await;
            }
        };
        let work = async {
            node.host().log_statuses().of_br = task.iter().flatten().next().map(|task| LogStatus {
                name: task.info.name.clone(),
                checkpoint: checkpoint_of(node, &task.info).0,
                ..LogStatus::default()
            });
            match &task {
                Some(Some(task)) if !task.is_paused => Box::pin(keep_log(node, pace, task)).await,
                Some(None) => node.release(HOLD).await,
                // The hold of a paused task stays, and expires after a day.
                _ => {}
            }
            pending::<Infallible>().await
        };
        tokio::select! {
            biased;
            () = changed => {}
            never = work => match never {},
        }
    }
}

fn checkpoint_of(node: &Node, info: &StreamBackupTaskInfo) -> TimeStamp {
    let told = read(node, &format!("/checkpoint/{}/central_global", info.name)).unwrap_or_default();
    let told = told.first().and_then(|pair| pair.value[..].try_into().ok()).map(u64::from_be_bytes);
    TimeStamp(told.unwrap_or(0).max(info.start_ts))
}

/// Tries until the task is paused for an error that does not pass.
async fn keep_log(node: &Node, pace: Intervals, task: &Task) {
    let name = format!("the storage of task {}", task.info.name);
    let places = Below::new(&node.link, &name, task.info.storage.clone());
    loop {
        let run = Run { node, task };
        let Err(ended) = run.write_log(&places, pace).await;
        match ended {
            Ended::Passing(error) => run.stalled(error.0),
            Ended::Lost(why) if run.pause(&why).await.is_ok() => return,
            Ended::Lost(why) => run.stalled(why),
        }
        node.runtime().sleep(pace.flush).await;
    }
}

struct Run<'a> {
    node: &'a Node,
    task: &'a Task,
}

impl Run<'_> {
    async fn write_log(
        &self,
        places: &dyn Destinations,
        pace: Intervals,
    ) -> Result<Infallible, Ended> {
        let log = places.open("/").map_err(|error| Ended::Lost(error.0))?;
        let key = match self.task.info.security_config.clone().and_then(|it| it.encryption) {
            None => None,
            Some(Encryption::PlaintextDataKey(key)) => LogKey::of_br(key).map_err(Ended::Lost)?,
            Some(Encryption::MasterKeyConfig(_)) => {
                return Err(Ended::Lost(
                    "a log under a master key is not served: use --log.crypter.key".into(),
                ));
            }
        };
        let told = checkpoint_of(self.node, &self.task.info);
        let stored = files::indexes(&log, told, None).await?;
        let after = stored.iter().map(|index| index.until).fold(told, TimeStamp::max);
        Writer::new(self.node, pace, log, key, self, HOLD).run(after).await
    }

    /// Puts the pairs, unless the task is gone.
    async fn tell(&self, pairs: Vec<(String, Vec<u8>)>) -> Result<(), BackupError> {
        let is_there = Compare {
            result: CompareResult::Equal.into(),
            target: CompareTarget::Create.into(),
            key: self.task.key.clone(),
            target_union: Some(TargetUnion::CreateRevision(self.task.created)),
            ..Compare::default()
        };
        let put = |(path, value): (String, Vec<u8>)| {
            let put = PutRequest {
                key: format!("{KEYS}{path}").into(),
                value: value.into(),
                ..<_>::default()
            };
            RequestOp { request: Some(Op::RequestPut(put)) }
        };
        let txn = TxnRequest {
            compare: vec![is_there],
            success: pairs.into_iter().map(put).collect(),
            failure: vec![],
        };
        let told = self.node.etcd.txn(Request::new(txn)).await;
        told.map(drop).map_err(|status| BackupError(status.message().to_owned()))
    }

    async fn pause(&self, why: &str) -> Result<(), BackupError> {
        tracing::warn!(task = self.task.info.name, %why, "the task of BR is paused");
        let (name, store_id) = (&self.task.info.name, self.node.store_id().0);
        let error = StreamBackupError {
            happen_at: self.node.runtime().wall_ms(),
            error_code: "KV:LogBackup:Unknown".to_owned(),
            error_message: why.to_owned(),
            store_id,
        };
        let last_error = (format!("/last-error/{name}/{store_id}"), error.encode_to_vec());
        self.tell(vec![last_error, (format!("/pause/{name}"), Vec::new())]).await
    }
}

impl Owner for Run<'_> {
    const HAS_BLANK_INDEXES: bool = false;

    fn wants(&self, key: &[u8]) -> bool {
        self.task.ranges.iter().any(|range| range.contains(key))
    }

    async fn reached(&self, checkpoint: TimeStamp) -> Result<(), BackupError> {
        let (name, store) = (&self.task.info.name, self.node.store_id());
        let paths = [
            format!("/checkpoint/{name}/central_global"),
            format!("/storage-checkpoint/{name}/{store}"),
        ];
        self.tell(paths.map(|path| (path, checkpoint.0.to_be_bytes().to_vec())).into()).await?;
        if let Some(status) = &mut self.node.host().log_statuses().of_br {
            (status.checkpoint, status.trouble) = (checkpoint.0, String::new());
        }
        Ok(())
    }

    fn broken_at(&self, ts: TimeStamp) {
        tracing::warn!(%ts, "imported rows are not in the log of BR's task: take a full backup");
    }

    fn stalled(&self, why: String) {
        let mut statuses = self.node.host().log_statuses();
        if let Some(status) = statuses.of_br.as_mut().filter(|status| status.trouble != why) {
            tracing::warn!(%why, "the log of BR's task does not move");
            status.trouble = why;
        }
    }
}
