//! The events of a watch.

use base::{KeyRange, TimeStamp};
use client::Change;

/// The memory of an event or a change, beside its keys and values.
const OVERHEAD_BYTES: usize = 200;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Event {
    pub(super) ts: TimeStamp,
    pub(super) kind: Kind,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// In the order of keys.
    Commit(Vec<Change>),
    /// The range was deleted, or keys were imported into it.
    Reset(KeyRange),
}

/// All events since the previous batch, up to and including `checkpoint`, in order.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Batch {
    pub(super) events: Vec<Event>,
    pub(super) checkpoint: TimeStamp,
}

impl Event {
    /// The part of the event that concerns `range`.
    pub(super) fn within(&self, range: &KeyRange) -> Option<Self> {
        let kind = match &self.kind {
            Kind::Commit(changes) => {
                let rest = &changes[changes.partition_point(|it| it.key < range.start)..];
                let inside = &rest[..rest.partition_point(|it| range.is_before_end(&it.key))];
                (!inside.is_empty()).then(|| Kind::Commit(inside.to_vec()))
            }
            Kind::Reset(reset) => {
                reset.overlaps(range).then(|| Kind::Reset(reset.intersect(range)))
            }
        };
        kind.map(|kind| Self { ts: self.ts, kind })
    }

    pub(super) fn bytes(&self) -> usize {
        let Kind::Commit(changes) = &self.kind else { return OVERHEAD_BYTES };
        let bytes = |it: &Change| it.key.len() + it.value.as_ref().map_or(0, |value| value.len());
        OVERHEAD_BYTES * (1 + changes.len()) + changes.iter().map(bytes).sum::<usize>()
    }
}
