//! Plans the spans to read and write, without I/O. Also refuses a restore for which the stores lack
//! disk space (`--skip-space-check`).

use base::border_from;
use bytes::Bytes;
use proto::pontoonpb::Description;
use txn::ApiVersion;

use crate::chain::Chain;
use crate::format::{Listed, Piece, Scope, Span};
use crate::{BackupError, fail};

/// A restore cuts the cluster where so many pages lie between two borders: 64 MiB. Regions of this
/// size are neither cut nor merged for it.
const PAGES_A_REGION: u64 = 4;

const MEGABYTE: f64 = 1e6;

/// The scope in parts that begin and end with regions, whose borders ascend.
pub(super) fn by_regions(scope: &Scope, api: ApiVersion, borders: &[Bytes]) -> Vec<Span> {
    let cut = |span: &Span| span.cut(borders.iter().map(|border| span.kind.key_from(api, border)));
    scope.0.iter().flat_map(cut).collect()
}

/// Joins neighbours as long as they stay below `bytes_max` together.
pub(super) fn join_small(pieces: Vec<Piece>, bytes_max: u64) -> Vec<Piece> {
    let mut joined = Vec::<Piece>::new();
    for piece in pieces {
        let is_neighbour = |last: &&mut Piece| {
            last.span.kind == piece.span.kind && last.span.end == piece.span.start
        };
        match joined.last_mut().filter(is_neighbour) {
            Some(last) if last.sum.bytes + piece.sum.bytes <= bytes_max => {
                last.span.end = piece.span.end;
                last.sum += piece.sum;
            }
            _ => joined.push(piece),
        }
    }
    joined
}

/// The files of all backups in a span, by their first keys.
pub(super) fn files<'a>(chain: &'a Chain, span: &Span) -> Vec<&'a Listed> {
    let mut files: Vec<_> = chain.links.iter().flat_map(|it| it.manifest.files_in(span)).collect();
    files.sort_by_key(|file| &file.about.first);
    files
}

/// The first keys of the files before which `enough` bytes have come together.
fn cuts(files: &[&Listed], enough: u64) -> Vec<Bytes> {
    let mut cuts = Vec::new();
    let mut bytes = 0;
    for file in files {
        if bytes >= enough.max(1) {
            cuts.push(file.about.first.clone());
            bytes = 0;
        }
        bytes += file.about.bytes;
    }
    cuts
}

/// The scope in steps, one for each file of a backup that goes on from no other. A file that
/// reaches into several steps is read for each, so the steps of a longer chain are larger.
pub(super) fn steps(chain: &Chain, scope: &Scope, page_bytes: u64) -> Vec<Span> {
    let enough = page_bytes / 2 * (chain.links.len() as u64 - 1);
    scope.0.iter().flat_map(|span| span.cut(cuts(&files(chain, span), enough))).collect()
}

/// The keys at which the regions of a span are to begin, so that files go to many regions.
pub(super) fn region_starts(chain: &Chain, span: &Span, page_bytes: u64) -> Vec<Bytes> {
    cuts(&files(chain, span), PAGES_A_REGION * page_bytes)
}

/// Borders in order. Clients of transactions read only borders of their own form.
pub(super) fn borders(mut keys: Vec<Bytes>, has_txn: bool) -> Vec<Bytes> {
    if has_txn {
        keys = keys.iter().map(|key| border_from(key)).collect();
    }
    keys.retain(|key| !key.is_empty());
    keys.sort();
    keys.dedup();
    keys
}

/// Fails if the stores lack the space for all replicas of `bytes`. Passes if a store has not
/// reported its space yet: a store that fills up refuses the rows itself.
pub(super) fn check_room(cluster: &Description, bytes: u64) -> Result<(), BackupError> {
    let free: Option<Vec<u64>> = cluster.stores.iter().map(|store| store.available).collect();
    let replicas = cluster.replicas;
    // A store holds at most one replica of a row, so its space beyond `bytes` is of no use.
    let usable = |free: &Vec<u64>| free.iter().map(|free| bytes.min(*free)).sum::<u64>();
    let Some(free) = free.filter(|free| usable(free) < bytes.saturating_mul(replicas.into()))
    else {
        return Ok(());
    };
    let megabytes = |bytes: u64| format!("{:.0} MB", bytes as f64 / MEGABYTE);
    let needed = megabytes(bytes);
    let free = free.into_iter().map(megabytes).collect::<Vec<_>>().join(", ");
    fail(format!(
        "not enough room for {needed} of rows (replicas: {replicas}; free on the stores: {free}): \
         nothing is restored; if the rows compress well, use --skip-space-check"
    ))
}

#[cfg(test)]
mod tests {
    use base::{KeyRange, codec};
    use proto::pontoonpb::StoreRoom;

    use super::*;
    use crate::format::{Kind, Sum};

    #[test]
    fn tasks_follow_the_regions_in_the_keys_of_each_kind() {
        let scope = Scope::all(ApiVersion::V1).within(&KeyRange::new("b", ""));
        let border = Bytes::from(codec::encode_bytes(b"m"));
        let spans = by_regions(&scope, ApiVersion::V1, &["a".into(), border.clone()]);
        let starts =
            |kind| spans.iter().filter(move |it| it.kind == kind).map(|it| it.start.clone());
        assert!(starts(Kind::Raw).eq(["b".into(), border]));
        assert!(starts(Kind::Txn).eq(["b", "m"]));
    }

    #[test]
    fn small_neighbours_of_one_kind_are_joined() {
        let piece = |kind, start: &'static str, end: &'static str, bytes| Piece {
            span: Span::new(kind, KeyRange::new(start, end)),
            sum: Sum::counted(bytes, bytes),
        };
        let txn = piece(Kind::Txn, "", "", 0);
        let small = [piece(Kind::Raw, "", "a", 1), piece(Kind::Raw, "a", "b", 2)];
        let rest = [piece(Kind::Raw, "b", "", 8), txn];
        let joined = join_small([&small[..], &rest].concat(), 10);
        assert_eq!(joined, [&[piece(Kind::Raw, "", "b", 3)][..], &rest].concat());
    }

    #[test]
    fn room_counts_for_one_replica_a_store() {
        let fits = |replicas, free: &[Option<u64>]| {
            let stores = free.iter().map(|&available| StoreRoom { id: 1, available }).collect();
            check_room(&Description { replicas, stores, ..<_>::default() }, 100).is_ok()
        };
        assert!(fits(3, &[Some(100); 3]) && fits(3, &[Some(60); 5]) && fits(1, &[None, Some(0)]));
        assert!(!fits(3, &[Some(1_000), Some(1_000), Some(99)]));
    }
}
