//! Kinds of rows, and the key ranges that a backup is about.

use base::{KeyRange, codec};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use storage::engine::Cf;
use txn::ApiVersion;

use super::hex;

/// How a row is read and written.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Kind {
    /// By raw calls.
    Raw,
    /// By transactions.
    Txn,
    /// By raw calls that name family `lock`.
    RawLock,
    /// By raw calls that name family `write`.
    RawWrite,
    /// By the placement driver: the cluster's state.
    Cluster,
}

impl Kind {
    const ALL: [Self; 5] = [Self::Raw, Self::Txn, Self::RawLock, Self::RawWrite, Self::Cluster];

    /// As manifests and requests have the kind.
    pub fn name(self) -> &'static str {
        match self {
            Self::Raw => "raw",
            Self::Txn => "txn",
            Self::RawLock => "raw-lock",
            Self::RawWrite => "raw-write",
            Self::Cluster => "cluster",
        }
    }

    /// The kind with this name, if there is one.
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| kind.name() == name)
    }

    /// The family of raw rows.
    pub fn family(self) -> Cf {
        match self {
            Self::RawLock => Cf::Lock,
            Self::RawWrite => Cf::Write,
            _ => Cf::Default,
        }
    }

    fn is_encoded(self, api: ApiVersion) -> bool {
        self == Self::Txn || api == ApiVersion::V2
    }

    /// A key in the form in which regions are split.
    pub fn region_key(self, api: ApiVersion, key: &[u8]) -> Bytes {
        if self.is_encoded(api) { codec::encode_bytes(key) } else { key.to_vec() }.into()
    }

    /// The first key that is not below a region's border. An open end stays empty.
    pub fn key_from(self, api: ApiVersion, border: &Bytes) -> Bytes {
        if self.is_encoded(api) && !border.is_empty() {
            return codec::first_from(border).into();
        }
        border.clone()
    }
}

/// The first bytes of a keyspace's keys in API V2.
pub fn keyspace_prefix(kind: Kind, keyspace: u32) -> Bytes {
    let mode = if kind == Kind::Txn { b'x' } else { b'r' };
    ((u32::from(mode) << 24) + keyspace).to_be_bytes().to_vec().into()
}

/// Keys of one kind, as clients have them.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Span {
    /// Which rows the keys name.
    pub kind: Kind,
    /// Inclusive.
    #[serde(with = "hex")]
    pub start: Bytes,
    /// Empty: open.
    #[serde(with = "hex")]
    pub end: Bytes,
}

impl Span {
    /// The keys of one kind in `range`.
    pub fn new(kind: Kind, range: KeyRange) -> Self {
        Self { kind, start: range.start, end: range.end }
    }

    /// The bounds without the kind.
    pub fn range(&self) -> KeyRange {
        KeyRange::new(self.start.clone(), self.end.clone())
    }

    /// The keys in the form in which regions are split.
    pub fn region_range(&self, api: ApiVersion) -> KeyRange {
        let key = |key| self.kind.region_key(api, key);
        let end = if self.end.is_empty() { Bytes::new() } else { key(&self.end) };
        KeyRange::new(key(&self.start), end)
    }

    /// The keys from `start` on.
    pub(crate) fn rest(&self, start: Bytes) -> Self {
        Self { start, ..self.clone() }
    }

    /// The keys below `next`, if there is such a key.
    pub fn until(&self, next: Option<&Bytes>) -> Self {
        Self { end: next.unwrap_or(&self.end).clone(), ..self.clone() }
    }

    /// A key at which the span can be cut in two.
    pub fn inside(&self, key: Bytes) -> Option<Bytes> {
        (key > self.start && self.range().is_before_end(&key)).then_some(key)
    }

    /// The span in parts that begin at `borders`, which ascend.
    pub(crate) fn cut(&self, borders: impl IntoIterator<Item = Bytes>) -> Vec<Self> {
        let mut parts = Vec::new();
        let mut rest = self.clone();
        for border in borders {
            if let Some(border) = rest.inside(border) {
                parts.push(rest.until(Some(&border)));
                rest.start = border;
            }
        }
        parts.push(rest);
        parts
    }

    /// The span with `prefix` before each key.
    pub fn behind(&self, prefix: &[u8]) -> Self {
        let Some(prefix) = prefix.first_chunk::<4>() else { return self.clone() };
        let end = match &self.end[..] {
            [] => (u32::from_be_bytes(*prefix) + 1).to_be_bytes().to_vec(),
            end => [prefix, end].concat(),
        };
        // The last keyspace ends with its mode.
        let end = if end[0] == prefix[0] { end } else { end[..1].to_vec() };
        Self::new(self.kind, KeyRange::new([prefix, &self.start[..]].concat(), end))
    }

    /// The reverse of [`behind`](Self::behind).
    pub(crate) fn without(&self, prefix: &[u8]) -> Self {
        let strip = |key: &Bytes| key.strip_prefix(prefix).map(|rest| key.slice_ref(rest));
        let start = strip(&self.start).unwrap_or_default();
        Self::new(self.kind, KeyRange::new(start, strip(&self.end).unwrap_or_default()))
    }
}

/// The keys that a backup or a restore is about.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Scope(pub(crate) Vec<Span>);

impl Scope {
    /// All keys that clients of a cluster can have.
    pub fn all(api: ApiVersion) -> Self {
        let whole = |kind| Span::new(kind, KeyRange::all());
        let of_mode =
            |(kind, mode): (Kind, u8)| Span::new(kind, KeyRange::new(vec![mode], vec![mode + 1]));
        Self(match api {
            ApiVersion::V1 => {
                [Kind::Raw, Kind::Txn, Kind::RawLock, Kind::RawWrite].map(whole).into()
            }
            ApiVersion::V1Ttl => [Kind::Raw, Kind::RawLock, Kind::RawWrite].map(whole).into(),
            // `m` and `t` are the keys of a TiDB without a keyspace.
            ApiVersion::V2 => {
                let modes =
                    [(Kind::Raw, b'r'), (Kind::Txn, b'm'), (Kind::Txn, b't'), (Kind::Txn, b'x')];
                modes.map(of_mode).into()
            }
        })
    }

    /// The keys of `range` within a keyspace.
    pub(crate) fn of_keyspace(keyspace: u32, range: &KeyRange) -> Self {
        let span = |kind| Span::new(kind, range.clone()).behind(&keyspace_prefix(kind, keyspace));
        Self([Kind::Raw, Kind::Txn].map(span).into())
    }

    /// The keys that lie in `range` too.
    pub(crate) fn within(&self, range: &KeyRange) -> Self {
        let cut = |span: &Span| Span::new(span.kind, span.range().intersect(range));
        Self(self.0.iter().map(cut).filter(|span| !span.range().is_empty()).collect())
    }

    /// The keys between two bounds that a user gave. A bound in the form of a region's border, as
    /// tools print it, stands for the keys on its side of that border.
    pub(crate) fn between(api: ApiVersion, bounds: &KeyRange) -> Self {
        let cut = |span: &Span| {
            let key = |bound: &Bytes| match base::is_border(bound) {
                true => span.kind.key_from(api, bound),
                false => bound.clone(),
            };
            let range = KeyRange::new(key(&bounds.start), key(&bounds.end));
            Span::new(span.kind, span.range().intersect(&range))
        };
        Self(Self::all(api).0.iter().map(cut).filter(|span| !span.range().is_empty()).collect())
    }

    /// The keys that lie in both scopes.
    pub(crate) fn intersect(&self, other: &Self) -> Self {
        let of = |span: &Span| {
            let kind = span.kind;
            self.within(&span.range()).0.into_iter().filter(move |own| own.kind == kind)
        };
        Self(other.0.iter().flat_map(of).collect())
    }

    pub(crate) fn touches_keyspace(&self, keyspace: u32) -> bool {
        !self.intersect(&Self::of_keyspace(keyspace, &KeyRange::all())).0.is_empty()
    }

    /// Whether one span of the scope contains all of `span`.
    pub fn covers(&self, span: &Span) -> bool {
        self.0.iter().any(|own| own.kind == span.kind && own.range().covers(&span.range()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn span(start: &'static str, end: &'static str) -> Span {
        Span::new(Kind::Raw, KeyRange::new(start, end))
    }

    #[test]
    fn a_span_is_cut_at_the_borders_inside() {
        let borders = ["", "a", "b", "c", "c", "d", "e"].map(Bytes::from);
        assert_eq!(span("b", "d").cut(borders), [span("b", "c"), span("c", "d")]);
    }

    #[test]
    fn a_keyspace_is_put_before_keys_and_taken_away() {
        for keyspace in [0, 255, 0xff_ffff] {
            let prefix = keyspace_prefix(Kind::Raw, keyspace);
            for plain in [span("", ""), span("a", ""), span("a", "b")] {
                let moved = plain.behind(&prefix);
                assert!(Scope::all(ApiVersion::V2).covers(&moved), "{moved:?}");
                assert_eq!(moved.without(&prefix), plain);
            }
        }
        let one = Scope::of_keyspace(1, &KeyRange::all());
        assert_eq!([0, 1, 2].map(|id| one.touches_keyspace(id)), [false, true, false]);
    }

    #[test]
    fn the_borders_of_a_region_stand_for_its_keys_of_every_kind() {
        let border = |key: &[u8]| Bytes::from(codec::encode_bytes(key));
        let region = KeyRange::new(border(b"k"), border(b"t"));
        let scope = Scope::between(ApiVersion::V1, &region);
        assert_eq!(scope.0[0], Span::new(Kind::Raw, region));
        assert_eq!(scope.0[1], Span::new(Kind::Txn, KeyRange::new(&b"k"[..], &b"t"[..])));
        let plain = KeyRange::new(&b"k"[..], &b"t"[..]);
        assert!(Scope::between(ApiVersion::V1, &plain).0.iter().all(|span| span.range() == plain));
    }
}
