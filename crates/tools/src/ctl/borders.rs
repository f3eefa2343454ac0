//! `ctl mend-borders`: merges regions until every border is an encoded key.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use super::change::{merging, operate};
use super::cluster::{Cluster, covers_all_keys, list, number};
use super::set::set;
use super::show::print;
use crate::CommandError;
use crate::shell::parse_hex;

pub(super) async fn mend(cluster: &mut Cluster) -> Result<(), CommandError> {
    cluster.find_members().await?;
    if next(cluster).await?.is_some() {
        declare_transactions(cluster).await?;
    }
    let mut merged = 0;
    let mut last_failure = String::new();
    while let Some([source, target]) = next(cluster).await? {
        let (region, into) = (&source["id"], &target["id"]);
        cluster.check_time(|| format!("raw borders are left; run it again{last_failure}"))?;
        // A split or a move may be under way; the next look finds what is left to do.
        match join(cluster, &source, &target).await {
            Ok(()) => {
                merged += 1;
                print(&format!("region {region} is a part of region {into}\n"))?;
            }
            Err(error) => {
                last_failure = format!(" (region {region}: {error})");
                cluster.pause().await;
            }
        }
    }
    print(&format!("{merged} merged: transactional clients can read all borders\n"))
}

/// Without that, a large or hot region would be split at a raw key again.
async fn declare_transactions(cluster: &mut Cluster) -> Result<(), CommandError> {
    if cluster.get("/status").await?["api_version"] == "1ttl" {
        return Err(CommandError::new(
            "API version 1ttl has no transactions: its borders are fine",
        ));
    }
    match cluster.get("/pd/api/v1/config").await?["pd-server"]["key-type"].as_str() {
        Some("txn") => Ok(()),
        Some("raw") => Err(CommandError::new(
            "key-type is raw: if the cluster is to take transactions, first ctl set key-type txn",
        )),
        _ => {
            set(cluster, "key-type", "txn").await?;
            print("raw keys that begin alike now stay in one region; key-type table undoes that\n")
        }
    }
}

/// Regions merge only where their replicas lie on the same stores.
async fn join(cluster: &mut Cluster, source: &Value, target: &Value) -> Result<(), CommandError> {
    let voters = |region: &Value| -> BTreeSet<u64> {
        let voters = list(&region["peers"]).iter().filter(|peer| peer["role_name"] != "Learner");
        voters.map(|peer| number(&peer["store_id"])).collect()
    };
    let (region, there) = (number(&source["id"]), voters(target));
    if voters(source) != there {
        let body = json!({ "name": "transfer-region", "region_id": region, "to_store_ids": there });
        operate(cluster, region, &body).await?;
    }
    operate(cluster, region, &merging(region, number(&target["id"]))).await
}

/// Two regions that meet at a raw key. The first is the smaller, as its replicas may have to move.
async fn next(cluster: &mut Cluster) -> Result<Option<[Value; 2]>, CommandError> {
    loop {
        let map = cluster.get("/pd/api/v1/regions").await?;
        let regions = list(&map["regions"]);
        let is_raw = |region: &&Value| {
            let end = region["end_key"].as_str().and_then(parse_hex).unwrap_or_default();
            !end.is_empty() && !base::is_border(&end)
        };
        match regions.iter().find(is_raw) {
            Some(left) => {
                if let Some(right) = regions.iter().find(|it| it["start_key"] == left["end_key"]) {
                    let mut pair = [left, right];
                    pair.sort_by_key(|region| number(&region["approximate_size"]));
                    return Ok(Some(pair.map(Value::clone)));
                }
            }
            None if covers_all_keys(regions) => return Ok(None),
            None => {}
        }
        cluster.check_time(|| "not all regions have reported".to_owned())?;
        cluster.pause().await;
    }
}
