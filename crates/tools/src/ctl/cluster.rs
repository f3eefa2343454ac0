//! The cluster as `pontoon ctl` reaches it: through any address that answers, from which the other
//! nodes are discovered. Has the timeout of a single request, and the wait for a lost majority.

use std::collections::BTreeMap;
use std::sync::OnceLock;
use std::time::{Duration, Instant};

use client::remote::http::{Answer, Asked, HttpFailure, refusal, request_of, request_over};
use client::remote::{clusters_at, one_cluster, store_at};
use net::{Dialer, Meant, host_and_port};
use serde_json::Value;

use crate::CommandError;
use crate::outage::{NoReport, Report, Watch};

/// An answer from memory is there in this time.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);

/// Time between two looks.
pub(super) const LOOK_INTERVAL: Duration = Duration::from_millis(150);

/// A command that only looks waits so long for a lost majority to return.
pub(super) const GRACE: Duration = Duration::from_secs(5);

/// Maximum number of redirects per request.
const REDIRECTS_MAX: usize = 4;

/// The way to a cluster, and until when.
pub(super) struct Cluster {
    /// Nodes to ask, the one that answered last first.
    addresses: Vec<String>,
    /// The addresses given by the user.
    given: Vec<String>,
    dialer: Dialer,
    cluster_id: u64,
    deadline: Instant,
    timeout: Duration,
    /// The first refusal of the caller's login or rights.
    denial: OnceLock<String>,
}

/// Whether a request may be sent again when its answer is lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Repeat {
    Yes,
    No,
}

impl Cluster {
    /// The way through the given addresses, which must be of one cluster.
    pub(super) async fn at(
        dialer: Dialer,
        given: &[String],
        timeout: Duration,
    ) -> Result<Self, CommandError> {
        let deadline = Instant::now() + timeout;
        let given: Vec<String> =
            given.iter().map(|given| host_and_port(given).to_owned()).collect();
        let answering = one_cluster(&dialer, &given).await?;
        let mut addresses = given.clone();
        addresses.sort_by_key(|address| !answering.contains(address));
        Ok(Self {
            addresses,
            given,
            dialer,
            cluster_id: 0,
            deadline,
            timeout,
            denial: OnceLock::new(),
        })
    }

    /// Finds the members by a node that answers. Another cluster may answer at a member's address.
    pub(super) async fn find_members(&mut self) -> Result<(), CommandError> {
        let members = self.get("/pd/api/v1/members").await?;
        self.cluster_id = number(&members["header"]["cluster_id"]);
        for member in list(&members["members"]) {
            for url in list(&member["client_urls"]).iter().filter_map(Value::as_str) {
                let address = host_and_port(url).to_owned();
                if !self.addresses.contains(&address) {
                    self.addresses.push(address);
                }
            }
        }
        if self.addresses.len() > self.given.len() {
            let told = clusters_at(&self.dialer, &self.addresses).await;
            let foreign = told.iter().filter(|(_, cluster)| *cluster != self.cluster_id);
            self.addresses.retain(|address| foreign.clone().all(|(at, _)| at != address));
        }
        Ok(())
    }

    /// How to reach nodes, and the addresses that the user gave.
    pub(super) fn entrances(&self) -> (&Dialer, &[String]) {
        (&self.dialer, &self.given)
    }

    /// Takes the cluster's id from a survivor, while no placement driver tells it.
    pub(super) fn is_that_of(&mut self, report: &Report) {
        self.cluster_id = number(&report.0["cluster_id"]);
    }

    /// The nodes to ask about an outage.
    pub(super) fn watch(&self) -> Watch {
        Watch::new(&self.dialer, self.given.clone(), Some(self.cluster_id).filter(|id| *id != 0))
    }

    /// The cluster's health, with all stores probed just now.
    pub(super) async fn health(&self) -> Result<Report, NoReport> {
        self.watch().ask(self.time_left().max(Duration::from_millis(100))).await
    }

    /// The same once there is a placement driver. A lost majority is waited for during `grace`
    /// only, as nodes may be starting; an election until the time is over.
    pub(super) async fn health_after(&self, grace: Duration) -> Result<Report, NoReport> {
        let mut report = self.health().await?;
        loop {
            let is_final = report.is_outage() && self.time_left() + grace <= self.timeout;
            if report.has_driver() || is_final || self.time_left().is_zero() {
                return Ok(report);
            }
            self.pause().await;
            report = self.health().await.unwrap_or(report);
        }
    }

    /// The store that answers at the address, if it is of this cluster.
    pub(super) async fn store_at(&self, address: &str) -> Option<u64> {
        store_at(&self.dialer, address, self.cluster_id).await
    }

    /// Fails if waiting for `what` is of no use: the time is over, or the caller lacks a right.
    pub(super) fn check_time(&self, what: impl FnOnce() -> String) -> Result<(), CommandError> {
        if let Some(denial) = self.denial.get() {
            return Err(CommandError::new(format!("refused: {denial}")));
        }
        if Instant::now() < self.deadline {
            return Ok(());
        }
        let text = format!("not done within {} s: {}", self.timeout.as_secs(), what());
        Err(CommandError::new(text))
    }

    pub(super) fn time_left(&self) -> Duration {
        self.deadline.saturating_duration_since(Instant::now())
    }

    pub(super) async fn pause(&self) {
        tokio::time::sleep(LOOK_INTERVAL.min(self.time_left())).await;
    }

    /// Gets a path from the placement driver.
    pub(super) async fn get(&mut self, path: &str) -> Result<Value, CommandError> {
        self.ask("GET", path, None, Repeat::Yes).await
    }

    /// Gets a path from the placement driver; `None` if not found.
    pub(super) async fn find_one(&mut self, path: &str) -> Result<Option<Value>, CommandError> {
        let answer = self.answer("GET", path, None, Repeat::Yes).await?;
        if answer.status == 404 {
            return Ok(None);
        }
        accept(path, answer).map(Some)
    }

    /// Asks the placement driver for something, at any node: those that do not lead it lead there.
    pub(super) async fn ask(
        &mut self,
        method: &str,
        path: &str,
        body: Option<&Value>,
        repeat: Repeat,
    ) -> Result<Value, CommandError> {
        let answer = self.answer(method, path, body, repeat).await?;
        accept(path, answer)
    }

    async fn answer(
        &mut self,
        method: &str,
        path: &str,
        body: Option<&Value>,
        repeat: Repeat,
    ) -> Result<Answer, CommandError> {
        loop {
            let mut refused = None;
            let mut failed = String::new();
            for at in 0..self.addresses.len() {
                let address = self.addresses[at].clone();
                match self.follow(&address, method, path, body).await {
                    Ok(answer) if answer.status == 503 => {
                        refused = Some(refusal(&address, &answer))
                    }
                    Ok(answer) => {
                        self.addresses.swap(0, at);
                        return Ok(answer);
                    }
                    Err(error @ HttpFailure::Lost { .. }) if repeat == Repeat::No => {
                        let text = format!("{error}; it may have been taken: ctl operators shows");
                        return Err(CommandError::new(text));
                    }
                    Err(error) => failed = error.to_string(),
                }
            }
            // A node that answers tells more than a node that is down.
            let last = refused.unwrap_or(failed);
            let nobody = self.addresses.len() == 1 && last.starts_with("cannot reach");
            if nobody && self.time_left() + Duration::from_secs(3) < self.timeout {
                return Err(CommandError::new(last));
            }
            self.check_time(|| last)?;
            self.pause().await;
        }
    }

    async fn follow(
        &self,
        address: &str,
        method: &str,
        path: &str,
        body: Option<&Value>,
    ) -> Result<Answer, HttpFailure> {
        let mut address = address.to_owned();
        let mut named_by = None;
        let timeout = ANSWER_TIMEOUT.min(self.time_left().max(Duration::from_millis(100)));
        for _ in 0..REDIRECTS_MAX {
            let answer = self.send(&address, None, (method, path, body), timeout).await;
            let answer = answer.map_err(|failure| match (failure, &named_by) {
                (HttpFailure::Unreachable { address, cause }, Some(node)) => {
                    let cause = format!("{cause} ({node} says that it leads)");
                    HttpFailure::Unreachable { address, cause }
                }
                (failure, _) => failure,
            })?;
            match &answer.location {
                Some(location) if answer.status == 307 => {
                    named_by =
                        Some(std::mem::replace(&mut address, host_and_port(location).to_owned()));
                }
                _ => return Ok(answer),
            }
        }
        let cause = "the nodes do not agree who leads".to_owned();
        Err(HttpFailure::Unreachable { address, cause })
    }

    /// The nodes that can be asked.
    pub(super) fn nodes(&self) -> &[String] {
        &self.addresses
    }

    /// Asks a store at its address, or any node of the cluster there, once.
    pub(super) async fn node(
        &self,
        address: &str,
        store: Option<u64>,
        asked: Asked<'_>,
    ) -> Result<Answer, HttpFailure> {
        let timeout = match asked.0 {
            "GET" => ANSWER_TIMEOUT.min(self.time_left()),
            _ => self.time_left(),
        };
        self.send(address, store, asked, timeout.max(Duration::from_millis(100))).await
    }

    /// Every request of a command goes this way, so that no other node's answer counts.
    pub(super) async fn send(
        &self,
        address: &str,
        store: Option<u64>,
        asked: Asked<'_>,
        timeout: Duration,
    ) -> Result<Answer, HttpFailure> {
        let meant =
            store.map_or(Meant::cluster(self.cluster_id), |it| Meant::store(self.cluster_id, it));
        let (method, path, body) = asked;
        let answer = match self.cluster_id {
            // The first answer tells which cluster is meant.
            0 => request_over(&self.dialer, address, method, path, body, timeout).await?,
            _ => Answer::of(request_of(&self.dialer, (address, meant), asked, timeout).await?),
        };
        if [401, 403].contains(&answer.status) {
            self.denial.get_or_init(|| text(&answer.body));
        }
        Ok(answer)
    }

    /// Where each store is reached: where it says, or where the user knows it.
    pub(super) async fn addresses(&mut self) -> Result<BTreeMap<u64, String>, CommandError> {
        let stores = self.get("/pd/api/v1/stores").await?;
        let stores = list(&stores["stores"]).iter();
        let address =
            |store: &Value| (number(&store["store"]["id"]), text(&store["store"]["address"]));
        let mut addresses: BTreeMap<_, _> = stores.map(address).collect();
        for given in &self.given {
            if !addresses.values().any(|advertised| advertised == given)
                && let Some(store_id) = self.store_at(given).await
            {
                addresses.insert(store_id, given.clone());
            }
        }
        Ok(addresses)
    }

    /// A region as its leader last reported it. A placement driver that has just moved to another
    /// node is waited for: it does not know all of them yet.
    pub(super) async fn region(&mut self, id: u64) -> Result<Value, CommandError> {
        let path = format!("/pd/api/v1/region/id/{id}");
        let missing = || format!("there is no region {}", name_of(id));
        let mut knows_all = false;
        loop {
            if let Some(region) = self.find_one(&path).await?.filter(|region| !region.is_null()) {
                return Ok(region);
            }
            if knows_all {
                return Err(CommandError::new(missing()));
            }
            self.check_time(missing)?;
            // If the placement driver knows all regions, look once more: the region may have just
            // been reported.
            knows_all = self.knows_all_regions().await?;
            if !knows_all {
                self.pause().await;
            }
        }
    }

    /// Whether every key has a region in the placement driver's map, whose leader has reported.
    pub(super) async fn knows_all_regions(&mut self) -> Result<bool, CommandError> {
        let map = self.get("/pd/api/v1/regions").await?;
        Ok(covers_all_keys(list(&map["regions"])))
    }
}

/// Whether every key lies in one of the regions, and all have leaders.
pub(super) fn covers_all_keys(regions: &[Value]) -> bool {
    if regions.iter().any(|region| region["leader"].is_null()) {
        return false;
    }
    let key = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let bounds = |region: &Value| (key(&region["start_key"]), key(&region["end_key"]));
    let mut ranges: Vec<_> = regions.iter().map(bounds).collect();
    ranges.sort_unstable();
    let ends = ranges.last().is_some_and(|(_, end)| end.is_empty());
    let begins = ranges.first().is_some_and(|(start, _)| start.is_empty());
    begins && ends && ranges.windows(2).all(|pair| pair[0].1 == pair[1].0)
}

/// A region's number, or the name of the placement driver's region.
pub(super) fn name_of(region: u64) -> String {
    if base::RegionId(region).is_system() { "system".to_owned() } else { region.to_string() }
}

/// The body of a successful response, or else an error.
fn accept(path: &str, answer: Answer) -> Result<Value, CommandError> {
    match answer.status {
        200..=299 => Ok(answer.body),
        status => {
            Err(CommandError::new(match answer.body.as_str().or(answer.body["message"].as_str()) {
                Some(why) => format!("refused: {why}"),
                None => format!("refused: {path} answers with status {status}"),
            }))
        }
    }
}

/// The elements; none if it is no list.
pub(super) fn list(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], |list| list)
}

/// The value as a number; 0 if not a number.
pub(super) fn number(value: &Value) -> u64 {
    value.as_u64().unwrap_or(0)
}

/// As people read it: `-` for nothing.
pub(super) fn text(value: &Value) -> String {
    match value {
        Value::Null => "-".to_owned(),
        Value::String(text) if text.is_empty() => "-".to_owned(),
        Value::String(text) => text.clone(),
        other => other.to_string(),
    }
}
