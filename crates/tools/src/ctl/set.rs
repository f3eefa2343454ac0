//! `pontoon ctl set`: a setting of the cluster, or a setting that each node has for itself.

use std::collections::BTreeMap;
use std::time::Duration;

use serde_json::{Value, json};

use super::cluster::{Cluster, Repeat, list, number, text};
use super::show::print;
use crate::CommandError;

/// The sections of the cluster's settings, whose names are also taken without a section.
const CLUSTER_SECTIONS: [&str; 3] = ["schedule", "replication", "pd-server"];

/// Whether each node has the setting for itself.
pub(super) async fn is_of_nodes(cluster: &mut Cluster, name: &str) -> Result<bool, CommandError> {
    Ok(match name.split_once('.') {
        Some((section, _)) => !CLUSTER_SECTIONS.contains(&section),
        None => !cluster.get("/config").await?[name].is_null(),
    })
}

/// Changes a setting of the cluster.
pub(super) async fn set(
    cluster: &mut Cluster,
    name: &str,
    value: &str,
) -> Result<(), CommandError> {
    let body = json!({ name: value });
    cluster.ask("POST", "/pd/api/v1/config", Some(&body), Repeat::Yes).await?;
    print(&format!("{name} is {value:?}\n"))
}

/// Changes a setting of one store's node, or of all nodes. A node that is away does not keep the
/// others from their change.
pub(super) async fn set_on_nodes(
    cluster: &mut Cluster,
    only: Option<u64>,
    name: &str,
    value: &str,
) -> Result<(), CommandError> {
    let nodes = nodes_among(cluster, only).await?;
    let (cluster, body) = (&*cluster, json!({ name: value }));
    let asked = ("POST", "/config", Some(&body));
    let told = nodes.iter().map(|(store, address)| cluster.node(address, Some(*store), asked));
    let answers = futures_util::future::join_all(told).await;
    let mut failures = Vec::new();
    for (store, answer) in nodes.keys().zip(answers) {
        match answer {
            Ok(answer) if answer.status == 200 => {
                print(&format!("{name} is {value:?} on store {store}\n"))?;
            }
            Ok(answer) => failures.push((*store, format!("refused: {}", text(&answer.body)))),
            Err(error) => failures.push((*store, error.to_string())),
        }
    }
    match &failures[..] {
        [] => Ok(()),
        [(_, why), ..] if failures.iter().filter(|(_, it)| it == why).count() == nodes.len() => {
            Err(CommandError::new(why))
        }
        _ => {
            let each = failures.iter().map(|(store, why)| format!("store {store}: {why}"));
            let each = each.collect::<Vec<_>>().join("; ");
            Err(CommandError::new(format!("{name} is not set on every node: {each}")))
        }
    }
}

/// The address of one store, or of each.
pub(super) async fn nodes_among(
    cluster: &mut Cluster,
    only: Option<u64>,
) -> Result<BTreeMap<u64, String>, CommandError> {
    let mut nodes = nodes(cluster).await?;
    nodes.retain(|store, _| only.is_none_or(|only| only == *store));
    if nodes.is_empty() {
        let store = only.map(|store| format!(" {store}")).unwrap_or_default();
        return Err(CommandError::new(format!("there is no store{store}")));
    }
    Ok(nodes)
}

/// The address of each store. Without a majority a survivor names the stores: in an outage a
/// detailed log is wanted most.
async fn nodes(cluster: &mut Cluster) -> Result<BTreeMap<u64, String>, CommandError> {
    if let Ok(report) = cluster.health_after(Duration::ZERO).await
        && !report.has_driver()
    {
        cluster.is_that_of(&report);
        let node = |store: &Value| (number(&store["id"]), text(&store["address"]));
        return Ok(list(&report.0["stores"]).iter().map(node).collect());
    }
    cluster.find_members().await?;
    cluster.addresses().await
}
