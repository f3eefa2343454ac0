//! `ctl audit`: the ends of all nodes' audit logs, in the order of time.

use futures_util::future::join_all;
use serde_json::json;

use super::cell;
use crate::CommandError;
use crate::ctl::cluster::{Cluster, list, number, text};
use crate::ctl::set::nodes_among;
use crate::ctl::show::{print, print_json};
use crate::table::Table;

/// Fails after the output if a node's log is missing from it.
pub(super) async fn run(
    cluster: &mut Cluster,
    last: usize,
    json: bool,
) -> Result<(), CommandError> {
    super::table(cluster).await?;
    let nodes = nodes_among(cluster, None).await?;
    let asked = ("GET", "/audit", None);
    let logs =
        join_all(nodes.iter().map(|(store, at)| cluster.node(at, Some(*store), asked))).await;
    let (mut lines, mut failures) = (Vec::new(), Vec::new());
    for (store, log) in nodes.keys().zip(logs) {
        match log {
            Ok(log) if log.status == 200 => {
                for mut line in list(&log.body).iter().filter(|it| it.is_object()).cloned() {
                    line["store"] = json!(store);
                    lines.push(line);
                }
            }
            Ok(log) => failures.push(format!("store {store}: {}", text(&log.body))),
            Err(error) => failures.push(format!("store {store}: {error}")),
        }
    }
    lines.sort_by_key(|line| number(&line["time_ms"]));
    let lines = &lines[lines.len().saturating_sub(last)..];
    let fields = ["time", "store", "user", "address", "call", "outcome"];
    let mut table = Table::new(&fields);
    for line in lines {
        let mut row = Vec::from(fields.map(|field| cell(&line[field])));
        if let Some(more) = line["refusals_left_out"].as_u64() {
            row[fields.len() - 1] += &format!(" (after {more} refusals without a line)");
        }
        table.row(row);
    }
    if json {
        print_json(&json!(lines))?
    } else {
        print(&table.text())?
    }
    match failures.is_empty() {
        true => Ok(()),
        false => Err(CommandError::new(format!("lines are missing: {}", failures.join("; ")))),
    }
}
