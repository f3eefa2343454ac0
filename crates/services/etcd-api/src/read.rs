//! Reads at any replica: which keys a read gets, and on which thread it runs.
//!
//! ```text
//!   few keys, values in memory or cached ──> answered on the caller's thread
//!   deferred ──> the values' bytes are claimed ──> read again on a thread that may wait
//! ```
//!
//! The timeout of the wait for a leader is in `lease`.

use std::sync::Arc;
use std::time::Duration;

use base::RegionId;
use node::pd::etcd_replica::EtcdReplica;
use placement::etcd::{EtcdError, EtcdKeys};
use prost::Message;
use proto::etcdserverpb::{RangeRequest, RangeResponse};
use tonic::Status;
use tonic::codegen::http::HeaderMap;

use crate::status::{leader_changed, unled};
use crate::{Etcd, LEADER_TIMEOUT, LOOK_INTERVAL};

/// A range of more keys is read on a thread of its own.
const KEYS_AT_ONCE: usize = 1_000;

/// A call that needs no leader waits so long for the writes that its node has passed on.
const OWN_WRITES_TIMEOUT: Duration = Duration::from_secs(1);

impl Etcd {
    pub(crate) fn replica(&self) -> &EtcdReplica {
        self.queue.host().etcd()
    }

    pub(crate) fn knows_leader(&self) -> bool {
        let view = self.queue.host().store().views().get(RegionId::SYSTEM);
        view.is_some_and(|view| view.leader.is_some())
    }

    /// The keys for a linearizable read. Waits for a leader.
    pub(crate) async fn newest_keys(&self, headers: &HeaderMap) -> Result<EtcdKeys, Status> {
        let newest = async {
            loop {
                match self.queue.host().newest_keys().await {
                    Ok(keys) => return Ok(keys),
                    Err(_) if !self.replica().is_ready() => return Err(leader_changed()),
                    Err(_) => self.runtime().sleep(LOOK_INTERVAL).await,
                }
            }
        };
        self.runtime().timeout(LEADER_TIMEOUT, newest).await.unwrap_or_else(|| Err(unled(headers)))
    }

    /// The keys of this replica, with or without a leader. As at a member of etcd, they hold the
    /// writes that were made through this node.
    pub(crate) async fn local_keys(&self) -> Result<EtcdKeys, Status> {
        if let Some(passed) = self.replica().unseen_writes().filter(|_| self.knows_leader()) {
            let newest = self.queue.host().newest_keys();
            // Only one call pays for a leader that has just vanished.
            let _ = self.runtime().timeout(OWN_WRITES_TIMEOUT, newest).await;
            self.replica().saw_writes(passed);
        }
        let keys = self.runtime().timeout(LEADER_TIMEOUT, self.replica().loaded()).await;
        keys.and_then(Result::ok).ok_or_else(leader_changed)
    }

    /// Reads a range.
    pub(crate) async fn read_range(
        &self,
        keys: EtcdKeys,
        request: RangeRequest,
    ) -> Result<RangeResponse, EtcdError> {
        let looked_at = keys.looked_at(&request);
        self.read(keys, looked_at, move |keys| keys.range(&request)).await
    }

    /// Runs a read that looks at so many keys. A long read holds up no thread of the network, and a
    /// large answer waits for its turn in the node's memory.
    pub(crate) async fn read<T: Message + 'static>(
        &self,
        keys: EtcdKeys,
        looked_at: usize,
        read: impl Fn(&EtcdKeys) -> Result<T, EtcdError> + Send + Sync + 'static,
    ) -> Result<T, EtcdError> {
        let memory = self.queue.host().store().memory();
        let read = Arc::new(read);
        let aside = |keys: EtcdKeys| {
            let read = read.clone();
            let answer = self.runtime().block(move || read(&keys));
            async { answer.await.unwrap_or(Err(EtcdError::Unreadable)) }
        };
        let (answer, _permit) = match looked_at <= KEYS_AT_ONCE {
            true => (read(&keys), None),
            false => {
                let permit = self.long_reads.acquire().await.ok();
                (aside(keys.clone()).await, permit)
            }
        };
        match answer {
            Ok(answer) => {
                memory.await_turn(answer.encoded_len()).await;
                Ok(answer)
            }
            Err(EtcdError::Deferred { bytes }) => {
                let keys = self.replica().pinned(keys);
                let _turn = memory.await_turn(bytes).await;
                let _thread = self.queue.host().store().read_thread(<_>::default()).await;
                aside(keys).await
            }
            Err(error) => Err(error),
        }
    }
}
