//! The nodes as an operator has them: processes, `pontoon ctl` and the HTTP paths.
//!
//! Every wait goes through [`Cluster::watching`], so the nodes are watched all the time.

mod disk;
mod encryption;
mod health;
mod machines;
mod node;
mod shelf;

use std::collections::BTreeSet;
use std::pin::pin;
use std::process::Child;
use std::time::{Duration, Instant};

use client::{ApiVersion, Db, DbOptions};
use serde_json::Value;
use tokio::time::{sleep, timeout};
use tools::remote::{self, GrpcLink, http};

pub use self::disk::FileSystem;
pub use self::health::list;
pub use self::machines::{Machines, succeed};
pub use self::node::Node;
pub use self::shelf::Shelf;
use crate::journal::Stuck;

/// Nodes of the cluster.
const NODES: usize = 5;

/// Machines for these nodes: a new node joins before an old node leaves. A further machine, with
/// this number, takes restores.
pub const MACHINES: usize = NODES + 1;

/// The time in which a cluster must heal, or a command end. Generous, for a busy machine.
const PATIENCE: Duration = Duration::from_secs(300);

/// The nodes. Dropping the cluster kills them.
pub struct Cluster {
    pub nodes: Vec<Node>,
    /// A cluster of its own with one node, during a restore.
    pub target: Option<Node>,
    /// The place of the scheduled backups, if the release has those.
    pub shelf: Option<Shelf>,
    machines: Machines,
    /// The output of `ctl --help`: earlier releases lack commands.
    ctl_help: String,
    commands_run: u64,
}

/// A run of `pontoon ctl`.
pub struct Ctl {
    process: Child,
    output: std::path::PathBuf,
    words: String,
}

impl Cluster {
    /// Starts the nodes, and waits until the regions have their replicas.
    pub async fn found(machines: Machines) -> Result<Self, Stuck> {
        let mut first = Node::new(&machines, 0)?;
        first.start(&machines, &[])?;
        let ctl_help = String::new();
        let mut cluster = Self {
            nodes: vec![first],
            target: None,
            shelf: None,
            machines,
            ctl_help,
            commands_run: 0,
        };
        cluster.store_of(0).await?;
        for machine in 1..NODES {
            cluster.nodes.push(Node::new(&cluster.machines, machine)?);
        }
        cluster.ctl_help = cluster.try_ctl(&["--help"]).await?.unwrap_or_default();
        cluster.start_all()?;
        cluster.ctl(&["set", "split-merge-interval", "30s"]).await?;
        cluster.ctl(&["set", "max-merge-region-size", "1"]).await?;
        cluster.heal().await?;
        Ok(cluster)
    }

    /// Has the cluster back itself up from now on. Returns false for a release without changes.
    pub async fn schedule_backups(&mut self, is_bucket: bool) -> Result<bool, Stuck> {
        if !self.try_ctl(&["backup", "--help"]).await?.is_ok_and(|it| it.contains("schedule")) {
            return Ok(false);
        }
        let place = self.shelf.insert(Shelf::open(&self.machines, is_bucket)?).place();
        self.ctl(&["backup", "schedule", "--to", &place, "--every", "1m", "--keep", "10m"]).await?;
        Ok(true)
    }

    pub fn machines(&self) -> &Machines {
        &self.machines
    }

    pub fn machines_mut(&mut self) -> &mut Machines {
        &mut self.machines
    }

    /// Every address at which the cluster may have a node.
    pub fn addresses(&self) -> Vec<String> {
        (0..MACHINES).map(|machine| self.machines.address(machine)).collect()
    }

    pub async fn connect(&self) -> Result<Db<GrpcLink>, Stuck> {
        self.connect_to(&self.addresses().join(",")).await
    }

    pub async fn connect_to(&self, addresses: &str) -> Result<Db<GrpcLink>, Stuck> {
        let link = remote::link_over(&self.machines.dialer, addresses, 1).await?;
        let patience = Duration::from_secs(10);
        Ok(Db::new(link, DbOptions { api_version: ApiVersion::V2, patience }))
    }

    /// Starts the nodes that do not run.
    pub fn start_all(&mut self) -> Result<(), Stuck> {
        let all: Vec<String> = self.nodes.iter().map(|node| node.address.clone()).collect();
        for node in self.nodes.iter_mut().filter(|node| !node.runs()) {
            let others: Vec<_> = all.iter().filter(|at| **at != node.address).cloned().collect();
            self.machines.journal.detail(format_args!("node {} starts", node.machine));
            node.start(&self.machines, &others)?;
        }
        Ok(())
    }

    /// Waits for `work`, and watches the nodes meanwhile.
    pub async fn watching<T>(&mut self, work: impl Future<Output = T>) -> T {
        let mut work = pin!(work);
        loop {
            let done = timeout(Duration::from_millis(250), &mut work).await;
            self.nodes
                .iter_mut()
                .chain(&mut self.target)
                .for_each(|node| node.watch(&self.machines));
            if let Ok(result) = done {
                return result;
            }
        }
    }

    pub async fn pause(&mut self, duration: Duration) {
        self.watching(sleep(duration)).await;
    }

    /// Repeats `look` until it succeeds. Its error is the state that has yet to pass.
    pub async fn until<T>(
        &mut self,
        mut look: impl AsyncFnMut(&mut Self) -> Result<T, String>,
    ) -> Result<T, Stuck> {
        let began = Instant::now();
        let mut last = String::new();
        while began.elapsed() < PATIENCE {
            match look(self).await {
                Ok(found) => return Ok(found),
                Err(state) if state == last => {}
                Err(state) => {
                    self.machines.journal.detail(format_args!("waiting: {state}"));
                    last = state;
                }
            }
            self.pause(Duration::from_millis(500)).await;
        }
        Err(Stuck(format!("after {} s: {last}", PATIENCE.as_secs())))
    }

    pub async fn get(&self, address: &str, path: &str) -> Result<Value, String> {
        let wait = Duration::from_secs(5);
        match http::request_over(&self.machines.dialer, address, "GET", path, None, wait).await {
            Ok(answer) if answer.status == 200 => Ok(answer.body),
            Ok(answer) => Err(format!("{address}{path}: {} {}", answer.status, answer.body)),
            Err(error) => Err(error.to_string()),
        }
    }

    /// A metric without labels; `None` if the node does not answer.
    pub async fn gauge(&self, address: &str, name: &str) -> Option<f64> {
        let head = format!("GET /metrics HTTP/1.1\r\nhost: {address}\r\nconnection: close\r\n\r\n");
        let wait = Duration::from_secs(5);
        let page = net::http::exchange(&self.machines.dialer, address, &head, &[], wait).await;
        let (page, start) = (String::from_utf8(page.ok()?.body).ok()?, format!("pontoon_{name} "));
        page.lines().find_map(|line| line.strip_prefix(&start)?.parse().ok())
    }

    /// The id of the store of `nodes[node]`, once the node serves.
    pub async fn store_of(&mut self, node: usize) -> Result<u64, Stuck> {
        let address = self.nodes[node].address.clone();
        self.until(async |cluster| cluster.store_at(&address).await).await
    }

    pub async fn store_at(&self, address: &str) -> Result<u64, String> {
        let status = self.get(address, "/status").await?;
        status["store_id"].as_u64().ok_or_else(|| format!("{address} has no store yet"))
    }

    /// Waits until the cluster is healthy, by its pages and by `ctl health`. A node that has ended
    /// is started again, as a service manager would.
    pub async fn heal(&mut self) -> Result<(), Stuck> {
        self.until(async |cluster| {
            cluster.start_all().map_err(|Stuck(why)| why)?;
            cluster.health().await?;
            cluster.consents(&["health"]).await
        })
        .await
    }

    async fn health(&self) -> Result<(), String> {
        let mut running = BTreeSet::new();
        for node in &self.nodes {
            running.insert(self.store_at(&node.address).await?);
            self.get(&node.address, "/ready").await?;
        }
        let address = &self.nodes[0].address;
        let system = format!("/pd/api/v1/region/id/{}", base::RegionId::SYSTEM.0);
        let stores = self.get(address, "/pd/api/v1/stores").await?;
        let regions = self.get(address, "/pd/api/v1/regions").await?;
        health::judge(&running, &stores, &regions, &self.get(address, &system).await?)
    }

    /// Whether `ctl` of this release has the command.
    pub fn has_command(&self, name: &str) -> bool {
        self.ctl_help.lines().any(|line| line.split_whitespace().next() == Some(name))
    }

    /// Whether a command that judges the cluster exits with 0, or is unknown to this release.
    pub async fn consents(&mut self, words: &[&str]) -> Result<(), String> {
        if !self.has_command(words[0]) {
            return Ok(());
        }
        self.try_ctl(words).await.map_err(|Stuck(why)| why)?.map(drop)
    }

    /// Writes the state of a cluster that is stuck into the journal.
    pub async fn describe(&mut self) {
        for words in ["stores", "regions", "operators"] {
            if let Ok(Ok(text) | Err(text)) = self.try_ctl(&["--timeout", "10", words]).await {
                self.machines.journal.detail(format_args!("ctl {words}\n{text}"));
            }
        }
    }

    /// Runs a command of `ctl`, whose failure is a finding.
    pub async fn ctl(&mut self, words: &[&str]) -> Result<(), Stuck> {
        if let Err(why) = self.try_ctl(words).await? {
            self.machines.journal.find("command", why);
        }
        Ok(())
    }

    pub async fn try_ctl(&mut self, words: &[&str]) -> Result<Result<String, String>, Stuck> {
        let addresses: Vec<&str> = self.nodes.iter().map(|node| &node.address[..]).collect();
        let ctl = self.begin_ctl(&addresses.join(","), words)?;
        self.end_ctl(ctl).await
    }

    pub fn begin_ctl(&mut self, addresses: &str, words: &[&str]) -> Result<Ctl, Stuck> {
        self.commands_run += 1;
        let output = self.machines.folder.join(format!("ctl-{}", self.commands_run));
        let mut command = self.machines.command("ctl", &output)?;
        command.envs(shelf::CREDENTIALS).env_remove("AWS_SESSION_TOKEN");
        let process = command.args(["--addr", addresses]).args(words).spawn()?;
        Ok(Ctl { process, output, words: words.join(" ") })
    }

    /// The output of the command: as an error if the command failed.
    pub async fn end_ctl(&mut self, mut ctl: Ctl) -> Result<Result<String, String>, Stuck> {
        let began = Instant::now();
        let status = loop {
            match ctl.process.try_wait()? {
                Some(status) => break status,
                None if began.elapsed() > PATIENCE => ctl.process.kill()?,
                None => {}
            }
            self.pause(Duration::from_millis(50)).await;
        };
        let text = std::fs::read_to_string(&ctl.output)?.trim_end().to_owned();
        std::fs::remove_file(&ctl.output)?;
        let failure = |text| format!("ctl {}: {status}: {text}", ctl.words);
        Ok(if status.success() { Ok(text) } else { Err(failure(text)) })
    }
}
