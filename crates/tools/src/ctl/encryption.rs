//! `pontoon ctl encryption`: each store's keys and files, a rotation, a rewrite.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use indicatif::{ProgressBar, ProgressFinish, ProgressStyle};
use serde_json::{Value, json};

use super::cluster::{Cluster, number, text};
use super::set::nodes_among;
use super::show::{print, print_json};
use crate::backup::megabytes;
use crate::table::Table;
use crate::{CommandError, complain};

/// A rewrite is looked at this often.
const LOOK_INTERVAL: Duration = Duration::from_millis(500);

/// A node has so long to count its files.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(30);

/// Flags of `pontoon ctl encryption`.
#[derive(Clone, Debug, clap::Args)]
pub(super) struct EncryptionArgs {
    /// Without an action the command only looks.
    #[arg(value_name = "ACTION")]
    action: Option<Action>,
    /// The id of a single store.
    #[arg(long, value_name = "STORE")]
    store: Option<u64>,
}

#[derive(Clone, Copy, Debug, clap::ValueEnum)]
enum Action {
    /// Give new files a new data key.
    Rotate,
    /// Write all files again that lack the current key, and wait for the end.
    Rewrite,
}

/// Each store's report, or why there is none.
type Reports = BTreeMap<u64, Result<Value, String>>;

pub(super) async fn run(
    cluster: &mut Cluster,
    args: &EncryptionArgs,
    patience: Duration,
    json: bool,
) -> Result<(), CommandError> {
    let nodes = nodes_among(cluster, args.store).await?;
    let stores = Stores { cluster, nodes, patience };
    let reports = match args.action {
        None => stores.ask("GET", "/encryption").await,
        Some(Action::Rotate) => stores.ask("POST", "/encryption/rotate").await,
        Some(Action::Rewrite) => stores.rewrite().await,
    };
    show(&reports, json)?;
    warn_of_plain_stores(&reports);
    let failure = |(store, report): (&u64, &Result<Value, String>)| match (report, args.action) {
        (Err(why), _) => Some(format!("store {store}: {why}")),
        (Ok(report), Some(Action::Rewrite)) if report["files_to_rewrite"] != 0 => Some(format!(
            "store {store}: {} files are left after {} s without progress, and the store goes on; \
             {}",
            report["files_to_rewrite"],
            patience.as_secs(),
            obstacle(report)
        )),
        (Ok(report), _) => Some(format!("store {store}: {}", report["master_key_fault"].as_str()?)),
    };
    match &reports.iter().filter_map(failure).collect::<Vec<_>>()[..] {
        [] => Ok(()),
        failures => Err(CommandError::new(failures.join("; "))),
    }
}

/// Only a region that has left the file's epoch is sure never to need the file.
fn obstacle(report: &Value) -> String {
    match report["region_with_import"].as_u64() {
        Some(region) => format!(
            "an import has left a file for region {region}: if no import runs, `ctl split {region} \
             KEY` makes the store drop the file"
        ),
        None => "a full disk or a long read keeps such files".to_owned(),
    }
}

/// Regions move to any store, so a single plain store can show all data.
fn warn_of_plain_stores(reports: &Reports) {
    let method = |(store, report): (&u64, &Result<Value, String>)| {
        Some((store.to_string(), report.as_ref().ok()?["method"] == "plaintext"))
    };
    let (plain, encrypted): (Vec<_>, Vec<_>) =
        reports.iter().filter_map(method).partition(|it| it.1);
    if !plain.is_empty() && !encrypted.is_empty() {
        let plain = Vec::from_iter(plain.into_iter().map(|(store, _)| store)).join(", ");
        complain(format_args!(
            "pontoon: warning: these stores do not encrypt, and others do: {plain}"
        ));
    }
}

struct Stores<'a> {
    cluster: &'a Cluster,
    nodes: BTreeMap<u64, String>,
    patience: Duration,
}

impl Stores<'_> {
    async fn ask(&self, method: &str, path: &str) -> Reports {
        let (asked, timeout) = ((method, path, None), ANSWER_TIMEOUT.min(self.patience));
        let ask = async |(store, address): (&u64, &String)| {
            let report = match self.cluster.send(address, Some(*store), asked, timeout).await {
                Ok(answer) if answer.status == 200 => Ok(answer.body),
                Ok(answer) if answer.status == 404 => Err("its release has no encryption".into()),
                Ok(answer) => Err(text(&answer.body)),
                Err(error) => Err(error.to_string()),
            };
            (*store, report)
        };
        join_all(self.nodes.iter().map(ask)).await.into_iter().collect()
    }

    /// Returns when no store that answers has a file left, or when none makes progress. Each look
    /// asks for the rewrite again, since a node forgets the request at a restart.
    async fn rewrite(&self) -> Reports {
        let style = ProgressStyle::with_template("rewriting {bar:30} {percent} %");
        let bar = ProgressBar::new(0).with_style(style.expect("the template is right"));
        let bar = bar.with_finish(ProgressFinish::AndClear);
        let (mut before, mut changed_at) = (0, Instant::now());
        loop {
            let reports = self.ask("POST", "/encryption/rewrite").await;
            let sum = |field| reports.values().flatten().map(|it| number(&it[field])).sum::<u64>();
            let (files, bytes) = (sum("files_to_rewrite"), sum("bytes_to_rewrite"));
            if files != std::mem::replace(&mut before, files) {
                changed_at = Instant::now();
            }
            if files == 0 || changed_at.elapsed() >= self.patience {
                return reports;
            }
            let all = bar.length().unwrap_or(0).max(bytes);
            bar.set_length(all);
            bar.set_position(all - bytes);
            tokio::time::sleep(LOOK_INTERVAL).await;
        }
    }
}

fn show(reports: &Reports, json: bool) -> Result<(), CommandError> {
    let reports = reports.iter().filter_map(|(store, report)| Some((store, report.as_ref().ok()?)));
    if json {
        let with_store = |(store, report): (&u64, &Value)| {
            let mut report = report.as_object().cloned().unwrap_or_default();
            report.insert("store".to_owned(), json!(store));
            report
        };
        return print_json(&json!(reports.map(with_store).collect::<Vec<_>>()));
    }
    let headings = ["store", "method", "key age", "current key", "old keys", "plain", "master key"];
    let mut table = Table::new(&headings);
    for (store, report) in reports.clone() {
        let age = report["data_key_age_s"].as_u64().map(|seconds| match seconds {
            ..3_600 => format!("{} min", seconds / 60),
            3_600..172_800 => format!("{} h", seconds / 3_600),
            _ => format!("{} d", seconds / 86_400),
        });
        // A single small file is not shown as nothing.
        let size = |field| match number(&report[field]) {
            bytes @ ..100_000 => format!("{bytes} B"),
            bytes => megabytes(bytes),
        };
        let mut row = vec![store.to_string(), text(&report["method"]), age.unwrap_or("-".into())];
        row.extend(["current_key_bytes", "old_key_bytes", "plain_bytes"].map(size));
        row.push(report["master_key"].as_str().unwrap_or("-").to_owned());
        table.row(row);
    }
    if reports.count() == 0 { Ok(()) } else { print(&table.text()) }
}
