//! Whether a cluster is healthy, judged from PD's paths, which every release serves.

use std::collections::BTreeSet;

use serde_json::Value;

/// Voters of a region.
const REPLICAS: usize = 3;

pub fn list(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

/// Checks that the stores are the `running` stores, and that the regions cover all keys with sound
/// replicas on these stores. The error is the first complaint.
pub fn judge(
    running: &BTreeSet<u64>,
    stores: &Value,
    regions: &Value,
    system: &Value,
) -> Result<(), String> {
    let mut up = BTreeSet::new();
    for store in list(&stores["stores"]).iter().map(|store| &store["store"]) {
        match store["state_name"].as_str() {
            Some("Up") => up.extend(store["id"].as_u64()),
            Some("Tombstone") => {}
            _ => return Err(format!("store {} is {}", store["id"], store["state_name"])),
        }
    }
    if up != *running {
        return Err(format!("stores {up:?} are up, and {running:?} run"));
    }
    let mut border = None;
    for region in list(&regions["regions"]) {
        if region["start_key"] != border.unwrap_or("") {
            return Err(format!("no region ends where region {} begins", region["id"]));
        }
        border = region["end_key"].as_str();
    }
    if border != Some("") {
        return Err("no region has the last keys".to_owned());
    }
    let mut all = list(&regions["regions"]).iter().chain([system]);
    all.try_for_each(|region| judge_region(running, region))
}

fn judge_region(running: &BTreeSet<u64>, region: &Value) -> Result<(), String> {
    let runs = |peer: &Value| peer["store_id"].as_u64().is_some_and(|id| running.contains(&id));
    let peers = list(&region["peers"]);
    let voters = peers.iter().filter(|peer| peer["role_name"] == "Voter").count();
    let complaint = if !runs(&region["leader"]) {
        "has no leader"
    } else if !peers.iter().all(runs) {
        "has a replica on a store that is gone"
    } else if voters < REPLICAS {
        "lacks voters"
    } else if !list(&region["down_peers"]).is_empty() {
        "has a replica that is down"
    } else if !list(&region["pending_peers"]).is_empty() {
        "has a replica that lags"
    } else {
        return Ok(());
    };
    Err(format!("region {} {complaint}", region["id"]))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn region(id: u64, start: &str, end: &str) -> Value {
        let peers = [1, 2, 3].map(|store| json!({ "store_id": store, "role_name": "Voter" }));
        json!({ "id": id, "start_key": start, "end_key": end, "leader": peers[0], "peers": peers })
    }

    #[test]
    fn each_kind_of_trouble_is_a_complaint() {
        let stores = [1, 2, 3].map(|id| json!({ "store": { "id": id, "state_name": "Up" } }));
        let regions = [region(7, "", "6D"), region(8, "6D", "")];
        let sound = json!({ "stores": stores, "regions": regions, "system": region(9, "", "") });
        let judged = |all: &Value| judge(&[1, 2, 3].into(), all, all, &all["system"]);
        assert_eq!(judged(&sound), Ok(()));
        for (place, value, complaint) in [
            ("/stores/1/store/state_name", json!("Offline"), "store 2 is \"Offline\""),
            ("/stores/1/store/id", json!(4), "stores {1, 3, 4} are up, and {1, 2, 3} run"),
            ("/regions/0/end_key", json!("61"), "no region ends where region 8 begins"),
            ("/regions", json!([]), "no region has the last keys"),
            ("/regions/1/leader", json!(null), "region 8 has no leader"),
            ("/regions/0/peers/2/role_name", json!("Learner"), "region 7 lacks voters"),
            (
                "/system/peers/2/store_id",
                json!(4),
                "region 9 has a replica on a store that is gone",
            ),
        ] {
            let mut all = sound.clone();
            *all.pointer_mut(place).expect("the place exists") = value;
            assert_eq!(judged(&all), Err(complaint.to_owned()));
        }
    }
}
