//! PD's pages about labels of regions: `key=value` on ranges of keys.
//!
//! ```text
//!   GET, PATCH config/region-label/rules {"sets": [RULE], "deletes": ["id"]}
//!   GET        config/region-label/rules/ids      the ids are in the body
//!   POST, GET, DELETE config/region-label/rule, rule/ID
//! ```

use std::collections::BTreeSet;
use std::sync::Arc;

use axum::extract::{Path, State};
use axum::response::Response;
use axum::routing::{get, post};
use axum::{Json, Router};
use base::{KeyRange, RegionId};
use bytes::Bytes;
use placement::{LabelRange, LabelRule, RegionLabel};
use runtime::clock::utc_time;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::error::HttpError;
use crate::pd::rules::{hex, show, unhex};
use crate::query::{Query, json as read_json, json_of, number};
use crate::{Node, ShownNode, boundaries};

/// The only kind that there is.
const KEY_RANGE: &str = "key-range";

/// The fields of all bodies here.
const FIELDS: &[&str] = &[
    "id",
    "index",
    "labels",
    "key",
    "value",
    "ttl",
    "start_at",
    "rule_type",
    "data",
    "start_key",
    "end_key",
    "sets",
    "deletes",
];

pub(crate) fn routes() -> Router<Arc<ShownNode>> {
    Router::new()
        .route("/pd/api/v1/config/region-label/rules", get(rules).patch(change))
        .route("/pd/api/v1/config/region-label/rules/ids", get(rules_by_id))
        .route("/pd/api/v1/config/region-label/rule", post(set_rule))
        .route("/pd/api/v1/config/region-label/rule/{*id}", get(rule).delete(remove_rule))
        .route("/pd/api/v1/region/id/{id}/labels", get(labels_of_region))
        .route("/pd/api/v1/region/id/{id}/label/{key}", get(label_of_region))
}

#[derive(Default, Deserialize, Serialize)]
#[serde(default)]
struct LabelPage {
    key: String,
    value: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    ttl: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    start_at: String,
}

#[derive(Default, Deserialize, Serialize)]
#[serde(default)]
struct RangePage {
    start_key: String,
    end_key: String,
}

#[derive(Default, Deserialize, Serialize)]
#[serde(default)]
struct RulePage {
    id: String,
    #[serde(skip_serializing_if = "is_zero")]
    index: i64,
    labels: Vec<LabelPage>,
    rule_type: String,
    data: Vec<RangePage>,
}

fn is_zero(index: &i64) -> bool {
    *index == 0
}

impl From<&LabelRule> for RulePage {
    fn from(rule: &LabelRule) -> Self {
        let label = |label: &RegionLabel| LabelPage {
            key: label.key.clone(),
            value: label.value.clone(),
            ttl: label.ttl.clone(),
            start_at: if label.set_ms > 0 { utc_time(label.set_ms) } else { String::new() },
        };
        let range = |range: &LabelRange| RangePage {
            start_key: hex(&range.start),
            end_key: hex(&range.end),
        };
        Self {
            id: rule.id.clone(),
            index: rule.index,
            labels: rule.labels.iter().map(label).collect(),
            rule_type: KEY_RANGE.to_owned(),
            data: rule.ranges.iter().map(range).collect(),
        }
    }
}

impl RulePage {
    fn read(self) -> Result<LabelRule, HttpError> {
        if !self.rule_type.is_empty() && self.rule_type != KEY_RANGE {
            let text = format!("rule {:?}: {:?} is not {KEY_RANGE}", self.id, self.rule_type);
            return Err(HttpError::bad_request(text));
        }
        let label = |label: LabelPage| RegionLabel {
            key: label.key,
            value: label.value,
            ttl: label.ttl,
            ..Default::default()
        };
        let range = |range: RangePage| {
            let start = unhex("start_key", &range.start_key)?;
            Ok(LabelRange { start, end: unhex("end_key", &range.end_key)? })
        };
        let ranges: Result<Vec<_>, HttpError> = self.data.into_iter().map(range).collect();
        let labels = self.labels.into_iter().map(label).collect();
        Ok(LabelRule { id: self.id, index: self.index, labels, ranges: ranges?, is_rounded: false })
    }
}

async fn write(
    node: &ShownNode,
    mut sets: Vec<LabelRule>,
    deletes: Vec<String>,
    done: &'static str,
) -> Result<Json<&'static str>, HttpError> {
    let is_unreadable = |it: &LabelRange| {
        boundaries::is_unreadable(&it.start) || boundaries::is_unreadable(&it.end)
    };
    let unreadable = sets.iter_mut().filter(|rule| rule.ranges.iter().any(is_unreadable));
    let unreadable: Vec<&mut LabelRule> = unreadable.collect();
    let is_rounded = !unreadable.is_empty() && boundaries::rounds(node).await?;
    for rule in unreadable {
        let given: Vec<KeyRange> = rule.keys().collect();
        rule.is_rounded = is_rounded;
        for (given, rounded) in given.into_iter().zip(rule.keys()) {
            boundaries::check_rounded(&rule.id, given, &rounded)?;
        }
    }
    let time_ms = node.host.time_ms().await;
    node.host.write_rules(move |book| book.plan_labels(&sets, &deletes, time_ms)).await?;
    node.host.look_soon();
    Ok(Json(done))
}

async fn rules(State(node): Node) -> Result<Response, HttpError> {
    show(&node, |book| Ok(Vec::from_iter(book.label_rules().map(RulePage::from)))).await
}

/// Those that are not there are left out.
async fn rules_by_id(State(node): Node, body: Bytes) -> Result<Response, HttpError> {
    let ids: BTreeSet<String> = if body.is_empty() { BTreeSet::new() } else { read_json(&body)? };
    show(&node, move |book| {
        let rules = book.label_rules().filter(|rule| ids.contains(&rule.id));
        Ok(Vec::from_iter(rules.map(RulePage::from)))
    })
    .await
}

#[derive(Deserialize)]
#[serde(default)]
#[derive(Default)]
struct Patch {
    sets: Option<Vec<RulePage>>,
    deletes: Option<Vec<String>>,
}

async fn change(
    State(node): Node,
    query: Query,
    body: Bytes,
) -> Result<Json<&'static str>, HttpError> {
    let Patch { sets, deletes } = json_of(&body, &query, FIELDS)?;
    let sets = sets.unwrap_or_default().into_iter().map(RulePage::read);
    let sets = sets.collect::<Result<Vec<_>, _>>()?;
    write(&node, sets, deletes.unwrap_or_default(), "Update region label rules successfully.").await
}

async fn set_rule(
    State(node): Node,
    query: Query,
    body: Bytes,
) -> Result<Json<&'static str>, HttpError> {
    let rule: RulePage = json_of(&body, &query, FIELDS)?;
    write(&node, vec![rule.read()?], Vec::new(), "Update region label rule successfully.").await
}

async fn rule(State(node): Node, Path(id): Path<String>) -> Result<Response, HttpError> {
    show(&node, move |book| {
        let missing = || HttpError::not_found(format!("there is no rule {id} of region labels"));
        Ok(RulePage::from(book.label_rules().find(|rule| rule.id == id).ok_or_else(missing)?))
    })
    .await
}

/// The answer is no JSON, as in PD.
async fn remove_rule(State(node): Node, Path(id): Path<String>) -> Result<&'static str, HttpError> {
    node.host.write_rules(move |book| book.plan_label_removal(&id)).await?;
    Ok("Delete rule successfully.")
}

/// None for a region that is not known.
async fn labels_of(node: &ShownNode, id: &str) -> Result<Vec<RegionLabel>, HttpError> {
    let id = RegionId(number("region id", id)?);
    let Some(range) = node.placement(|p| p.regions().get(id).map(|region| region.range()))? else {
        return Ok(Vec::new());
    };
    Ok(node
        .host
        .read_rules(move |book| book.labels_of(&range).into_iter().cloned().collect())
        .await?)
}

async fn labels_of_region(
    State(node): Node,
    Path(id): Path<String>,
) -> Result<Json<Vec<Value>>, HttpError> {
    let label = |label: &RegionLabel| json!({ "key": label.key, "value": label.value });
    Ok(Json(labels_of(&node, &id).await?.iter().map(label).collect()))
}

/// The value of one label; empty without it.
async fn label_of_region(
    State(node): Node,
    Path((id, key)): Path<(String, String)>,
) -> Result<Json<String>, HttpError> {
    let found = labels_of(&node, &id).await?.into_iter().find(|label| label.key == key);
    Ok(Json(found.map(|label| label.value).unwrap_or_default()))
}
