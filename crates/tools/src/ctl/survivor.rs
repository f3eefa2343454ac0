//! The commands that look, when the placement driver has no majority: a surviving node's own
//! knowledge is printed, and the command fails with the cause and the remedy.

use serde_json::Value;

use super::CtlCommand;
use super::cluster::{Cluster, list, number, text};
use super::show::{self, print};
use crate::CommandError;
use crate::outage::Report;
use crate::table::Table;

/// Whether the command only looks, and so does not wait for a majority.
pub(super) fn looks(command: &CtlCommand) -> bool {
    use CtlCommand::{Operators, Region, Regions, Stores, Why};
    matches!(command, Stores | Regions { .. } | Region { .. } | Why { .. } | Operators)
}

/// Prints the part of the report that answers the command.
pub(super) async fn show(
    cluster: &mut Cluster,
    command: &CtlCommand,
    report: &Report,
) -> Result<(), CommandError> {
    cluster.is_that_of(report);
    let stores = list(&report.0["stores"]);
    let replicas = list(&report.0["replicas"]);
    let missing = report.missing();
    match command {
        CtlCommand::Stores => print(&table_of_stores(stores)),
        CtlCommand::Regions { store } => {
            let is_there = |region: &&Value| {
                let mut peers = list(&region["peers"]).iter();
                store.is_none_or(|store| peers.any(|peer| peer["store_id"] == store))
            };
            print(&format!("the replicas at {}:\n", text(&report.0["seen_from"])))?;
            print(&show::table_with(replicas.iter().filter(is_there), &missing))
        }
        CtlCommand::Region { region: id } | CtlCommand::Why { id } => {
            let Some(region) = replicas.iter().find(|region| region["id"] == *id) else {
                return Ok(());
            };
            let address = |store: &Value| (number(&store["id"]), text(&store["address"]));
            let addresses = stores.iter().map(address).collect();
            show::replicas(cluster, region, &addresses, &missing, false).await
        }
        _ => Ok(()),
    }
}

fn table_of_stores(stores: &[Value]) -> String {
    let mut table = Table::new(&["store", "address", "state"]);
    for store in stores {
        let state = store["missing"].as_str().map(|cause| format!("missing: {cause}"));
        let state = state.unwrap_or_else(|| "answers".to_owned());
        table.row(vec![text(&store["id"]), text(&store["address"]), state]);
    }
    table.text()
}
