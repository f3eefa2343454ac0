//! Which part of which region is to be written: pure.

use std::sync::Arc;

use base::{KeyRange, Region, codec};
use bytes::Bytes;

/// How keys lie in regions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Form {
    /// Keys of transactions, encoded.
    Txn,
    /// Raw keys as they are.
    Raw,
    /// Raw keys of API V2, encoded.
    EncodedRaw,
}

/// Keys of one region in one of the ranges asked for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Piece {
    pub(super) region: Arc<Region>,
    /// In the form in which regions are split.
    pub(super) range: KeyRange,
    /// As the client has them.
    pub(super) plain: KeyRange,
}

impl Form {
    pub(super) fn encode(self, plain: &KeyRange) -> KeyRange {
        let bound = |key: &Bytes| match self {
            Self::Raw => key.clone(),
            _ if key.is_empty() => Bytes::new(),
            _ => codec::encode_bytes(key).into(),
        };
        KeyRange::new(bound(&plain.start), bound(&plain.end))
    }

    /// The keys that a region holds, as clients have them. `None` for a region without keys: a
    /// border may lie below the first key.
    fn plain(self, region: &KeyRange) -> Option<KeyRange> {
        let bound = |border: &Bytes| match self {
            Self::Raw => border.clone(),
            _ if border.is_empty() => Bytes::new(),
            _ => codec::first_from(border).into(),
        };
        let plain = KeyRange::new(bound(&region.start), bound(&region.end));
        (!plain.end.is_empty() || region.end.is_empty()).then_some(plain)
    }
}

/// All pieces of `ranges`, which ascend, in regions of clients.
pub(super) fn cut(regions: &[Arc<Region>], ranges: &[KeyRange], form: Form) -> Vec<Piece> {
    let mut pieces = Vec::new();
    for region in regions.iter().filter(|region| !region.id.is_system()) {
        let Some(keys) = form.plain(&region.range) else { continue };
        let before = |range: &KeyRange| !range.end.is_empty() && range.end <= keys.start;
        let first = ranges.partition_point(before);
        let touched = ranges[first..].iter().take_while(|range| keys.is_before_end(&range.start));
        for range in touched {
            let plain = keys.intersect(range);
            if !plain.is_empty() {
                let range = form.encode(&plain).intersect(&region.range);
                pieces.push(Piece { region: region.clone(), range, plain });
            }
        }
    }
    pieces
}

#[cfg(test)]
mod tests {
    use base::{INIT_EPOCH, RegionId};

    use super::*;

    fn region(id: u64, start: &[u8], end: &[u8]) -> Arc<Region> {
        let range = KeyRange::new(start.to_vec(), end.to_vec());
        Arc::new(Region {
            id: RegionId(id),
            range,
            epoch: INIT_EPOCH,
            peers: vec![],
            flashback: None,
        })
    }

    fn shown(
        regions: &[Arc<Region>],
        ranges: &[(&'static str, &'static str)],
        form: Form,
    ) -> String {
        let ranges: Vec<_> =
            ranges.iter().map(|(start, end)| KeyRange::new(*start, *end)).collect();
        let pieces = cut(regions, &ranges, form);
        let text = |key: &Bytes| String::from_utf8_lossy(key).into_owned();
        let show = |piece: &Piece| {
            assert!(piece.region.range.covers(&piece.range), "{piece:?}");
            format!("{}:{}-{}", piece.region.id, text(&piece.plain.start), text(&piece.plain.end))
        };
        pieces.iter().map(show).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn regions_are_cut_to_the_ranges() {
        let m = codec::encode_bytes(b"m");
        let encoded = [region(2, b"", &m), region(3, &m, b"")];
        let plain = [region(2, b"", b"m"), region(3, b"m", b"")];
        for (regions, form) in [(&encoded, Form::Txn), (&plain, Form::Raw)] {
            assert_eq!(shown(regions, &[("", "")], form), "2:-m 3:m-");
            assert_eq!(
                shown(regions, &[("a", "c"), ("k", "o"), ("p", "q")], form),
                "2:a-c 2:k-m 3:m-o 3:p-q"
            );
            assert_eq!(shown(regions, &[("m", "n")], form), "3:m-n");
            assert_eq!(shown(&regions[..1], &[("m", "n")], form), "", "led elsewhere");
        }
        let nothing = region(4, b"", b"\0");
        assert_eq!(shown(&[nothing], &[("", "")], Form::Txn), "");
    }
}
