//! `/store/damage`: this store's damaged files with their unreadable keys, its damaged replicas,
//! and its background jobs that keep failing. Probes and `pontoon ctl damage` read the page.

use std::collections::BTreeSet;
use std::sync::Arc;

use axum::extract::State;
use axum::routing::get;
use axum::{Json, Router};
use base::{KeyRange, RegionId, codec};
use node::metrics::jobs::{BackgroundJob, FailingJob};
use node::metrics::series::Series;
use node::metrics::slow::LoggedKey;
use placement::StoreTroubles;
use runtime::clock::utc_time;
use serde_json::{Value, json};
use storage::engine::{DamagedFile, EngineError, Removal};
use storage::keys;
use store::Condition;

use crate::{Node, ShownNode};

pub(crate) const PATH: &str = "/store/damage";

/// A job that fails for many regions is told once for each of so many.
const REGIONS_OF_JOB_MAX: usize = 3;

pub(super) fn routes() -> Router<Arc<ShownNode>> {
    Router::new().route(PATH, get(async |State(node): Node| Json(page(&node))))
}

/// Whether the page lists anything.
pub(crate) fn has_troubles(node: &ShownNode) -> bool {
    let damage = node.store.damage();
    !node.store.engine().damage().is_empty()
        || !damage.files().is_empty()
        || damage.needs_new_store().is_some()
        || !failing_jobs(node).is_empty()
        || !regions(node, Condition::Lost).is_empty()
}

pub(crate) fn page(node: &ShownNode) -> Value {
    let damage = node.store.damage();
    let examined = damage.files();
    let mut held = Vec::new();
    node.store.views().for_each(|view| {
        let (start, end) = keys::data_range(view.region.id, &view.region.range);
        held.push((view.region.id, KeyRange::new(start, end)));
    });
    held.sort_by(|(_, a), (_, b)| a.start.cmp(&b.start));
    let mut files: Vec<Value> = examined.iter().map(|it| file(it, &held)).collect();
    for error in unexamined(node, &examined) {
        let path = error.path.to_string_lossy();
        files.push(json!({ "path": path, "error": error.to_string(), "is_examined": false }));
    }
    let job = |it: &FailingJob| {
        let age_ms = node.store.runtime().now().since(it.since).as_millis() as u64;
        json!({
            "name": it.job.name(),
            "region_id": it.region.map(|region| region.0),
            "failures": it.failures,
            "since": utc_time(node.host.wall_ms().saturating_sub(age_ms)),
            "error": it.error,
        })
    };
    let jobs = failing_jobs(node);
    let of_kind = |kind| jobs.iter().filter(move |it| it.job == kind).take(REGIONS_OF_JOB_MAX);
    let jobs = BackgroundJob::ALL.iter().copied().flat_map(of_kind);
    json!({
        "files": files,
        "damaged_regions": regions(node, Condition::Damaged),
        "lost_regions": regions(node, Condition::Lost),
        "needs_new_store": damage.needs_new_store().map(|error| error.to_string()),
        "disk_is_failing": damage.is_disk_failing(),
        "repairs": damage.repairs(),
        "failing_jobs": jobs.map(job).collect::<Vec<_>>(),
    })
}

/// The damaged files that the engine has met, and that are not examined yet.
fn unexamined(node: &ShownNode, examined: &[DamagedFile]) -> Vec<EngineError> {
    let mut errors = node.store.engine().damage();
    errors.extend(node.store.damage().needs_new_store());
    let mut seen: BTreeSet<_> = examined.iter().map(|file| file.error.path.clone()).collect();
    errors.retain(|error| seen.insert(error.path.clone()));
    errors
}

fn regions(node: &ShownNode, condition: Condition) -> BTreeSet<u64> {
    let mut regions = BTreeSet::new();
    node.store.views().for_each(|view| {
        if view.condition == condition {
            regions.insert(view.region.id.0);
        }
    });
    regions
}

fn failing_jobs(node: &ShownNode) -> Vec<FailingJob> {
    node.store.metrics().jobs().failing(node.store.runtime().now())
}

/// The parts of `ranges` that the regions hold. `held` is sorted, and all ranges are of the engine.
fn parts(ranges: &[KeyRange], held: &[(RegionId, KeyRange)]) -> Vec<(RegionId, KeyRange)> {
    let mut parts = Vec::new();
    for range in ranges {
        let first = held.partition_point(|(_, it)| it.end <= range.start);
        let regions = held[first..].iter().take_while(|(_, it)| it.overlaps(range));
        parts.extend(regions.map(|(id, it)| (*id, it.intersect(range))));
    }
    parts
}

fn file(file: &DamagedFile, held: &[(RegionId, KeyRange)]) -> Value {
    let covered: BTreeSet<u64> = parts(&file.covers, held).iter().map(|(id, _)| id.0).collect();
    let unreadable = |(region, range): &(RegionId, KeyRange)| {
        // The system region's rows name users, which only `root` may list.
        let shown = |key: Vec<u8>| (!region.is_system()).then(|| LoggedKey(&key).to_string());
        let (start, end) = user_range(range);
        json!({ "region_id": region.0, "start_key": shown(start), "end_key": shown(end) })
    };
    json!({
        "path": file.error.path.to_string_lossy(),
        "error": file.error.to_string(),
        "is_examined": true,
        "column_family": file.cf.name(),
        "regions": covered,
        "is_dropped_whole": file.removal == Removal::Drop,
        "unreadable": parts(&file.unreadable, held).iter().map(unreadable).collect::<Vec<_>>(),
    })
}

/// The users' keys of which the engine's range holds any record. An empty end is no end.
fn user_range(range: &KeyRange) -> (Vec<u8>, Vec<u8>) {
    let [start, end] =
        [&range.start, &range.end].map(|it| keys::origin_key(it).unwrap_or_default());
    let start = match codec::decode_bytes(start) {
        Some((key, _)) => key,
        None => user_bound(start),
    };
    (start, user_bound(end))
}

/// Raw keys of API V1 are stored as they are, and all others encoded. Only the form tells them
/// apart, and an SST file's index may have cut an encoded key short.
fn user_bound(bound: &[u8]) -> Vec<u8> {
    /// An encoding has a marker after each eight bytes, which is 0xFF if more bytes follow.
    const GROUP: usize = 9;
    let mut groups = bound.chunks_exact(GROUP);
    let is_cut_short = bound.len() >= GROUP && groups.all(|group| group[GROUP - 1] == 0xff);
    match is_cut_short || codec::first_encoding(bound).is_some() {
        true => codec::first_from(bound),
        false => bound.to_vec(),
    }
}

/// The details that the placement driver takes from a store's page.
pub(crate) fn troubles(page: &Value) -> StoreTroubles {
    let list = |value: &Value| value.as_array().cloned().unwrap_or_default();
    let words = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let ids = |value: &Value| -> BTreeSet<RegionId> {
        list(value).iter().filter_map(Value::as_u64).map(RegionId).collect()
    };
    let job = |job: &Value| {
        let region = job["region_id"].as_u64().map(RegionId).map(|id| match id.is_system() {
            true => " of the system region".to_owned(),
            false => format!(" of region {id}"),
        });
        let [name, since, error] = ["name", "since", "error"].map(|field| words(&job[field]));
        format!("{name}{}, since {since}: {error}", region.unwrap_or_default())
    };
    let files = list(&page["files"]);
    let mut troubles = StoreTroubles::default();
    troubles.files = files.iter().map(|file| words(&file["error"])).collect();
    let dropped = files.iter().filter(|file| file["is_dropped_whole"] == true);
    troubles.covered = dropped.map(|file| ids(&file["regions"])).collect();
    troubles.lost = ids(&page["lost_regions"]);
    troubles.needs_new_store = page["needs_new_store"].is_string();
    troubles.jobs = list(&page["failing_jobs"]).iter().map(job).collect();
    troubles
}

pub(crate) fn series(node: &ShownNode) -> Vec<Series> {
    let one = |value: f64| [(vec![], value)];
    let damage = node.store.damage();
    let examined = damage.files();
    let files = examined.len() + unexamined(node, &examined).len();
    let replicas = [("damaged", Condition::Damaged), ("lost", Condition::Lost)]
        .map(|(name, it)| (vec![("state", name.to_owned())], regions(node, it).len() as f64));
    let failing = failing_jobs(node);
    // Prometheus itself sets the label `job`.
    let jobs = BackgroundJob::ALL.iter().map(|job| {
        let count = failing.iter().filter(|it| it.job == *job).count();
        (vec![("task", job.name().to_owned())], count as f64)
    });
    let repairs = one(damage.repairs() as f64);
    let is_failing = one(f64::from(damage.is_disk_failing()));
    vec![
        Series::gauge("pontoon_damaged_files", "Damaged files of the engine", one(files as f64)),
        Series::gauge("pontoon_damaged_replicas", "Replicas that await a repair", replicas),
        Series::counter("pontoon_damage_repairs", "Damaged files that were removed", repairs),
        Series::gauge("pontoon_disk_failing", "Whether the disk keeps failing", is_failing),
        Series::gauge("pontoon_failing_jobs", "Background jobs that keep failing", jobs),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shown(start: &[u8], end: &[u8]) -> (String, String) {
        let (start, end) = user_range(&KeyRange::new(keys::data_key(start), keys::data_key(end)));
        (start.escape_ascii().to_string(), end.escape_ascii().to_string())
    }

    #[test]
    fn ranges_are_shown_as_users_wrote_their_keys() {
        let pair = |start: &str, end: &str| (start.to_owned(), end.to_owned());
        let encoded = |key: &str| codec::encode_bytes(key.as_bytes());
        let version = |key: &str| [encoded(key), vec![0xf9; 8]].concat();
        assert_eq!(shown(b"a-long-raw-key", b"b"), pair("a-long-raw-key", "b"));
        assert_eq!(shown(&encoded("doc:1"), &encoded("doc:7")), pair("doc:1", "doc:7"));
        // Some versions of both keys lie within.
        assert_eq!(shown(&version("doc:1"), &version("doc:7")), pair("doc:1", "doc:7\\x00"));
        let cut = |key: &str| encoded(key)[..11].to_vec();
        let range = shown(&cut("customer:17"), &cut("customer:42"));
        assert_eq!(range, pair("customer:1", "customer:4"));
        assert_eq!(user_range(&KeyRange::new("z", "{")), (Vec::new(), Vec::new()));
    }

    #[test]
    fn a_range_is_divided_among_the_regions_of_the_store() {
        let held = [(2, "z", "zf"), (3, "zf", "zm"), (4, "zt", "{")];
        let held = held.map(|(id, start, end)| (RegionId(id), KeyRange::new(start, end)));
        let ranges = [("zf", "zg"), ("zn", "zo"), ("zk", "zu")].map(|(a, b)| KeyRange::new(a, b));
        let wanted = [(3, "zf", "zg"), (3, "zk", "zm"), (4, "zt", "zu")];
        let wanted = wanted.map(|(id, start, end)| (RegionId(id), KeyRange::new(start, end)));
        assert_eq!(parts(&ranges, &held), wanted);
    }

    #[test]
    fn a_probe_passes_on_files_lost_replicas_and_failing_jobs() {
        let troubles = troubles(&json!({
            "files": [
                { "error": "7.sst: bad block", "regions": [2, 3], "is_dropped_whole": true },
                { "error": "8.blob: bad value", "regions": [3, 4], "is_dropped_whole": false },
            ],
            "lost_regions": [3],
            "needs_new_store": null,
            "failing_jobs": [{ "name": "gc-sweep", "region_id": 2, "since": "T", "error": "EIO" }],
        }));
        assert_eq!(troubles.files, ["7.sst: bad block", "8.blob: bad value"]);
        assert_eq!(troubles.covered, [BTreeSet::from([RegionId(2), RegionId(3)])]);
        assert_eq!((troubles.lost, troubles.needs_new_store), ([RegionId(3)].into(), false));
        assert_eq!(troubles.jobs, ["gc-sweep of region 2, since T: EIO"]);
    }
}
