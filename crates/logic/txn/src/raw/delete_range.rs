//! Range deletions of API V1, where the long values of transactions lie among the raw keys.
//!
//! ```text
//!   raw raw raw … raw raw │ txn txn │ raw raw │ txn │ raw
//!   └───── one range ─────┘  stay    by keys   stays  by key
//! ```
//!
//! A deletion by keys is always safe. A deleted range is safe only if no transaction writes a long
//! value into it between the snapshot and the deletion, which the caller has to ensure.

use base::{KeyRange, codec};
use bytes::Bytes;
use storage::engine::Cf;

use super::{Pass, RawError, View};
use crate::Mutation;
use crate::mvcc::{Lock, Owners, Write};

/// A run of raw keys with more bytes of keys is deleted as a range. A deleted range costs the
/// engine as much as about a thousand deleted keys.
const RUN_BYTES_MAX: usize = 32 << 10;

/// A step ends when its mutations have so many bytes, or when it has read so many. So a call that
/// times out has made progress.
const STEP_BYTES: usize = 512 << 10;
const STEP_READ_BYTES: usize = 32 << 20;

/// A mutation's bytes in a proposal, beside its keys.
const FRAMING_BYTES: usize = 16;

/// A part of a range deletion that fits one proposal.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct DeletionStep {
    /// Deletions of keys and of ranges, in the order of their keys.
    pub mutations: Vec<Mutation>,
    /// The start of the next step, if there is one.
    pub next: Option<Bytes>,
}

/// The mutations of a step, while the entries are read.
#[derive(Default)]
struct Planner {
    step: DeletionStep,
    bytes: usize,
    read_bytes: usize,
    /// The raw keys since the last value of a transaction; only the first ones of a long run.
    run: Vec<Bytes>,
    run_bytes: usize,
    /// The step does not delete the whole range.
    is_partial: bool,
}

impl View<'_> {
    /// The first step of deleting the raw keys of the family `default` in `range`, which lies in
    /// the region. With `by_keys` the step deletes no range. Else a range without values of
    /// transactions is deleted whole.
    pub fn deletion(&self, range: &KeyRange, by_keys: bool) -> Result<DeletionStep, RawError> {
        let (start, end) = (range.start.clone(), range.end.clone());
        let mutations = vec![Mutation::DeleteRange { cf: Cf::Default, start, end }];
        let whole = DeletionStep { mutations, next: None };
        if !by_keys && !self.may_hold_values(range)? {
            return Ok(whole);
        }
        let (mut owners, mut planner) = (Owners::new(self.snapshot), Planner::default());
        self.try_each_entry(Cf::Default, range, Pass::Uncached, |key, value| {
            let is_value = owners.is_of_transaction(Cf::Default, key, value)?;
            planner.is_partial |= is_value || planner.is_full();
            if is_value || by_keys || planner.is_full() {
                planner.end_run(key);
            }
            if planner.is_full() {
                planner.step.next = Some(Bytes::copy_from_slice(key));
                return Ok(false);
            }
            planner.read_bytes += key.len() + value.len();
            if !is_value && !planner.is_run_long() {
                planner.run.push(Bytes::copy_from_slice(key));
                planner.run_bytes += key.len() + FRAMING_BYTES;
            }
            Ok(true)
        })?;
        planner.end_run(&range.end);
        Ok(if by_keys || planner.is_partial { planner.step } else { whole })
    }

    /// Whether a lock or a record tells of a long value in `range`. Reads no such value.
    fn may_hold_values(&self, range: &KeyRange) -> Result<bool, RawError> {
        // The lock and the records of a key sort before its values.
        let start = codec::first_encoding(&range.start).unwrap_or(&range.start);
        let range = KeyRange::new(range.start.slice_ref(start), range.end.clone());
        let mut is_found = false;
        for cf in [Cf::Write, Cf::Lock] {
            self.try_each_entry(cf, &range, Pass::Forward, |_, entry| {
                is_found |= match cf {
                    Cf::Write => Write::decode(entry).is_ok_and(|write| write.has_long_value()),
                    _ => Lock::decode(entry).is_ok_and(|lock| lock.has_long_value()),
                };
                Ok(!is_found)
            })?;
        }
        Ok(is_found)
    }
}

impl Planner {
    fn is_full(&self) -> bool {
        self.bytes >= STEP_BYTES || self.read_bytes >= STEP_READ_BYTES
    }

    fn is_run_long(&self) -> bool {
        self.run_bytes > RUN_BYTES_MAX && self.run.len() > 1
    }

    /// Deletes the run, all of whose keys lie before `end`.
    fn end_run(&mut self, end: &[u8]) {
        let (cf, is_long) = (Cf::Default, self.is_run_long());
        let run_bytes = std::mem::take(&mut self.run_bytes);
        if is_long {
            let (start, end) = (self.run[0].clone(), Bytes::copy_from_slice(end));
            self.bytes += start.len() + end.len() + FRAMING_BYTES;
            self.step.mutations.push(Mutation::DeleteRange { cf, start, end });
            self.run.clear();
        } else {
            self.bytes += run_bytes;
            self.step.mutations.extend(self.run.drain(..).map(|key| Mutation::Delete { cf, key }));
        }
    }
}
