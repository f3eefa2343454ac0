//! Chooses merges that fit into little room: RocksDB's own work, in smaller steps.

use std::collections::BTreeSet;

use super::Tables;
use super::tables::BOTTOM;
use crate::engine::Cf;

/// A file is merged with at most so many times its size. Otherwise each small flush would have the
/// whole store written again.
const OVERLAP_MAX: u64 = 32;

/// From so many files on, level 0 is merged at any price. RocksDB's own trigger is the same.
const LEVEL0_FILES: usize = 4;

/// Smaller files are not cut: a file ends only where a block ends.
const CUT_BYTES_MIN: u64 = 16 << 10;

/// Tables are merged down once their blobs have so many times the bytes of that merge. Level 0 has
/// the higher bar, because RocksDB empties it after four flushes in any case.
const BLOB_WEIGHT: u64 = 4;
const BLOB_WEIGHT_OF_LEVEL0: u64 = 32;

/// The bounds of the size of an output file. A merge writes files of a quarter of the room, so that
/// the next merge fits too.
const FILE_BYTES_MIN: u64 = 1 << 20;
pub(super) const FILE_BYTES_MAX: u64 = 32 << 20;

/// A compaction of some files of one level with the files that they overlap in `level`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Merge {
    pub(super) cf: Cf,
    /// The upper files. RocksDB adds the lower files.
    pub(super) names: Vec<String>,
    pub(super) level: usize,
    /// Bytes of the upper and the lower files.
    pub bytes: u64,
    pub(super) file_bytes: u64,
    /// The files stay in their level, and are only cut into more files.
    pub is_cut: bool,
}

impl Merge {
    /// Writes `tables` again in their level.
    pub(super) fn in_place(tables: &Tables, file_bytes: u64) -> Self {
        let Tables { cf, level, bytes, names, .. } = tables.clone();
        Self { cf, names, level, bytes, file_bytes, is_cut: false }
    }
}

/// The next merge of a family whose inputs have at most `room` bytes. `all` is ordered as
/// [`tables`](crate::engine::RocksEngine::tables) returns it. Files named in `whole` cannot be cut.
///
/// Each merge moves records down or makes files smaller, so a store without writes runs out of
/// merges.
pub fn next_merge(all: &[Tables], room: u64, whole: &BTreeSet<String>) -> Option<Merge> {
    assert!(all.is_sorted_by_key(|tables| tables.level), "the files are listed by level");
    let file_bytes = file_bytes(room);
    let pushes = || {
        let pushes = middle(all).iter().map(|upper| (upper, push(all, upper, file_bytes)));
        pushes.filter(|(upper, merge)| is_worth(upper.bytes, merge))
    };
    let fitting = || pushes().map(|(_, merge)| merge).find(|merge| merge.bytes <= room);
    let can_be_cut = |upper: &&Tables| {
        (CUT_BYTES_MIN..=room).contains(&upper.bytes) && !whole.contains(&upper.names[0])
    };
    let cut = || pushes().map(|(upper, _)| upper).find(can_be_cut).map(cut);
    let merge = out_of_level0(all, room, file_bytes).or_else(fitting).or_else(cut)?;
    assert!(merge.bytes <= room && merge.level > 0, "{merge:?} with {room} bytes of room");
    Some(merge)
}

/// The next merge of tables that are small beside their blobs. RocksDB weighs levels by their
/// tables alone, so the values that those blobs have overwritten would keep their room.
pub fn next_merge_of_blobs(all: &[Tables], room: u64) -> Option<Merge> {
    let (level0, file_bytes) = (level(all, 0), file_bytes(room));
    let is_worth = |upper: &[Tables], weight: u64, merge: &Merge| {
        merge.bytes <= room && merge.bytes * weight <= upper.iter().map(Tables::blob_bytes).sum()
    };
    let top = all.get(level0.len()).map_or(BOTTOM, |tables| tables.level);
    let out_of_level0 = (!level0.is_empty()).then(|| merge(all, level0, top, file_bytes));
    out_of_level0.filter(|merge| is_worth(level0, BLOB_WEIGHT_OF_LEVEL0, merge)).or_else(|| {
        let mut uppers = middle(all).chunks(1).filter(|upper| upper[0].blobs.is_some());
        uppers.find_map(|upper| {
            Some(push(all, &upper[0], file_bytes)).filter(|it| is_worth(upper, BLOB_WEIGHT, it))
        })
    })
}

fn file_bytes(room: u64) -> u64 {
    (room / 4).clamp(FILE_BYTES_MIN, FILE_BYTES_MAX)
}

/// The files between level 0 and the last level.
fn middle(all: &[Tables]) -> &[Tables] {
    &all[level(all, 0).len()..all.len() - level(all, BOTTOM).len()]
}

/// Takes as many of the oldest files as fit into the first level with data, or else into the empty
/// level above that, where their records can be cut and merged piece by piece.
fn out_of_level0(all: &[Tables], room: u64, file_bytes: u64) -> Option<Merge> {
    let level0 = level(all, 0);
    let top = all.get(level0.len()).map_or(BOTTOM, |tables| tables.level);
    let is_crowded = level0.len() >= LEVEL0_FILES;
    let oldest = || (0..level0.len()).map(|newest| &level0[newest..]);
    let into = |to: usize, is_forced: bool| {
        let mut merges = oldest().map(|upper| (bytes(upper), merge(all, upper, to, file_bytes)));
        let found =
            merges.find(|(upper, it)| it.bytes <= room && (is_forced || is_worth(*upper, it)));
        found.map(|(_, merge)| merge)
    };
    let may_wait = !is_crowded && bytes(level0) < CUT_BYTES_MIN;
    match top {
        _ if may_wait => None,
        1 => into(top, is_crowded),
        _ => into(top, false).or_else(|| into(top - 1, true)),
    }
}

/// The merge of `upper` into the next level that has keys in its range.
fn push(all: &[Tables], upper: &Tables, file_bytes: u64) -> Merge {
    let overlaps = |to: &usize| !overlap(level(all, *to), &upper.first, &upper.last).is_empty();
    let to = (upper.level + 1..BOTTOM).find(overlaps).unwrap_or(BOTTOM);
    merge(all, std::slice::from_ref(upper), to, file_bytes)
}

fn merge(all: &[Tables], upper: &[Tables], to: usize, file_bytes: u64) -> Merge {
    assert!(upper.iter().all(|tables| tables.level < to), "records move down");
    let first = upper.iter().map(|tables| &tables.first).min().expect("a merge has a file");
    let last = upper.iter().map(|tables| &tables.last).max().expect("a merge has a file");
    let bytes = bytes(upper) + bytes(overlap(level(all, to), first, last));
    let names = upper.iter().flat_map(|tables| tables.names.clone()).collect();
    Merge { cf: upper[0].cf, names, level: to, bytes, file_bytes, is_cut: false }
}

fn cut(tables: &Tables) -> Merge {
    Merge { is_cut: true, ..Merge::in_place(tables, tables.bytes / 4) }
}

fn is_worth(upper_bytes: u64, merge: &Merge) -> bool {
    merge.bytes - upper_bytes <= (upper_bytes * OVERLAP_MAX).max(FILE_BYTES_MIN)
}

fn level(all: &[Tables], level: usize) -> &[Tables] {
    let from = all.partition_point(|tables| tables.level < level);
    &all[from..all.partition_point(|tables| tables.level <= level)]
}

/// The files of a level below level 0 that have keys from `first` to `last`.
fn overlap<'a>(level: &'a [Tables], first: &[u8], last: &[u8]) -> &'a [Tables] {
    let rest = &level[level.partition_point(|tables| &tables.last[..] < first)..];
    &rest[..rest.partition_point(|tables| &tables.first[..] <= last)]
}

fn bytes(tables: &[Tables]) -> u64 {
    tables.iter().map(|tables| tables.bytes).sum()
}
