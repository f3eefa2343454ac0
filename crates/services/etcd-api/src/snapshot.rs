//! The stream of `Maintenance.Snapshot`. A piece is made when the client has taken the one before.
//!
//! Limits the concurrent snapshots, and sets the timeout for a client that stops reading.

use std::sync::Arc;
use std::time::Duration;

use access::Table;
use base::KeyRange;
use bytes::Bytes;
use etcd_snapshot::write::SnapshotWriter;
use futures_util::stream;
use node::pd::host::rows;
use placement::backup::FILL_ROWS;
use placement::etcd::EtcdKeys;
use proto::etcdserverpb::SnapshotResponse;
use runtime::Runtime;
use tokio::sync::{mpsc, oneshot};
use tonic::Status;
use tonic::codegen::BoxStream;

use crate::status::{refused, stopped};
use crate::{Etcd, LOOK_INTERVAL};

/// Snapshots that a node sends at a time. Each keeps a state of the keys from being freed.
pub const SNAPSHOTS_MAX: usize = 4;

/// A client that takes nothing for so long loses its snapshot.
const STALL_TIMEOUT: Duration = Duration::from_secs(300);

/// A member that knows a leader has so long to catch up.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(30);

const BEHIND: &str = "this member has not caught up with the leader: ask another member";

const HALF_RESTORED: &str =
    "`pontoon ctl etcd-restore` has begun and not ended: run it again, or with --give-up";

/// As in etcd.
const MESSAGE_BYTES: usize = 32 << 10;

impl Etcd {
    /// The keys, their history, the leases and the users as of now, as etcd's file.
    pub(crate) async fn snapshot_stream(&self) -> Result<BoxStream<SnapshotResponse>, Status> {
        let busy = |_| Status::resource_exhausted("etcdserver: too many requests");
        let turn = self.snapshots.clone().try_acquire_owned().map_err(busy)?;
        let given_up_at = self.runtime().now() + CATCH_UP_TIMEOUT;
        // A member that has just started knows no leader yet, and lags. As in etcd, a member that
        // finds no leader gives what it has: that may be the last copy.
        while self.newest_keys(&<_>::default()).await.is_err() {
            if !self.knows_leader() {
                tracing::warn!("there is no leader: etcd's snapshot may lack the latest writes");
                break;
            }
            if self.runtime().now() >= given_up_at {
                return Err(Status::unavailable(BEHIND));
            }
            self.runtime().sleep(LOOK_INTERVAL).await;
        }
        // A restore may end, or begin, between a look and the keys.
        self.check_whole().await?;
        let keys = self.pinned_keys().await?;
        self.check_whole().await?;
        let table = self.queue.host().access().table();
        let (sender, messages) = mpsc::channel(1);
        let (tell_end, end) = oneshot::channel();
        let (runtime, mut closed) = (self.runtime().clone(), self.closed.clone());
        // A task of its own, because nothing polls the stream of a stalled client.
        self.runtime().spawn(async move {
            let sent = tokio::select! {
                biased;
                _ = closed.wait_for(|closed| *closed) => Err(stopped()),
                sent = send(&runtime, keys, table, &sender) => sent,
            };
            drop(turn);
            // The client may have gone away.
            let _ = tell_end.send(sent);
        });
        Ok(Box::pin(stream::unfold(Some((messages, end)), |state| async move {
            let (mut messages, end) = state?;
            match messages.recv().await {
                Some(message) => Some((Ok(message), Some((messages, end)))),
                None => end.await.unwrap_or(Err(stopped())).err().map(|why| (Err(why), None)),
            }
        })))
    }

    /// Refuses while a restore is unfinished: nothing in the file could say that keys are missing.
    async fn check_whole(&self) -> Result<(), Status> {
        let engine = self.queue.host().store().engine().clone();
        let look = move || rows(&*engine, &KeyRange::new(FILL_ROWS.0, FILL_ROWS.1));
        match self.runtime().block(look).await.ok_or_else(stopped)? {
            Ok(marks) if marks.is_empty() => Ok(()),
            // This may be the last copy, and nobody could end the restore.
            Ok(_) if !self.knows_leader() => {
                tracing::warn!("etcd's snapshot lacks the keys of an unfinished restore");
                Ok(())
            }
            Ok(_) => Err(Status::failed_precondition(HALF_RESTORED)),
            Err(error) => Err(Status::unknown(error.to_string())),
        }
    }
}

async fn send(
    runtime: &Runtime,
    keys: EtcdKeys,
    table: Arc<Table>,
    sender: &mpsc::Sender<SnapshotResponse>,
) -> Result<(), Status> {
    let send_one = |blob: Bytes, remaining_bytes| async move {
        let message = SnapshotResponse { header: None, remaining_bytes, blob };
        let sent = runtime.timeout(STALL_TIMEOUT, sender.send(message)).await;
        let stalled = || Status::deadline_exceeded("the client has stopped reading the snapshot");
        sent.and_then(Result::ok).ok_or_else(stalled)
    };
    let writer = runtime.block(move || SnapshotWriter::new(keys, &table)).await;
    let mut writer = writer.ok_or_else(stopped)?;
    while writer.remaining() > 0 {
        let piece;
        (piece, writer) = runtime.block(|| (writer.piece(), writer)).await.ok_or_else(stopped)?;
        let mut piece = piece.map_err(refused)?;
        while !piece.is_empty() {
            let blob = piece.split_to(piece.len().min(MESSAGE_BYTES));
            send_one(blob, writer.remaining() + piece.len() as u64).await?;
        }
    }
    // The writer may hold the last copy of many keys.
    send_one(runtime.block(|| writer.finish()).await.ok_or_else(stopped)?, 0).await
}
