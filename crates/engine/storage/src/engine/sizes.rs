//! Logical sizes: the uncompressed bytes and the keys that a scan of a range would find.
//!
//! ```text
//!   table properties ──┐                        probes: how much of the
//!   old tables ────────┼──► marks: records ───► records is alive, and how ───► samples
//!   memtables ─────────┘    as they are stored  many versions has a key?
//! ```
//!
//! Marks also count records that are overwritten or deleted. So the marks are divided into groups
//! of equal weight, and each group is scaled by a probe of a few records in it. More probes are
//! taken only where the first ones disagree.

use base::{KeyRange, Prng, user_key};
use shim::sizes::{LONG_RECORD_BYTES, Mark};

use super::{Cf, Cursor, EngineError, EngineErrorKind, IterOptions, Snapshot};

/// The mean distance of two marks of a cursor.
const SPACING_BYTES: u64 = 32 << 10;
const SPACING_RECORDS: u64 = 256;

/// The numbers of probes that are tried, until the standard error is below [`ERROR_MAX`].
const PROBES: [u64; 3] = [16, 64, 256];
const ERROR_MAX: f64 = 0.05;

/// Fewer probes are taken if they would read more, or else to measure long values would cost as
/// much as to write them.
const PROBED_BYTES_MAX: u64 = 16 << 20;
const PROBES_MIN: u64 = 4;

/// Beyond so many versions of a key, the marks tell their number.
const COUNTED_VERSIONS_MAX: u64 = 4_096;

/// The logical sizes in a range of one column family.
#[derive(Clone, Debug, Default, PartialEq)]
#[non_exhaustive]
pub struct Sizes {
    /// In no order.
    pub samples: Vec<Sample>,
    /// Of the samples' bytes, about so many lie in files of a release without logical sizes.
    pub old_bytes: u64,
}

/// A key that stands for the entries around it. The engine need not hold the key itself.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct Sample {
    /// The key, in the engine's form.
    pub key: Vec<u8>,
    /// Bytes of keys and values.
    pub bytes: u64,
    /// User keys. A transaction's key counts once for all its versions, in the family `write`.
    pub keys: f64,
    /// The mean bytes of these entries.
    pub entry_bytes: u64,
}

/// The result of a probe: logical bytes for each stored byte, and user keys for each record.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Scale {
    pub(super) bytes: f64,
    pub(super) keys: f64,
}

/// The samples for marks of entries that are all alive.
pub(super) fn of_live(
    marks: &[Mark],
    versions: &mut Versions<'_>,
) -> Result<Vec<Sample>, EngineError> {
    scaled(marks, |at| Ok(Scale { bytes: 1.0, keys: versions.share_of(&marks[at].key)? }))
}

/// Reads all entries of the cursor.
pub(super) fn marks_of(cursor: &mut dyn Cursor) -> Result<Vec<Mark>, EngineError> {
    let (mut marks, mut random) = (Vec::<Mark>::new(), Prng::new(0));
    // At even distances all marks might fall on the same kind of entry.
    let mut about = |spacing: u64| spacing / 2 + random.below(spacing);
    let (mut bytes, mut records, mut next) = (0, 0, (0, 0));
    let mut pair = cursor.seek_to_first()?.then(|| (cursor.key(), cursor.value()));
    while let Some((key, value)) = pair {
        let size = entry_bytes(key, value);
        if size >= LONG_RECORD_BYTES {
            marks.push(Mark { key: key.to_vec(), bytes: size, records: 1, sequence: None });
        } else {
            (bytes, records) = (bytes + size, records + 1);
        }
        if records > 0 && (bytes >= next.0 || records >= next.1) {
            marks.push(Mark { key: key.to_vec(), bytes, records, sequence: None });
            (bytes, records, next) = (0, 0, (about(SPACING_BYTES), about(SPACING_RECORDS)));
        }
        pair = cursor.next_pair()?;
    }
    if let Some(last) = marks.iter_mut().rfind(|mark| !is_long(mark)) {
        last.bytes += bytes;
        last.records += records;
    }
    Ok(marks)
}

fn is_long(mark: &Mark) -> bool {
    mark.bytes >= LONG_RECORD_BYTES * mark.records
}

/// The prefix of a key is not the user's.
pub(super) fn entry_bytes(key: &[u8], value: &[u8]) -> u64 {
    (key.len().saturating_sub(1) + value.len()) as u64
}

/// The samples for `marks`, which are in the order of their keys. `probe` is given the index of a
/// mark. Damaged data count as they are stored.
pub(super) fn scaled(
    marks: &[Mark],
    mut probe: impl FnMut(usize) -> Result<Scale, EngineError>,
) -> Result<Vec<Sample>, EngineError> {
    let mut known = vec![None; marks.len()];
    let mut scale = |at: usize| match known[at].map_or_else(|| probe(at), Ok) {
        Err(error) if error.kind == EngineErrorKind::Corrupt => Ok(Scale { bytes: 1.0, keys: 1.0 }),
        scale => scale.inspect(|scale| known[at] = Some(*scale)),
    };
    // A few long records may be most of the bytes, or all that is left of the keys.
    let kinds: [Vec<usize>; 2] = (0..marks.len()).partition(|at| is_long(&marks[*at])).into();
    let mut samples = Vec::new();
    for kind in kinds.iter().filter(|kind| !kind.is_empty()) {
        let bytes: Vec<u64> = kind.iter().map(|at| marks[*at].bytes).collect();
        let records: Vec<u64> = kind.iter().map(|at| marks[*at].records).collect();
        // A blob may be much larger than its mark says.
        let growth = scale(kind[kind.len() / 2])?.bytes.max(1.0);
        let record_bytes =
            bytes.iter().sum::<u64>() / records.iter().sum::<u64>().max(kind.len() as u64);
        let probes_max = PROBED_BYTES_MAX / (record_bytes as f64 * growth).max(1.0) as u64;
        let bytes = scaled_in_groups(&bytes, probes_max, |at| Ok(scale(kind[at])?.bytes))?;
        let keys = scaled_in_groups(&records, probes_max, |at| Ok(scale(kind[at])?.keys))?;
        for (at, (bytes, keys)) in kind.iter().zip(bytes.into_iter().zip(keys)) {
            let (mark, bytes) = (&marks[*at], bytes.round() as u64);
            let entry_bytes = bytes.max(mark.bytes) / mark.records.max(1);
            samples.push(Sample { key: mark.key.clone(), bytes, keys, entry_bytes });
        }
    }
    samples.retain(|sample| sample.bytes > 0 || sample.keys >= 0.5);
    Ok(samples)
}

/// Divides the amounts into groups of equal sum, and scales each group by the factor of one of its
/// amounts, which is drawn in proportion to its size.
fn scaled_in_groups(
    amounts: &[u64],
    groups_max: u64,
    mut factor_of: impl FnMut(usize) -> Result<f64, EngineError>,
) -> Result<Vec<f64>, EngineError> {
    let mut total = 0;
    let end = |amount: &u64| {
        total += amount;
        total
    };
    let ends: Vec<u64> = amounts.iter().map(end).collect();
    let (mut factors, mut random) = (Vec::new(), Prng::new(0));
    for groups in PROBES.map(|probes| probes.min(groups_max.max(PROBES_MIN))) {
        if total == 0 || groups == factors.len() as u64 || agree(&factors) {
            break;
        }
        factors.clear();
        for group in 0..groups {
            let within = random.below(1 << 20) as f64 / f64::from(1 << 20);
            let place = ((group as f64 + within) / groups as f64 * total as f64) as u64;
            factors.push(factor_of(ends.partition_point(|end| *end <= place.min(total - 1)))?);
        }
    }
    // An amount may lie in several groups.
    let width = total as f64 / factors.len() as f64;
    let scaled = |(amount, end): (&u64, &u64)| {
        let (start, end) = ((end - amount) as f64, *end as f64);
        let overlap = |group: f64| end.min((group + 1.0) * width) - start.max(group * width);
        let groups = factors.iter().enumerate().skip((start / width) as usize);
        let groups = groups.take_while(|(group, _)| *group as f64 * width < end);
        groups.map(|(group, factor)| overlap(group as f64).max(0.0) * factor).sum()
    };
    Ok(amounts.iter().zip(&ends).map(scaled).collect())
}

/// Whether the mean of the factors is good enough. The differences of neighbours give its error.
fn agree(factors: &[f64]) -> bool {
    let squares = factors.windows(2).map(|pair| (pair[0] - pair[1]).powi(2));
    let error = (squares.sum::<f64>() / 2.0).sqrt();
    !factors.is_empty() && error <= ERROR_MAX * factors.iter().sum::<f64>()
}

/// Counts the versions of keys.
pub(super) struct Versions<'a> {
    snapshot: &'a dyn Snapshot,
    cf: Cf,
    /// The marks of memory and those of tables.
    marks: [&'a [Mark]; 2],
    /// The key that was counted last, without its timestamp, and the result.
    last: (Vec<u8>, u64),
}

impl<'a> Versions<'a> {
    pub(super) fn new(snapshot: &'a dyn Snapshot, cf: Cf, marks: [&'a [Mark]; 2]) -> Self {
        Self { snapshot, cf, marks, last: (Vec::new(), 1) }
    }

    /// The part of a user key for which this entry counts.
    pub(super) fn share_of(&mut self, key: &[u8]) -> Result<f64, EngineError> {
        let prefix = key.get(1..).map_or(key, |origin| &key[..=user_key(origin).len()]);
        if prefix == key || self.cf != Cf::Write {
            return Ok(if prefix == key { 1.0 } else { 0.0 });
        }
        if self.last.0 != prefix {
            self.last = (prefix.to_vec(), self.count(prefix)?);
        }
        Ok(1.0 / self.last.1.max(1) as f64)
    }

    fn count(&self, prefix: &[u8]) -> Result<u64, EngineError> {
        let range = KeyRange::new(prefix.to_vec(), [prefix, &[0xff; 9]].concat());
        let options = IterOptions { fill_cache: false, ..IterOptions::within(range) };
        let mut cursor = self.snapshot.iter(Cf::Write, options)?;
        let (mut count, mut valid) = (0, cursor.seek_to_first()?);
        while valid && count < COUNTED_VERSIONS_MAX {
            count += 1;
            valid = cursor.next()?;
        }
        let marked = |marks: &[Mark]| {
            let from = &marks[marks.partition_point(|mark| &mark.key[..] < prefix)..];
            let same = from.iter().take_while(|mark| mark.key.starts_with(prefix));
            same.map(|mark| mark.records).sum::<u64>()
        };
        Ok(if valid { count.max(self.marks.map(marked).iter().sum()) } else { count })
    }
}
