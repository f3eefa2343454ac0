//! The page's data as a single response, built from the placement driver's memory on its node.
//!
//! The cost depends on the number of stores, not of regions: only the busiest regions are listed,
//! and the heat map's size does not grow with the region count. The page requests the map only
//! occasionally (`?heat`).

use std::collections::BTreeMap;
use std::sync::Arc;

use ::placement::{
    API_VERSION_LABEL, Flow, GC_LIFE_TIME_LABEL, GcReport, HeatMap, HeatRound, Liveness, Order,
    Placement, Record, RegionInfo, StoreInfo, StoreLoad,
};
use axum::Json;
use axum::extract::State;
use base::{Instant, RegionId, StoreId, TimeStamp};
use node::pd::host::LogStatuses;
use serde_json::{Value, json};

use super::{slow, words};
use crate::error::HttpError;
use crate::pd::stores;
use crate::query::Query;
use crate::{Node, ShownNode, text};

/// Regions that are shown: the busiest ...
const BUSY_MAX: usize = 12;
/// ... and the others that had slow requests.
const SLOW_MAX: usize = 5;

/// Orders on the page: those under way, and those that have ended.
const ORDERS_MAX: usize = 50;
const DONE_MAX: usize = 5;

/// Stores whose trouble is told in words.
const TROUBLED_MAX: usize = 4;

/// The data copied out of the placement driver.
struct Taken {
    stores: Vec<StoreInfo>,
    loads: BTreeMap<StoreId, StoreLoad>,
    /// The problems of troubled stores.
    reasons: BTreeMap<StoreId, Vec<String>>,
    regions: usize,
    goals: Vec<Record>,
    orders: Vec<Order>,
    done: Vec<Record>,
    gc: GcReport,
    heat: Option<HeatMap>,
}

pub(super) async fn cluster(State(node): Node, query: Query) -> Result<Json<Value>, HttpError> {
    let now = node.host.now();
    let time_ms = node.host.time_ms().await;
    let taken = node.placement(|p| taken(p, now, time_ms, query.flag("heat")))?;
    let us = node.store.store_id();
    let others = taken.stores.iter().filter(|store| store.meta.id != us.0);
    let others = others.filter(|store| store.liveness(now) == Liveness::Up);
    let others = others.map(|store| (StoreId(store.meta.id), store.meta.address.clone()));
    let slow = slow::everywhere(&node, others.collect()).await;
    let regions = node.placement(|p| shown_regions(p, slow.iter().map(|slow| slow.region)))?;
    let stores = taken.stores.iter().map(|store| store_page(&taken, store, now));
    Ok(Json(json!({
        "cluster": node.host.cluster_id().0.to_string(),
        "version": env!("CARGO_PKG_VERSION"),
        "api_version": node.store.api_version().name(),
        "led_by": &node.process.advertise,
        "now_ms": node.host.wall_ms(),
        "region_count": taken.regions,
        "stores": stores.collect::<Vec<_>>(),
        "regions": regions.iter().map(|region| region_page(region)).collect::<Vec<_>>(),
        "orders": orders(&taken),
        "done": taken.done.iter().map(record).collect::<Vec<_>>(),
        "slow": *slow,
        "gc": gc(&taken.gc),
        "backup": backup(&node),
        "heat": taken.heat.as_ref().map(|map| heat(&node, map)),
    })))
}

fn taken(placement: &Placement, now: Instant, time_ms: u64, with_heat: bool) -> Taken {
    let live = placement.stores().filter(|store| !store.is_tombstone());
    let stores: Vec<StoreInfo> = live.cloned().collect();
    let troubled = stores.iter().filter(|store| stores::state_name(store, now) != "Up");
    let ids = troubled.take(TROUBLED_MAX).map(|store| StoreId(store.meta.id));
    let reasons = ids.filter_map(|id| Some((id, placement.why_store(id, now).ok()?.reasons)));
    let done: Vec<&Record> = placement.operator_records().collect();
    Taken {
        reasons: reasons.collect(),
        stores,
        loads: placement.regions().store_loads(),
        regions: placement.regions().len(),
        goals: placement.operators().take(ORDERS_MAX).collect(),
        orders: placement.orders().take(ORDERS_MAX).cloned().collect(),
        done: done.iter().rev().take(DONE_MAX).map(|record| (*record).clone()).collect(),
        gc: placement.gc_report(time_ms),
        heat: with_heat.then(|| placement.heat_map()),
    }
}

/// The busiest regions, and others that are asked for.
fn shown_regions(placement: &Placement, also: impl Iterator<Item = u64>) -> Vec<Arc<RegionInfo>> {
    let busy = placement.busy_regions().into_iter();
    let led = busy.filter(|(store, region)| region.leader_store() == Some(*store));
    let mut regions: Vec<_> = led.map(|(_, region)| region).collect();
    regions.sort_by_key(|region| std::cmp::Reverse(work(&region.load.rate)));
    regions.truncate(BUSY_MAX);
    let mut left = SLOW_MAX;
    for id in also.map(RegionId) {
        let is_new = regions.iter().all(|region| region.id() != id);
        if let Some(region) = placement.regions().get(id).filter(|_| is_new && left > 0) {
            regions.push(region.clone());
            left -= 1;
        }
    }
    regions
}

/// The traffic by which the page orders regions: keys and KiB.
fn work(rate: &Flow) -> u64 {
    rate.written_keys + rate.read_keys + (rate.written_bytes + rate.read_bytes) / 1_024
}

fn flow(flow: &Flow) -> [u64; 4] {
    [flow.read_keys, flow.written_keys, flow.read_bytes, flow.written_bytes]
}

fn store_page(taken: &Taken, store: &StoreInfo, now: Instant) -> Value {
    let id = StoreId(store.meta.id);
    let load = taken.loads.get(&id).copied().unwrap_or_default();
    let stats = store.stats.clone().unwrap_or_default();
    // These two are for nodes among themselves.
    let is_of_people = |key: &str| ![GC_LIFE_TIME_LABEL, API_VERSION_LABEL].contains(&key);
    let labels = store.meta.labels.iter().filter(|label| is_of_people(&label.key));
    json!({
        "id": id.0,
        "address": store.meta.address,
        "version": store.meta.version,
        "release": placement::without_level(&store.meta.git_hash),
        "labels": labels.map(|label| [&label.key, &label.value]).collect::<Vec<_>>(),
        "state": stores::state_name(store, now),
        "reasons": taken.reasons.get(&id),
        "silent_s": store.stats.as_ref().map(|_| now.since(store.heard_at).as_secs()),
        "started_s": store.meta.start_timestamp,
        "capacity": stats.capacity,
        "available": stats.available,
        "used": stats.used_size,
        "slow_score": stats.slow_score,
        "regions": load.regions,
        "leaders": load.leaders,
        "catching_up": load.pending,
        "rate": flow(&load.rate),
    })
}

fn region_page(region: &RegionInfo) -> Value {
    json!({
        "id": region.id().0,
        "start": text::hex(&region.meta.start_key),
        "end": text::hex(&region.meta.end_key),
        "leader": region.leader_store().map(|store| store.0),
        "stores": region.meta.peers.iter().map(|peer| peer.store_id).collect::<Vec<_>>(),
        "size": region.approximate_size,
        "rate": flow(&region.load.rate),
    })
}

fn orders(taken: &Taken) -> Vec<Value> {
    let has_goal = |order: &&Order| taken.goals.iter().any(|g| g.region_id == order.region_id);
    let others = taken.orders.iter().filter(|order| !has_goal(order)).map(|order| {
        json!({
            "region": order.region_id.0,
            "what": words::order(order),
            "why": words::reason("replica-checker"),
        })
    });
    taken.goals.iter().map(record).chain(others).collect()
}

fn record(record: &Record) -> Value {
    // A detail that only names the order adds no information to the goal.
    let waits = Some(&record.detail).filter(|text| !text.starts_with("ordered"));
    json!({
        "region": record.region_id.0,
        "what": words::operator(&record.goal),
        "why": words::reason(record.by),
        "status": record.status.name(),
        "detail": waits,
    })
}

/// The continuous backup: the cluster's own, or else BR's.
fn backup(node: &ShownNode) -> Option<Value> {
    let LogStatuses { scheduled, of_br } = node.host.log_statuses().clone();
    let lacks_full_backup = scheduled.as_ref().is_some_and(|status| status.full_backup == 0);
    let status = scheduled.or(of_br)?;
    let trouble = [status.trouble, status.full_trouble].into_iter().find(|text| !text.is_empty());
    Some(json!({
        "checkpoint_ms": TimeStamp(status.checkpoint).physical_ms(),
        "lacks_full_backup": lacks_full_backup,
        "trouble": trouble,
    }))
}

fn gc(report: &GcReport) -> Value {
    json!({
        "safe_point_ms": report.safe_point.physical_ms(),
        "life_time_s": report.life_time.map(|time| time.as_secs()),
        "held_by": report.held_by,
    })
}

fn heat(node: &ShownNode, map: &HeatMap) -> Value {
    let now = node.host.now();
    let wall_ms = node.host.wall_ms();
    let ms = |then: Instant| wall_ms.saturating_sub(now.since(then).as_millis() as u64);
    let round = |HeatRound { began, bands }: HeatRound| {
        let bands: Vec<_> = bands.iter().map(flow).collect();
        json!({ "began_ms": ms(began), "bands": bands })
    };
    json!({
        "latest_ms": ms(HeatMap::round_of(now)),
        "round_s": HeatMap::ROUND.as_secs(),
        "borders": map.borders.iter().map(|key| text::hex(key)).collect::<Vec<_>>(),
        "rounds": map.rounds().into_iter().map(round).collect::<Vec<_>>(),
    })
}
