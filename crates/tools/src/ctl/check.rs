//! Compares the replicas of regions: the leader's hash goes through the log, every replica compares
//! its own, and this waits until each has said that it agrees.
//!
//! A replica that differs from the majority, or has a damaged file, says so and is repaired. In
//! earlier releases one that differs stops its node, so silence is bad news too.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::{Duration, Instant};

use client::remote::http::refusal;
use serde_json::{Value, json};

use super::change::ask_leader;
use super::cluster::{Cluster, list, name_of, number, text};
use super::show::{keys, print, print_json};
use crate::CommandError;
use crate::table::Table;

/// A replica that says nothing so long may have nothing to say: it was just started, got a
/// snapshot, or collects garbage just now. Then there is another comparison.
const SILENCE: Duration = Duration::from_secs(3);

const DAMAGED: &str = "its replica is damaged";

pub(super) async fn run(
    cluster: &mut Cluster,
    region: Option<u64>,
    json: bool,
) -> Result<(), CommandError> {
    let regions = match region {
        Some(region) => vec![(region, check(cluster, region).await?)],
        None => check_all(cluster).await?,
    };
    let mut table =
        Table::new(&["region", "at entry", "keys", "bytes", "copies agree on", "otherwise"]);
    let mut pages = Vec::new();
    let mut notes = String::new();
    let mut bad = 0;
    for (region, checked) in &regions {
        bad += usize::from(!checked.otherwise.is_empty());
        for range in list(&checked.hash["left_out"]) {
            let (name, range) = (name_of(*region), keys(range));
            notes += &format!("region {name}: left out after UnsafeDestroyRange: {range}\n");
        }
        table.row(vec![
            name_of(*region),
            text(&checked.hash["index"]),
            text(&checked.hash["keys"]),
            text(&checked.hash["bytes"]),
            words(&checked.agreed),
            if checked.otherwise.is_empty() {
                "-".to_owned()
            } else {
                checked.otherwise.join("; ")
            },
        ]);
        pages.push(json!({
            "region_id": region,
            "hash": checked.hash,
            "agreed_on": checked.agreed,
            "otherwise": checked.otherwise,
        }));
    }
    match json {
        true => print_json(&Value::Array(pages))?,
        false => print(&(table.text() + &notes))?,
    }
    if bad > 0 {
        let all = regions.len();
        let mut notes = regions.iter().flat_map(|(_, checked)| &checked.otherwise);
        let cause = match notes.all(|note| note.contains(DAMAGED)) {
            true => "a copy is damaged",
            false => "a copy differs or has not answered",
        };
        let why = format!("{bad} of {all} regions are not sound: {cause}");
        return Err(CommandError::new(why));
    }
    if !json {
        print(&format!("{} regions: all copies agree\n", regions.len()))?;
    }
    Ok(())
}

fn words(stores: &[u64]) -> String {
    stores.iter().map(u64::to_string).collect::<Vec<_>>().join(",")
}

/// The id of each region, and the version of its range.
async fn all(cluster: &mut Cluster) -> Result<VecDeque<(u64, u64)>, CommandError> {
    let regions = cluster.get("/pd/api/v1/regions").await?;
    let listed = |region: &Value| (number(&region["id"]), number(&region["epoch"]["version"]));
    let regions = list(&regions["regions"]).iter().map(listed);
    Ok(regions.chain([(base::RegionId::SYSTEM.0, 0)]).collect())
}

/// A region that merges meanwhile is checked as a part of its target, which may be checked twice.
async fn check_all(cluster: &mut Cluster) -> Result<Vec<(u64, Checked)>, CommandError> {
    let (mut results, mut done) = (Vec::<(u64, Checked)>::new(), BTreeSet::new());
    let mut rest = all(cluster).await?;
    while let Some((region, version)) = rest.pop_front() {
        match check(cluster, region).await {
            Ok(checked) => {
                results.push((region, checked));
                done.insert((region, version));
            }
            Err(error) => {
                let is_gone = |now: &VecDeque<(u64, u64)>| now.iter().all(|(id, _)| *id != region);
                rest = all(cluster).await.ok().filter(is_gone).ok_or(error)?;
                rest.retain(|listed| !done.contains(listed));
                let again: BTreeSet<u64> = rest.iter().map(|(id, _)| *id).collect();
                results.retain(|(id, it)| !again.contains(id) || !it.otherwise.is_empty());
            }
        }
    }
    Ok(results)
}

/// The result of checking a region.
struct Checked {
    hash: Value,
    /// Stores whose copies agree.
    agreed: Vec<u64>,
    /// Notes on the remaining replicas.
    otherwise: Vec<String>,
}

async fn check(cluster: &mut Cluster, region: u64) -> Result<Checked, CommandError> {
    let (leader, page) = ask_leader(cluster, region, "check").await?;
    if let Some(checked) = of_damaged_leader(leader, &page) {
        return Ok(checked);
    }
    let hash = page["check"].clone();
    let mut index = number(&hash["index"]);
    let mut asked = Instant::now();
    let mut addresses = cluster.addresses().await?;
    let (mut waiting, mut seen) = (BTreeMap::new(), BTreeSet::new());
    follow_members(&page, &mut waiting, &mut seen);
    let mut checked = Checked { hash, agreed: Vec::new(), otherwise: Vec::new() };
    let mut differing = BTreeMap::new();
    loop {
        for store in waiting.keys().copied().collect::<Vec<_>>() {
            let address = addresses.get(&store).map_or("-", String::as_str);
            match look(cluster, region, (store, address), index).await {
                Verdict::Agrees => {
                    waiting.remove(&store);
                    checked.agreed.push(store);
                }
                Verdict::Differs(hash) => {
                    waiting.remove(&store);
                    differing.insert(store, hash);
                }
                Verdict::Never(why) => {
                    waiting.remove(&store);
                    checked.otherwise.push(format!("store {store}: {why}"));
                }
                Verdict::NotYet(why) => drop(waiting.insert(store, why)),
            }
        }
        if waiting.is_empty() {
            break;
        }
        if cluster.time_left().is_zero() {
            let late = waiting.iter().map(|(store, why)| format!("store {store}: {why}"));
            checked.otherwise.extend(late);
            break;
        }
        if asked.elapsed() > SILENCE {
            let (leader, page) = ask_leader(cluster, region, "check").await?;
            if let Some(damaged) = of_damaged_leader(leader, &page) {
                checked.otherwise.extend(damaged.otherwise);
                break;
            }
            checked.hash = page["check"].clone();
            follow_members(&page, &mut waiting, &mut seen);
            addresses = cluster.addresses().await?;
            (index, asked) = (number(&checked.hash["index"]), Instant::now());
        }
        cluster.pause().await;
    }
    assert!(leader != 0, "somebody answered as the leader");
    Ok(with_majority(checked, &differing, &voters(&page)))
}

fn voters(page: &Value) -> Vec<u64> {
    let voters = list(&page["peers"]).iter().filter(|peer| peer["role"] != "Learner");
    voters.map(|peer| number(&peer["store_id"])).collect()
}

/// Adds the stores whose hashes are not the leader's. They may be the majority.
fn with_majority(
    mut checked: Checked,
    differing: &BTreeMap<u64, Value>,
    voters: &[u64],
) -> Checked {
    let is_majority = |stores: &[u64]| {
        stores.iter().filter(|store| voters.contains(store)).count() * 2 > voters.len()
    };
    let mut odd: Vec<u64> = differing.keys().copied().collect();
    for hash in differing.values() {
        let (same, others): (Vec<u64>, Vec<u64>) =
            differing.keys().partition(|store| differing[store]["hash"] == hash["hash"]);
        if is_majority(&same) && !is_majority(&checked.agreed) {
            odd = [std::mem::replace(&mut checked.agreed, same), others].concat();
            checked.hash = hash.clone();
        }
    }
    let why = match is_majority(&checked.agreed) {
        true => "its replica differs from the majority, and takes a snapshot",
        false => "its replica differs from the leader's, and no hash has a majority",
    };
    checked.otherwise.extend(odd.iter().map(|store| format!("store {store}: {why}")));
    checked.agreed.sort_unstable();
    checked
}

/// A leader that cannot read its replica has no hash, so no other replica is compared.
fn of_damaged_leader(leader: u64, page: &Value) -> Option<Checked> {
    let otherwise = vec![format!("store {leader}: {}", damage(page, 0)?)];
    let hash = json!({ "index": page["unreadable"]["index"] });
    Some(Checked { hash, agreed: Vec::new(), otherwise })
}

/// The damage that a replica has met at entry `index` or later.
fn damage(page: &Value, index: u64) -> Option<String> {
    let found = &page["unreadable"];
    let cause = found["cause"].as_str().filter(|_| number(&found["index"]) >= index)?;
    Some(format!("{DAMAGED}: {cause}"))
}

/// Waits for the members of the leader's `page`: a replica may move while it is checked. `seen` has
/// the members of the page before.
fn follow_members(page: &Value, waiting: &mut BTreeMap<u64, String>, seen: &mut BTreeSet<u64>) {
    let members: BTreeSet<u64> =
        list(&page["peers"]).iter().map(|peer| number(&peer["store_id"])).collect();
    waiting.retain(|store, _| members.contains(store));
    waiting.extend(members.difference(seen).map(|store| (*store, "no word yet".to_owned())));
    *seen = members;
}

enum Verdict {
    Agrees,
    /// With the replica's part of its page.
    Differs(Value),
    NotYet(String),
    /// Waiting does not help.
    Never(String),
}

async fn look(
    cluster: &Cluster,
    region: u64,
    (store, address): (u64, &str),
    index: u64,
) -> Verdict {
    let path = format!("/region/{region}");
    match cluster.node(address, Some(store), ("GET", &path, None)).await {
        Ok(answer) if answer.status == 200 => judge(&answer.body, index),
        Ok(answer) => Verdict::NotYet(refusal(address, &answer)),
        Err(error) => Verdict::Never(format!("{error}: if its replica differs, its log says so")),
    }
}

/// The verdict of a replica's page on the comparison at entry `index`.
fn judge(page: &Value, index: u64) -> Verdict {
    if let Some(why) = damage(page, index) {
        return Verdict::Never(why);
    }
    let check = &page["check"];
    let at = number(&check["index"]);
    let applied = number(&page["applied"]);
    match at {
        // A later comparison than ours includes it.
        at if at >= index && check["agreed"].as_bool() == Some(true) => Verdict::Agrees,
        at if at >= index && check["differs"] == true && check["in_doubt"] == false => {
            Verdict::Differs(check.clone())
        }
        at if at >= index && check["differs"].as_bool() == Some(true) => Verdict::Never(
            "its replica differs, perhaps because UnsafeDestroyRange has missed a store".to_owned(),
        ),
        0 if applied > index && number(&page["truncated"]["index"]) >= index => {
            Verdict::NotYet("a snapshot carried it beyond the entry: check it again".to_owned())
        }
        _ => Verdict::NotYet(format!("applied up to {applied}, not compared yet")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_replica_that_moves_is_waited_for_at_its_new_store() {
        let page =
            |stores: [u64; 3]| json!({ "peers": stores.map(|it| json!({ "store_id": it })) });
        let (mut waiting, mut seen) = (BTreeMap::new(), BTreeSet::new());
        follow_members(&page([1, 2, 3]), &mut waiting, &mut seen);
        assert!(waiting.remove(&2).is_some());
        follow_members(&page([2, 3, 4]), &mut waiting, &mut seen);
        assert_eq!(waiting.into_keys().collect::<Vec<_>>(), [3, 4]);
    }

    #[test]
    fn the_majority_decides_also_against_the_leader() {
        let judged = |agreed: &[u64], differing: &[(u64, &str)]| {
            let checked = Checked { hash: json!({}), agreed: agreed.to_vec(), otherwise: vec![] };
            let differing = differing.iter().map(|(store, it)| (*store, json!({ "hash": it })));
            let checked = with_majority(checked, &differing.collect(), &[1, 2, 3]);
            (checked.agreed, checked.otherwise.join("; "))
        };
        let odd = |store| {
            format!("store {store}: its replica differs from the majority, and takes a snapshot")
        };
        assert_eq!(judged(&[1, 3], &[(2, "b")]), (vec![1, 3], odd(2)));
        assert_eq!(judged(&[1], &[(2, "b"), (3, "b")]), (vec![2, 3], odd(1)));
        let (agreed, notes) = judged(&[1], &[(2, "b"), (3, "c")]);
        assert!(agreed == [1] && notes.matches("no hash has a majority").count() == 2, "{notes}");
    }

    #[test]
    fn only_damage_that_this_comparison_has_met_counts() {
        let page = json!({ "applied": 160, "unreadable": { "index": 150, "cause": "7.blob" } });
        assert!(matches!(judge(&page, 150), Verdict::Never(why) if why.contains("7.blob")));
        assert!(matches!(judge(&page, 151), Verdict::NotYet(_)));
    }

    #[test]
    fn a_replica_that_a_snapshot_carried_past_the_entry_is_compared_again() {
        let page = json!({ "applied": 160, "truncated": { "index": 155 } });
        assert!(matches!(judge(&page, 149), Verdict::NotYet(why) if why.contains("a snapshot")));
    }
}
