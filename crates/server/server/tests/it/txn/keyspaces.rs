//! Clients of both API versions on one store.

use pontoon_server::{ApiVersionName, Node};
use proto::kvrpcpb::{self, Context};

use super::bench::{Client, config, keys, lock, prewrite};

/// A transactional key of the default keyspace.
const KEY: &str = "x\0\0\0k";

/// A client of version 1 that collects old versions finds the locks of keyspaces too, and has to
/// end their transactions before the safe point can move.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_of_version_1_ends_transactions_of_keyspaces() {
    let mut config = config("keyspaces", None);
    config.storage.api_version = ApiVersionName::V2;
    let node = Node::open(config).await.unwrap();
    let region_key = base::codec::encode_bytes(KEY.as_bytes());
    let mut owner = Client::of(&node, &node, &region_key).await;
    owner.context.api_version = 2;
    let mut other = owner.clone();
    other.context = Context { api_version: 0, ..other.context };
    let start = owner.ts().await;
    assert_eq!(owner.prewrite(prewrite(start, &[(KEY, "v")])).await.errors, []);

    let refused = other.prewrite(prewrite(start, &[(KEY, "v")])).await;
    assert!(refused.errors[0].abort.contains("key mode mismatch"), "it begins nothing there");
    let max_version = other.ts().await;
    let scan =
        kvrpcpb::ScanLockRequest { context: other.context(), max_version, ..Default::default() };
    let found = other.kv.kv_scan_lock(scan).await.unwrap().into_inner().locks;
    assert_eq!((found.len(), &found[0].key[..]), (1, KEY.as_bytes()));

    let request = kvrpcpb::TxnHeartBeatRequest {
        context: other.context(),
        primary_lock: KEY.into(),
        start_version: start,
        advise_lock_ttl: 1,
        ..Default::default()
    };
    let alive = other.kv.kv_txn_heart_beat(request).await.unwrap().into_inner();
    assert_eq!(alive.error, None);
    assert!(alive.lock_ttl > 0);
    let request = kvrpcpb::CheckSecondaryLocksRequest {
        context: other.context(),
        keys: keys(&[KEY]),
        start_version: start,
    };
    let secondaries = other.kv.kv_check_secondary_locks(request).await.unwrap().into_inner();
    assert_eq!((secondaries.error, secondaries.locks.len()), (None, 1));
    let request = kvrpcpb::CheckTxnStatusRequest {
        context: other.context(),
        primary_key: KEY.into(),
        lock_ts: start,
        current_ts: u64::MAX,
        ..Default::default()
    };
    let status = other.kv.kv_check_txn_status(request).await.unwrap().into_inner();
    assert_eq!(status.error, None);
    assert_eq!(status.action, i32::from(kvrpcpb::Action::TtlExpireRollback));
    let request = kvrpcpb::BatchRollbackRequest {
        context: other.context(),
        start_version: start,
        keys: keys(&[KEY]),
        ..Default::default()
    };
    let rolled_back = other.kv.kv_batch_rollback(request).await.unwrap().into_inner();
    assert_eq!(rolled_back.error, None);
    let request = kvrpcpb::CleanupRequest {
        context: other.context(),
        key: KEY.into(),
        start_version: start,
        ..Default::default()
    };
    assert_eq!(other.kv.kv_cleanup(request).await.unwrap().into_inner().error, None);

    let start = owner.ts().await;
    assert_eq!(owner.lock(lock(start, start, &[KEY])).await.errors, []);
    other.unlock(&[KEY], start, start).await;
    let request = kvrpcpb::MvccGetByKeyRequest { context: other.context(), key: KEY.into() };
    let stored = other.kv.mvcc_get_by_key(request).await.unwrap().into_inner();
    assert_eq!((stored.error.as_str(), stored.info.unwrap().lock), ("", None));
    node.stop().await;
}
