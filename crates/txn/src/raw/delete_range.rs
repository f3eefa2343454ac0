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
use storage::engine::{Cf, IterOptions};
use storage::keys;

use super::{Pass, RawError, View};
use crate::Mutation;
use crate::mvcc::Owners;

/// A run of raw keys with more bytes of keys is deleted as a range. A deleted range costs the
/// engine as much as about a thousand deleted keys.
const RUN_BYTES_MAX: usize = 32 << 10;

/// A step ends when its mutations have so many bytes.
const STEP_BYTES: usize = 512 << 10;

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
    /// The raw keys since the last value of a transaction; only the first ones of a long run.
    run: Vec<Bytes>,
    run_bytes: usize,
    has_met_value: bool,
}

impl View<'_> {
    /// The first step of deleting the raw keys of the family `default` in `range`, which lies in
    /// the region. With `by_keys` the step deletes no range. Else a range without values of
    /// transactions is deleted whole.
    pub fn deletion(&self, range: &KeyRange, by_keys: bool) -> Result<DeletionStep, RawError> {
        let (start, end) = (range.start.clone(), range.end.clone());
        let mutations = vec![Mutation::DeleteRange { cf: Cf::Default, start, end }];
        let whole = DeletionStep { mutations, next: None };
        if !by_keys && !self.has_transactions(range)? {
            return Ok(whole);
        }
        let (mut owners, mut planner) = (Owners::new(self.snapshot), Planner::default());
        self.try_each_entry(Cf::Default, range, Pass::Uncached, |key, value| {
            let is_value = owners.is_of_transaction(Cf::Default, key, value)?;
            planner.has_met_value |= is_value;
            if is_value || by_keys {
                planner.end_run(key);
            }
            if planner.bytes >= STEP_BYTES {
                planner.step.next = Some(Bytes::copy_from_slice(key));
                return Ok(false);
            }
            if !is_value && !planner.is_run_long() {
                planner.run.push(Bytes::copy_from_slice(key));
                planner.run_bytes += key.len() + FRAMING_BYTES;
            }
            Ok(true)
        })?;
        planner.end_run(&range.end);
        Ok(if by_keys || planner.has_met_value { planner.step } else { whole })
    }

    /// Whether `range` has a lock or a record. Without either it has no value of a transaction.
    fn has_transactions(&self, range: &KeyRange) -> Result<bool, RawError> {
        // The lock and the records of a key sort before its values.
        let start = codec::first_encoding(&range.start).unwrap_or(&range.start);
        let (start, end) = keys::data_bounds(self.region.id, start, &range.end);
        for cf in [Cf::Write, Cf::Lock] {
            let options = IterOptions::within(KeyRange::new(start.clone(), end.clone()));
            if self.snapshot.iter(cf, options)?.seek_to_first()? {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

impl Planner {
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
