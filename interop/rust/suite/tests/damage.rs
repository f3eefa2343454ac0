//! Every read call, against the damaged files that `interop/damage.sh` makes.

use std::process::Command;

use interop_suite::{now, open, open_txn, start};
use tikv_client::{RawClient, Result, TransactionClient};

#[track_caller]
fn fails<T>(result: Result<T>) {
    let error = format!("{:?}", result.err().expect("the read fails"));
    assert!(error.contains("Corruption"), "{error}");
}

/// For a scan of keys, which may do without the damaged value.
#[track_caller]
fn fails_or_is_complete(keys: Result<impl IntoIterator>) {
    match keys {
        Ok(keys) => assert_eq!(keys.into_iter().count(), 100),
        failed => fails(failed),
    }
}

fn keys_of(prefix: &str) -> Vec<String> {
    (0..100).map(|number| format!("{prefix}{number:02}")).collect()
}

async fn read_raw(client: &RawClient, prefix: &str) {
    let keys = keys_of(prefix);
    let range = || prefix.to_owned()..format!("{prefix}z");
    fails(client.get(keys[50].clone()).await);
    fails(client.batch_get(keys.clone()).await);
    fails(client.get_key_ttl_secs(keys[50].clone()).await);
    let atomic = client.with_atomic_for_cas();
    fails(atomic.compare_and_swap(keys[50].clone(), None::<Vec<u8>>, b"new".to_vec()).await);
    fails(client.scan(range(), 100).await);
    fails(client.scan_reverse(range(), 100).await);
    fails(client.batch_scan([range()], 100).await);
    fails_or_is_complete(client.scan_keys(range(), 100).await);
    fails_or_is_complete(client.scan_keys_reverse(range(), 100).await);
    fails_or_is_complete(client.batch_scan_keys([range()], 100).await);
    assert_eq!(client.get(keys[10].clone()).await.unwrap(), Some(vec![b'v'; 200]));
}

async fn read_txn(client: &TransactionClient, prefix: &str) {
    let keys = keys_of(prefix);
    let range = || prefix.to_owned()..format!("{prefix}z");
    let mut snapshot = now(client).await;
    fails(snapshot.get(keys[50].clone()).await);
    fails(snapshot.batch_get(keys.clone()).await);
    fails(snapshot.scan(range(), 100).await);
    fails(snapshot.scan_reverse(range(), 100).await);
    fails_or_is_complete(snapshot.scan_keys(range(), 100).await);
    fails_or_is_complete(snapshot.scan_keys_reverse(range(), 100).await);
    assert_eq!(now(client).await.get(keys[10].clone()).await.unwrap(), Some(vec![b'v'; 200]));
    let mut txn = client.begin_pessimistic().await.unwrap();
    fails(txn.get_for_update(keys[50].clone()).await);
    fails(txn.batch_get_for_update(keys).await);
    txn.rollback().await.unwrap();
}

#[tokio::test]
async fn reads_of_damaged_files_fail() {
    // The damaged copy must be the only one.
    if std::env::var_os("PONTOON_NODES").is_some() {
        return;
    }
    let mut server = start("2");
    server.kill().unwrap();
    let mut script = Command::new("../../damage.sh");
    script.arg(server.data_dir()).args([server.address(), "2"]);
    assert!(script.status().unwrap().success());
    server.start_again().unwrap();
    let (raw, txn) = (open(&server, "2").await, open_txn(&server, "2").await);
    for file in ["sst-", "blob-"] {
        read_raw(&raw, &format!("raw-{file}")).await;
        read_txn(&txn, &format!("txn-{file}")).await;
    }
}
