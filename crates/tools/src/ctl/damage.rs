//! `ctl damage`: each store's damaged files, the keys that cannot be read, and whether another
//! store has them. The stores tell of their files, and the placement driver of the other replicas.

use std::collections::{BTreeMap, BTreeSet};

use access::ShownKey;
use futures_util::future::join_all;
use serde_json::{Value, json};

use super::cluster::{Cluster, list, name_of, number, text};
use super::set::nodes_among;
use super::show::{print, print_json};
use crate::CommandError;
use crate::shell::parse_hex;

/// A file that was just found is examined and reported within so many looks, unless it is large.
const LOOKS_MAX: u32 = 30;

/// Each store's page, or why there is none.
type Pages = BTreeMap<u64, Result<Value, String>>;

/// Fails unless every store has answered, and none has damage.
pub(super) async fn run(cluster: &mut Cluster, json: bool) -> Result<(), CommandError> {
    let nodes = nodes_among(cluster, None).await?;
    let mut pages = look(cluster, &nodes).await;
    for _ in 0..LOOKS_MAX {
        // A look that the timeout cuts short would lose the answers.
        let has_time = cluster.time_left().as_secs() >= 10;
        if !has_time
            || pages.values().flatten().all(is_settled)
            || pages.values().any(Result::is_err)
        {
            break;
        }
        cluster.pause().await;
        pages = look(cluster, &nodes).await;
    }
    match json {
        true => print_json(&as_json(&pages))?,
        false => print(&pages.iter().map(|(id, page)| lines(*id, page)).collect::<String>())?,
    }
    failure(&pages).map_or(Ok(()), |why| Err(CommandError::new(why)))
}

async fn look(cluster: &Cluster, nodes: &BTreeMap<u64, String>) -> Pages {
    let ask = async |(store, address): (&u64, &String)| {
        let page = match cluster.node(address, Some(*store), ("GET", "/store/damage", None)).await {
            Ok(answer) if answer.status == 200 => Ok(answer.body),
            Ok(answer) if answer.status == 404 => Err("its release does not list damage".into()),
            Ok(answer) => Err(text(&answer.body)),
            Err(error) => Err(error.to_string()),
        };
        (*store, page)
    };
    let mut pages: Pages = join_all(nodes.iter().map(ask)).await.into_iter().collect();
    let health = match pages.values().flatten().any(is_damaged) {
        true => cluster.health().await.map_or(Value::Null, |report| report.0),
        false => Value::Null,
    };
    for (store, page) in &mut pages {
        if let Ok(page) = page {
            add_verdicts(*store, page, &health);
        }
    }
    pages
}

/// Adds the store's repairs to its page, and to each unreadable range the fate of its keys.
fn add_verdicts(store: u64, page: &mut Value, health: &Value) {
    let repairs = list(&health["repairs"]).iter().filter(|repair| repair["store_id"] == store);
    let mut fates = BTreeMap::new();
    for repair in repairs.clone() {
        let fate = match (repair["has_sound_copy"] == true, repair["state"] == "impossible") {
            (true, _) => "sound_copy",
            (false, true) => "lost",
            (false, false) => "unknown",
        };
        fates.extend(list(&repair["regions"]).iter().map(|region| (number(region), fate)));
    }
    let Some(page) = page.as_object_mut() else { return };
    let files = page.get_mut("files").and_then(Value::as_array_mut).into_iter().flatten();
    let ranges = files.filter_map(|file| file.get_mut("unreadable")?.as_array_mut()).flatten();
    for range in ranges.filter(|range| range.is_object()) {
        range["keys"] = json!(fates.get(&number(&range["region_id"])).unwrap_or(&"unknown"));
    }
    page.insert("replicas".to_owned(), repairs.cloned().collect());
}

/// Whether all files are examined, and the placement driver has heard of their regions.
fn is_settled(page: &Value) -> bool {
    let judged = list(&page["replicas"]).iter().flat_map(|repair| list(&repair["regions"]));
    let judged: BTreeSet<u64> = judged.map(number).collect();
    list(&page["files"]).iter().all(|file| {
        let mut ranges = list(&file["unreadable"]).iter();
        file["is_examined"] == true && ranges.all(|it| judged.contains(&number(&it["region_id"])))
    })
}

fn is_damaged(page: &Value) -> bool {
    let mut lists = ["files", "damaged_regions", "lost_regions"].into_iter();
    page["disk_is_failing"] == true || lists.any(|field| !list(&page[field]).is_empty())
}

fn as_json(pages: &Pages) -> Value {
    let store = |(id, page): (&u64, &Result<Value, String>)| match page {
        Ok(page) => json!({ "store_id": id, "damage": page }),
        Err(why) => json!({ "store_id": id, "error": why }),
    };
    let stores: Vec<Value> = pages.iter().map(store).collect();
    json!({ "is_sound": failure(pages).is_none(), "stores": stores })
}

fn failure(pages: &Pages) -> Option<String> {
    let failure = |(store, page): (&u64, &Result<Value, String>)| match page {
        Ok(page) => is_damaged(page).then(|| format!("store {store} has damage")),
        Err(why) => Some(format!("store {store} gave no list: {why}")),
    };
    let failures: Vec<String> = pages.iter().filter_map(failure).collect();
    (!failures.is_empty()).then(|| failures.join("; "))
}

fn lines(store: u64, page: &Result<Value, String>) -> String {
    let page = match page {
        Ok(page) if is_damaged(page) => page,
        Ok(_) => return format!("store {store}: no damage is known\n"),
        Err(why) => return format!("store {store}: unknown: {why}\n"),
    };
    let mut lines = match list(&page["files"]).len() {
        0 if page["disk_is_failing"] != true => format!("store {store}: replicas await repair\n"),
        files => format!("store {store}: {files} damaged file(s)\n"),
    };
    if page["disk_is_failing"] == true {
        lines += "  its disk keeps failing, so the store is drained\n";
    }
    for file in list(&page["files"]) {
        lines += &format!("  {}\n", text(&file["error"]));
        if file["is_examined"] != true {
            lines += "    its keys are not known yet\n";
        }
        lines.extend(list(&file["unreadable"]).iter().map(range_line));
    }
    for repair in list(&page["replicas"]) {
        let regions: Vec<_> = list(&repair["regions"]).iter().map(number).map(name_of).collect();
        let what = if regions.len() == 1 { "region" } else { "regions" };
        lines += &format!("  {what} {}: {}\n", regions.join(", "), text(&repair["text"]));
    }
    lines
}

fn range_line(range: &Value) -> String {
    let keys = match (range["start_key"].as_str(), range["end_key"].as_str()) {
        (Some(start), Some("" | "\u{2039}\u{203a}")) => format!("[{}, end)", key(start)),
        (Some(start), Some(end)) => format!("[{}, {})", key(start), key(end)),
        _ => "the placement driver's records and etcd's keys".to_owned(),
    };
    let fate = match range["keys"].as_str() {
        Some("sound_copy") => "another store has a sound copy",
        Some("lost") => "LOST, no sound copy exists",
        _ => "no sound copy is within reach now",
    };
    format!("    {keys} in region {}: {fate}\n", name_of(number(&range["region_id"])))
}

/// A key in hex as its user wrote it. A hidden key stays hidden, and a marked key marked.
fn key(told: &str) -> String {
    let marked = told.strip_prefix('\u{2039}').and_then(|rest| rest.strip_suffix('\u{203a}'));
    match (parse_hex(marked.unwrap_or(told)), marked) {
        (Some(key), Some(_)) => format!("\u{2039}{}\u{203a}", ShownKey::new(&key)),
        (Some(key), None) => ShownKey::new(&key).to_string(),
        (None, _) => told.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn page() -> Value {
        let range = |id, start, end| json!({ "region_id": id, "start_key": start, "end_key": end });
        let ranges = [range(2, "61", "62"), range(3, "6D", ""), range(4, "?", "?")];
        json!({ "files": [{ "error": "7.sst: bad", "is_examined": true, "unreadable": ranges }] })
    }

    #[test]
    fn keys_are_called_lost_only_if_no_replica_is_sound() {
        let repair = |store, region, state, has_copy| {
            json!({
                "store_id": store, "regions": [region], "state": state, "text": state,
                "has_sound_copy": has_copy,
            })
        };
        let health = json!({ "repairs": [
            repair(1, 2, "under_way", true),
            repair(1, 3, "impossible", false),
            repair(5, 4, "impossible", false),
        ]});
        let mut page = page();
        add_verdicts(1, &mut page, &health);
        assert!(!is_settled(&page), "the placement driver has not heard of region 4");
        assert_eq!(
            lines(1, &Ok(page)).lines().collect::<Vec<_>>(),
            [
                "store 1: 1 damaged file(s)",
                "  7.sst: bad",
                r#"    ["a", "b") in region 2: another store has a sound copy"#,
                r#"    ["m", end) in region 3: LOST, no sound copy exists"#,
                "    [?, ?) in region 4: no sound copy is within reach now",
                "  region 2: under_way",
                "  region 3: impossible",
            ]
        );
        let refilled = Ok(json!({ "files": [], "lost_regions": [2] }));
        assert_eq!(lines(1, &refilled), "store 1: replicas await repair\n");
        assert_eq!(key("\u{2039}61\u{203a}"), "\u{2039}\"a\"\u{203a}");
    }

    #[test]
    fn success_needs_an_answer_without_damage_from_every_store() {
        let with = |other| failure(&[(1, Ok(json!({ "files": [] }))), (2, other)].into());
        assert_eq!(with(Ok(json!({ "files": [], "disk_is_failing": false }))), None);
        assert_eq!(with(Err("refused".into())).as_deref(), Some("store 2 gave no list: refused"));
        for page in [page(), json!({ "lost_regions": [2] }), json!({ "disk_is_failing": true })] {
            assert_eq!(with(Ok(page)).as_deref(), Some("store 2 has damage"));
        }
    }
}
