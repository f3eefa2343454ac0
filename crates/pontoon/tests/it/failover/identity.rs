//! The first node loses its disk, and starts with its usual command line.

use std::path::Path;
use std::process::{Command, Stdio};

use pontoon::remote::http;

use crate::failover::PATIENCE;
use crate::failover::cluster::{Cluster, PONTOON};
use crate::failover::disasters::{run, until, until_healthy};

/// Starts a node without `--join`, and returns its errors once the node has ended by itself.
async fn start_until_it_ends(address: &str, folder: &Path) -> String {
    let mut command = Command::new(PONTOON);
    command.args(["start", "--log-level", "error", "--listen", address, "--data-dir"]).arg(folder);
    let mut node = command.stdout(Stdio::null()).stderr(Stdio::piped()).spawn().expect("built");
    let began = std::time::Instant::now();
    let mut looks = tokio::time::interval(std::time::Duration::from_millis(20));
    while node.try_wait().expect("it is our child").is_none() {
        if began.elapsed() > PATIENCE {
            node.kill().expect("it runs");
        }
        looks.tick().await;
    }
    let output = node.wait_with_output().expect("it is our child");
    let errors = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(1), "the node must stop by itself: {errors}");
    errors.into_owned()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_founded_a_second_cluster_stops_and_both_sides_name_the_way_back() {
    let mut cluster = Cluster::start(3);
    cluster.wait_until_whole().await;
    let at = cluster.addresses();
    cluster.kill(0);
    until(&at[1], &["ctl", "health"], |ran| ran.out.starts_with("degraded"));

    let empty = tempfile::tempdir().expect("a folder can be made");
    for start in ["first", "second"] {
        let line = start_until_it_ends(&at[0], empty.path()).await;
        for step in ["another cluster", "remove-store 1 --destroyed", "--join 127.0.0.1:"] {
            assert!(line.contains(step), "{start} start: {line}");
        }
    }
    run(&at[1], &["ctl", "why", "1"]).says(0, &["another cluster", "remove-store 1 --destroyed"]);

    run(&at[1], &["ctl", "remove-store", "1", "--destroyed"]).says(0, &[]);
    cluster.wipe(0, &at[1]);
    until_healthy(&at[0]).says(0, &["3 of 3 stores"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_joins_by_the_second_cluster_starts_and_stops_that_cluster() {
    let mut cluster = Cluster::start(3);
    cluster.wait_until_whole().await;
    let at = cluster.addresses();
    for node in 0..3 {
        cluster.kill(node);
    }
    let empty = tempfile::tempdir().expect("a folder can be made");
    let (address, folder) = (at[0].clone(), empty.path().to_owned());
    let young = tokio::spawn(async move { start_until_it_ends(&address, &folder).await });
    until_healthy(&at[0]);
    cluster.begin_again(1, &at[0]);
    let errors = young.await.expect("the node stops by itself");
    assert!(errors.contains("remove-store 1 --destroyed"), "{errors}");
    run(&at[1], &["ctl", "--timeout", "20", "health"]).says(1, &["1 of 3 members answer"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn no_answer_of_a_new_store_counts_for_the_store_that_had_its_address() {
    let mut cluster = Cluster::start(3);
    let placed = cluster.wait_until_whole().await;
    let (at, lost) = (cluster.addresses(), placed.stores[2].to_string());
    cluster.ctl(0, &["transfer-leader", "system", "1"]);
    cluster.ctl(0, &["pause", "replica", "600"]);
    cluster.kill(2);
    until(&at[0], &["ctl", "remove-store", &lost, "--destroyed"], |ran| ran.code == Some(0));
    cluster.wipe(2, &at[0]);
    let status = http::request(&at[2], "GET", "/status", None, PATIENCE).await.expect("it serves");
    let new = status.body["store_id"].to_string();
    cluster.ctl(0, &["add-peer", "2", &new]);

    let mistaken = format!("store {new} answers in place of {lost}");
    run(&at[0], &["ctl", "check", "2"]).says(1, &[&mistaken]);
    run(&at[0], &["ctl", "--json", "region", "2"]).says(0, &["missing at"]);
    let set = ["ctl", "set", "--store", &lost, "log.level", "warn"];
    run(&at[0], &set).says(1, &[]);
    let path = format!("/region/2?store={lost}");
    let page = http::request(&at[0], "GET", &path, None, PATIENCE).await.expect("it serves");
    assert_ne!(page.status, 200, "{}", page.body);
}

#[test]
fn tools_refuse_addresses_of_different_clusters() {
    let clusters = [Cluster::start(1), Cluster::start(1)];
    let both = clusters.each_ref().map(|cluster| cluster.addresses().remove(0));
    let place = tempfile::tempdir().expect("a folder can be made");
    let place = place.path().to_str().expect("text");
    for line in [
        &["shell", "-e", "put k v"][..],
        &["ctl", "stores"],
        &["ctl", "health"],
        &["ctl", "backup", "--to", place],
    ] {
        run(&both.join(","), line).says(1, &["different clusters", &both[0], &both[1]]);
    }
    let bench =
        Command::new(PONTOON).args(["bench", "raw", "load", "--addr", &both.join(",")]).output();
    let errors = bench.expect("it was built for this test").stderr;
    assert!(String::from_utf8_lossy(&errors).contains("different clusters"), "{errors:?}");
    run(&format!("{0},{0}", both[0]), &["ctl", "stores"]).says(0, &[]);
}
