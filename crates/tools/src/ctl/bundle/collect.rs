//! Asks the nodes for their pages, all nodes at once.

use std::collections::BTreeMap;
use std::time::Duration;

use base::RegionId;
use futures_util::future::{join, join_all};
use net::http::exchange;
use serde_json::Value;

use super::{BundleArgs, redact};
use crate::CommandError;
use crate::ctl::cluster::{Cluster, list, name_of, number, text};
use crate::outage::Report;

/// A node that takes longer for a page is of no help now.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);

/// A running node serves `/status` in this time.
const STATUS_TIMEOUT: Duration = Duration::from_secs(3);

/// Troubled regions whose replicas are asked for their state.
const TROUBLED_MAX: usize = 20;

/// File names and paths. A name that ends in `.json` is redacted.
const OF_CLUSTER: [(&str, &str); 12] = [
    ("overview.json", "/page/cluster"),
    ("members.json", "/pd/api/v1/members"),
    ("stores.json", "/pd/api/v1/stores"),
    ("regions.json", "/pd/api/v1/regions"),
    ("settings.json", "/pd/api/v1/config"),
    ("schedulers.json", "/pd/api/v1/schedulers"),
    ("rules.json", "/pd/api/v1/config/rules"),
    ("region-labels.json", "/pd/api/v1/config/region-label/rules"),
    ("safe-points.json", "/pd/api/v1/gc/safepoint"),
    ("hot-reads.json", "/pd/api/v1/hotspot/regions/read"),
    ("hot-writes.json", "/pd/api/v1/hotspot/regions/write"),
    ("resource-groups.json", "/resource-manager/api/v1/config/groups"),
];
const OF_NODE: [(&str, &str); 9] = [
    ("status.json", "/status"),
    ("config.json", "/config"),
    ("metrics.txt", "/metrics"),
    ("memory.json", "/debug/memory"),
    ("events.json", "/history/events"),
    ("curves-hour.json", "/history/curves?span=hour"),
    ("curves-day.json", "/history/curves?span=day"),
    ("slow-requests.json", "/page/slow"),
    ("health.json", "/cluster/health?here"),
];

const LOG: &str = "log.txt";

/// The contents of a bundle.
#[derive(Default)]
pub(super) struct Collected {
    pub(super) verdict: String,
    pub(super) files: Vec<(String, Vec<u8>)>,
    /// Each part that is not there, with the cause.
    pub(super) missing: Vec<String>,
    /// The number of answering nodes.
    pub(super) nodes: usize,
}

/// A file's name, and its content or the reason why it has none.
type Part = (String, Result<Vec<u8>, String>);

/// A node that answers.
struct Node {
    address: String,
    leads: bool,
}

pub(super) struct Collector<'a> {
    cluster: &'a Cluster,
    args: &'a BundleArgs,
}

impl<'a> Collector<'a> {
    pub(super) fn new(cluster: &'a Cluster, args: &'a BundleArgs) -> Self {
        Self { cluster, args }
    }

    pub(super) async fn everything(&self) -> Result<Collected, CommandError> {
        let mut collected = Collected::default();
        let report = self.cluster.health().await.ok();
        collected.verdict = match &report {
            Some(report) => {
                format!("The cluster is {}. {}", text(&report.0["status"]), report.line())
            }
            None => "No node has told the cluster's health.".to_owned(),
        };
        let nodes = self.nodes(report.as_ref(), &mut collected.missing).await;
        if nodes.is_empty() {
            let causes = collected.missing.join("; ");
            return Err(CommandError::new(format!("no node answers: {causes}")));
        }
        collected.nodes = nodes.len();
        let leader = nodes.values().find(|node| node.leads).map(|node| &node.address[..]);
        let regions = self.troubled_regions(leader).await;
        let of_nodes = nodes.iter().map(|(store, node)| self.of_node(*store, node, &regions));
        let (of_cluster, of_nodes) = join(self.of_cluster(leader), join_all(of_nodes)).await;
        for (name, part) in of_cluster.into_iter().chain(of_nodes.into_iter().flatten()) {
            match part.and_then(|bytes| self.redacted(&name, bytes)) {
                Ok(bytes) => collected.files.push((name, bytes)),
                Err(cause) => collected.missing.push(format!("{name}: {cause}")),
            }
        }
        Ok(collected)
    }

    /// The nodes at the given addresses and at those of the cluster's stores, by store.
    async fn nodes(
        &self,
        report: Option<&Report>,
        missing: &mut Vec<String>,
    ) -> BTreeMap<u64, Node> {
        let given = self.cluster.entrances().1;
        let stores = match report {
            Some(report) => list(&report.0["stores"]).to_vec(),
            None => self.stores_of_earlier_release(given, missing).await,
        };
        let mut places: BTreeMap<String, String> = BTreeMap::new();
        places.extend(given.iter().map(|at| (at.clone(), format!("the node at {at}"))));
        for store in &stores {
            let name = format!("store-{}/", number(&store["id"]));
            match store["address"].as_str().filter(|address| !address.is_empty()) {
                Some(address) => drop(places.insert(address.to_owned(), name)),
                None => missing.push(format!("{name}: its address is not known")),
            }
        }
        let statuses = join_all(places.keys().map(|at| self.json(at, "/status", STATUS_TIMEOUT)));
        let statuses = statuses.await;
        let mut nodes = BTreeMap::new();
        for ((address, name), status) in places.into_iter().zip(statuses) {
            match status {
                Ok(it) if report.is_some_and(|ours| ours.0["cluster_id"] != it["cluster_id"]) => {
                    missing.push(format!("{name}: no node of this cluster answers at {address}"));
                }
                Ok(status) => {
                    let leads = status["leads_placement"] == true;
                    nodes.insert(number(&status["store_id"]), Node { address, leads });
                }
                Err(cause) => missing.push(format!("{name}: {cause}")),
            }
        }
        for store in &stores {
            let (id, at) = (number(&store["id"]), text(&store["address"]));
            let heir = nodes.iter().find(|(other, node)| **other != id && node.address == at);
            if let Some((heir, _)) = heir {
                missing.push(format!("store-{id}/: store {heir} answers at {at}"));
            }
        }
        nodes
    }

    async fn stores_of_earlier_release(
        &self,
        at: &[String],
        missing: &mut Vec<String>,
    ) -> Vec<Value> {
        let pages =
            join_all(at.iter().map(|at| self.json(at, "/pd/api/v1/stores", STATUS_TIMEOUT)));
        let Some(page) = pages.await.into_iter().flatten().next() else {
            missing.push("other nodes: no node has listed the stores".to_owned());
            return Vec::new();
        };
        list(&page["stores"]).iter().map(|store| store["store"].clone()).collect()
    }

    /// The system region, and the regions in the worst state.
    async fn troubled_regions(&self, leader: Option<&str>) -> Vec<u64> {
        let page = match leader {
            Some(at) => self.json(at, "/page/regions", ANSWER_TIMEOUT).await.unwrap_or_default(),
            None => Value::Null,
        };
        // A row begins with the region's id and the number of its state, 0 if it is well.
        let mut rows: Vec<&Value> = list(&page).iter().collect();
        rows.retain(|row| number(&row[1]) > 0 && row[0] != RegionId::SYSTEM.0);
        rows.sort_by_key(|row| std::cmp::Reverse(number(&row[1])));
        let troubled = rows.iter().take(TROUBLED_MAX).map(|row| number(&row[0]));
        [RegionId::SYSTEM.0].into_iter().chain(troubled).collect()
    }

    async fn of_cluster(&self, leader: Option<&str>) -> Vec<Part> {
        match leader {
            Some(leader) => self.pages(leader, "cluster", &OF_CLUSTER).await,
            None => vec![("cluster/".to_owned(), Err("no placement driver answers".to_owned()))],
        }
    }

    /// The profile comes last, so that it shows the node's own work.
    async fn of_node(&self, store: u64, node: &Node, regions: &[u64]) -> Vec<Part> {
        let (folder, address) = (format!("store-{store}"), &node.address[..]);
        let mut parts = self.pages(address, &folder, &OF_NODE).await;
        // A line of the log may name a key in any form.
        if self.args.with_keys {
            parts.extend(self.pages(address, &folder, &[(LOG, "/debug/log")]).await);
        }
        let replicas = regions.iter().map(|region| async move {
            let answer = self.ask(address, &format!("/region/{region}"), ANSWER_TIMEOUT).await;
            // Not every store has a replica.
            let is_elsewhere = matches!(answer, Ok((404, _)));
            let name = format!("store-{store}/region-{}.json", name_of(*region));
            (!is_elsewhere).then(|| (name, body(answer)))
        });
        parts.extend(join_all(replicas).await.into_iter().flatten());
        let seconds = self.args.profile;
        if seconds > 0 {
            let path = format!("/debug/pprof/profile?seconds={seconds}&format=pprof");
            let patience = Duration::from_secs(seconds) + 3 * ANSWER_TIMEOUT;
            let profile = body(self.ask(address, &path, patience).await);
            parts.push((format!("{folder}/cpu.pprof"), profile));
        }
        parts
    }

    async fn pages(&self, address: &str, folder: &str, pages: &[(&str, &str)]) -> Vec<Part> {
        let answers = pages.iter().map(|(_, path)| self.ask(address, path, ANSWER_TIMEOUT));
        let names = pages.iter().map(|(name, _)| format!("{folder}/{name}"));
        names.zip(join_all(answers).await.into_iter().map(body)).collect()
    }

    async fn json(&self, address: &str, path: &str, patience: Duration) -> Result<Value, String> {
        let bytes = body(self.ask(address, path, patience).await)?;
        serde_json::from_slice(&bytes).map_err(|_| format!("{address} answers no JSON at {path}"))
    }

    /// The status and the body of a page.
    async fn ask(
        &self,
        at: &str,
        path: &str,
        patience: Duration,
    ) -> Result<(u16, Vec<u8>), String> {
        let head = format!("GET {path} HTTP/1.1\r\nhost: {at}\r\nconnection: close\r\n\r\n");
        let patience = patience.min(self.cluster.time_left());
        if patience.is_zero() {
            return Err("--timeout has passed".to_owned());
        }
        let answer = exchange(self.cluster.entrances().0, at, &head, &[], patience).await;
        answer.map(|answer| (answer.status, answer.body)).map_err(|error| error.to_string())
    }

    fn redacted(&self, name: &str, bytes: Vec<u8>) -> Result<Vec<u8>, String> {
        if name.ends_with(LOG) {
            let text = String::from_utf8_lossy(&bytes);
            return Ok(text
                .split_inclusive('\n')
                .map(net::secret::hide)
                .collect::<String>()
                .into());
        }
        if !name.ends_with(".json") {
            return Ok(bytes);
        }
        let mut page = serde_json::from_slice(&bytes).map_err(|_| "the answer is no JSON")?;
        redact::page(&mut page, self.args.with_keys);
        Ok(format!("{page:#}\n").into_bytes())
    }
}

/// The body of an answer that is no refusal.
fn body(answer: Result<(u16, Vec<u8>), String>) -> Result<Vec<u8>, String> {
    match answer? {
        (200, body) => Ok(body),
        (status, body) => {
            let why = serde_json::from_slice::<String>(&body);
            Err(why.map_or_else(|_| format!("status {status}"), |why| net::secret::hide(&why)))
        }
    }
}
