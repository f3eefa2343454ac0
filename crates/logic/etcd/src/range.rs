//! Range: keys as they are, or as they were.

use std::cmp::Ordering;

use bytes::Bytes;
use proto::etcdserverpb::range_request::{SortOrder, SortTarget};
use proto::etcdserverpb::{RangeRequest, RangeResponse};
use proto::mvccpb::KeyValue;

use crate::draft::Draft;
use crate::span::Span;
use crate::{EtcdError, EtcdKeys};

impl EtcdKeys {
    /// Range.
    pub fn range(&self, request: &RangeRequest) -> Result<RangeResponse, EtcdError> {
        check(request)?;
        let draft = Draft::new(self);
        draft.checked_revision(request.revision)?;
        let mut response = range(&draft, request);
        draft.values.check()?;
        response.header = Some(self.header());
        Ok(response)
    }

    /// How many of the first keys of a range, at most `count_max`, make an answer of about `bytes`.
    pub fn keys_within(&self, request: &RangeRequest, bytes: usize, count_max: usize) -> usize {
        let (span, mut sum) = (Span::new(&request.key, &request.range_end), 0);
        let revision = if request.revision > 0 { request.revision } else { self.store.revision };
        let fitting = self.store.in_span(&span, revision).take(count_max).take_while(|put| {
            sum += put.kv.key.len() + if request.keys_only { 0 } else { put.value_len() };
            sum <= bytes
        });
        fitting.count().max(1)
    }

    /// How many keys are looked at to answer a request, about.
    pub fn looked_at(&self, request: &RangeRequest) -> usize {
        let span = Span::new(&request.key, &request.range_end);
        let page = usize::try_from(request.limit).ok().filter(|limit| *limit > 0);
        match (request.count_only, order(request)) {
            (true, _) => 0,
            (false, None) => self.store.count(&span, i64::MAX).min(page.unwrap_or(usize::MAX)),
            (false, Some(_)) => self.store.count(&span, i64::MAX),
        }
    }
}

/// Validates the parts of a request that do not depend on the stored keys.
pub(crate) fn check(request: &RangeRequest) -> Result<(), EtcdError> {
    if request.key.is_empty() {
        return Err(EtcdError::EmptyKey);
    }
    let order = SortOrder::try_from(request.sort_order);
    let target = SortTarget::try_from(request.sort_target);
    if order.is_err() || target.is_err() { Err(EtcdError::InvalidSort) } else { Ok(()) }
}

/// The answer without a header. The request and its revision have been checked.
pub(crate) fn range(draft: &Draft<'_>, request: &RangeRequest) -> RangeResponse {
    let revision = draft.checked_revision(request.revision).expect("checked");
    let span = Span::new(&request.key, &request.range_end);
    let count = i64::try_from(draft.count(&span, revision)).expect("they are in memory");
    if request.count_only {
        return RangeResponse { count, ..Default::default() };
    }
    let limit = usize::try_from(request.limit).ok().filter(|limit| *limit > 0);
    let limit = limit.unwrap_or(usize::MAX);
    let wanted = draft.in_span(&span, revision).filter(|put| is_wanted(request, &put.kv));
    // One more tells whether there are more.
    let mut found: Vec<_> = match order(request) {
        None => wanted.take(limit.saturating_add(1)).collect(),
        Some(order) if request.sort_target() == SortTarget::Value => {
            let mut found: Vec<_> = wanted.map(|put| (draft.values.whole(put), put)).collect();
            found.sort_by(|(a, _), (b, _)| order(a, b));
            found.into_iter().map(|(_, put)| put).collect()
        }
        Some(order) => {
            let mut found: Vec<_> = wanted.collect();
            found.sort_by(|a, b| order(&a.kv, &b.kv));
            found
        }
    };
    let more = found.len() > limit;
    found.truncate(limit);
    let kvs = found.into_iter().map(|put| match request.keys_only {
        true => KeyValue { value: Bytes::new(), ..put.kv.clone() },
        false => draft.values.whole(put),
    });
    RangeResponse { header: None, kvs: kvs.collect(), more, count }
}

/// Whether the bounds of revisions let a key through. 0 is no bound.
fn is_wanted(request: &RangeRequest, kv: &KeyValue) -> bool {
    let within = |revision: i64, min: i64, max: i64| {
        (min == 0 || revision >= min) && (max == 0 || revision <= max)
    };
    within(kv.mod_revision, request.min_mod_revision, request.max_mod_revision)
        && within(kv.create_revision, request.min_create_revision, request.max_create_revision)
}

/// Which of two keys comes first.
type Order = Box<dyn Fn(&KeyValue, &KeyValue) -> Ordering>;

/// The order that is asked for; `None` if it is that of the keys. An order by anything but the key
/// is ascending if the request does not say which.
fn order(request: &RangeRequest) -> Option<Order> {
    let by: fn(&KeyValue, &KeyValue) -> Ordering = match request.sort_target() {
        SortTarget::Key if request.sort_order() != SortOrder::Descend => return None,
        SortTarget::Key => |a, b| a.key.cmp(&b.key),
        SortTarget::Version => |a, b| a.version.cmp(&b.version),
        SortTarget::Create => |a, b| a.create_revision.cmp(&b.create_revision),
        SortTarget::Mod => |a, b| a.mod_revision.cmp(&b.mod_revision),
        SortTarget::Value => |a, b| a.value.cmp(&b.value),
    };
    Some(match request.sort_order() {
        SortOrder::None | SortOrder::Ascend => Box::new(by),
        SortOrder::Descend => Box::new(move |a, b| by(b, a)),
    })
}
