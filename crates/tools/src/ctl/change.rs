//! Changes: an operator is given to the placement driver, which leads the region there step by
//! step; this waits for the end and says what it was.

use access::ShownKey;
use base::codec;
use client::remote::http::{HttpFailure, refusal};
use serde_json::{Value, json};

use super::cluster::{Cluster, Repeat, list, name_of, number, text};
use super::show::{print, table_of, table_of_parts};
use crate::shell::{parse_hex, read_border, to_hex};
use crate::{CommandError, complain};

/// A placement driver that has just begun has heard of its region after so many looks.
const REPORT_LOOKS: u32 = 20;

const OPERATORS: &str = "/pd/api/v1/operators";

pub(super) async fn add_peer(
    cluster: &mut Cluster,
    region: u64,
    store: u64,
) -> Result<(), CommandError> {
    let body = json!({ "name": "add-peer", "region_id": region, "store_id": store });
    operate(cluster, region, &body).await?;
    show(cluster, region, &format!("region {} has a voter on store {store}", name_of(region))).await
}

pub(super) async fn remove_peer(
    cluster: &mut Cluster,
    region: u64,
    store: u64,
) -> Result<(), CommandError> {
    let body = json!({ "name": "remove-peer", "region_id": region, "store_id": store });
    operate(cluster, region, &body).await?;
    let done = format!("region {} has no replica on store {store}", name_of(region));
    show(cluster, region, &done).await
}

pub(super) async fn transfer_leader(
    cluster: &mut Cluster,
    region: u64,
    store: u64,
) -> Result<(), CommandError> {
    let body = json!({ "name": "transfer-leader", "region_id": region, "to_store_id": store });
    operate(cluster, region, &body).await?;
    show(cluster, region, &format!("region {} is led on store {store}", name_of(region))).await
}

pub(super) async fn transfer_region(
    cluster: &mut Cluster,
    region: u64,
    stores: &[u64],
) -> Result<(), CommandError> {
    let body = json!({ "name": "transfer-region", "region_id": region, "to_store_ids": stores });
    operate(cluster, region, &body).await?;
    show(cluster, region, &format!("region {} is on these stores alone", name_of(region))).await
}

/// The key of a split, as a person gave it.
pub(super) struct Border {
    key: Vec<u8>,
    /// The key is a transaction's own, whatever it looks like.
    txn: bool,
}

pub(super) fn border(key: &str, hex: bool, txn: bool) -> Result<Border, CommandError> {
    let text = key;
    let key = read_border(text, hex)?;
    if key.is_empty() {
        let why = "nothing can be split at the empty key";
        return Err(CommandError::new(format!("key {text}: {why}")));
    }
    Ok(Border { key, txn })
}

impl Border {
    /// The key at which the second region begins, and a notice about it. A key that is encoded
    /// already stays as it is. For other keys the cluster decides by the keys that it holds: raw
    /// keys lie unencoded, and transactional clients can read encoded borders only.
    async fn find(&self, cluster: &mut Cluster) -> Result<(Vec<u8>, Option<String>), CommandError> {
        let Self { key, txn } = self;
        if *txn {
            return Ok((codec::encode_bytes(key), None));
        }
        if base::is_border(key) {
            return Ok((key.clone(), None));
        }
        let path = format!("/pd/api/v1/regions/border?key={}", to_hex(key));
        // A cluster of an earlier release does not know the path.
        let page = cluster.find_one(&path).await?.unwrap_or_default();
        let border = page["border"].as_str().and_then(parse_hex);
        let notice = page["notice"].as_str().map(str::to_owned);
        Ok((border.unwrap_or_else(|| codec::encode_bytes(key)), notice))
    }
}

pub(super) async fn split(
    cluster: &mut Cluster,
    region: u64,
    border: &Border,
) -> Result<(), CommandError> {
    let before = cluster.region(region).await?;
    let (key, notice) = border.find(cluster).await?;
    let key = &key[..];
    let body = json!({
        "name": "split-region", "region_id": region, "policy": "usekey", "keys": [to_hex(key)],
    });
    operate(cluster, region, &body).await?;
    notice.iter().for_each(|notice| complain(format_args!("pontoon: {notice}")));
    let start = text_of(&before["start_key"]);
    let end = text_of(&before["end_key"]);
    // Either part may report first.
    loop {
        let path = format!("/pd/api/v1/regions/key?format=hex&key={start}&end_key={end}&limit=-1");
        let parts = cluster.get(&path).await?;
        let parts = list(&parts["regions"]);
        let begins = |part: &&Value| text_of(&part["start_key"]).eq_ignore_ascii_case(&to_hex(key));
        if parts.len() >= 2 && parts.iter().any(|part| begins(&part)) {
            print(&format!("region {region} is cut at {}\n", ShownKey::of_border(key)))?;
            return print(&table_of_parts(parts));
        }
        cluster.check_time(|| "the new region has not reported yet".to_owned())?;
        cluster.pause().await;
    }
}

fn text_of(value: &Value) -> String {
    value.as_str().unwrap_or("").to_owned()
}

pub(super) async fn merge(
    cluster: &mut Cluster,
    region: u64,
    into: u64,
) -> Result<(), CommandError> {
    operate(cluster, region, &merging(region, into)).await?;
    show(cluster, into, &format!("region {region} is a part of region {into}")).await
}

pub(super) fn merging(region: u64, into: u64) -> Value {
    json!({ "name": "merge-region", "source_region_id": region, "target_region_id": into })
}

/// Gives the operator and waits for its end.
pub(super) async fn operate(
    cluster: &mut Cluster,
    region: u64,
    body: &Value,
) -> Result<(), CommandError> {
    // A region that there is not is told better than a refusal would.
    cluster.region(region).await?;
    cluster.ask("POST", OPERATORS, Some(body), Repeat::No).await?;
    let what = text(&body["name"]);
    let path = format!("{OPERATORS}/{region}?object");
    loop {
        let Some(operator) = cluster.find_one(&path).await? else {
            if is_led_there(cluster, region, body).await? {
                return Ok(());
            }
            return Err(CommandError::new(format!(
                "{what}: the placement driver moved to another node and has forgotten it: \
                 ctl region {} shows how far it came",
                name_of(region)
            )));
        };
        let status = text(&operator["status"]);
        let detail = text(&operator["step"]);
        match &status[..] {
            "RUNNING" => {}
            "SUCCESS" => return Ok(()),
            other => {
                let other = other.to_lowercase();
                return Err(CommandError::new(format!("{what}: {other}: {detail}")));
            }
        }
        cluster.check_time(|| {
            format!("{what} goes on (ctl cancel {} takes it back): {detail}", name_of(region))
        })?;
        cluster.pause().await;
    }
}

/// Whether the target store of a leader transfer leads the region. After a transfer of the
/// placement driver itself, the new placement driver answers, and knows of no operators.
async fn is_led_there(
    cluster: &mut Cluster,
    region: u64,
    body: &Value,
) -> Result<bool, CommandError> {
    if body["name"] != "transfer-leader" {
        return Ok(false);
    }
    for _ in 0..REPORT_LOOKS {
        let leader = cluster.find_one(&format!("/pd/api/v1/region/id/{region}")).await?;
        if leader.is_some_and(|known| known["leader"]["store_id"] == body["to_store_id"]) {
            return Ok(true);
        }
        cluster.pause().await;
    }
    Ok(false)
}

async fn show(cluster: &mut Cluster, region: u64, done: &str) -> Result<(), CommandError> {
    let region = cluster.region(region).await?;
    print(&format!("{done}\n{}", table_of([&region].into_iter())))
}

pub(super) async fn cancel(cluster: &mut Cluster, region: u64) -> Result<(), CommandError> {
    let path = format!("{OPERATORS}/{region}");
    cluster.ask("DELETE", &path, None, Repeat::No).await?;
    print(&format!(
        "taken back for region {}; what was ordered may still happen\n",
        name_of(region)
    ))
}

/// Asks the leader of a region for something until it is done. Returns the leader's store and what
/// it says of the region then.
pub(super) async fn ask_leader(
    cluster: &mut Cluster,
    region: u64,
    action: &str,
) -> Result<(u64, Value), CommandError> {
    let path = format!("/region/{region}/{action}");
    loop {
        let known = cluster.region(region).await?;
        let store = number(&known["leader"]["store_id"]);
        let address = cluster.addresses().await?.remove(&store);
        let last = match address {
            None => "nobody is known to lead it".to_owned(),
            Some(address) => match cluster.node(&address, Some(store), ("POST", &path, None)).await
            {
                Ok(answer) if answer.status == 200 => return Ok((store, answer.body)),
                Ok(answer) => refusal(&address, &answer),
                Err(error @ HttpFailure::Lost { .. }) => {
                    let name = name_of(region);
                    return Err(CommandError::new(format!("{action} of region {name}: {error}")));
                }
                Err(error) => error.to_string(),
            },
        };
        cluster.check_time(|| format!("{action} of region {}: {last}", name_of(region)))?;
        cluster.pause().await;
    }
}

pub(super) async fn compact(cluster: &mut Cluster, region: u64) -> Result<(), CommandError> {
    let (store, page) = ask_leader(cluster, region, "compact").await?;
    let applied = number(&page["applied"]);
    let truncated = number(&page["truncated"]["index"]);
    print(&format!(
        "the log of region {} begins at {} (leader on store {store}, applied up to {applied})\n",
        name_of(region),
        truncated + 1,
    ))
}

pub(super) async fn remove_store(
    cluster: &mut Cluster,
    store: u64,
    destroyed: bool,
) -> Result<(), CommandError> {
    let path = format!("/pd/api/v1/store/{store}");
    let force = if destroyed { "?force=true" } else { "" };
    cluster.ask("DELETE", &format!("{path}{force}"), None, Repeat::Yes).await?;
    loop {
        let state = text(&cluster.get(&path).await?["store"]["state_name"]);
        if state == "Tombstone" {
            return print(&format!("store {store} is removed\n"));
        }
        let regions = cluster.get(&format!("/pd/api/v1/regions/store/{store}")).await?;
        let left = number(&regions["count"]);
        if destroyed {
            return print(&format!(
                "store {store} is being removed, {left} regions count on it still; \
                 its address is free\n"
            ));
        }
        let regions = list(&regions["regions"]);
        let hint =
            regions.first().map(|first| format!("; see ctl why {}", name_of(number(&first["id"]))));
        cluster.check_time(|| {
            let hint = hint.unwrap_or_default();
            format!("store {store} is {state} and holds {left} regions; its removal goes on{hint}")
        })?;
        cluster.pause().await;
    }
}

pub(super) async fn keep_store(cluster: &mut Cluster, store: u64) -> Result<(), CommandError> {
    let path = format!("/pd/api/v1/store/{store}/state?state=Up");
    cluster.ask("POST", &path, None, Repeat::Yes).await?;
    print(&format!("store {store} stays\n"))
}

pub(super) async fn pause(
    cluster: &mut Cluster,
    checker: &str,
    seconds: u64,
) -> Result<(), CommandError> {
    let path = format!("/pd/api/v1/checker/{checker}");
    let body = json!({ "delay": seconds });
    cluster.ask("POST", &path, Some(&body), Repeat::Yes).await?;
    print(&match seconds {
        0 => format!("the {checker} checker works again\n"),
        seconds => format!("the {checker} checker rests for {seconds} s\n"),
    })
}
