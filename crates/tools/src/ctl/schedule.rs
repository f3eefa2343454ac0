//! Scheduling: why something is as it is, settings, and stores that are to lead nothing.

use serde_json::{Map, Value, json};

use super::cluster::{Cluster, Repeat, list, name_of, number, text};
use super::health::Stop;
use super::show::{print, print_json};
use crate::table::Table;
use crate::{CommandError, complain};

const EVICT_LEADER: &str = "evict-leader-scheduler";

/// With fewer stores, a region that lacks replicas keeps a single voter.
const STORES_FOR_VOTERS: u64 = 3;

/// Regions and stores never have the same number.
pub(super) async fn why(cluster: &mut Cluster, id: u64, json: bool) -> Result<(), CommandError> {
    let region = cluster.find_one(&format!("/pd/api/v1/region/id/{id}/why")).await?;
    let (what, page) = match region {
        Some(page) => (format!("region {}", name_of(id)), page),
        None => {
            let store = cluster.find_one(&format!("/pd/api/v1/store/{id}/why")).await?;
            let missing = || CommandError::new(format!("there is no region and no store {id}"));
            (format!("store {id}"), store.ok_or_else(missing)?)
        }
    };
    if json {
        return print_json(&page);
    }
    let mut lines = format!("{what}: {}\n", text(&page["summary"]));
    let reasons = list(&page["reasons"]);
    for reason in reasons {
        lines += &format!("- {}\n", text(reason));
    }
    if reasons.is_empty() {
        lines += "all is as it should be\n";
    }
    print(&lines)
}

pub(super) async fn settings(cluster: &mut Cluster, json: bool) -> Result<(), CommandError> {
    let mut all = Map::new();
    let which = if json { "" } else { "?effective" };
    for page in ["schedule", "replicate"] {
        let page = cluster.get(&format!("/pd/api/v1/config/{page}{which}")).await?;
        all.extend(page.as_object().cloned().unwrap_or_default());
    }
    let config = cluster.get("/pd/api/v1/config").await?;
    all.extend(config["gc"].as_object().cloned().unwrap_or_default());
    all.insert("key-type".to_owned(), config["pd-server"]["key-type"].clone());
    if json {
        return print_json(&Value::Object(all));
    }
    let mut table = Table::new(&["setting", "value"]);
    for (name, value) in all.iter().filter(|(_, value)| !value.is_array()) {
        table.row(vec![name.clone(), text(value)]);
    }
    print(&table.text())
}

/// Takes all leaders from a store and waits until it has none, or lets it lead again.
pub(super) async fn evict_leaders(
    cluster: &mut Cluster,
    store: u64,
    end: bool,
) -> Result<(), CommandError> {
    if end {
        let path = format!("/pd/api/v1/schedulers/{EVICT_LEADER}-{store}");
        cluster.ask("DELETE", &path, None, Repeat::Yes).await?;
        return print(&format!("store {store} may lead again\n"));
    }
    check_heirs(cluster, store).await?;
    // Only a warning: an eviction harms nothing, and scripts rely on the exit code.
    let stop = Stop::judge(cluster, store).await;
    if let Some(objection) = stop.ok().and_then(|stop| stop.objection()) {
        complain(format_args!("pontoon: warning: {objection}; ctl may-stop {store} checks again"));
    }
    let body = json!({ "name": EVICT_LEADER, "store_id": store });
    cluster.ask("POST", "/pd/api/v1/schedulers", Some(&body), Repeat::Yes).await?;
    let path = format!("/pd/api/v1/store/{store}");
    loop {
        let left = number(&cluster.get(&path).await?["status"]["leader_count"]);
        if left == 0 {
            return print(&format!(
                "store {store} leads nothing; ctl evict-leaders {store} --end lets it lead again\n"
            ));
        }
        cluster.check_time(|| {
            format!(
                "store {store} still leads {left} regions; the eviction goes on until \
                 ctl evict-leaders {store} --end"
            )
        })?;
        cluster.pause().await;
    }
}

/// Refuses an eviction that cannot finish: the store holds the only voter of a region, and the
/// cluster will not add another voter.
async fn check_heirs(cluster: &mut Cluster, store: u64) -> Result<(), CommandError> {
    let stores = number(&cluster.get("/pd/api/v1/stores").await?["count"]);
    let replicas = number(&cluster.get("/pd/api/v1/config/replicate").await?["max-replicas"]);
    if replicas > 1 && stores >= replicas.min(STORES_FOR_VOTERS) {
        return Ok(());
    }
    let held = cluster.get(&format!("/pd/api/v1/regions/store/{store}")).await?;
    let is_heir = |peer: &Value| peer["store_id"] != store && peer["role_name"] != "Learner";
    match list(&held["regions"]).iter().find(|region| !list(&region["peers"]).iter().any(is_heir)) {
        Some(region) => Err(CommandError::new(format!(
            "store {store} cannot give up its leaders: region {} has no voter on another store",
            region["id"]
        ))),
        None => Ok(()),
    }
}
