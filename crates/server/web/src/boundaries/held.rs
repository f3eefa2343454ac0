//! The kind of keys that a cluster holds. No store has all regions, so all stores are asked.

use std::collections::BTreeSet;
use std::time::Duration;

use axum::Json;
use axum::body::to_bytes;
use axum::extract::State;
use base::{KeyRange, RegionId, user_key};
use bytes::Bytes;
use futures_util::future::join_all;
use placement::{Liveness, Placement};
use proto::kvrpcpb::ApiVersion;
use serde::{Deserialize, Serialize};
use storage::engine::{Cf, Engine, EngineError, IterOptions};
use storage::keys;
use tokio::time::timeout;

use crate::error::HttpError;
use crate::query::Query;
use crate::{Node, ShownNode, forward, text};

/// Where a node tells the keys of its own store.
pub(super) const PATH: &str = "/store/keys";

const ASK_TIMEOUT: Duration = Duration::from_secs(3);
const ANSWER_BYTES_MAX: usize = 4 << 10;

/// Long values of transactions that a search for a raw key passes.
const VALUES_MAX: usize = 1_024;

/// Stands for every region of clients: the engine keeps these regions under a common prefix.
const OF_CLIENTS: RegionId = RegionId(1);

/// The keys of a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Keys {
    /// Raw keys alone, by the API version or by the setting `key-type`.
    Raw,
    /// All keys are encoded, by the API version.
    Encoded,
    /// The stores hold no keys.
    None,
    /// The stores hold raw keys, and no transactions.
    RawSoFar,
    /// The cluster holds or expects transactions; and perhaps raw keys in the range in question.
    OfTransactions { has_raw: bool },
}

/// The keys of a store.
#[derive(Clone, Copy, Default, Deserialize, Serialize)]
pub(super) struct Held {
    transactions: bool,
    /// Raw keys, or long values of transactions.
    values: bool,
    raw_in_range: bool,
}

pub(super) fn hex_key(query: &Query, name: &str) -> Result<Bytes, HttpError> {
    let key = text::unhex(query.get(name).unwrap_or_default());
    key.map(Bytes::from).ok_or_else(|| HttpError::bad_request(format!("{name} is not hex")))
}

/// `from` and `to` are a range in hex, in which raw keys are looked for.
pub(super) async fn here(State(node): Node, query: Query) -> Result<Json<Held>, HttpError> {
    let range = KeyRange::new(hex_key(&query, "from")?, hex_key(&query, "to")?);
    own(&node, query.get("to").map(|_| range)).await.map(Json)
}

async fn own(node: &ShownNode, range: Option<KeyRange>) -> Result<Held, HttpError> {
    let store = node.store.clone();
    let held = tokio::task::spawn_blocking(move || look(&**store.engine(), range.as_ref())).await;
    let held = held.map_err(|error| HttpError::unavailable(error.to_string()))?;
    held.map_err(|error| HttpError::internal(error.to_string()))
}

fn look(engine: &dyn Engine, range: Option<&KeyRange>) -> Result<Held, EngineError> {
    let snapshot = engine.snapshot();
    let open = |cf, range: &KeyRange| {
        let (start, end) = keys::data_range(OF_CLIENTS, range);
        let within = IterOptions::within(KeyRange::new(start, end));
        snapshot.iter(cf, IterOptions { fill_cache: false, ..within })
    };
    let has_any = |cf| open(cf, &KeyRange::all())?.seek_to_first();
    let transactions = has_any(Cf::Write)? || has_any(Cf::Lock)?;
    let mut held = Held { transactions, values: has_any(Cf::Default)?, raw_in_range: false };
    let Some(range) = range.filter(|range| !range.is_empty()) else { return Ok(held) };
    let mut cursor = open(Cf::Default, range)?;
    let mut is_valid = cursor.seek_to_first()?;
    for _ in 0..VALUES_MAX {
        let key = is_valid.then(|| keys::origin_key(cursor.key())).flatten();
        held.raw_in_range = key.is_some_and(|key| user_key(key) == key);
        if !is_valid || held.raw_in_range {
            break;
        }
        is_valid = cursor.next()?;
    }
    Ok(held)
}

/// Fails if the answer would rest on stores that are silent.
pub(super) async fn in_cluster(
    node: &ShownNode,
    range: Option<&KeyRange>,
) -> Result<Keys, HttpError> {
    match ApiVersion::try_from(i32::from(node.store.api_version().number())) {
        Ok(ApiVersion::V2) => return Ok(Keys::Encoded),
        Ok(ApiVersion::V1ttl) => return Ok(Keys::Raw),
        _ if node.placement(|p| p.settings().has_raw_keys())? => return Ok(Keys::Raw),
        _ => {}
    }
    node.host.wait_until_heard(|p| p.has_leaders(&KeyRange::all(), 0)).await;
    let now = node.host.now();
    let stores: Vec<(u64, String)> = node.placement(|p| {
        let stores = p.stores().filter(|it| !it.is_tombstone() && it.liveness(now) == Liveness::Up);
        let others = stores.filter(|store| store.meta.id != node.store.store_id().0);
        others.map(|store| (store.meta.id, store.meta.address.clone())).collect()
    })?;
    let asked = stores.into_iter().map(|(id, address)| async move {
        Some((id, timeout(ASK_TIMEOUT, ask(node, (&address, id), range)).await.ok()??))
    });
    let mut answers: Vec<(u64, Held)> = join_all(asked).await.into_iter().flatten().collect();
    answers.push((node.store.store_id().0, own(node, range.cloned()).await?));
    let any = |has: fn(&Held) -> bool| answers.iter().any(|(_, held)| has(held));
    let are_held = any(|held| held.transactions);
    let are_expected = node.host.update(|placement| {
        placement.stores_hold_transactions(are_held);
        placement.expects_transactions(now)
    })?;
    if are_held || are_expected {
        return Ok(Keys::OfTransactions { has_raw: any(|held| held.raw_in_range) });
    }
    let heard = answers.iter().map(|(id, _)| *id).collect();
    if let Some(region) = node.placement(|p| unheard_region(p, &heard))? {
        return Err(HttpError::unavailable(format!(
            "no store of region {region} says whether it holds transactions, which need encoded \
             keys as borders"
        )));
    }
    Ok(if any(|held| held.values) { Keys::RawSoFar } else { Keys::None })
}

fn unheard_region(placement: &Placement, heard: &BTreeSet<u64>) -> Option<RegionId> {
    let mut regions = placement.regions().iter();
    let unheard =
        regions.find(|it| !it.meta.peers.iter().any(|peer| heard.contains(&peer.store_id)));
    unheard.map(|region| region.id())
}

/// `None` also for a node of an earlier release.
async fn ask(node: &ShownNode, store: (&str, u64), range: Option<&KeyRange>) -> Option<Held> {
    let query = range.map(|it| format!("?from={}&to={}", text::hex(&it.start), text::hex(&it.end)));
    let path = format!("{PATH}{}", query.unwrap_or_default());
    let answer = forward::get(node, store, &path).await.ok()?;
    serde_json::from_slice(&to_bytes(answer.into_body(), ANSWER_BYTES_MAX).await.ok()?).ok()
}
