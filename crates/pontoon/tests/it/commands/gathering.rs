//! Three processes with one command line: `--bootstrap-expect`, seen through their status ports.

use std::fs::{self, File};
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use serde_json::Value;
use tempfile::TempDir;

use crate::commands::node::PONTOON;
use crate::commands::pontoon;

const PATIENCE: Duration = Duration::from_secs(120);

/// Node 0 has the first address, and so founds. Dropping the nodes kills them.
struct Nodes {
    folder: TempDir,
    /// Those of the nodes, and then those of their status ports.
    addresses: Vec<String>,
    running: [Option<Child>; 3],
}

async fn until(what: &str, mut holds: impl FnMut() -> bool) {
    let began = Instant::now();
    let mut looks = tokio::time::interval(Duration::from_millis(50));
    while !holds() {
        assert!(began.elapsed() < PATIENCE, "did not come: {what}");
        looks.tick().await;
    }
}

/// The status and the body of an answer; status 0 if there is none.
fn ask(address: &str, line: &str) -> (u16, String) {
    let mut answer = String::new();
    let _ = TcpStream::connect(address).and_then(|mut stream| {
        write!(stream, "{line} HTTP/1.0\r\n\r\n")?;
        stream.read_to_string(&mut answer)
    });
    let status = answer.split(' ').nth(1).and_then(|status| status.parse().ok());
    (status.unwrap_or(0), answer.split_once("\r\n\r\n").unwrap_or_default().1.to_owned())
}

impl Nodes {
    fn new() -> Self {
        let ports = [(); 6].map(|()| TcpListener::bind("127.0.0.1:0").expect("a port is free"));
        let address = |port: &TcpListener| port.local_addr().expect("it is bound").to_string();
        let mut addresses: Vec<_> = ports.iter().map(address).collect();
        addresses.sort();
        let folder = tempfile::tempdir().expect("a folder can be made");
        Self { folder, addresses, running: [None, None, None] }
    }

    fn start(&mut self, node: usize) {
        self.start_among(node, 3);
    }

    /// Starts a node whose list has the first `named` nodes.
    fn start_among(&mut self, node: usize, named: usize) {
        let log = File::create(self.folder.path().join(format!("{node}.log")));
        let mut command = Command::new(PONTOON);
        command.args(["start", "--join", &self.addresses[..named].join(",")]);
        command.args(["--bootstrap-expect", &named.to_string()]);
        command.env("PONTOON_LISTEN", &self.addresses[node]);
        command.env("PONTOON_STATUS_LISTEN", &self.addresses[3 + node]);
        command.env("PONTOON_DATA_DIR", self.folder.path().join(node.to_string()));
        command.env("PONTOON_REPLICATION_LOCATION_LABELS", "zone");
        command.stdout(Stdio::null()).stderr(log.expect("a file can be made"));
        self.running[node] = Some(command.spawn().expect("it was built for this test"));
    }

    /// Starts a cluster of one node on the ports of `node`, under another name.
    fn start_stranger(&mut self, node: usize) {
        let log = File::create(self.folder.path().join(format!("{node}.log")));
        let mut command = Command::new(PONTOON);
        command.args(["start", "--listen", &self.addresses[node]]);
        command.args(["--advertise", &self.addresses[node].replace("127.0.0.1", "localhost")]);
        command.env("PONTOON_STATUS_LISTEN", &self.addresses[3 + node]);
        command.env("PONTOON_DATA_DIR", self.folder.path().join("stranger"));
        command.stdout(Stdio::null()).stderr(log.expect("a file can be made"));
        self.running[node] = Some(command.spawn().expect("it was built for this test"));
    }

    fn kill(&mut self, node: usize) {
        if let Some(mut child) = self.running[node].take() {
            // It may have ended by itself.
            let _ = child.kill();
            child.wait().expect("it is our child");
        }
    }

    fn wipe(&mut self, node: usize) {
        self.kill(node);
        fs::remove_dir_all(self.folder.path().join(node.to_string())).expect("nobody uses it");
    }

    fn probe(&self, node: usize, line: &str) -> (u16, String) {
        ask(&self.addresses[3 + node], line)
    }

    fn has_logged(&self, node: usize, words: &str) -> bool {
        let log = fs::read_to_string(self.folder.path().join(format!("{node}.log")));
        log.expect("the log is text").contains(words)
    }

    /// The cluster and the store of a node, once the node is ready.
    async fn identity(&self, node: usize) -> (Value, Value) {
        until("a ready node", || self.probe(node, "GET /ready").0 == 200).await;
        let status: Value = serde_json::from_str(&self.probe(node, "GET /status").1).expect("JSON");
        (status["cluster_id"].clone(), status["store_id"].clone())
    }

    /// The output of a tool that succeeds.
    fn tool(&self, node: usize, words: &[&str]) -> Option<String> {
        let output = pontoon(&[words, &["--addr", &self.addresses[node]]].concat());
        output.status.success().then(|| String::from_utf8_lossy(&output.stdout).into_owned())
    }

    async fn until_whole(&self) {
        let health = || self.tool(1, &["ctl", "health"]).unwrap_or_default();
        until("three healthy stores", || health().contains("3 of 3 stores")).await;
    }
}

impl Drop for Nodes {
    fn drop(&mut self) {
        (0..3).for_each(|node| self.kill(node));
    }
}

#[tokio::test]
async fn nodes_found_once_and_a_wiped_founder_rejoins() {
    let mut nodes = Nodes::new();
    nodes.start(2);
    nodes.start(0);
    until("a reason", || nodes.has_logged(0, &format!("{}: ", nodes.addresses[1]))).await;
    assert_eq!([nodes.probe(0, "GET /live").0, nodes.probe(0, "GET /ready").0], [200, 503]);
    for (at, said) in [(0, "this node is empty, and waits"), (3, "the status port has")] {
        for tool in [&["shell", "-e", "get a"][..], &["ctl", "health"]] {
            let output = pontoon(&[tool, &["--addr", &nodes.addresses[at]]].concat());
            assert!(String::from_utf8_lossy(&output.stderr).contains(said), "{output:?}");
        }
    }
    // A kill during the wait leaves an engine without an identity.
    nodes.kill(0);
    nodes.start(0);
    nodes.start(1);
    let (cluster, founder) = nodes.identity(0).await;
    assert_eq!(founder, 1);
    assert_eq!(
        [nodes.identity(1).await.0, nodes.identity(2).await.0],
        [cluster.clone(), cluster.clone()]
    );
    nodes.until_whole().await;
    assert!(nodes.tool(0, &["shell", "-e", "put secret 1"]).is_some());
    let (_, settings) = ask(&nodes.addresses[0], "GET /pd/api/v1/config/replicate");
    assert!(settings.contains("zone"), "the founder's settings count: {settings}");

    let (status, metrics) = nodes.probe(0, "GET /metrics");
    assert!(status == 200 && metrics.contains("pontoon_") && !metrics.contains("secret"));
    for line in ["GET /", "GET /config", "GET /region/2", "GET /pd/api/v1/regions"] {
        assert_eq!(nodes.probe(0, line).0, 404, "{line}");
    }
    let connect = |_| TcpStream::connect(&nodes.addresses[3]).expect("the port is open");
    let idle: Vec<_> = (0..100).map(connect).collect();
    assert_eq!(nodes.probe(0, "GET /live").0, 200, "beside {} idle connections", idle.len());

    // The nodes with data are down, so the empty founder hears of no cluster.
    (1..3).for_each(|node| nodes.kill(node));
    nodes.wipe(0);
    nodes.start(0);
    until("a wait", || nodes.has_logged(0, "waiting to found or join")).await;
    (1..3).for_each(|node| nodes.start(node));
    let (rejoined, store) = nodes.identity(0).await;
    assert!(rejoined == cluster && store != founder, "store {store} of cluster {rejoined}");
    assert!(nodes.has_logged(0, "joining the cluster of"));
    nodes.until_whole().await;
    assert_eq!(nodes.tool(0, &["shell", "-e", "get secret"]).as_deref(), Some("\"1\"\n"));

    (0..2).for_each(|node| nodes.wipe(node));
    nodes.start(0);
    until("the remedy", || nodes.has_logged(0, "bring a disk back")).await;
    assert!(ask(&nodes.addresses[0], "GET /").1.contains("this node is empty"));
}

#[tokio::test]
async fn different_lists_found_nothing_and_a_killed_founder_goes_on() {
    let mut nodes = Nodes::new();
    nodes.start(1);
    nodes.start(2);
    until("an empty node", || ask(&nodes.addresses[1], "GET /status").0 == 503).await;
    nodes.start_among(0, 2);
    until("the other list", || nodes.has_logged(0, "all nodes need the same list")).await;
    nodes.kill(0);
    nodes.start(0);
    until("a founding", || nodes.has_logged(0, "this node founds the cluster")).await;
    nodes.kill(0);
    nodes.start(0);
    let (cluster, _) = nodes.identity(0).await;
    assert_eq!([nodes.identity(1).await.0, nodes.identity(2).await.0], [cluster.clone(), cluster]);
}

#[tokio::test]
async fn a_store_with_the_only_replica_is_not_given_up_for_an_empty_folder() {
    let mut nodes = Nodes::new();
    (0..3).for_each(|node| nodes.start(node));
    nodes.until_whole().await;
    let identity = nodes.identity(2).await;
    let store = identity.1.to_string();
    for words in [&["ctl", "pause", "replica", "600"][..], &["ctl", "pause", "rule", "600"]] {
        assert!(nodes.tool(0, words).is_some(), "{words:?}");
    }
    assert!(nodes.tool(0, &["ctl", "transfer-region", "2", &store]).is_some());
    assert!(nodes.tool(0, &["shell", "-e", "put only here"]).is_some());

    // As if the volume were not mounted.
    nodes.kill(2);
    let (usual, aside) = (nodes.folder.path().join("2"), nodes.folder.path().join("aside"));
    fs::rename(&usual, &aside).expect("nobody uses it");
    nodes.start(2);
    until("the objection", || nodes.has_logged(2, "may need its disk")).await;
    nodes.wipe(2);
    fs::rename(&aside, &usual).expect("the place is free");
    nodes.start(2);
    assert_eq!(nodes.identity(2).await, identity);
    assert_eq!(nodes.tool(0, &["shell", "-e", "get only"]).as_deref(), Some("\"here\"\n"));
}

#[tokio::test]
async fn an_outdated_name_neither_joins_two_clusters_nor_stops_one() {
    let mut nodes = Nodes::new();
    nodes.start_stranger(2);
    let (foreign, _) = nodes.identity(2).await;
    (0..2).for_each(|node| nodes.start(node));
    for node in 0..2 {
        until("the doubt", || nodes.has_logged(node, "the name may be outdated")).await;
    }
    nodes.kill(2);
    nodes.start(2);
    nodes.until_whole().await;
    assert_ne!(nodes.identity(0).await.0, foreign);

    nodes.kill(2);
    nodes.start_stranger(2);
    until("the warning", || nodes.has_logged(2, "has no store on record at localhost")).await;
    nodes.kill(2);
    nodes.start_stranger(2);
    assert_eq!(nodes.identity(2).await.0, foreign, "nothing keeps it from starting");
}
