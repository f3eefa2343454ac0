//! PD's pages about operators: running changes to regions, and manual requests for changes.
//!
//! ```text
//!   POST {"name": "add-peer", "region_id": 2, "store_id": 3} ──> an operator; orders follow
//!   GET  operators, operators/{region}, operators/records      ──> running and ended operators
//!   DELETE operators/{region}, operators                       ──> canceled
//! ```
//!
//! The bodies are PD's: operators are texts, and objects where the query has `object`
//! ([`AsObjects`]).

mod story;

use std::collections::BTreeSet;
use std::sync::Arc;

use axum::extract::{FromRequestParts, Path, State};
use axum::http::header::{ACCEPT, CONTENT_TYPE, HeaderMap, USER_AGENT};
use axum::http::request::Parts;
use axum::routing::get;
use axum::{Json, Router};
use base::{Epoch, Instant, RegionId, StoreId};
use bytes::Bytes;
use placement::{Operator, Order, Placement, Record, RecordStatus, RegionInfo};
use proto::metapb::PeerRole;
use runtime::clock::utc_time;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::error::HttpError;
use crate::pd::regions::lists::scatter;
use crate::query::{Query, json as read_json, number};
use crate::{Node, ShownNode, boundaries, text};

pub(crate) fn routes() -> Router<Arc<ShownNode>> {
    Router::new()
        .route("/pd/api/v1/operators", get(all).post(create).delete(cancel_all))
        .route("/pd/api/v1/operators/records", get(records))
        .route("/pd/api/v1/operators/{id}", get(by_region).delete(cancel))
}

/// The operator kinds that a query may name. No operator ever waits: an operator that a limit
/// forbids is not started.
const KINDS: [&str; 4] = ["admin", "leader", "region", "waiting"];

/// Whether operators are told as objects: if the query has `object`, and to an older `pontoon ctl`,
/// which reads objects and does not ask for them.
struct AsObjects(bool);

impl<S: Sync> FromRequestParts<S> for AsObjects {
    type Rejection = HttpError;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, HttpError> {
        let query = Query::from_request_parts(parts, state).await?;
        Ok(Self(query.flag("object") || is_older_ctl(&parts.headers)))
    }
}

/// An older `pontoon ctl` sends `Content-Type` even without a body, and sends no `User-Agent` or
/// `Accept`. Clients of PD are written in Go, whose HTTP library always sends `User-Agent`; curl
/// and the common libraries of other languages send `Accept`.
fn is_older_ctl(headers: &HeaderMap) -> bool {
    headers.get(CONTENT_TYPE).is_some_and(|kind| kind == "application/json")
        && !headers.contains_key(USER_AGENT)
        && !headers.contains_key(ACCEPT)
}

/// Lists the active operators, and the orders without an operator. `kind` selects manual operators
/// (`admin`), leader operators, or the remaining operators.
async fn all(
    State(node): Node,
    form: AsObjects,
    query: Query,
) -> Result<Json<Vec<Value>>, HttpError> {
    let kinds = query.texts("kind");
    if let Some(other) = kinds.iter().find(|kind| !KINDS.contains(&&kind[..])) {
        let text = format!("unknown operator kind {other:?}: {} are known", KINDS.join(", "));
        return Err(HttpError::bad_request(text));
    }
    let is_asked = |operator: &Listed| kinds.is_empty() || kinds.iter().any(|k| operator.is(k));
    let (records, orders): (Vec<_>, Vec<Order>) = node.placement(|p| {
        let records = p.operators().map(|record| (region(p, record.region_id), record));
        (records.collect(), p.orders().cloned().collect())
    })?;
    let operated: BTreeSet<RegionId> = records.iter().map(|(_, record)| record.region_id).collect();
    let others = orders.iter().filter(|order| !operated.contains(&order.region_id));
    let all =
        records.iter().map(|(region, record)| Listed::of_record(&node, record, region.as_deref()));
    let all = all.chain(others.map(Listed::of_order));
    Ok(Json(all.filter(is_asked).map(|operator| operator.page(&form)).collect()))
}

/// The finished operators, the latest last. With `from`, in seconds since 1970, those that ended
/// since.
async fn records(
    State(node): Node,
    form: AsObjects,
    query: Query,
) -> Result<Json<Vec<Value>>, HttpError> {
    let from_s = query.number::<u64>("from")?.unwrap_or(0);
    let is_asked =
        |it: &&Record| it.ended_at.is_some_and(|at| unix_ms(&node, at) / 1_000 >= from_s);
    let records: Vec<_> = node.placement(|p| {
        let records = p.operator_records().filter(is_asked).cloned();
        records.map(|record| (region(p, record.region_id), record)).collect()
    })?;
    let all = records.iter().map(|(region, it)| Listed::of_record(&node, it, region.as_deref()));
    Ok(Json(all.map(|operator| operator.page(&form)).collect()))
}

async fn by_region(
    State(node): Node,
    Path(id): Path<String>,
    form: AsObjects,
) -> Result<Json<Value>, HttpError> {
    let id = RegionId(number("region id", &id)?);
    let (record, region, order) = node.placement(|p| {
        (p.operator(id), region(p, id), p.orders().find(|order| order.region_id == id).cloned())
    })?;
    let operator =
        record.as_ref().map(|record| Listed::of_record(&node, record, region.as_deref()));
    let operator = operator.or_else(|| order.as_ref().map(Listed::of_order));
    let missing = || no_operator(id);
    let operator = operator.ok_or_else(missing)?;
    Ok(Json(match operator.page(&form) {
        Value::String(text) => format!("status: {}, operator: {text}", operator.status).into(),
        object => object,
    }))
}

async fn create(
    State(node): Node,
    headers: HeaderMap,
    body: Bytes,
) -> Result<Json<Value>, HttpError> {
    let request: Request = read_json(&body)?;
    let now = node.host.now();
    if request.name == "scatter-regions" {
        return scatter(&node, &body).await;
    }
    if request.name == "scatter-region" {
        let id = RegionId(request.id("region_id", request.region_id)?);
        let failed = node.host.update(|p| p.scatter(&[id], &request.group, now))?;
        if let Some((_, why)) = failed.into_iter().next() {
            return Err(HttpError::bad_request(why));
        }
        node.host.look_soon();
        return Ok(Json("The operator is created.".into()));
    }
    let (id, operator) = request.operator()?;
    if let Operator::Split(keys) = &operator {
        boundaries::check_split(&node, keys).await?;
    }
    // `pontoon ctl` asks for a state, and succeeds if the region is in that state.
    if let Some(region) = node.placement(|p| region(p, id))?.filter(|_| !is_older_ctl(&headers)) {
        check_peers(&operator, &region)?;
    }
    node.host.update(|p| p.add_operator(id, operator, node.host.now()))??;
    node.host.look_soon();
    Ok(Json("The operator is created.".into()))
}

/// Refuses a change of peers that has nothing to change, in PD's words and with PD's status.
fn check_peers(operator: &Operator, region: &RegionInfo) -> Result<(), HttpError> {
    let on = |store: &StoreId| region.meta.peers.iter().find(|peer| peer.store_id == store.0);
    let text = match operator {
        // A learner is promoted.
        Operator::AddPeer(to) if on(to).is_some_and(|peer| peer.role() != PeerRole::Learner) => {
            format!("region already has peer in store {to}")
        }
        Operator::AddLearner(to) if on(to).is_some() => {
            format!("region already has peer in store {to}")
        }
        Operator::RemovePeer(from) | Operator::TransferPeer(from, _) if on(from).is_none() => {
            format!("region has no peer in store {from}")
        }
        Operator::TransferPeer(from, to) if from == to => {
            format!("region already has peer in store {to}")
        }
        _ => return Ok(()),
    };
    Err(HttpError::internal(text))
}

async fn cancel(
    State(node): Node,
    Path(id): Path<String>,
) -> Result<Json<&'static str>, HttpError> {
    let id = RegionId(number("region id", &id)?);
    if node.host.update(|p| p.cancel_operator(id))? {
        return Ok(Json("The pending operator is canceled."));
    }
    Err(no_operator(id))
}

fn no_operator(id: RegionId) -> HttpError {
    HttpError::not_found(format!("operator not found: no operator works on region {id}"))
}

async fn cancel_all(State(node): Node) -> Result<Json<&'static str>, HttpError> {
    node.host.update(|p| {
        let regions: Vec<RegionId> = p.operators().map(|operator| operator.region_id).collect();
        for id in regions {
            p.cancel_operator(id);
        }
    })?;
    Ok(Json("All pending operators are canceled."))
}

/// The region as it is known now.
fn region(placement: &Placement, id: RegionId) -> Option<Arc<RegionInfo>> {
    match id.is_system() {
        true => placement.system_region().cloned().map(Arc::new),
        false => placement.regions().get(id).cloned(),
    }
}

/// A time of this node's steady clock, in ms since 1970.
fn unix_ms(node: &ShownNode, at: Instant) -> u64 {
    node.started_at_ms() + at.since(Instant::ZERO).as_millis() as u64
}

/// A running or finished operator of a region.
struct Listed {
    region: RegionId,
    epoch: Epoch,
    desc: &'static str,
    status: &'static str,
    step: String,
    /// The requester: `admin`, or a scheduler.
    kind: &'static str,
    brief: String,
    /// Times and steps, as in PD's text.
    course: String,
    /// When the operator ended, and after how long.
    end: String,
}

impl Listed {
    fn of_record(node: &ShownNode, record: &Record, region: Option<&RegionInfo>) -> Self {
        let story::Story { brief, steps, done } = story::of(record, region);
        let (origin, time) = (&record.origin, |at| utc_time(unix_ms(node, at)));
        let done = match record.status {
            RecordStatus::Success => steps.len(),
            _ => done,
        };
        let steps = steps.iter().enumerate().map(|(at, step)| format!("{at}:{{{step}}}"));
        let detail = (!record.detail.is_empty()).then(|| format!(", detail:{{{}}}", record.detail));
        let course = format!(
            "createAt:{began}, startAt:{began}, currentStep:{done}, size:{}, steps:[{}], \
             timeout:[{}]{}",
            text::mib(origin.bytes),
            Vec::from_iter(steps).join(", "),
            text::duration(origin.until.since(origin.at)),
            detail.unwrap_or_default(),
            began = time(origin.at),
        );
        let end = record.ended_at.map(|at| {
            format!(", finishAt:{}, duration:{}", time(at), text::duration(at.since(origin.at)))
        });
        Self {
            brief,
            course,
            end: end.unwrap_or_default(),
            region: record.region_id,
            epoch: region.map(RegionInfo::epoch).unwrap_or_default(),
            desc: record.goal.name(),
            status: record.status.name(),
            step: record.detail.clone(),
            kind: record.by,
        }
    }

    fn of_order(order: &Order) -> Self {
        let step = format!("{:?}", order.step);
        Self {
            brief: step.clone(),
            course: format!("steps:[0:{{{step}}}]"),
            end: String::new(),
            region: order.region_id,
            epoch: order.epoch,
            desc: order.name(),
            status: "RUNNING",
            step,
            kind: "replica",
        }
    }

    fn is(&self, kind: &str) -> bool {
        let is_leaders = self.desc == "transfer-leader";
        match kind {
            "admin" => self.kind == kind,
            "leader" => is_leaders,
            "region" => !is_leaders,
            _ => false,
        }
    }

    /// A text, like an operator of PD, or an object.
    fn page(&self, form: &AsObjects) -> Value {
        let Self { region, epoch, desc, status, step, kind, brief, course, end } = self;
        if form.0 {
            return json!({
                "region_id": region.0,
                "region_epoch": { "conf_ver": epoch.conf_ver, "version": epoch.version },
                "desc": desc,
                "brief": brief,
                "status": status,
                "step": step,
                "kind": kind,
            });
        }
        let Epoch { version, conf_ver } = epoch;
        let outcome = match *status {
            "SUCCESS" => " finished",
            "TIMEOUT" => " timeout",
            _ => "",
        };
        let region = format!("{region}({version}, {conf_ver})");
        format!("{desc} {{{brief}}} (kind:{kind}, region:{region}, {course}{end}){outcome}").into()
    }
}

/// The bodies of all kinds in one.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Request {
    name: String,
    region_id: Option<u64>,
    store_id: Option<u64>,
    from_store_id: Option<u64>,
    to_store_id: Option<u64>,
    to_store_ids: Vec<u64>,
    peer_roles: Vec<String>,
    source_region_id: Option<u64>,
    target_region_id: Option<u64>,
    policy: String,
    keys: Vec<String>,
    group: String,
}

impl Request {
    fn operator(&self) -> Result<(RegionId, Operator), HttpError> {
        let store = |name, id: Option<u64>| self.id(name, id).map(StoreId);
        let region = |name, id: Option<u64>| self.id(name, id).map(RegionId);
        let operator = match &self.name[..] {
            "add-peer" => Operator::AddPeer(store("store_id", self.store_id)?),
            "add-learner" => Operator::AddLearner(store("store_id", self.store_id)?),
            "remove-peer" => Operator::RemovePeer(store("store_id", self.store_id)?),
            "transfer-leader" => Operator::TransferLeader(store("to_store_id", self.to_store_id)?),
            "transfer-peer" => {
                let from = store("from_store_id", self.from_store_id)?;
                Operator::TransferPeer(from, store("to_store_id", self.to_store_id)?)
            }
            "transfer-region" if self.to_store_ids.is_empty() => {
                return Err(HttpError::bad_request("transfer-region needs to_store_ids"));
            }
            "transfer-region" => self.transfer_region()?,
            "split-region" => Operator::Split(self.split_keys()?),
            "merge-region" => {
                let source = region("source_region_id", self.source_region_id)?;
                let target = region("target_region_id", self.target_region_id)?;
                return Ok((source, Operator::Merge(target)));
            }
            "" => return Err(HttpError::bad_request("missing operator name")),
            other => {
                let text = format!("unknown operator {other:?}");
                return Err(HttpError::bad_request(text));
            }
        };
        Ok((region("region_id", self.region_id)?, operator))
    }

    /// With roles, one of them may be that of the leader.
    fn transfer_region(&self) -> Result<Operator, HttpError> {
        let stores: Vec<StoreId> = self.to_store_ids.iter().copied().map(StoreId).collect();
        let roles = &self.peer_roles;
        let known = |role: &String| ["voter", "leader", "follower"].contains(&&role[..]);
        if !roles.is_empty() && (roles.len() != stores.len() || !roles.iter().all(known)) {
            let text = "peer_roles needs leader, follower or voter for each of to_store_ids";
            return Err(HttpError::bad_request(text));
        }
        let leader = roles.iter().position(|role| role == "leader").map(|at| stores[at]);
        Ok(match leader {
            Some(leader) => Operator::Scatter(stores, leader),
            None => Operator::TransferRegion(stores),
        })
    }

    fn id(&self, name: &str, id: Option<u64>) -> Result<u64, HttpError> {
        id.ok_or_else(|| HttpError::bad_request(format!("{} needs {name}", self.name)))
    }

    /// The split keys, given in hex as in PD. Without keys, the store chooses a split key.
    fn split_keys(&self) -> Result<Vec<Bytes>, HttpError> {
        let by_key = self.policy.eq_ignore_ascii_case("usekey");
        if by_key && self.keys.is_empty() {
            return Err(HttpError::bad_request("split-region by usekey needs keys"));
        }
        let key = |key: &String| {
            let bad = || HttpError::bad_request(format!("keys: {key:?} is not hex"));
            text::unhex(key.as_bytes())
                .filter(|key| !key.is_empty())
                .map(Bytes::from)
                .ok_or_else(bad)
        };
        let mut keys = self.keys.iter().map(key).collect::<Result<Vec<_>, _>>()?;
        keys.sort_unstable();
        keys.dedup();
        Ok(keys)
    }
}
