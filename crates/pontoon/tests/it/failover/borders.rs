//! A store that holds raw keys alone, in a cluster that holds transactions too.

use client::{ApiVersion, TxnOptions};
use pontoon::remote::{self, http};
use serde_json::{Value, json};

use crate::failover::PATIENCE;
use crate::failover::cluster::Cluster;
use crate::failover::disasters::{Ran, run, until};

async fn ask(address: &str, method: &str, path: &str, body: Option<&Value>) -> Value {
    let path = format!("/pd/api/v1/{path}");
    let answer = http::request(address, method, &path, body, PATIENCE).await.expect("it serves");
    assert_eq!(answer.status, 200, "{path}: {}", answer.body);
    answer.body
}

#[tokio::test(flavor = "multi_thread")]
async fn a_store_without_transactions_cuts_at_no_raw_key_while_another_store_has_some() {
    let mut cluster = Cluster::start(1);
    cluster.ctl(0, &["set", "max-replicas", "1"]);
    cluster.ctl(0, &["set", "region-schedule-limit", "0"]);
    // Region 2 keeps the keys from `m` on, and goes to the new store.
    cluster.ctl(0, &["split", "2", "m", "--txn"]);
    cluster.join();
    let at = cluster.addresses();
    let status = http::request(&at[1], "GET", "/status", None, PATIENCE).await.expect("it serves");
    let new = status.body["store_id"].to_string();
    let succeeds = |ran: &Ran| ran.code == Some(0);
    until(&at[0], &["ctl", "transfer-region", "2", &new], succeeds);

    let db = remote::connect(&at[0], ApiVersion::V1, 1).await.expect("it runs");
    let mut txn = db.begin(TxnOptions::optimistic()).await.expect("it begins");
    txn.put(b"a", "1").await.expect("it is buffered");
    txn.commit().await.expect("it commits");
    // The middle of the data lies among raw keys that begin alike; the only border comes later.
    for (prefix, count) in [("usertable", 90), ("zzzzzzzzz", 10)] {
        for number in 0..count {
            db.raw().put(format!("{prefix}{number:02}").as_bytes(), "v", 0).await.expect("put");
        }
    }
    let halve = json!({ "name": "split-region", "region_id": 2, "policy": "scan" });
    ask(&at[0], "POST", "operators", Some(&halve)).await;
    let is_cut =
        |out: &str| serde_json::from_str(out).is_ok_and(|it: Value| it["regions"][2].is_object());
    until(&at[0], &["ctl", "--json", "regions"], |ran| is_cut(&ran.out));
    run(&at[0], &["ctl", "mend-borders"]).says(0, &["0 merged"]);

    // A border that was forced is named, and mended although the regions lie apart.
    let first = &ask(&at[0], "GET", "region/key/a", None).await["id"];
    cluster.ctl(0, &["set", "key-type", "raw"]);
    cluster.ctl(0, &["split", &first.to_string(), "beginning-alike"]);
    until(&at[0], &["ctl", "transfer-region", &first.to_string(), &new], succeeds);
    run(&at[0], &["ctl", "health"]).says(0, &[]);
    run(&at[0], &["ctl", "mend-borders"]).says(1, &["key-type is raw"]);
    cluster.ctl(0, &["set", "key-type", "table"]);
    run(&at[0], &["ctl", "health"]).says(1, &["begins at a raw key", "pontoon ctl mend-borders"]);
    run(&at[0], &["ctl", "mend-borders"]).says(0, &["key-type is \"txn\"", "1 merged"]);
    until(&at[0], &["ctl", "health"], succeeds);
}
