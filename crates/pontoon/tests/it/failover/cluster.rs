//! Three nodes, each a process of its own, that are killed and come back.

use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use base::RegionId;
use pontoon::remote::http;
use proto::pdpb::pd_client::PdClient;
use proto::{metapb, pdpb};
use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;
use tonic::transport::Channel;

/// Time limit for any cluster operation, long enough for a busy machine.
pub(crate) const PATIENCE: Duration = Duration::from_secs(120);

/// The program under test.
pub(crate) const PONTOON: &str = env!("CARGO_BIN_EXE_pontoon");

static STARTS: AtomicUsize = AtomicUsize::new(0);

struct Process {
    program: PathBuf,
    child: Child,
    address: String,
    folder: TempDir,
}

impl Process {
    /// Starts a node on a new folder and a free port.
    fn new(program: &Path, join: Option<&str>) -> Self {
        let folder = tempfile::tempdir().expect("a folder can be made");
        let (child, address) = Self::launch(program, folder.path(), "127.0.0.1:0", join);
        Self { program: program.to_owned(), child, address, folder }
    }

    /// Starts a node on what is in `folder`, and waits until it says that it serves.
    fn launch(program: &Path, folder: &Path, listen: &str, join: Option<&str>) -> (Child, String) {
        let mut command = Command::new(program);
        let level = std::env::var("NODE_LOG").unwrap_or("error".to_owned());
        command.args(["start", "--log-level", &level, "--listen", listen, "--data-dir"]);
        command.arg(folder.join("data")).stdin(Stdio::null()).stdout(Stdio::piped());
        if program == Path::new(PONTOON) {
            // One, two and four shards in turn.
            command.args(["--cores", ["2", "4", "8"][STARTS.fetch_add(1, Ordering::Relaxed) % 3]]);
        }
        if let Some(join) = join {
            command.args(["--join", join]);
        }
        let mut child = command.spawn().unwrap_or_else(|error| panic!("{program:?}: {error}"));
        let stdout = child.stdout.take().expect("it is a pipe");
        let mut line = String::new();
        BufReader::new(stdout).read_line(&mut line).expect("the pipe can be read");
        let address = line.strip_prefix("ready listen=").and_then(|rest| rest.split(' ').next());
        let address = address.unwrap_or_else(|| panic!("the node did not start: {line:?}"));
        (child, address.to_owned())
    }
}

/// Where everything is just now.
pub(crate) struct Placed {
    /// The first region.
    pub region: metapb::Region,
    /// Which node is which store.
    pub stores: Vec<u64>,
    /// Which node leads it.
    pub leads_region: usize,
    /// Which node leads the placement driver.
    pub leads_placement: usize,
}

/// Nodes of one cluster. Dropping it kills them.
pub(crate) struct Cluster {
    nodes: Vec<Process>,
}

impl Cluster {
    pub(crate) fn start(count: usize) -> Self {
        Self::start_program(Path::new(PONTOON), count)
    }

    /// Starts `count` nodes of `program`.
    pub(crate) fn start_program(program: &Path, count: usize) -> Self {
        let mut cluster = Self { nodes: vec![Process::new(program, None)] };
        (1..count).for_each(|_| cluster.join());
        cluster
    }

    pub(crate) fn addresses(&self) -> Vec<String> {
        self.nodes.iter().map(|node| node.address.clone()).collect()
    }

    /// SIGKILL. Returns when it was sent, once the process is gone.
    pub(crate) fn kill(&mut self, node: usize) -> Instant {
        let began = Instant::now();
        self.nodes[node].child.kill().expect("it runs");
        self.nodes[node].child.wait().expect("it is our child");
        began
    }

    /// SIGTERM, as an operator stops a node. Returns once the process is gone.
    pub(crate) fn stop(&mut self, node: usize) {
        let child = &mut self.nodes[node].child;
        kill_process(Pid::from_child(child), Signal::TERM).expect("it runs");
        child.wait().expect("it is our child");
    }

    /// SIGSTOP: the node keeps its connections, and answers nothing.
    pub(crate) fn freeze(&self, node: usize) {
        kill_process(Pid::from_child(&self.nodes[node].child), Signal::STOP).expect("it runs");
    }

    /// Another node joins, with the program of the first node.
    pub(crate) fn join(&mut self) {
        let first = &self.nodes[0];
        let node = Process::new(&first.program, Some(&first.address));
        self.nodes.push(node);
    }

    /// Stops a node and starts `program` on its folder and address.
    pub(crate) fn replace_program(&mut self, node: usize, program: &Path) {
        self.stop(node);
        self.nodes[node].program = program.to_owned();
        self.start_again(node);
    }

    /// Runs `pontoon ctl` against a node and returns the standard output.
    pub(crate) fn ctl(&self, node: usize, args: &[&str]) -> String {
        let mut command = Command::new(PONTOON);
        command.args(["ctl", "--addr", &self.nodes[node].address, "--timeout", "100"]).args(args);
        let output = command.output().expect("it was built for this test");
        let errors = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "ctl {args:?}: {errors}");
        String::from_utf8(output.stdout).expect("it prints text")
    }

    /// Restarts the node with `--join`, and does not wait for it: there may be no majority.
    pub(crate) fn begin_again(&mut self, node: usize, join: &str) {
        let Process { program, child, address, folder } = &mut self.nodes[node];
        let mut command = Command::new(program);
        command.args(["start", "--log-level", "error", "--listen", address, "--join", join]);
        command.arg("--data-dir").arg(folder.path().join("data")).stdout(Stdio::null());
        *child = command.spawn().expect("it has run before");
    }

    /// Restarts the node at its old address, with its old data.
    pub(crate) fn start_again(&mut self, node: usize) {
        let Process { program, child, address, folder } = &mut self.nodes[node];
        (*child, _) = Process::launch(program, folder.path(), address, None);
    }

    /// The node comes back at its address, with an empty disk, and joins anew.
    pub(crate) fn wipe(&mut self, node: usize, join: &str) {
        let Process { program, child, address, folder } = &mut self.nodes[node];
        std::fs::remove_dir_all(folder.path().join("data")).expect("nobody uses it");
        (*child, _) = Process::launch(program, folder.path(), address, Some(join));
    }

    /// Until everybody who should be there is, and nobody lags.
    pub(crate) async fn wait_until_whole(&self) -> Placed {
        let began = Instant::now();
        let mut tries = tokio::time::interval(Duration::from_millis(20));
        loop {
            if let Some(placed) = self.look().await
                && self.all_vote_on_placement().await
            {
                return placed;
            }
            assert!(began.elapsed() < PATIENCE, "the cluster is not whole again");
            tries.tick().await;
        }
    }

    /// Whether every node knows all nodes as voters of the system region. Members of the placement
    /// driver are listed as soon as they are learners.
    async fn all_vote_on_placement(&self) -> bool {
        let path = format!("/region/{}", RegionId::SYSTEM.0);
        for node in &self.nodes {
            let answer = http::request(&node.address, "GET", &path, None, PATIENCE).await;
            let page = answer.map(|answer| answer.body).unwrap_or_default();
            let peers = page["peers"].as_array().into_iter().flatten();
            if peers.filter(|peer| peer["role"] == "Voter").count() != self.nodes.len() {
                return false;
            }
        }
        true
    }

    async fn look(&self) -> Option<Placed> {
        for node in &self.nodes {
            let Some(mut client) = connect(&node.address).await else { continue };
            let Ok(members) = client.get_members(pdpb::GetMembersRequest::default()).await else {
                continue;
            };
            let members = members.into_inner();
            let leader = members.leader?;
            let leads_placement = self.node_at(leader.client_urls.first()?)?;
            let mut client = connect(&self.nodes[leads_placement].address).await?;
            let header = members.header.map(|header| pdpb::RequestHeader {
                cluster_id: header.cluster_id,
                ..Default::default()
            });
            let request = pdpb::GetRegionRequest { header: header.clone(), ..Default::default() };
            let answer = client.get_region(request).await.ok()?.into_inner();
            let region = answer.region?;
            let is_voter = |peer: &&metapb::Peer| peer.role() == metapb::PeerRole::Voter;
            let voters = region.peers.iter().filter(is_voter).count();
            let lagging = answer.pending_peers.len() + answer.down_peers.len();
            if voters < self.nodes.len() || lagging > 0 || members.members.len() < voters {
                return None;
            }
            let request = pdpb::GetAllStoresRequest { header, exclude_tombstone_stores: true };
            let known = client.get_all_stores(request).await.ok()?.into_inner().stores;
            let mut stores = vec![0; self.nodes.len()];
            for store in known {
                stores[self.node_at(&store.address)?] = store.id;
            }
            let has_voter =
                |store: &u64| region.peers.iter().any(|p| p.store_id == *store && is_voter(&p));
            if !stores.iter().all(has_voter) {
                return None;
            }
            let leader = answer.leader?.store_id;
            let leads_region = stores.iter().position(|store| *store == leader)?;
            return Some(Placed { region, stores, leads_region, leads_placement });
        }
        None
    }

    fn node_at(&self, url: &str) -> Option<usize> {
        self.nodes.iter().position(|node| url.ends_with(&node.address))
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        for node in &mut self.nodes {
            // It may be dead already.
            let _ = node.child.kill();
            let _ = node.child.wait();
        }
    }
}

/// A client of the placement driver there, if anybody answers.
pub(crate) async fn connect(address: &str) -> Option<PdClient<Channel>> {
    PdClient::connect(format!("http://{address}")).await.ok()
}
