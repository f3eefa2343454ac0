//! Shows stores, regions, and a single region as seen by its replicas.

use std::collections::BTreeMap;

use access::ShownKey;
use base::StoreId;
use client::remote::http::refusal;
use serde_json::{Value, json};

use super::cluster::{Cluster, list, name_of, number, text};
use crate::CommandError;
use crate::outage::decides_without;
use crate::shell::{parse_hex, quote};
use crate::table::Table;

pub(super) async fn stores(cluster: &mut Cluster, json: bool) -> Result<(), CommandError> {
    let stores = cluster.get("/pd/api/v1/stores").await?;
    if json {
        return print_json(&stores);
    }
    let mut table = Table::new(&[
        "store", "address", "state", "regions", "leaders", "used", "free", "size", "version",
    ]);
    for store in list(&stores["stores"]) {
        let meta = &store["store"];
        let status = &store["status"];
        table.row(vec![
            text(&meta["id"]),
            text(&meta["address"]),
            text(&meta["state_name"]),
            text(&status["region_count"]),
            text(&status["leader_count"]),
            text(&status["used_size"]),
            text(&status["available"]),
            text(&status["capacity"]),
            text(&meta["version"]),
        ]);
    }
    print(&table.text())
}

pub(super) async fn regions(
    cluster: &mut Cluster,
    store: Option<u64>,
    missing: &[StoreId],
    json: bool,
) -> Result<(), CommandError> {
    let path = match store {
        Some(store) => format!("/pd/api/v1/regions/store/{store}"),
        None => "/pd/api/v1/regions".to_owned(),
    };
    let regions = cluster.get(&path).await?;
    let system =
        cluster.find_one(&format!("/pd/api/v1/region/id/{}", base::RegionId::SYSTEM.0)).await?;
    let is_there = |region: &Value| {
        let mut peers = list(&region["peers"]).iter();
        store.is_none_or(|store| peers.any(|peer| peer["store_id"] == store))
    };
    let system = system.filter(is_there);
    if json {
        return print_json(&json!({ "regions": regions["regions"], "system": system }));
    }
    print(&table_with(list(&regions["regions"]).iter().chain(&system), missing))
}

/// One line a region.
pub(super) fn table_of<'a>(regions: impl Iterator<Item = &'a Value>) -> String {
    table_with(regions, &[])
}

/// The same while these stores are missing.
pub(super) fn table_with<'a>(
    regions: impl Iterator<Item = &'a Value>,
    missing: &[StoreId],
) -> String {
    region_table(regions, missing, keys)
}

/// The result of a split has the exact borders: they tell whether the key was encoded, and
/// scripts read them.
pub(super) fn table_of_parts(parts: &[Value]) -> String {
    region_table(parts.iter(), &[], |region| range_of(region, quote))
}

fn region_table<'a>(
    regions: impl Iterator<Item = &'a Value>,
    missing: &[StoreId],
    keys: fn(&Value) -> String,
) -> String {
    let mut table = Table::new(&[
        "region",
        "keys",
        "epoch",
        "leader on",
        "voters on",
        "learners on",
        "MiB",
        "remarks",
    ]);
    for region in regions.filter(|region| !region.is_null()) {
        let peers = list(&region["peers"]);
        let on = |learners: bool| {
            let peers = peers.iter().filter(|peer| is_learner(peer) == learners);
            let stores: Vec<String> = peers.map(|peer| text(&peer["store_id"])).collect();
            if stores.is_empty() { "-".to_owned() } else { stores.join(",") }
        };
        table.row(vec![
            name_of(number(&region["id"])),
            keys(region),
            epoch(region),
            text(&region["leader"]["store_id"]),
            on(false),
            on(true),
            text(&region["approximate_size"]),
            remarks(region, missing),
        ]);
    }
    table.text()
}

/// The region's leader may be gone, and with it the reports: the missing stores tell more.
fn remarks(region: &Value, missing: &[StoreId]) -> String {
    let stores = |peers: &[&Value]| {
        let stores: Vec<String> = peers.iter().map(|peer| text(&peer["store_id"])).collect();
        stores.join(",")
    };
    let is_missing = |peer: &Value| missing.contains(&StoreId(number(&peer["store_id"])));
    let is_down = |peer: &Value| {
        list(&region["down_peers"]).iter().any(|down| down["peer"]["id"] == peer["id"])
    };
    let peers = list(&region["peers"]).iter();
    if !missing.is_empty() && !decides_without(region, missing) {
        let gone: Vec<&Value> = peers.filter(|peer| is_missing(peer)).collect();
        return format!("no majority: missing on {}", stores(&gone));
    }
    let down: Vec<&Value> = peers.filter(|peer| is_missing(peer) || is_down(peer)).collect();
    let pending = list(&region["pending_peers"]).iter();
    let pending: Vec<&Value> = pending.filter(|peer| !is_missing(peer)).collect();
    let mut remarks = Vec::new();
    if !down.is_empty() {
        remarks.push(format!("silent on {}", stores(&down)));
    }
    if !pending.is_empty() {
        remarks.push(format!("behind on {}", stores(&pending)));
    }
    if remarks.is_empty() { "-".to_owned() } else { remarks.join("; ") }
}

fn is_learner(peer: &Value) -> bool {
    peer["is_learner"].as_bool().unwrap_or(false) || number(&peer["role"]) == 1
}

fn epoch(region: &Value) -> String {
    format!("{}/{}", number(&region["epoch"]["conf_ver"]), number(&region["epoch"]["version"]))
}

/// `[first, last)` as people wrote them, and as they can be given to `ctl split`.
pub(super) fn keys(region: &Value) -> String {
    range_of(region, |border| ShownKey::of_border(border).to_string())
}

fn range_of(region: &Value, show: fn(&[u8]) -> String) -> String {
    let key = |key: &Value| show(&parse_hex(key.as_str().unwrap_or("")).unwrap_or_default());
    let end = match region["end_key"].as_str() {
        Some("") | None => "end".to_owned(),
        Some(_) => key(&region["end_key"]),
    };
    format!("[{}, {end})", key(&region["start_key"]))
}

/// A replica of a region, and what its node says of it.
struct Replica {
    store: u64,
    peer: u64,
    role: String,
    address: String,
    page: Result<Value, String>,
}

pub(super) async fn region(
    cluster: &mut Cluster,
    id: u64,
    missing: &[StoreId],
    json: bool,
) -> Result<(), CommandError> {
    let region = cluster.region(id).await?;
    let addresses = cluster.addresses().await?;
    replicas(cluster, &region, &addresses, missing, json).await
}

/// Shows the state of the region on every store with a replica.
pub(super) async fn replicas(
    cluster: &Cluster,
    region: &Value,
    addresses: &BTreeMap<u64, String>,
    missing: &[StoreId],
    json: bool,
) -> Result<(), CommandError> {
    let id = number(&region["id"]);
    let replicas = ask_replicas(cluster, region, addresses, missing).await;
    if json {
        let page = |replica: &Replica| match &replica.page {
            Ok(page) => page.clone(),
            Err(why) => json!({ "error": why }),
        };
        let replicas: Vec<_> = replicas
            .iter()
            .map(|replica| json!({ "store_id": replica.store, "copy": page(replica) }))
            .collect();
        return print_json(&json!({ "region": region, "copies": replicas }));
    }
    print(&format!(
        "region {}  keys {}  epoch {}\nleader: peer {} on store {}  about {} MiB, {} keys  {}\n\n",
        name_of(id),
        keys(region),
        epoch(region),
        text(&region["leader"]["id"]),
        text(&region["leader"]["store_id"]),
        text(&region["approximate_size"]),
        text(&region["approximate_keys"]),
        remarks(region, missing),
    ))?;
    let leader = replicas.iter().filter_map(|replica| replica.page.as_ref().ok()).find(|page| {
        page["leader"]["id"] == page["peer"]["id"] && !list(&page["members"]).is_empty()
    });
    print(&replicas_table(&replicas, leader))
}

async fn ask_replicas(
    cluster: &Cluster,
    region: &Value,
    addresses: &BTreeMap<u64, String>,
    missing: &[StoreId],
) -> Vec<Replica> {
    let path = format!("/region/{}", region["id"]);
    let mut replicas = Vec::new();
    for peer in list(&region["peers"]) {
        let store = number(&peer["store_id"]);
        let address = addresses.get(&store).cloned().unwrap_or_else(|| "-".to_owned());
        // A store that stands still would use up the time.
        let page = match missing.contains(&StoreId(store)) {
            true => Err(format!("missing at {address}")),
            false => match cluster.node(&address, Some(store), ("GET", &path, None)).await {
                Ok(answer) if answer.status == 200 => Ok(answer.body),
                Ok(answer) => Err(refusal(&address, &answer)),
                Err(error) => Err(error.to_string()),
            },
        };
        let role = text(&peer["role_name"]);
        replicas.push(Replica { store, peer: number(&peer["id"]), role, address, page });
    }
    replicas
}

fn replicas_table(replicas: &[Replica], leader: Option<&Value>) -> String {
    let mut table = Table::new(&[
        "store",
        "address",
        "peer",
        "role",
        "state",
        "term",
        "last",
        "committed",
        "applied",
        "truncated",
        "log bytes",
        "lease ms",
        "matched",
        "flow",
    ]);
    let mut silent = String::new();
    for replica in replicas {
        let members = leader.map_or(&[][..], |leader| list(&leader["members"]));
        let member = members.iter().find(|member| number(&member["peer_id"]) == replica.peer);
        let progress = |name: &str| member.map_or("-".to_owned(), |member| text(&member[name]));
        let of =
            |name: &str| replica.page.as_ref().map_or("-".to_owned(), |page| text(&page[name]));
        let truncated =
            replica.page.as_ref().map_or("-".to_owned(), |p| text(&p["truncated"]["index"]));
        let is_endless = replica.page.as_ref().is_ok_and(|page| page["lease_is_endless"] == true);
        table.row(vec![
            replica.store.to_string(),
            replica.address.clone(),
            replica.peer.to_string(),
            replica.role.clone(),
            state(replica),
            of("term"),
            of("last"),
            of("committed"),
            of("applied"),
            truncated,
            of("log_bytes"),
            if is_endless { "endless".to_owned() } else { of("lease_left_ms") },
            progress("matched"),
            progress("flow"),
        ]);
        if let Err(why) = &replica.page {
            silent += &format!("store {}: {why}\n", replica.store);
        }
    }
    table.text() + &silent
}

fn state(replica: &Replica) -> String {
    let Ok(page) = &replica.page else { return "no answer".to_owned() };
    let leads = !page["leader"].is_null() && page["leader"]["id"] == page["peer"]["id"];
    let role = match (leads, page["leader"].is_null()) {
        (true, _) => "leader",
        (false, true) => "no leader known",
        (false, false) => "follower",
    };
    let activity = text(&page["activity"]);
    let quiet = if page["quiet"].as_bool() == Some(true) { ", asleep" } else { "" };
    if activity == "Serving" {
        return format!("{role}{quiet}");
    }
    format!("{role}{quiet}, {}", activity.to_lowercase())
}

pub(super) async fn operators(
    cluster: &mut Cluster,
    missing: &[StoreId],
    json: bool,
) -> Result<(), CommandError> {
    let running = cluster.get("/pd/api/v1/operators?object").await?;
    let records = cluster.get("/pd/api/v1/operators/records?object").await?;
    if json {
        return print_json(&json!({ "running": running, "records": records }));
    }
    let mut table = Table::new(&["region", "what", "for", "status", "detail"]);
    for operator in list(&records).iter().chain(list(&running)) {
        let mut detail = text(&operator["step"]);
        if operator["status"] == "RUNNING" && !missing.is_empty() {
            let path = format!("/pd/api/v1/region/id/{}", operator["region_id"]);
            let region = cluster.find_one(&path).await?.filter(|region| !region.is_null());
            let stranded = region.filter(|region| !decides_without(region, missing));
            detail = stranded.map_or(detail, |region| remarks(&region, missing));
        }
        table.row(vec![
            name_of(number(&operator["region_id"])),
            text(&operator["desc"]),
            text(&operator["kind"]),
            text(&operator["status"]),
            detail,
        ]);
    }
    print(&table.text())
}

pub(super) fn print_json(value: &Value) -> Result<(), CommandError> {
    let text = serde_json::to_string_pretty(value).expect("JSON can be written");
    print(&(text + "\n"))
}

/// Fails when nobody reads any more (`| head`): the command ends there.
pub(super) fn print(text: &str) -> Result<(), CommandError> {
    use std::io::Write;
    let mut out = std::io::stdout().lock();
    let written = out.write_all(text.as_bytes()).and_then(|()| out.flush());
    written.map_err(|error| CommandError::new(format!("cannot write: {error}")))
}
