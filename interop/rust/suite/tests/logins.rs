//! Users with a role on a prefix, in the cluster of `interop/logins/cluster.sh`, which lists them.

use std::fmt::Debug;
use std::path::Path;
use std::time::{Duration, Instant};

use interop_suite::doomed::Doomed;
use interop_suite::{PATIENCE, commit_pairs, key, locks, now, pairs, plain, until_no_locks};
use server_under_test::certificates;
use tikv_client::{Config, Error, RawClient, TransactionClient};

const KEYS: usize = 40;
const FOREIGN: &[u8] = b"other";

/// Leaves room for a busy machine.
const REFUSED_WITHIN: Duration = Duration::from_secs(2);

fn address() -> String {
    let all = std::env::var("PONTOON_LOGINS").expect("run ./x interop logins-rust");
    all.split(',').next().unwrap().to_owned()
}

fn config(certificate: &str) -> Config {
    let [ca, cert, key] = certificates(certificate).unwrap();
    Config::default().with_security(ca, cert, key)
}

async fn open_as(certificate: &str) -> TransactionClient {
    TransactionClient::new_with_config(vec![address()], config(certificate)).await.unwrap()
}

async fn refused<T: Debug>(what: &str, call: impl Future<Output = Result<T, Error>>) {
    let began = Instant::now();
    let error = call.await.expect_err(what).to_string();
    let took = began.elapsed();
    assert!(error.contains("shop") && took < REFUSED_WITHIN, "{what}, after {took:?}: {error}");
}

#[tokio::test]
async fn raw_calls_end_at_the_prefix() {
    let client = RawClient::new_with_config(vec![address()], config("client")).await.unwrap();
    client.batch_put(pairs(0..KEYS)).await.unwrap();
    assert_eq!(client.get(key(7)).await.unwrap().unwrap(), b"value-7");
    assert_eq!(client.batch_get((0..KEYS).map(key)).await.unwrap().len(), KEYS);
    assert_eq!(plain(client.scan(key(0)..key(KEYS), 40).await.unwrap()), pairs(0..KEYS));
    assert_eq!(plain(client.scan(key(0).., 40).await.unwrap()), pairs(0..KEYS));
    // Below its limit in the last region, this client scans again from the first key of all.
    refused("scan that wraps around", client.scan(key(0)..key(KEYS), 100)).await;

    refused("put", client.put(FOREIGN.to_vec(), "refused")).await;
    refused("get", client.get(FOREIGN.to_vec())).await;
    refused("batch get", client.batch_get([key(0), FOREIGN.to_vec()])).await;
    refused("scan", client.scan(key(0)..FOREIGN.to_vec(), 100)).await;
}

#[tokio::test]
async fn transactions_on_foreign_keys_are_refused() {
    let client = open_as("client").await;
    let mut snapshot = now(&client).await;
    refused("get", snapshot.get(FOREIGN.to_vec())).await;
    let keys = [key(KEYS), FOREIGN.to_vec()];
    refused("batch get", async { snapshot.batch_get(keys).await.map(Iterator::count) }).await;
    let range = key(KEYS)..FOREIGN.to_vec();
    refused("scan", async { snapshot.scan(range, 100).await.map(Iterator::count) }).await;
    let mut txn = client.begin_optimistic().await.unwrap();
    txn.put(FOREIGN.to_vec(), "refused").await.unwrap();
    refused("commit", txn.commit()).await;
}

/// The values from key 30 on. The client gives up before a lock expires, so the scan is retried.
async fn last_values(client: &TransactionClient) -> Vec<Vec<u8>> {
    let began = Instant::now();
    loop {
        match now(client).await.scan(key(30)..b"key-0000004".to_vec(), 100).await {
            Ok(found) => return found.map(|pair| pair.1).collect(),
            Err(Error::ResolveLockError(_)) if began.elapsed() < PATIENCE => {}
            Err(error) => panic!("{error:?}"),
        }
    }
}

#[tokio::test]
async fn users_end_the_locks_of_a_dead_writer() {
    let (root, program) = (open_as("root").await, Path::new(env!("CARGO_BIN_EXE_doomed")));
    for certificate in ["client", "reader"] {
        for (step, answer) in [("prewritten", b"old"), ("committed", b"new")] {
            commit_pairs(&root, (0..KEYS).map(|i| (key(i), b"old".to_vec())).collect()).await;
            until_no_locks(&root).await;
            let arguments = [&address(), "1", step, "optimistic", &KEYS.to_string()];
            let mut victim = Doomed::start(program, &arguments);
            assert_eq!(victim.line().unwrap(), step);
            victim.kill();
            assert!(locks(&root).await.len() >= KEYS - 1);
            let found = last_values(&open_as(certificate).await).await;
            assert_eq!(found, [answer; 10], "{certificate} after {step}");
        }
    }
}
