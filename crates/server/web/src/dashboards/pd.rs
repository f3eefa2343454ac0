//! Numbers under the names that the usual boards of PD ask for: of the cluster, where the placement
//! driver runs.

use base::{Instant, KeyRange, StoreId};
use bytes::Bytes;
use node::metrics::series::{Labels, Series};
use placement::{Liveness, OperatorCounts, Placement, StoreInfo, StoreLoad, StoreSettings};

use crate::ShownNode;
use crate::dashboards::tikv::one;
use crate::pd::regions::lists::{KINDS, is_of_kind};

/// Regions that are looked at before others may ask the placement driver again.
const REGIONS_AT_ONCE: usize = 4_096;

/// A store, as the placement driver knows it.
struct Store {
    info: StoreInfo,
    load: StoreLoad,
    settings: StoreSettings,
    /// Busy regions: led there, and any replica.
    busy: (u64, u64),
    heartbeats: u64,
}

/// The placement driver's metrics. A node that does not lead reports only its role.
pub(crate) fn series(node: &ShownNode) -> Vec<Series> {
    let known =
        node.placement(|placement| (stores(placement), placement.operator_counts().clone()));
    let role = f64::from(u8::from(known.is_ok()));
    let mut all = vec![
        Series::gauge("etcd_server_is_leader", "Whether this node leads", one(role)),
        Series::gauge(
            "pd_tso_role",
            "Whether this node gives out timestamps",
            [(vec![("dc", "global".to_owned())], role)],
        ),
    ];
    let Ok((stores, goals)) = known else { return all };
    let now = node.host.now();
    let live = || stores.iter().filter(|store| !store.info.is_tombstone());
    let states = stores.iter().flat_map(|store| state(store, now));
    let heartbeats = live().map(|store| {
        let labels = [of_store(store, "report"), vec![("status", "ok".to_owned())]].concat();
        (labels, store.heartbeats as f64)
    });
    all.extend([
        Series::gauge("pd_cluster_status", "Stores and what lies on them", states),
        Series::gauge(
            "pd_scheduler_store_status",
            "What each store has",
            live().flat_map(scheduled),
        ),
        Series::gauge("pd_hotspot_status", "Busy regions", live().flat_map(busy)),
        Series::count("pd_scheduler_region_heartbeat", "Heartbeats of regions", heartbeats),
        Series::count("pd_schedule_operators_count", "Changes of regions", operators(&goals)),
        Series::gauge("pd_regions_status", "Regions that have something in common", kinds(node)),
    ]);
    all
}

fn stores(placement: &Placement) -> Vec<Store> {
    let loads = placement.regions().store_loads();
    let hot = placement.busy_regions();
    let store = |info: &StoreInfo| {
        let id = StoreId(info.meta.id);
        let of_it = hot.iter().filter(|(store, _)| *store == id);
        let led = of_it.clone().filter(|(_, region)| region.leader_store() == Some(id));
        Store {
            info: info.clone(),
            load: loads.get(&id).copied().unwrap_or_default(),
            settings: placement.store_settings(id),
            busy: (led.count() as u64, of_it.count() as u64),
            heartbeats: placement.region_heartbeats().get(&id).copied().unwrap_or(0),
        }
    };
    placement.stores().map(store).collect()
}

/// The per-store values that dashboards sum over all stores.
fn state(store: &Store, now: Instant) -> Vec<(Labels, f64)> {
    let Store { info, load, .. } = store;
    let gone = info.is_tombstone();
    let stats = info.stats.clone().unwrap_or_default();
    let is = |is: bool| u64::from(is);
    let alive = |liveness| is(!gone && info.liveness(now) == liveness);
    let leaves = !gone && info.meta.state() == proto::metapb::StoreState::Offline;
    let is_low = !gone && stats.capacity > 0 && stats.available < stats.capacity / 5;
    let values = [
        ("storage_capacity", stats.capacity),
        ("storage_size", stats.used_size),
        ("region_count", load.regions),
        ("leader_count", load.leaders),
        ("store_up_count", alive(Liveness::Up)),
        ("store_disconnected_count", alive(Liveness::Disconnected)),
        ("store_down_count", alive(Liveness::Down)),
        ("store_offline_count", is(leaves)),
        ("store_tombstone_count", is(gone)),
        ("store_low_space_count", is(is_low)),
        ("store_slow_count", is(!gone && stats.slow_score >= 80)),
    ];
    let labels = |kind: &str| {
        let kind = kind.to_owned();
        let engine = "tikv".to_owned();
        vec![("type", kind), ("engine", engine), ("store", info.meta.id.to_string())]
    };
    values.map(|(kind, value)| (labels(kind), value as f64)).to_vec()
}

fn of_store(store: &Store, kind: &str) -> Labels {
    let meta = &store.info.meta;
    vec![("address", meta.address.clone()), ("store", meta.id.to_string()), ("type", kind.into())]
}

/// The scheduler's inputs; region sizes are in MiB.
fn scheduled(store: &Store) -> Vec<(Labels, f64)> {
    let load = &store.load;
    let stats = store.info.stats.clone().unwrap_or_default();
    let score = |amount: u64, weight: f64| amount as f64 / weight.max(1e-9);
    let values = [
        ("region_count", load.regions as f64),
        ("leader_count", load.leaders as f64),
        ("region_size", (load.region_size >> 20) as f64),
        ("leader_size", (load.leader_size >> 20) as f64),
        ("region_score", score(load.region_size >> 20, store.settings.region_weight)),
        ("leader_score", score(load.leaders, store.settings.leader_weight)),
        ("store_available", stats.available as f64),
        ("store_used", stats.used_size as f64),
        ("store_capacity", stats.capacity as f64),
        ("store_write_rate_bytes", load.rate.written_bytes as f64),
        ("store_read_rate_bytes", load.rate.read_bytes as f64),
        ("store_write_rate_keys", load.rate.written_keys as f64),
        ("store_read_rate_keys", load.rate.read_keys as f64),
    ];
    values.map(|(kind, value)| (of_store(store, kind), value)).to_vec()
}

/// Regions are busy by what is read and written together.
fn busy(store: &Store) -> [(Labels, f64); 4] {
    let (led, all) = store.busy;
    let values = [
        ("hot_read_region_as_leader", led),
        ("hot_read_region_as_peer", led),
        ("hot_write_region_as_leader", led),
        ("hot_write_region_as_peer", all),
    ];
    values.map(|(kind, count)| (of_store(store, kind), count as f64))
}

fn operators(goals: &OperatorCounts) -> Vec<(Labels, f64)> {
    let count = |((name, event), count): (&(&str, &str), &u64)| {
        (vec![("type", (*name).to_owned()), ("event", (*event).to_owned())], *count as f64)
    };
    // The series exists before the first operator, so that a dashboard finds its name.
    let mut goals = goals.clone();
    goals.entry(("transfer-leader", "create")).or_default();
    goals.iter().map(count).collect()
}

/// How many regions are of each kind. Timestamps do not wait until all were looked at.
fn kinds(node: &ShownNode) -> Vec<(Labels, f64)> {
    let mut counts = [0_u64; KINDS.len()];
    let mut next = Some(Bytes::new());
    while let Some(start) = next {
        let look = |placement: &Placement| {
            let range = KeyRange::new(start, Bytes::new());
            let mut last = None;
            for region in placement.regions().overlapping(&range).take(REGIONS_AT_ONCE) {
                for (kind, count) in KINDS.iter().zip(&mut counts) {
                    *count += u64::from(is_of_kind(placement, region, kind));
                }
                last = Some(region.meta.end_key.clone());
            }
            last.filter(|end| !end.is_empty())
        };
        next = node.placement(look).ok().flatten();
    }
    let name = |kind: &str| match kind.ends_with("-region") {
        true => format!("{kind}-count"),
        false => format!("{kind}-region-count"),
    };
    let counts = KINDS.iter().zip(counts);
    counts.map(|(kind, count)| (vec![("type", name(kind))], count as f64)).collect()
}
