//! Nodes are lost for ever: the surviving replicas serve again, and so do keys without a replica.

use std::time::Instant;

use client::ApiVersion;
use pontoon::remote::{self, http};
use serde_json::{Value, json};

use crate::failover::away::replica_has;
use crate::failover::cluster::{Cluster, PATIENCE};
use crate::failover::disasters::{run, until};
use crate::failover::probe;

const KEYS: u64 = 50;

/// The revision of a put, once the node takes one.
async fn put_in_etcd(address: &str) -> i64 {
    let (put, began) = (json!({ "key": "YQ==" }), Instant::now());
    loop {
        let answer = http::request(address, "POST", "/v3/kv/put", Some(&put), PATIENCE).await;
        let body = answer.expect("the node runs").body;
        if let Some(revision) = body["header"]["revision"].as_str() {
            return revision.parse().expect("a number");
        }
        assert!(began.elapsed() < PATIENCE, "{body}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_data_of_the_last_of_three_nodes_serve_again() {
    let mut cluster = Cluster::start(3);
    let placed = cluster.wait_until_whole().await;
    let addresses = cluster.addresses();
    let db = remote::connect(&addresses[0], ApiVersion::V1, 1).await.expect("it runs");
    for number in 0..KEYS {
        let key = probe::key(0, number);
        let written = db.raw().put(key.as_bytes(), key.clone(), 0).await;
        written.expect("there are three nodes");
    }
    let mut region = placed.region.clone();
    let mut client = None;
    let last = probe::key(0, KEYS - 1);
    let mut tries = tokio::time::interval(std::time::Duration::from_millis(5));
    while !replica_has(&mut client, &addresses[2], &mut region, placed.stores[2], &last).await {
        tries.tick().await;
    }
    drop(db);
    cluster.kill(2);
    let seen = put_in_etcd(&addresses[0]).await;
    for node in [0, 1] {
        cluster.kill(node);
    }
    cluster.begin_again(2, &addresses[0]);

    let lost = [placed.stores[0].to_string(), placed.stores[1].to_string()];
    let survivor = placed.stores[2].to_string();
    let refused = |stores: &[&str], cause| {
        let command = [&["ctl", "recover"], stores].concat();
        until(&addresses[2], &command, |ran| ran.err.contains(cause)).says(1, &[]);
    };
    refused(&[&lost[0]], "does not answer either");
    refused(&[&lost[0], "4444"], "has no store 4444");
    refused(&[&lost[0], &survivor], "is not lost: it answers");
    let plan = cluster.ctl(2, &["recover", &lost[0], &lost[1]]);
    assert!(plan.contains("1 of 3 voting replicas left"), "{plan}");
    assert!(plan.contains("nothing was changed"), "{plan}");
    let done = cluster.ctl(2, &["recover", &lost[0], &lost[1], "--yes"]);
    assert!(done.contains("serve again"), "{done}");
    let again = cluster.ctl(2, &["recover", &lost[0], &lost[1], "--yes"]);
    assert!(again.contains("nothing to do"), "{again}");

    let db = remote::connect(&addresses[2], ApiVersion::V1, 1).await.expect("it runs");
    crate::failover::check(&db.raw(), 0, KEYS).await;
    db.raw().put(b"later", "v", 0).await.expect("it takes writes");
    assert!(put_in_etcd(&addresses[2]).await > seen, "the revision of a lost write comes again");
}

/// One replica a region is the smallest cluster in which a store has all replicas of some keys.
#[tokio::test(flavor = "multi_thread")]
async fn keys_without_a_replica_become_an_empty_region_and_all_tools_work_again() {
    let mut cluster = Cluster::start(1);
    cluster.ctl(0, &["set", "max-replicas", "1"]);
    cluster.ctl(0, &["set", "region-schedule-limit", "0"]);
    cluster.ctl(0, &["split", "2", "m"]);
    cluster.join();
    let at = cluster.addresses().remove(0);
    let json = |what| -> Value {
        serde_json::from_str(&cluster.ctl(0, &["--json", what])).expect("it prints JSON")
    };
    let store = json("stores")["stores"][1]["store"]["id"].to_string();
    let region = json("regions")["regions"][1]["id"].to_string();
    cluster.ctl(0, &["transfer-region", &region, &store]);
    // The replica that was removed may hear of that later, and a recovery would find it.
    let (path, began) = (format!("/region/{region}"), Instant::now());
    while http::request(&at, "GET", &path, None, PATIENCE).await.expect("it runs").status != 404 {
        assert!(began.elapsed() < PATIENCE, "the removed replica stays");
    }
    run(&at, &["shell", "-e", "put a kept", "-e", "put x saved"]).says(0, &[]);
    run(&at, &["shell", "-e", "begin", "-e", "put m border", "-e", "commit"]).says(0, &[]);
    let folder = tempfile::tempdir().expect("a folder can be made");
    let place = |name| folder.path().join(name).to_str().expect("text").to_owned();
    cluster.ctl(0, &["backup", "--to", &place("before")]);

    cluster.kill(1);
    let remedy = format!("pontoon ctl recover {store}");
    run(&at, &["ctl", "regions"]).says(0, &["no majority: missing on", &remedy]);
    run(&at, &["ctl", "why", &region]).says(0, &["it has no majority", &remedy]);
    let plan = until(&at, &["ctl", "recover", &store], |ran| ran.code == Some(0));
    plan.says(0, &["they become an empty region", "nothing was changed"]);
    run(&at, &["ctl", "recover", &store, "--yes"]).says(0, &["serve again"]);

    cluster.ctl(0, &["backup", "--to", &place("after")]);
    until(&at, &["ctl", "stores"], |ran| ran.err.is_empty() && !ran.out.contains("Offline"));
    let border = plan.out.split("--from-key '").nth(1).and_then(|rest| rest.split('\'').next());
    let border = border.expect("the plan names the flags");
    cluster.ctl(0, &["restore", "--data-only", "--from", &place("before"), "--from-key", border]);
    run(&at, &["shell", "-e", "begin", "-e", "get m", "-e", "commit"]).says(0, &["border"]);
    cluster.kill(0);
    cluster.start_again(0);
    run(&at, &["shell", "-e", "put y new", "-e", "scan a z"]).says(0, &["kept", "saved", "new"]);
}
