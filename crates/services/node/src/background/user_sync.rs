//! Keeps the node's copy of the users and roles current.
//!
//! The node asks the placement driver again and again, and the answer waits for an edit. Each
//! question also tells the version that the node has, which an edit waits for.
//!
//! Invariants:
//! 1. A node tells a version only when the table is on its disk and in force. So a node that starts
//!    is closed from its first moment, and knows the secret with which nodes call each other.
//! 2. A node that reaches no placement driver goes by the copy that it has.

use std::sync::Arc;
use std::time::Duration;

use access::Table;
use base::rule::{Rule, keep};
use prost::Message;
use proto::pontoonpb::{AccessTable, FollowRequest};
use runtime::backoff::Backoff;
use runtime::{OnFatal, Task};
use storage::engine::{Cf, Engine, EngineError, WriteBatch};
use storage::keys::ACCESS_TABLE;

use crate::pd::host::FOLLOW_WAIT;
use crate::pd::link::PlacementLink;

/// A question is given up after this time: the leader may be cut off, and replaced.
const PATIENCE: Duration = FOLLOW_WAIT.saturating_mul(2);

/// The pause between two tries while there is no answer, doubled each time ...
const RETRY_FIRST: Duration = Duration::from_millis(50);
/// ... up to this maximum.
const RETRY_MAX: Duration = Duration::from_millis(400);

/// After a start, clients wait at most so long for the node to hear of edits.
const DOUBT_MAX: Duration = Duration::from_secs(3);

/// Told of each table before the table is in force.
pub type OnTable = Arc<dyn Fn(&Table) + Send + Sync>;

/// Puts the stored copy in force, and returns the task that keeps the copy current. An error says
/// why the copy cannot be read. A store that `joins` has no copy yet.
pub fn start(
    link: PlacementLink,
    joins: bool,
    on_table: OnTable,
    on_fatal: OnFatal,
) -> Result<Task, String> {
    let stored = link.host().store().engine().get(Cf::Raft, &ACCESS_TABLE);
    let stored = stored.map_err(|error| error.to_string())?.unwrap_or_default();
    let table = AccessTable::decode(stored).map_err(|error| error.to_string());
    let table = table.and_then(Table::from_message);
    let table = table.map_err(|why| format!("the copy of the users is damaged: {why}"))?;
    link.host().access().set_doubtful(joins || table.is_on());
    let follower = Follower { link, on_table };
    follower.enforce(table);
    Ok(Box::pin(async move {
        let host = follower.link.host();
        let stop_doubting = async {
            host.runtime().timeout(DOUBT_MAX, host.access().settled()).await;
            host.access().set_doubtful(false);
        };
        let follow = async { on_fatal(follower.follow().await) };
        tokio::join!(stop_doubting, follow);
    }))
}

struct Follower {
    link: PlacementLink,
    on_table: OnTable,
}

impl Follower {
    /// Returns only when a table cannot be kept, with the reason.
    async fn follow(&self) -> String {
        let host = self.link.host();
        let fresh = || Backoff::new(RETRY_FIRST, RETRY_MAX, host.store().store_id().0);
        let (mut waits, mut backoff) = (false, fresh());
        loop {
            let request = FollowRequest {
                cluster_id: host.cluster_id().0,
                store_id: host.store().store_id().0,
                version: host.access().version(),
                waits,
            };
            match self.ask(request).await {
                Ok(table) => {
                    if let Some(table) = table
                        && let Err(why) = self.adopt(table).await
                    {
                        return format!("the copy of the users cannot be kept: {why}");
                    }
                    host.access().set_doubtful(false);
                    (waits, backoff) = (true, fresh());
                }
                Err(why) => {
                    tracing::debug!(why, "no news of the users");
                    host.runtime().timeout(backoff.pause(), host.leads().changed()).await;
                }
            }
        }
    }

    async fn ask(&self, request: FollowRequest) -> Result<Option<AccessTable>, String> {
        let host = self.link.host();
        let is_here = *host.leads().borrow();
        let answer = match is_here {
            true => host.answer_follower(request).await.map_err(|error| error.to_string()),
            false => self.link.network().follow_access(request, PATIENCE).await,
        };
        answer.map(|answer| answer.table)
    }

    async fn adopt(&self, message: AccessTable) -> Result<(), String> {
        let (store, row) = (self.link.host().store(), message.encode_to_vec());
        let (table, engine) = (Table::from_message(message)?, store.engine().clone());
        // No outcome: the node stops.
        if let Some(saved) = store.runtime().block(move || save(&*engine, &row)).await {
            saved.map_err(|error| error.to_string())?;
            self.enforce(table);
        }
        Ok(())
    }

    fn enforce(&self, table: Table) {
        let copy = self.link.host().access();
        if table.is_on() != copy.table().is_on() {
            tracing::info!("logins are {}", if table.is_on() { "on" } else { "off" });
        }
        (self.on_table)(&table);
        copy.set(table);
    }
}

fn save(engine: &dyn Engine, row: &[u8]) -> Result<(), EngineError> {
    let mut batch = WriteBatch::new();
    batch.put(Cf::Raft, &ACCESS_TABLE, row);
    engine.write(&batch)?;
    if keep(Rule::SyncCopyOfUsers) { engine.sync() } else { Ok(()) }
}
