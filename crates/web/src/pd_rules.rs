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
use axum::routing::{get, post};
use axum::{Json, Router};
use base::{KeyRange, RegionId};
use bytes::Bytes;
use placement::{
    ConstraintOp, LabelConstraint, PlacementRule, RuleChange, RuleFit, RuleGroup, RuleRole,
};
use regex::Regex;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::error::HttpError;
use super::pd_regions::peer_page;
use super::query::{Query, json as read_json, number};
use super::{Node, ShownNode, text};

pub(super) fn routes() -> Router<Arc<ShownNode>> {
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
pub(super) fn hex(key: &[u8]) -> String {
    text::hex(key).to_lowercase()
}

pub(super) fn unhex(name: &str, key: &str) -> Result<Bytes, HttpError> {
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
        })
    }
}

fn pages(rules: Vec<PlacementRule>) -> Vec<RulePage> {
    rules.into_iter().map(RulePage::from).collect()
}

async fn write(node: &ShownNode, changes: &[RuleChange]) -> Result<(), HttpError> {
    node.host.write(|p| p.change_rules(changes)).await?;
    node.host.look_soon();
    Ok(())
}

async fn rules(State(node): Node) -> Result<Json<Vec<RulePage>>, HttpError> {
    Ok(Json(pages(node.placement(|p| p.rules())?)))
}

/// A group that nobody knows is null.
async fn rules_of_group(
    State(node): Node,
    Path(group): Path<String>,
) -> Result<Json<Option<Vec<RulePage>>>, HttpError> {
    let mut rules = node.placement(|p| p.rules())?;
    rules.retain(|rule| rule.group == group);
    Ok(Json(unless_empty(pages(rules))))
}

async fn rules_at_key(
    State(node): Node,
    Path(key): Path<String>,
) -> Result<Json<Vec<RulePage>>, HttpError> {
    let key = unhex("key", &key)?;
    Ok(Json(pages(node.placement(|p| p.rules_at(&key))?)))
}

async fn rules_of_region(
    State(node): Node,
    Path(id): Path<String>,
) -> Result<Json<Vec<RulePage>>, HttpError> {
    let (fits, _) = fit(&node, &id)?;
    Ok(Json(pages(fits.into_iter().map(|fit| fit.rule).collect())))
}

fn fit(node: &ShownNode, id: &str) -> Result<(Vec<RuleFit>, Vec<proto::metapb::Peer>), HttpError> {
    let id = RegionId(number("region id", id)?);
    let missing =
        || HttpError::not_found(format!("[PD:region:ErrRegionNotFound]region {id} not found"));
    node.placement(|p| p.rule_fit(id))?.ok_or_else(missing)
}

async fn fit_of_region(
    State(node): Node,
    Path(id): Path<String>,
) -> Result<Json<Value>, HttpError> {
    let (fits, orphans) = fit(&node, &id)?;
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

async fn set_rules(State(node): Node, body: Bytes) -> Result<Json<&'static str>, HttpError> {
    let pages: Vec<RulePage> = read_json(&body)?;
    let puts = pages.into_iter().map(|page| page.read().map(RuleChange::Put));
    write(&node, &puts.collect::<Result<Vec<_>, _>>()?).await?;
    Ok(Json("Update rules successfully."))
}

async fn set_rule(State(node): Node, body: Bytes) -> Result<Json<&'static str>, HttpError> {
    let page: RulePage = read_json(&body)?;
    write(&node, &[RuleChange::Put(page.read()?)]).await?;
    Ok(Json("Update rule successfully."))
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
async fn change_rules(State(node): Node, body: Bytes) -> Result<Json<&'static str>, HttpError> {
    let pages: Vec<OnePage> = read_json(&body)?;
    let known = node.placement(|p| p.rules())?;
    let mut changes = Vec::new();
    for OnePage { rule, action, delete_by_id_prefix } in pages {
        match &action[..] {
            "add" => changes.push(RuleChange::Put(rule.read()?)),
            "del" if delete_by_id_prefix => {
                let meant = known
                    .iter()
                    .filter(|one| one.group == rule.group_id && one.id.starts_with(&rule.id));
                changes.extend(meant.map(|r| RuleChange::Remove(r.group.clone(), r.id.clone())));
            }
            "del" => changes.push(RuleChange::Remove(rule.group_id, rule.id)),
            _ => return Err(HttpError::bad_request(format!("there is no action {action:?}"))),
        }
    }
    write(&node, &changes).await?;
    Ok(Json("Batch operations successfully."))
}

async fn rule(
    State(node): Node,
    Path((group, id)): Path<(String, String)>,
) -> Result<Json<RulePage>, HttpError> {
    let rules = node.placement(|p| p.rules())?;
    let rule = rules.into_iter().find(|rule| rule.group == group && rule.id == id);
    let missing = || HttpError::not_found(format!("rule not found: {group}/{id}"));
    Ok(Json(rule.ok_or_else(missing)?.into()))
}

async fn remove_rule(
    State(node): Node,
    Path((group, id)): Path<(String, String)>,
) -> Result<Json<&'static str>, HttpError> {
    write(&node, &[RuleChange::Remove(group, id)]).await?;
    Ok(Json("Delete rule successfully."))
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

async fn groups(State(node): Node) -> Result<Json<Vec<GroupPage>>, HttpError> {
    Ok(Json(node.placement(|p| p.rule_groups())?.into_iter().map(GroupPage::from).collect()))
}

async fn group(State(node): Node, Path(id): Path<String>) -> Result<Json<GroupPage>, HttpError> {
    let groups = node.placement(|p| p.rule_groups())?;
    let missing = || HttpError::not_found(format!("there is no group {id} of placement rules"));
    let group = groups.into_iter().find(|group| group.id == id).ok_or_else(missing)?;
    Ok(Json(group.into()))
}

async fn set_group(State(node): Node, body: Bytes) -> Result<Json<&'static str>, HttpError> {
    let GroupPage { id, index, overrides } = read_json(&body)?;
    if id.is_empty() {
        return Err(HttpError::bad_request("a group of rules needs an id"));
    }
    write(&node, &[RuleChange::PutGroup(RuleGroup { id, index, overrides })]).await?;
    Ok(Json("Update rule group successfully."))
}

async fn remove_group(
    State(node): Node,
    Path(id): Path<String>,
) -> Result<Json<&'static str>, HttpError> {
    write(&node, &[RuleChange::RemoveGroup(id)]).await?;
    Ok(Json("Delete rule group successfully."))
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
    fn of(group: RuleGroup, rules: &[PlacementRule]) -> Self {
        let rules = rules.iter().filter(|rule| rule.group == group.id).cloned().collect();
        Self {
            group_id: group.id,
            group_index: group.index,
            group_override: group.overrides,
            rules: unless_empty(pages(rules)),
        }
    }

    /// The group has these rules and no others.
    fn changes(self, known: &[PlacementRule]) -> Result<Vec<RuleChange>, HttpError> {
        let pages = self.rules.unwrap_or_default();
        let ids: BTreeSet<String> = pages.iter().map(|page| page.id.clone()).collect();
        let mut changes = remove_all(&self.group_id, known, |rule| !ids.contains(&rule.id));
        for page in pages {
            let rule = page.read()?;
            changes.push(RuleChange::Put(PlacementRule { group: self.group_id.clone(), ..rule }));
        }
        let id = self.group_id;
        let index = self.group_index;
        let overrides = self.group_override;
        changes.push(match ids.is_empty() {
            true => RuleChange::RemoveGroup(id),
            false => RuleChange::PutGroup(RuleGroup { id, index, overrides }),
        });
        Ok(changes)
    }
}

fn remove_all(
    group: &str,
    known: &[PlacementRule],
    gone: impl Fn(&PlacementRule) -> bool,
) -> Vec<RuleChange> {
    let rules = known.iter().filter(|rule| rule.group == group && gone(rule));
    rules.map(|rule| RuleChange::Remove(rule.group.clone(), rule.id.clone())).collect()
}

async fn bundles(State(node): Node) -> Result<Json<Vec<BundlePage>>, HttpError> {
    let (groups, rules) = node.placement(|p| (p.rule_groups(), p.rules()))?;
    Ok(Json(groups.into_iter().map(|group| BundlePage::of(group, &rules)).collect()))
}

async fn bundle(
    State(node): Node,
    Path(group): Path<String>,
) -> Result<Json<BundlePage>, HttpError> {
    let (group, rules) = node.placement(|p| (p.rule_group(&group), p.rules()))?;
    Ok(Json(BundlePage::of(group, &rules)))
}

/// With `partial` groups that are not named stay.
async fn set_bundles(
    State(node): Node,
    query: Query,
    body: Bytes,
) -> Result<Json<&'static str>, HttpError> {
    let bundles: Vec<BundlePage> = read_json(&body)?;
    let (groups, known) = node.placement(|p| (p.rule_groups(), p.rules()))?;
    let mut changes = Vec::new();
    let named = |id: &str| bundles.iter().any(|bundle| bundle.group_id == id);
    for group in groups.iter().filter(|group| !query.flag("partial") && !named(&group.id)) {
        changes.extend(remove_all(&group.id, &known, |_| true));
        changes.push(RuleChange::RemoveGroup(group.id.clone()));
    }
    for bundle in bundles {
        changes.extend(bundle.changes(&known)?);
    }
    write(&node, &changes).await?;
    Ok(Json("Update rules and groups successfully."))
}

async fn set_bundle(
    State(node): Node,
    Path(group): Path<String>,
    body: Bytes,
) -> Result<Json<&'static str>, HttpError> {
    let bundle: BundlePage = read_json(&body)?;
    if !bundle.group_id.is_empty() && bundle.group_id != group {
        let text = format!("the bundle is of group {}, the path names {group}", bundle.group_id);
        return Err(HttpError::bad_request(text));
    }
    let known = node.placement(|p| p.rules())?;
    write(&node, &BundlePage { group_id: group, ..bundle }.changes(&known)?).await?;
    Ok(Json("Update group and rules successfully."))
}

/// With `regexp` the name is a pattern, and all groups go in whose names it matches.
async fn remove_bundle(
    State(node): Node,
    Path(group): Path<String>,
    query: Query,
) -> Result<Json<&'static str>, HttpError> {
    let (known, groups) = node.placement(|p| (p.rules(), p.rule_groups()))?;
    let groups: BTreeSet<String> = match query.flag("regexp") {
        false => BTreeSet::from([group]),
        true => {
            let pattern = Regex::new(&group).map_err(|error| {
                HttpError::bad_request(format!("{group:?} is no pattern: {error}"))
            })?;
            let with_rules = known.iter().map(|rule| &rule.group);
            let names = groups.iter().map(|group| &group.id).chain(with_rules);
            names.filter(|name| pattern.is_match(name)).cloned().collect()
        }
    };
    let mut changes = Vec::new();
    for group in groups {
        changes.extend(remove_all(&group, &known, |_| true));
        changes.push(RuleChange::RemoveGroup(group));
    }
    write(&node, &changes).await?;
    Ok(Json("Delete group and rules successfully."))
}

/// How far the regions of a range are from what rules ask for.
async fn replicated(State(node): Node, query: Query) -> Result<Json<&'static str>, HttpError> {
    let [start, end] = ["startKey", "endKey"].map(|name| {
        let missing = || HttpError::not_found(format!("{name} is missing"));
        query.get(name).ok_or_else(missing).and_then(|_| unhex(name, query.text(name)?))
    });
    let range = KeyRange::new(start?, end?);
    Ok(Json(node.placement(|p| p.replication(&range))?.name()))
}
