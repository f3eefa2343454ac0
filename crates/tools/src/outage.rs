//! Why a command waits or fails: the health of the cluster, as any node that still runs sees it.
//!
//! A command runs beside a watch. The watch asks only once the command is slow, so a healthy
//! cluster sees no additional request.

use std::pin::{Pin, pin};
use std::time::Duration;

use base::StoreId;
use client::remote::get_all;
use client::remote::http::{Answer, refusal};
use net::Dialer;
use proto::metapb;
use serde_json::Value;

use crate::{CommandError, complain};

const PATH: &str = "/cluster/health";

/// A node may wait for a placement driver that stands still, and then probes the stores.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);

/// A command that has run so long is slow. An election is over by then.
pub(crate) const SLOW_AFTER: Duration = Duration::from_secs(3);

/// The longest pause between two questions beside a command that runs for long.
const PAUSE_MAX: Duration = Duration::from_secs(30);

/// A node's page of the cluster's health.
#[derive(Clone, Debug)]
pub(crate) struct Report(pub(crate) Value);

/// Why there is no report.
#[derive(Debug)]
pub(crate) enum NoReport {
    /// The cluster runs a release without the page.
    Older,
    /// Something answers, and says why it has no report.
    Refused(String),
    /// No node answers, for this reason.
    Silent(String),
}

impl Report {
    pub(crate) fn has_driver(&self) -> bool {
        self.0["has_placement_driver"] == true
    }

    /// Whether the verdict may change in a moment by itself.
    pub(crate) fn is_settling(&self) -> bool {
        self.0["is_settling"] == true
    }

    /// Whether some keys or timestamps are not served, and waiting alone does not help.
    pub(crate) fn is_outage(&self) -> bool {
        self.0["status"] == "unavailable" && !self.is_settling()
    }

    /// The stores that are missing.
    pub(crate) fn missing(&self) -> Vec<StoreId> {
        let stores = self.0["stores"].as_array().into_iter().flatten();
        let missing = stores.filter(|store| !store["missing"].is_null());
        missing.filter_map(|store| store["id"].as_u64()).map(StoreId).collect()
    }

    /// The texts of the list `problems` or `advice`.
    pub(crate) fn lines(&self, name: &str) -> impl Iterator<Item = &str> {
        self.0[name].as_array().into_iter().flatten().filter_map(Value::as_str)
    }

    /// The problems and their remedies in one line.
    pub(crate) fn line(&self) -> String {
        self.lines("problems").chain(self.lines("advice")).collect::<Vec<_>>().join("; ")
    }
}

/// Whether the voters of a region, as PD's pages show it, have a majority without these stores.
pub(crate) fn decides_without(region: &Value, stores: &[StoreId]) -> bool {
    let peer = |peer: &Value| metapb::Peer {
        store_id: peer["store_id"].as_u64().unwrap_or(0),
        role: peer["role"].as_i64().and_then(|role| role.try_into().ok()).unwrap_or(0),
        ..Default::default()
    };
    let peers = region["peers"].as_array().into_iter().flatten().map(peer).collect();
    placement::decides_without(&metapb::Region { peers, ..Default::default() }, stores)
}

/// An earlier release lacks the page, and so does a status port, which says so.
fn report_of(address: &str, answer: Answer) -> Result<Report, NoReport> {
    let is_status_port = answer.body.as_str().is_some_and(|text| text.contains("status port"));
    match answer.status {
        200 | 404 if !is_status_port => Ok(Report(answer.body)),
        _ => Err(NoReport::Refused(refusal(address, &answer))),
    }
}

/// The nodes to ask when a command is slow.
#[derive(Clone, Debug)]
pub(crate) struct Watch {
    dialer: Dialer,
    addresses: Vec<String>,
    /// If known, reports of other clusters are passed over.
    cluster_id: Option<u64>,
}

impl Watch {
    pub(crate) fn new(dialer: &Dialer, addresses: Vec<String>, cluster_id: Option<u64>) -> Self {
        Self { dialer: dialer.clone(), addresses, cluster_id }
    }

    /// Asks all nodes at once. The first report of a placement driver wins, or else the first
    /// report.
    pub(crate) async fn ask(&self, timeout: Duration) -> Result<Report, NoReport> {
        let mut asked = get_all(&self.dialer, &self.addresses, PATH, timeout.min(ANSWER_TIMEOUT));
        let mut best = Err(NoReport::Silent("no node of the cluster answers".to_owned()));
        loop {
            // A node that stands still must not hold up the report of a survivor.
            let patience = if best.is_ok() { Duration::from_millis(500) } else { PAUSE_MAX };
            let next = tokio::time::timeout(patience, asked.join_next()).await;
            let Ok(Some(Ok((address, answer)))) = next else { return best };
            let answer = answer.map_err(|error| NoReport::Silent(error.to_string()));
            match (answer.and_then(|answer| report_of(&address, answer)), &best) {
                (Ok(report), _) if self.is_foreign(&report) => {}
                (Ok(report), _) if report.has_driver() => return Ok(report),
                (_, Ok(_)) | (Err(_), Err(NoReport::Older)) => {}
                (Ok(report), _) if report.0["status"].is_string() => best = Ok(report),
                (Ok(_), _) => best = Err(NoReport::Older),
                (Err(NoReport::Silent(_)), Err(NoReport::Refused(_))) => {}
                (Err(none), _) => best = Err(none),
            }
        }
    }

    fn is_foreign(&self, report: &Report) -> bool {
        report.0["cluster_id"].as_u64().zip(self.cluster_id).is_some_and(|(id, ours)| id != ours)
    }

    /// Runs `command` to its end. An outage is told on standard error when it is found, and again
    /// in the command's error.
    pub(crate) async fn explain<T, E: Into<CommandError>>(
        &self,
        slow_after: Duration,
        command: Pin<Box<impl Future<Output = Result<T, E>>>>,
    ) -> Result<T, CommandError> {
        let mut latest = None;
        let done = {
            let watch = pin!(self.follow(slow_after, &mut latest));
            tokio::select! {
                biased;
                done = command => done.map_err(Into::<CommandError>::into),
                never = watch => match never {},
            }
        };
        done.map_err(|error| match latest {
            Some(outage) => CommandError::new(format!("{error}; {outage}")),
            None => error,
        })
    }

    /// The error of a connection, and the outage if there is one now.
    pub(crate) async fn with_outage(&self, error: CommandError) -> CommandError {
        match self.ask(ANSWER_TIMEOUT).await {
            Ok(report) if report.is_outage() => {
                CommandError::new(format!("{error}; {}", report.line()))
            }
            // A port without gRPC only breaks the connection, and explains itself over HTTP.
            Err(NoReport::Refused(why)) => CommandError::new(why),
            _ => error,
        }
    }

    /// Keeps `latest` at the description of the present outage.
    async fn follow(
        &self,
        mut pause: Duration,
        latest: &mut Option<String>,
    ) -> std::convert::Infallible {
        loop {
            tokio::time::sleep(pause).await;
            pause = (pause * 3 / 2).min(PAUSE_MAX);
            let Ok(report) = self.ask(ANSWER_TIMEOUT).await else { continue };
            let outage = report.is_outage().then(|| report.line());
            if let (Some(outage), None) = (&outage, &latest) {
                complain(format_args!("pontoon: still trying: {outage}"));
            }
            *latest = outage;
        }
    }
}
