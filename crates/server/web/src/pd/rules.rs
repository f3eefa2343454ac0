//! PD's pages about placement rules.
//!
//! ```text
//!   config/rules, rules/group/G, rules/batch, rule, rule/G/ID      single rules
//!   config/rule_groups, rule_group/G                               the order of groups
//!   config/placement-rule, placement-rule/G                        bundles: a group with its rules
//!   config/rules/region/ID, rules/key/HEX, regions/replicated      what they come to
//! ```
//!
//! TiDB keeps its placement policies and TiFlash's replicas as such rules. Keys are in hex.

use std::collections::BTreeSet;
use std::sync::Arc;

use axum::extract::{Path, State};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use axum::{Json, Router};
use base::{KeyRange, RegionId};
use bytes::Bytes;
use placement::{
    ConstraintOp, LabelConstraint, PlacementRule, RuleChange, RuleFit, RuleGroup, RuleRole,
    Rulebook,
};
use regex::Regex;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::error::HttpError;
use crate::pd::regions::no_such_region;
use crate::query::{Query, json_of, number};
use crate::text::{self, peer_page};
use crate::{Node, ShownNode, boundaries};

/// The fields of all bodies here.
const FIELDS: &[&str] = &[
    "group_id",
    "id",
    "index",
    "override",
    "start_key",
    "end_key",
    "role",
    "is_witness",
    "count",
    "label_constraints",
    "key",
    "op",
    "values",
    "location_labels",
    "isolation_level",
    "version",
    "create_timestamp",
    "action",
    "delete_by_id_prefix",
    "group_index",
    "group_override",
    "rules",
];

pub(crate) fn routes() -> Router<Arc<ShownNode>> {
    Router::new()
        .route("/pd/api/v1/config/rules", get(rules).post(set_rules))
        .route("/pd/api/v1/config/rules/batch", post(change_rules))
        .route("/pd/api/v1/config/rules/group/{group}", get(rules_of_group))
        .route("/pd/api/v1/config/rules/key/{key}", get(rules_at_key))
        .route("/pd/api/v1/config/rules/region/{id}", get(rules_of_region))
        .route("/pd/api/v1/config/rules/region/{id}/detail", get(fit_of_region))
        .route("/pd/api/v1/config/rule", post(set_rule))
        .route("/pd/api/v1/config/rule/{group}/{id}", get(rule).delete(remove_rule))
        .route("/pd/api/v1/config/rule_groups", get(groups))
        .route("/pd/api/v1/config/rule_group", post(set_group))
        .route("/pd/api/v1/config/rule_group/{id}", get(group).delete(remove_group))
        .route("/pd/api/v1/config/placement-rule", get(bundles).post(set_bundles))
        .route(
            "/pd/api/v1/config/placement-rule/{group}",
            get(bundle).post(set_bundle).delete(remove_bundle),
        )
        .route("/pd/api/v1/regions/replicated", get(replicated))
}

#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[serde(default)]
struct ConstraintPage {
    key: String,
    op: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    values: Option<Vec<String>>,
}

/// Empty fields are omitted, as in PD. Go clients may send null for a list.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[serde(default)]
struct RulePage {
    group_id: String,
    id: String,
    #[serde(skip_serializing_if = "is_default")]
    index: i64,
    #[serde(rename = "override", skip_serializing_if = "is_default")]
    overrides: bool,
    start_key: String,
    end_key: String,
    role: String,
    is_witness: bool,
    count: u32,
    #[serde(skip_serializing_if = "Option::is_none")]
    label_constraints: Option<Vec<ConstraintPage>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    location_labels: Option<Vec<String>>,
    #[serde(skip_serializing_if = "is_default")]
    isolation_level: String,
    #[serde(skip_serializing_if = "is_default")]
    version: u64,
    #[serde(skip_serializing_if = "is_default")]
    create_timestamp: u64,
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

fn unless_empty<T>(list: Vec<T>) -> Option<Vec<T>> {
    Some(list).filter(|list| !list.is_empty())
}

/// A key as rules have it: in lower-case hex.
pub(crate) fn hex(key: &[u8]) -> String {
    text::hex(key).to_lowercase()
}

pub(crate) fn unhex(name: &str, key: &str) -> Result<Bytes, HttpError> {
    let bad = || HttpError::bad_request(format!("{name}: {key:?} is not hex"));
    text::unhex(key.as_bytes()).map(Bytes::from).ok_or_else(bad)
}

impl From<PlacementRule> for RulePage {
    fn from(rule: PlacementRule) -> Self {
        let role = rule.role().name();
        let start_key = hex(&rule.start);
        let end_key = hex(&rule.end);
        let constraint = |one: LabelConstraint| ConstraintPage {
            op: one.op().name().to_owned(),
            key: one.key,
            values: unless_empty(one.values),
        };
        Self {
            group_id: rule.group,
            id: rule.id,
            index: rule.index,
            overrides: rule.overrides,
            start_key,
            end_key,
            role: role.to_owned(),
            is_witness: false,
            count: rule.count,
            label_constraints: unless_empty(rule.constraints.into_iter().map(constraint).collect()),
            location_labels: unless_empty(rule.location_labels),
            isolation_level: rule.isolation_level,
            version: rule.version,
            create_timestamp: rule.create_timestamp,
        }
    }
}

impl RulePage {
    fn read(self) -> Result<PlacementRule, HttpError> {
        let wrong = |what: String| {
            let text = format!("rule '{}' from rule group '{}': {what}", self.id, self.group_id);
            HttpError::bad_request(text)
        };
        if self.is_witness {
            return Err(wrong("there are no witnesses in this cluster".to_owned()));
        }
        let role = RuleRole::from_name(&self.role);
        let role = role.ok_or_else(|| wrong(format!("there is no role {:?}", self.role)))?;
        let constraint = |one: ConstraintPage| {
            let op = ConstraintOp::from_name(&one.op);
            let op = op.ok_or_else(|| wrong(format!("there is no constraint {:?}", one.op)))?;
            let values = one.values.unwrap_or_default();
            Ok(LabelConstraint { key: one.key, op: op.into(), values })
        };
        let constraints = self.label_constraints.clone().unwrap_or_default();
        let constraints: Result<Vec<_>, HttpError> =
            constraints.into_iter().map(constraint).collect();
        Ok(PlacementRule {
            constraints: constraints?,
            start: unhex("start_key", &self.start_key)?,
            end: unhex("end_key", &self.end_key)?,
            role: role.into(),
            group: self.group_id,
            id: self.id,
            index: self.index,
            overrides: self.overrides,
            count: self.count,
            location_labels: self.location_labels.unwrap_or_default(),
            isolation_level: self.isolation_level,
            version: self.version,
            create_timestamp: self.create_timestamp,
            is_rounded: false,
        })
    }
}

fn pages(rules: Vec<&PlacementRule>) -> Vec<RulePage> {
    rules.into_iter().cloned().map(RulePage::from).collect()
}

/// A page of any length, made on a copy of the rules.
pub(crate) async fn show<T: Serialize + 'static>(
    node: &ShownNode,
    page: impl FnOnce(&Rulebook) -> Result<T, HttpError> + Send + 'static,
) -> Result<Response, HttpError> {
    node.host.read_rules(|book| page(book).map(|page| Json(page).into_response())).await?
}

/// Carries out `first`, which is made from the rules of that moment, and then `changes`.
async fn write_after(
    node: &ShownNode,
    first: impl FnOnce(&Rulebook) -> Vec<RuleChange> + Send + 'static,
    mut changes: Vec<RuleChange>,
    done: &'static str,
) -> Result<Json<&'static str>, HttpError> {
    let unreadable = changes.iter_mut().filter_map(|change| match change {
        RuleChange::Put(rule) => Some(rule).filter(|it| {
            boundaries::is_unreadable(&it.start) || boundaries::is_unreadable(&it.end)
        }),
        _ => None,
    });
    let unreadable: Vec<&mut PlacementRule> = unreadable.collect();
    let is_rounded = !unreadable.is_empty() && boundaries::rounds(node).await?;
    for rule in unreadable {
        let given = rule.keys();
        rule.is_rounded = is_rounded;
        boundaries::check_rounded(&rule.id, given, &rule.keys())?;
    }
    node.host.write_rules(move |book| book.plan(&[first(book), changes].concat())).await?;
    node.host.look_soon();
    Ok(Json(done))
}

async fn write(
    node: &ShownNode,
    changes: Vec<RuleChange>,
    done: &'static str,
) -> Result<Json<&'static str>, HttpError> {
    write_after(node, |_| Vec::new(), changes, done).await
}

async fn rules(State(node): Node) -> Result<Response, HttpError> {
    show(&node, |book| Ok(pages(book.rules(|_| true)))).await
}

/// A group that nobody knows is null.
async fn rules_of_group(
    State(node): Node,
    Path(group): Path<String>,
) -> Result<Response, HttpError> {
    show(&node, move |book| Ok(unless_empty(pages(book.rules_of_group(&group))))).await
}

async fn rules_at_key(State(node): Node, Path(key): Path<String>) -> Result<Response, HttpError> {
    let key = unhex("key", &key)?;
    let range = KeyRange::new(key.clone(), [&key[..], &[0]].concat());
    show(&node, move |book| Ok(pages(book.rules_of(&range)))).await
}

async fn rules_of_region(
    State(node): Node,
    Path(id): Path<String>,
) -> Result<Json<Vec<RulePage>>, HttpError> {
    let (fits, _) = fit(&node, &id).await?;
    Ok(Json(fits.into_iter().map(|fit| fit.rule.into()).collect()))
}

async fn fit(
    node: &ShownNode,
    id: &str,
) -> Result<(Vec<RuleFit>, Vec<proto::metapb::Peer>), HttpError> {
    let id = RegionId(number("region id", id)?);
    let region = node.placement(|p| p.regions().get(id).cloned())?;
    let region = region.ok_or_else(|| no_such_region(id))?;
    let range = region.range();
    let rules = move |book: &Rulebook| book.rules_of(&range).into_iter().cloned().collect();
    let rules: Vec<PlacementRule> = node.host.read_rules(rules).await?;
    node.placement(|p| p.rule_fit(&region, &rules))
}

async fn fit_of_region(
    State(node): Node,
    Path(id): Path<String>,
) -> Result<Json<Value>, HttpError> {
    let (fits, orphans) = fit(&node, &id).await?;
    let peers = |peers: &[proto::metapb::Peer]| peers.iter().map(peer_page).collect::<Vec<_>>();
    let fits = fits.into_iter().map(|fit| {
        json!({
            "peers": peers(&fit.peers),
            "peers-different-role": peers(&fit.wrong),
            "rule": RulePage::from(fit.rule),
        })
    });
    Ok(Json(json!({ "rule-fits": fits.collect::<Vec<_>>(), "orphan-peers": peers(&orphans) })))
}

async fn set_rules(
    State(node): Node,
    query: Query,
    body: Bytes,
) -> Result<Json<&'static str>, HttpError> {
    let pages: Vec<RulePage> = json_of(&body, &query, FIELDS)?;
    let puts = pages.into_iter().map(|page| page.read().map(RuleChange::Put));
    write(&node, puts.collect::<Result<_, _>>()?, "Update rules successfully.").await
}

async fn set_rule(
    State(node): Node,
    query: Query,
    body: Bytes,
) -> Result<Json<&'static str>, HttpError> {
    let page: RulePage = json_of(&body, &query, FIELDS)?;
    write(&node, vec![RuleChange::Put(page.read()?)], "Update rule successfully.").await
}

#[derive(Deserialize)]
struct OnePage {
    #[serde(flatten)]
    rule: RulePage,
    action: String,
    #[serde(default)]
    delete_by_id_prefix: bool,
}

/// Adds and removes rules: all or none.
async fn change_rules(
    State(node): Node,
    query: Query,
    body: Bytes,
) -> Result<Json<&'static str>, HttpError> {
    let pages: Vec<OnePage> = json_of(&body, &query, FIELDS)?;
    let change = |OnePage { rule, action, delete_by_id_prefix }| match &action[..] {
        "add" => Ok(RuleChange::Put(rule.read()?)),
        "del" if delete_by_id_prefix => Ok(RuleChange::RemoveNamed(rule.group_id, rule.id)),
        "del" => Ok(RuleChange::Remove(rule.group_id, rule.id)),
        _ => Err(HttpError::bad_request(format!("there is no action {action:?}"))),
    };
    let changes = pages.into_iter().map(change).collect::<Result<_, _>>()?;
    write(&node, changes, "Batch operations successfully.").await
}

async fn rule(
    State(node): Node,
    Path((group, id)): Path<(String, String)>,
) -> Result<Response, HttpError> {
    show(&node, move |book| {
        let rule = book.rules(|rule| rule.group == group && rule.id == id).pop();
        let missing = || HttpError::not_found(format!("rule not found: {group}/{id}"));
        Ok(RulePage::from(rule.ok_or_else(missing)?.clone()))
    })
    .await
}

async fn remove_rule(
    State(node): Node,
    Path((group, id)): Path<(String, String)>,
) -> Result<Json<&'static str>, HttpError> {
    write(&node, vec![RuleChange::Remove(group, id)], "Delete rule successfully.").await
}

#[derive(Default, Deserialize, Serialize)]
#[serde(default)]
struct GroupPage {
    id: String,
    #[serde(skip_serializing_if = "is_default")]
    index: i64,
    #[serde(rename = "override", skip_serializing_if = "is_default")]
    overrides: bool,
}

impl From<RuleGroup> for GroupPage {
    fn from(RuleGroup { id, index, overrides }: RuleGroup) -> Self {
        Self { id, index, overrides }
    }
}

async fn groups(State(node): Node) -> Result<Response, HttpError> {
    show(&node, |book| Ok(Vec::from_iter(book.groups().into_iter().map(GroupPage::from)))).await
}

async fn group(State(node): Node, Path(id): Path<String>) -> Result<Response, HttpError> {
    show(&node, move |book| {
        let missing = || HttpError::not_found(format!("there is no group {id} of placement rules"));
        let group = book.groups().into_iter().find(|group| group.id == id);
        Ok(GroupPage::from(group.ok_or_else(missing)?))
    })
    .await
}

async fn set_group(
    State(node): Node,
    query: Query,
    body: Bytes,
) -> Result<Json<&'static str>, HttpError> {
    let GroupPage { id, index, overrides } = json_of(&body, &query, FIELDS)?;
    if id.is_empty() {
        return Err(HttpError::bad_request("a group of rules needs an id"));
    }
    let change = RuleChange::PutGroup(RuleGroup { id, index, overrides });
    write(&node, vec![change], "Update rule group successfully.").await
}

async fn remove_group(
    State(node): Node,
    Path(id): Path<String>,
) -> Result<Json<&'static str>, HttpError> {
    write(&node, vec![RuleChange::RemoveGroup(id)], "Delete rule group successfully.").await
}

/// A group with its rules.
#[derive(Default, Deserialize, Serialize)]
#[serde(default)]
struct BundlePage {
    group_id: String,
    group_index: i64,
    group_override: bool,
    rules: Option<Vec<RulePage>>,
}

impl BundlePage {
    fn of(group: RuleGroup, book: &Rulebook) -> Self {
        let rules = unless_empty(pages(book.rules_of_group(&group.id)));
        let RuleGroup { id, index, overrides } = group;
        Self { group_id: id, group_index: index, group_override: overrides, rules }
    }

    /// The group has these rules and no others.
    fn changes(self) -> Result<Vec<RuleChange>, HttpError> {
        let Self { group_id: id, group_index: index, group_override: overrides, rules } = self;
        let Some(pages) = rules.filter(|pages| !pages.is_empty()) else {
            return Ok(remove_all(id).into());
        };
        let mut changes = vec![RuleChange::RemoveNamed(id.clone(), String::new())];
        for page in pages {
            changes.push(RuleChange::Put(PlacementRule { group: id.clone(), ..page.read()? }));
        }
        changes.push(RuleChange::PutGroup(RuleGroup { id, index, overrides }));
        Ok(changes)
    }
}

fn remove_all(group: String) -> [RuleChange; 2] {
    [RuleChange::RemoveNamed(group.clone(), String::new()), RuleChange::RemoveGroup(group)]
}

/// Removes the groups of these names, with their rules.
fn remove_groups(book: &Rulebook, is_meant: impl Fn(&str) -> bool) -> Vec<RuleChange> {
    let groups = book.groups().into_iter().filter(|group| is_meant(&group.id));
    groups.flat_map(|group| remove_all(group.id)).collect()
}

async fn bundles(State(node): Node) -> Result<Response, HttpError> {
    show(&node, |book| {
        Ok(Vec::from_iter(book.groups().into_iter().map(|group| BundlePage::of(group, book))))
    })
    .await
}

async fn bundle(State(node): Node, Path(group): Path<String>) -> Result<Response, HttpError> {
    show(&node, move |book| Ok(BundlePage::of(book.group(&group), book))).await
}

/// With `partial` groups that are not named stay.
async fn set_bundles(
    State(node): Node,
    query: Query,
    body: Bytes,
) -> Result<Json<&'static str>, HttpError> {
    let bundles: Vec<BundlePage> = json_of(&body, &query, FIELDS)?;
    let named: BTreeSet<String> = bundles.iter().map(|bundle| bundle.group_id.clone()).collect();
    let is_partial = query.flag("partial");
    let others =
        move |book: &Rulebook| remove_groups(book, |id| !is_partial && !named.contains(id));
    let mut changes = Vec::new();
    for bundle in bundles {
        changes.extend(bundle.changes()?);
    }
    write_after(&node, others, changes, "Update rules and groups successfully.").await
}

async fn set_bundle(
    State(node): Node,
    Path(group): Path<String>,
    query: Query,
    body: Bytes,
) -> Result<Json<&'static str>, HttpError> {
    let bundle: BundlePage = json_of(&body, &query, FIELDS)?;
    if !bundle.group_id.is_empty() && bundle.group_id != group {
        let text = format!("the bundle is of group {}, the path names {group}", bundle.group_id);
        return Err(HttpError::bad_request(text));
    }
    let changes = BundlePage { group_id: group, ..bundle }.changes()?;
    write(&node, changes, "Update group and rules successfully.").await
}

/// With `regexp` the name is a pattern, and all groups go in whose names it matches.
async fn remove_bundle(
    State(node): Node,
    Path(group): Path<String>,
    query: Query,
) -> Result<Json<&'static str>, HttpError> {
    let done = "Delete group and rules successfully.";
    if !query.flag("regexp") {
        return write(&node, remove_all(group).into(), done).await;
    }
    let pattern = Regex::new(&group)
        .map_err(|error| HttpError::bad_request(format!("{group:?} is no pattern: {error}")))?;
    let matching = move |book: &Rulebook| remove_groups(book, |name| pattern.is_match(name));
    write_after(&node, matching, Vec::new(), done).await
}

/// How far the regions of a range are from what rules ask for.
async fn replicated(State(node): Node, query: Query) -> Result<Json<&'static str>, HttpError> {
    let [start, end] = ["startKey", "endKey"].map(|name| {
        let missing = || HttpError::not_found(format!("{name} is missing"));
        query.get(name).ok_or_else(missing).and_then(|_| unhex(name, query.text(name)?))
    });
    let range = KeyRange::new(start?, end?);
    let regions: Vec<_> = node.placement(|p| p.regions().overlapping(&range).cloned().collect())?;
    let states = node.host.in_parts(&regions, |p, part| Ok(p.replication(part))).await?;
    Ok(Json(states.into_iter().max().expect("there is one part at least").name()))
}
