//! The keys of a user without the right to restore. With them an import fails before its first
//! write, and an export asks for nothing that would be denied. The stores enforce the permissions.

use access::tikv::permitted;
use access::{Grant, Use};
use base::KeyRange;
use proto::kvrpcpb::KvPair;

use crate::format::Span;

const READ: u8 = b'r';
const WRITE: u8 = b'w';

/// The ranges that a user may read, and those that the user may write.
#[derive(Clone, Debug)]
pub struct Permissions {
    read: Vec<KeyRange>,
    write: Vec<KeyRange>,
}

impl Permissions {
    /// The `rows` of the answer to `Describe`: the use and the start of each range, and its end.
    pub fn rows_of(grant: &Grant) -> Vec<KvPair> {
        let rows = |(tag, to): (u8, Use)| {
            permitted(grant, to).iter().map(move |range| KvPair {
                key: [&[tag][..], &range.start[..]].concat().into(),
                value: range.end.clone(),
                ..KvPair::default()
            })
        };
        [(READ, Use::Read), (WRITE, Use::Write)].into_iter().flat_map(rows).collect()
    }

    /// `None` without rows: the user is not restricted.
    pub(super) fn from_rows(rows: &[KvPair]) -> Option<Self> {
        let ranges = |tag: u8| -> Vec<KeyRange> {
            let tagged = rows.iter().filter(|row| row.key.first() == Some(&tag));
            tagged.map(|row| KeyRange::new(row.key.slice(1..), row.value.clone())).collect()
        };
        (!rows.is_empty()).then(|| Self { read: ranges(READ), write: ranges(WRITE) })
    }

    pub(super) fn may_write(&self, key: &[u8]) -> bool {
        self.write.iter().any(|range| range.contains(key))
    }

    /// The parts of a span that the user may read.
    pub(super) fn readable(&self, span: &Span) -> Vec<Span> {
        let parts = self.read.iter().map(|range| range.intersect(&span.range()));
        parts.filter(|part| !part.is_empty()).map(|part| Span::new(span.kind, part)).collect()
    }
}
