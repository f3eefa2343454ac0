//! Another cluster calls at this node's address, because it has a store on record there.
//!
//! ```text
//!   a refused stream, a greeting ──> ask the caller for its cluster ── this cluster: nothing
//!        another cluster ──┬─ it has no store at the advertised address: a warning
//!                          ├─ this node founded its cluster lately, and is alone: the node stops
//!                          └─ else: an error in the log, and a problem in `ctl health`
//! ```
//!
//! In the first case an outdated name of that cluster leads to this node's IP address.
//!
//! In the second a node has lost its disk and was started with its usual command line. Clients
//! that know several addresses would write to both clusters. An older or a larger cluster is taken
//! to be intended, and goes on: the address may have been given to it after the other store died.
//!
//! `brake` keeps the node stopped.

use std::path::Path;
use std::time::{Duration, Instant};

use base::ClusterId;
use node::PlacementHost;
use placement::Placement;
use serde_json::Value;

use crate::LocalMembers;
use crate::brake::{NOTE_BEGINS, write_note};
use crate::remote_pd::{addresses_of, ask_members, cluster_of};

/// A cluster is young for so long. The other cluster may have been down when the node started.
const YOUNG_FOR: Duration = Duration::from_secs(24 * 3_600);

/// The pause after a caller was asked. A caller comes again at least once a second.
const PAUSE: Duration = Duration::from_millis(200);

/// A node that goes on logs the other cluster so often.
const LOG_INTERVAL: Duration = Duration::from_secs(60);

/// The page of health comes only after a probe of the stores.
const HEALTH_TIMEOUT: Duration = Duration::from_secs(3);

/// The watch for other clusters.
pub(crate) struct ForeignClusters<'a> {
    pub(crate) host: &'a PlacementHost,
    pub(crate) members: &'a LocalMembers,
}

impl ForeignClusters<'_> {
    /// Looks into suspect callers for as long as the node runs.
    pub(crate) async fn run(self) {
        let mut logged: Option<Instant> = None;
        loop {
            let caller = self.members.remote().callers().next_suspect().await;
            let (other, us) = (self.other_cluster(&caller).await, self.members.advertise());
            if let Some((theirs, None)) = other
                && logged.is_none_or(|at| at.elapsed() >= LOG_INTERVAL)
            {
                logged = Some(Instant::now());
                tracing::warn!(
                    "the node at {caller}, of cluster {theirs}, calls here, and has no store on \
                     record at {us}: the name of one of its stores may lead to this node"
                );
            }
            if let Some((theirs, Some(store))) = other {
                let fact = format!(
                    "cluster {theirs}, of the node at {caller}, has a store on record at {us}"
                );
                let note = self.members.brake().note.as_ref();
                if let Some(note) = note.filter(|_| self.is_mistake())
                    && on_disk(note, is_absent).await == Some(true)
                {
                    // The question makes that cluster probe the address, so its log and `ctl why`
                    // know of this node after the stop.
                    self.page(&caller, "/cluster/health").await;
                    return self.stop(note, &fact, &caller, store).await;
                }
                let now = self.host.now();
                // Another node has the placement driver, and hears of that cluster by itself.
                let _ = self.host.update(|placement| placement.claimed(&fact, &caller, now));
                if logged.is_none_or(|at| at.elapsed() >= LOG_INTERVAL) {
                    logged = Some(Instant::now());
                    let ours = self.host.cluster_id();
                    tracing::error!(
                        "{fact}, but this node is of cluster {ours}: clients of that cluster may \
                         come here; pontoon ctl --addr {caller} health names the remedy"
                    );
                }
            }
            tokio::time::sleep(PAUSE).await;
        }
    }

    /// The cluster of the node at `address` if it is another, and the store that it has on record
    /// at this node's advertised address. A call's head alone stops no node.
    async fn other_cluster(&self, address: &str) -> Option<(ClusterId, Option<u64>)> {
        let us = self.members.advertise();
        let status = self.page(address, &format!("/status?store-at={us}")).await?;
        let theirs = ClusterId(status["cluster_id"].as_u64()?);
        if theirs == self.host.cluster_id() {
            return None;
        }
        if let Some(store) = status["store_at"].as_u64() {
            return Some((theirs, Some(store)));
        }
        // The caller has no replica of the system region, or is of an earlier release.
        let members = ask_members(self.members.dialer(), address).await.ok();
        let members = members.filter(|members| cluster_of(members) == theirs);
        let member = members.iter().flat_map(addresses_of).find(|(_, at)| at == us);
        match member {
            Some((store, _)) => Some((theirs, Some(store))),
            None => Some((theirs, self.store_at_us(address, theirs).await)),
        }
    }

    fn is_mistake(&self) -> bool {
        let now_ms = self.host.wall_ms();
        let is_young_and_alone = |placement: &Placement| {
            let age = placement.bootstrapped_at_ms().map(|then| now_ms.saturating_sub(then));
            let is_young = age.is_none_or(|age| Duration::from_millis(age) < YOUNG_FOR);
            is_young && placement.stores().count() <= 1
        };
        self.host.read(is_young_and_alone).unwrap_or(false)
    }

    /// The other cluster's store at this node's address, by its page of health.
    async fn store_at_us(&self, caller: &str, theirs: ClusterId) -> Option<u64> {
        let health = self.page(caller, "/cluster/health").await;
        let health = health.filter(|health| health["cluster_id"] == theirs.0)?;
        let mut stores = health["stores"].as_array()?.iter();
        stores.find(|store| store["address"] == self.members.advertise())?["id"].as_u64()
    }

    async fn page(&self, address: &str, path: &str) -> Option<Value> {
        let head = format!("GET {path} HTTP/1.1\r\nhost: {address}\r\nconnection: close\r\n\r\n");
        let dialer = self.members.dialer();
        let answer = net::http::exchange(dialer, address, &head, &[], HEALTH_TIMEOUT).await;
        serde_json::from_slice(&answer.ok()?.body).ok()
    }

    async fn stop(&self, note: &Path, fact: &str, caller: &str, store: u64) {
        let text = format!(
            "{NOTE_BEGINS}, but another cluster expects it: {fact}. If the node \
             lost its disk: run pontoon ctl --addr {caller} remove-store {store} --destroyed, \
             empty the data folder, and start the node with --join {caller}. Writes that the new \
             cluster took are only in this folder. To serve the new cluster all the same, make \
             the file {} empty",
            note.display()
        );
        let line = format!("{text}\n");
        if let Some(Err(error)) = on_disk(note, move |note| write_note(note, &line)).await {
            tracing::warn!(%error, "the next start will not know of the other cluster");
        }
        (self.members.brake().on_fatal)(text);
    }
}

/// `None`: the node stops.
async fn on_disk<T: Send + 'static>(
    path: &Path,
    work: impl FnOnce(&Path) -> T + Send + 'static,
) -> Option<T> {
    let path = path.to_owned();
    tokio::task::spawn_blocking(move || work(&path)).await.ok()
}

fn is_absent(note: &Path) -> bool {
    base::may_wait();
    !note.exists()
}
