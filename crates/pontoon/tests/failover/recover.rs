//! Two of three nodes are lost for ever: what the third has serves again.

use client::ApiVersion;
use pontoon::remote;

use crate::away::replica_has;
use crate::cluster::Cluster;
use crate::probe;

const KEYS: u64 = 50;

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
    for node in [0, 1] {
        cluster.kill(node);
    }

    let lost = [placed.stores[0].to_string(), placed.stores[1].to_string()];
    let plan = cluster.ctl(2, &["recover", &lost[0], &lost[1]]);
    assert!(plan.contains("1 of 3 voting copies left"), "{plan}");
    assert!(plan.contains("nothing was changed"), "{plan}");
    let done = cluster.ctl(2, &["recover", &lost[0], &lost[1], "--yes"]);
    assert!(done.contains("serve again"), "{done}");
    let again = cluster.ctl(2, &["recover", &lost[0], &lost[1], "--yes"]);
    assert!(again.contains("nothing to do"), "{again}");

    let db = remote::connect(&addresses[2], ApiVersion::V1, 1).await.expect("it runs");
    crate::check(&db.raw(), 0, KEYS).await;
    db.raw().put(b"later", "v", 0).await.expect("it takes writes");
}
