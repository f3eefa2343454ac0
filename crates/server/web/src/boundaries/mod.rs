//! Borders of regions that people give: keys of splits, of placement rules and of region labels.
//!
//! Transactional clients give up at a border that is no encoded key ([`base::is_border`]), and raw
//! keys of API V1 are not encoded. So the fate of any other key depends on the cluster's keys:
//!
//! | the cluster has | `ctl split` | split by PD's paths | rule or label |
//! | --- | --- | --- | --- |
//! | raw keys alone | as given | as given | as given |
//! | no keys yet | encoded | as given | rounded |
//! | transactions, or API V2 | encoded, unless that misplaces raw keys | refused | rounded |

mod held;

use std::sync::Arc;

use axum::extract::State;
use axum::routing::get;
use axum::{Json, Router};
use base::{KeyRange, codec, is_border};
use bytes::Bytes;
use serde_json::{Value, json};

use self::held::Keys;
use crate::error::HttpError;
use crate::query::Query;
use crate::{Node, ShownNode, text};

const FOR_RAW_KEYS: &str = "for a cluster of raw keys alone, first `ctl set key-type raw`";

pub(crate) fn routes() -> Router<Arc<ShownNode>> {
    Router::new().route(held::PATH, get(held::here)).route("/pd/api/v1/regions/border", get(border))
}

/// Whether a bound of a range would be a border that transactional clients cannot read.
pub(crate) fn is_unreadable(key: &[u8]) -> bool {
    !key.is_empty() && !is_border(key)
}

/// Lets the placement driver know whether its raw borders stand in the way of stored transactions.
pub(crate) async fn look_for_transactions(node: &ShownNode) {
    if node.placement(|p| p.raw_borders().next().is_some()).unwrap_or(false) {
        // Silent stores are a problem of their own.
        let _ = held::in_cluster(node, None).await;
    }
}

/// Refuses a split that would stop the cluster's transactional clients.
pub(crate) async fn check_split(node: &ShownNode, keys: &[Bytes]) -> Result<(), HttpError> {
    let Some(key) = keys.iter().find(|key| is_unreadable(key)) else { return Ok(()) };
    match held::in_cluster(node, None).await? {
        Keys::OfTransactions { .. } | Keys::Encoded => Err(HttpError::bad_request(format!(
            "the cluster's clients could not read the border {}, which is no encoded key: \
             the encoded key is {}",
            text::hex(key),
            text::hex(&codec::encode_bytes(key)),
        ))),
        Keys::Raw | Keys::RawSoFar | Keys::None => Ok(()),
    }
}

/// Whether unreadable bounds of rules are to be rounded. PD refuses them in rules, but TiDB sends
/// one for `ALTER RANGE meta`, and a rounded range holds the same encoded keys.
pub(crate) async fn rounds(node: &ShownNode) -> Result<bool, HttpError> {
    let rounds = !matches!(held::in_cluster(node, None).await?, Keys::Raw | Keys::RawSoFar);
    if rounds {
        tracing::info!("a rule's keys are not encoded, and count as the next encoded keys");
    }
    Ok(rounds)
}

/// Refuses a range of the rule `id` that rounding has left without a key.
pub(crate) fn check_rounded(
    id: &str,
    given: KeyRange,
    rounded: &KeyRange,
) -> Result<(), HttpError> {
    if given.is_empty() || !rounded.is_empty() {
        return Ok(());
    }
    let (start, end) = (text::hex(&given.start), text::hex(&given.end));
    let text = format!("rule {id:?}: no encoded key lies from {start} up to {end}; {FOR_RAW_KEYS}");
    Err(HttpError::bad_request(text))
}

/// The border for a client's key, which is given in hex, and what a person should know of it.
async fn border(State(node): Node, query: Query) -> Result<Json<Value>, HttpError> {
    let key = held::hex_key(&query, "key")?;
    let encoded = Bytes::from(codec::encode_bytes(&key));
    let between = KeyRange::new((&key).min(&encoded).clone(), (&key).max(&encoded).clone());
    let keys = held::in_cluster(&node, Some(&between)).await?;
    let may_be_raw = matches!(keys, Keys::Raw | Keys::RawSoFar | Keys::None);
    let (border, notice) = match keys {
        Keys::Raw => (key, None),
        Keys::RawSoFar => {
            let text = "the cluster holds raw keys alone, so the border is the key itself; \
                        transactional clients cannot read such a border";
            (key, Some(text.to_owned()))
        }
        Keys::None => {
            let text = "the cluster holds no keys, so the border is encoded as for transactions";
            (encoded, Some(format!("{text}; {FOR_RAW_KEYS}")))
        }
        Keys::OfTransactions { has_raw: false } | Keys::Encoded => (encoded, None),
        Keys::OfTransactions { has_raw: true } => {
            return Err(HttpError::bad_request(format!(
                "the cluster holds transactions, which need an encoded border, and raw keys that \
                 would lie on the wrong side of it: --txn splits there all the same; {FOR_RAW_KEYS}"
            )));
        }
    };
    Ok(Json(json!({ "border": text::hex(&border), "notice": notice, "may_be_raw": may_be_raw })))
}
