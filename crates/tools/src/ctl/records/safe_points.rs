//! `ctl safe-points`: how far old versions may be collected.

use base::TimeStamp;
use client::remote::http::segment;
use serde_json::Value;

use super::Shown;
use crate::CommandError;
use crate::ctl::cluster::{Cluster, Repeat, list, number, text};
use crate::table::Table;

const PATH: &str = "/pd/api/v1/gc/safepoint";

const SERVICES: &str = "service_gc_safe_points";

pub(super) const EXAMPLES: &str = "Examples:
  pontoon ctl safe-points
  pontoon ctl safe-points remove ticdc";

#[derive(Clone, Debug, clap::Subcommand)]
pub(in crate::ctl) enum Change {
    /// Stop keeping old versions for a service that is gone for good.
    Remove {
        /// The service, as `ctl safe-points` names it.
        service: String,
    },
}

pub(super) async fn run(cluster: &mut Cluster, change: Option<&Change>) -> Shown {
    let mut page = cluster.get(PATH).await?;
    if let Some(Change::Remove { service }) = change {
        if !list(&page[SERVICES]).iter().any(|it| it["service_id"] == **service) {
            return Err(CommandError::new(format!("no service {service:?} has a safe point")));
        }
        cluster.ask("DELETE", &format!("{PATH}/{}", segment(service)), None, Repeat::Yes).await?;
        page = cluster.get(PATH).await?;
    }
    let mut table = Table::new(&["of", "safe point", "time", "held until"]);
    table.row(row("the cluster".to_owned(), &page["gc_safe_point"], None));
    for service in list(&page[SERVICES]) {
        let until = service["expired_at"].as_i64();
        table.row(row(text(&service["service_id"]), &service["safe_point"], until));
    }
    Ok((table.text(), page))
}

fn row(of: String, safe_point: &Value, until_s: Option<i64>) -> Vec<String> {
    let time = |seconds: Option<i64>| {
        let time = seconds.and_then(|seconds| jiff::Timestamp::from_second(seconds).ok());
        time.map_or_else(|| "-".to_owned(), |time| time.to_string())
    };
    let ts = TimeStamp(number(safe_point));
    let seconds = i64::try_from(ts.physical_ms() / 1000).ok().filter(|seconds| *seconds > 0);
    vec![of, ts.0.to_string(), time(seconds), time(until_s)]
}
