//! Plans the key ranges to read and write, without I/O.

use base::{KeyRange, border_from};
use bytes::Bytes;
use client::{ApiVersion, Keys};

use super::files::Kind;
use super::manifest::Listed;

/// Tasks of a backup, about: many more than there are readers, so that these end together.
const PARTS_MAX: usize = 256;

/// A restore cuts the new cluster where so much data lie between two borders. Regions of this size
/// are neither cut nor merged for it.
const REGION_BYTES: u64 = 64 << 20;

/// A file may belong to several steps of a restore, and is then read for each of them. So a step
/// has this much for each backup behind the first.
const STEP_BYTES: u64 = 8 << 20;

/// Data keys that are read and written in one way.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Part {
    pub(super) kind: Kind,
    /// The version of the API in requests for the keys.
    pub(super) version: ApiVersion,
    pub(super) range: KeyRange,
}

/// Keys that are restored together.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Step {
    /// Name of the step's first file: another run makes the same steps.
    pub(super) name: String,
    pub(super) kind: Kind,
    pub(super) range: KeyRange,
}

/// All keys that clients of a cluster can have.
pub(super) fn spaces(served: ApiVersion) -> Vec<Part> {
    let part = |kind, version, start: &'static str, end: &'static str| Part {
        kind,
        version,
        range: KeyRange::new(start, end),
    };
    match served {
        ApiVersion::V1 => {
            vec![part(Kind::Raw, ApiVersion::V1, "", ""), part(Kind::Txn, ApiVersion::V1, "", "")]
        }
        ApiVersion::V1Ttl => vec![part(Kind::Raw, ApiVersion::V1Ttl, "", "")],
        // TiDB's own keys are asked for as in version 1.
        ApiVersion::V2 => vec![
            part(Kind::Txn, ApiVersion::V1, "m", "n"),
            part(Kind::Raw, ApiVersion::V2, "r", "s"),
            part(Kind::Txn, ApiVersion::V1, "t", "u"),
            part(Kind::Txn, ApiVersion::V2, "x", "y"),
        ],
    }
}

/// The forms of data keys of this kind in a cluster.
pub(super) fn keys(kind: Kind, served: ApiVersion) -> Keys {
    let keys = match kind {
        Kind::Raw => Keys::raw(served),
        Kind::Txn => Keys::of_transactions(served),
    };
    keys.of_all_keyspaces()
}

/// `space` as tasks that begin and end with regions. `borders` are the first keys of regions in
/// ascending order; that one is missing does no harm.
pub(super) fn parts(space: &Part, served: ApiVersion, borders: &[Bytes]) -> Vec<Part> {
    let keys = keys(space.kind, served);
    let mut starts = vec![space.range.start.clone()];
    let step = borders.len().div_ceil(PARTS_MAX).max(1);
    for start in borders.iter().step_by(step).map(|border| keys.data_bound(border)) {
        if space.range.contains(&start) && starts.last().is_some_and(|last| *last < start) {
            starts.push(start);
        }
    }
    let ends = starts.iter().skip(1).chain([&space.range.end]);
    let ranges = starts.iter().zip(ends);
    ranges
        .map(|(start, end)| Part { range: KeyRange::new(start.clone(), end.clone()), ..*space })
        .collect()
}

/// Whether there may be keys of the file in the range.
pub(super) fn touches(file: &Listed, range: &KeyRange) -> bool {
    range.is_before_end(&file.about.first) && file.about.last >= range.start
}

/// The files of all backups, in key order.
pub(super) fn in_order(backups: &[Vec<Listed>]) -> Vec<(usize, &Listed)> {
    let numbered = backups.iter().enumerate();
    let mut files: Vec<_> =
        numbered.flat_map(|(number, files)| files.iter().map(move |file| (number, file))).collect();
    files.sort_by(|(_, a), (_, b)| {
        (a.about.kind, &a.about.first).cmp(&(b.about.kind, &b.about.first))
    });
    files
}

/// A restore of files in steps: one for each file of a backup that goes on from no other.
pub(super) fn steps(backups: &[Vec<Listed>]) -> Vec<Step> {
    let enough = STEP_BYTES * backups.len().saturating_sub(1) as u64;
    let mut steps = Vec::<Step>::new();
    let mut bytes = 0;
    for (number, file) in in_order(backups) {
        let kind = file.about.kind;
        let first = &file.about.first;
        if let Some(last) = steps.last_mut().filter(|last| last.kind == kind) {
            if bytes < enough || last.range.start == *first {
                bytes += file.about.bytes;
                continue;
            }
            last.range.end = first.clone();
        }
        let name = match number {
            0 => file.name.clone(),
            _ => format!("{number}-{}", file.name),
        };
        steps.push(Step { name, kind, range: KeyRange::new(first.clone(), "") });
        bytes = file.about.bytes;
    }
    steps
}

/// Where the regions of the new cluster are to begin, so that files go to many of them.
pub(super) fn borders(backups: &[Vec<Listed>], served: ApiVersion) -> Vec<Bytes> {
    let files = in_order(backups);
    let has_txn = files.iter().any(|(_, file)| file.about.kind == Kind::Txn);
    let mut borders = Vec::new();
    let mut bytes = 0;
    for (_, file) in files {
        if bytes >= REGION_BYTES {
            let key = keys(file.about.kind, served).placement_key(&file.about.first);
            // Clients of transactions read only borders of their own form.
            borders.push(if has_txn { border_from(&key) } else { key });
            bytes = 0;
        }
        bytes += file.about.bytes;
    }
    borders.retain(|border| !border.is_empty());
    borders.sort();
    borders.dedup();
    borders
}

#[cfg(test)]
mod tests {
    use base::codec;

    use super::super::files::{About, FORMAT};
    use super::*;

    #[test]
    fn parts_leave_no_key_out_whatever_the_borders_are() {
        let encoded = |key: &str| Bytes::from(codec::encode_bytes(key.as_bytes()));
        for served in [ApiVersion::V1, ApiVersion::V1Ttl, ApiVersion::V2] {
            for borders in [vec![], vec!["", "b", "raw", "s", "x1", "x2", "z"]] {
                let borders: Vec<Bytes> = borders
                    .into_iter()
                    .map(|key| if key.is_empty() { "".into() } else { encoded(key) })
                    .collect();
                for space in spaces(served) {
                    let parts = parts(&space, served, &borders);
                    assert_eq!(parts[0].range.start, space.range.start);
                    assert_eq!(parts.last().map(|part| &part.range.end), Some(&space.range.end));
                    assert!(parts.windows(2).all(|two| two[0].range.end == two[1].range.start));
                    assert!(parts.iter().all(|part| !part.range.is_empty()), "{parts:?}");
                }
            }
        }
        let many: Vec<Bytes> = (0..10_000).map(|i| encoded(&format!("k{i:05}"))).collect();
        let count = parts(&spaces(ApiVersion::V1)[1], ApiVersion::V1, &many).len();
        assert!((PARTS_MAX / 2..=PARTS_MAX + 1).contains(&count), "{count}");
    }

    fn file(kind: Kind, first: &'static str, last: &'static str) -> Listed {
        let first = first.into();
        let last = last.into();
        let format = FORMAT;
        let rows = 1;
        let crc32 = 0;
        let about = About { format, kind, first, last, rows, bytes: REGION_BYTES / 2, crc32 };
        Listed { name: String::new(), about }
    }

    #[test]
    fn a_file_touches_a_range_that_has_one_of_its_ends_or_lies_within() {
        let file = file(Kind::Raw, "c", "f");
        for (start, end, touched) in [
            ("", "", true),
            ("", "c", false),
            ("", "c\0", true),
            ("d", "e", true),
            ("f", "", true),
            ("f\0", "", false),
        ] {
            assert_eq!(touches(&file, &KeyRange::new(start, end)), touched, "{start} to {end}");
        }
    }

    #[test]
    fn regions_are_cut_where_enough_data_lie_between() {
        let names = ["a", "b", "c", "d", "e"];
        let files = |kind| [names.map(|name| file(kind, name, name)).to_vec()];
        let encoded = |key: &[u8]| Bytes::from(codec::encode_bytes(key));
        assert_eq!(borders(&files(Kind::Raw), ApiVersion::V1), ["c", "e"]);
        let expected = [encoded(b"c"), encoded(b"e")];
        assert_eq!(borders(&files(Kind::Txn), ApiVersion::V1), expected);
        assert_eq!(borders(&files(Kind::Raw), ApiVersion::V2), expected);
        let few = [files(Kind::Txn)[0][..2].to_vec()];
        assert!(borders(&few, ApiVersion::V1).is_empty());
    }

    #[test]
    fn steps_have_every_key_once() {
        let all = |steps: &[Step]| {
            let show = |step: &Step| {
                let text = |key: &Bytes| String::from_utf8_lossy(key).into_owned();
                format!("{:?} {}-{}", step.kind, text(&step.range.start), text(&step.range.end))
            };
            steps.iter().map(show).collect::<Vec<_>>().join(", ")
        };
        let monday =
            vec![file(Kind::Raw, "a", "b"), file(Kind::Raw, "c", "d"), file(Kind::Txn, "b", "c")];
        let expected = "Raw a-c, Raw c-, Txn b-";
        assert_eq!(all(&steps(std::slice::from_ref(&monday))), expected);
        let about = |file: Listed, bytes| Listed { about: About { bytes, ..file.about }, ..file };
        let tuesday = vec![
            about(file(Kind::Raw, "0", "a"), 1),
            about(file(Kind::Raw, "b", "z"), 1),
            about(file(Kind::Txn, "b", "z"), 1),
        ];
        assert_eq!(all(&steps(&[monday, tuesday])), "Raw 0-b, Raw b-, Txn b-");
    }
}
