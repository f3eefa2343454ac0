//! The sweep: collects on one replica what compactions leave, or have no reason to come by.
//!
//! A step reads some records from a fresh snapshot and says what to delete, in one write that goes
//! to the engine of this replica alone. While a step is read and written, no region's data may be
//! replaced or removed on the store: see `gc`.

use std::sync::Arc;

use base::KeyRange;
use bytes::Bytes;
use storage::engine::{Cf, EngineError, Fate, Gone, IterOptions, Snapshot, WriteBatch};

use super::{Outlook, SafePoints, Walk};

/// Bytes of deletions after which a step ends. Other writers of the engine wait while the deletions
/// are written.
const STEP_BYTES: usize = 32 << 10;

/// So many records in a row that go alone go as a range: a deletion of each would cost readers as
/// much as the record did.
const RUN_MIN: usize = 64;

/// A walk over a range of one replica. Its steps may lie far apart.
#[derive(Debug)]
pub struct Sweep {
    walk: Walk,
    /// The range that remains to be swept, engine form.
    rest: KeyRange,
    /// The outlook for the records that stay. A deletion stays if its key did not fit into a step.
    outlook: Outlook,
}

/// The result of a step.
#[derive(Debug, Default)]
pub struct SweepStep {
    /// To be written to this replica's engine.
    pub batch: WriteBatch,
    /// Records looked at.
    pub records: u64,
    /// Records that go with the batch.
    pub gone: u64,
}

impl Sweep {
    /// Begins at the start of `range` (engine form, end not empty).
    pub fn new(range: KeyRange, points: Arc<SafePoints>) -> Self {
        Self { walk: Walk::new(points), rest: range, outlook: Outlook::default() }
    }

    /// Whether the sweep has covered its whole range.
    pub fn is_done(&self) -> bool {
        self.rest.is_empty()
    }

    /// The records left in the swept range, and how many of them later sweeps will find to be
    /// garbage.
    pub fn outlook(&self) -> &Outlook {
        &self.outlook
    }

    /// The next `records_max` records, or fewer if many of them go.
    pub fn step(
        &mut self,
        snapshot: &dyn Snapshot,
        records_max: u64,
    ) -> Result<SweepStep, EngineError> {
        let options = IterOptions { fill_cache: false, ..IterOptions::within(self.rest.clone()) };
        let mut cursor = snapshot.iter(Cf::Write, options)?;
        let mut step = SweepStep::default();
        let mut pending = Pending::default();
        let mut valid = cursor.seek_to_first()?;
        // Records of the key that the last step ended in are not all seen in this snapshot.
        let mut whole = !(valid && self.walk.is_at(cursor.key()));
        while valid {
            let key = cursor.key();
            if !self.walk.is_at(key) {
                pending.end_key(&mut step, whole, &mut self.outlook);
                whole = true;
            }
            if step.records >= records_max || step.batch.byte_size() >= STEP_BYTES {
                pending.end_run(&mut step);
                if pending.hiding.take().is_some() {
                    self.outlook.leaves_garbage();
                }
                self.rest.start = Bytes::copy_from_slice(key);
                return Ok(step);
            }
            step.records += 1;
            match self.walk.fate(key, cursor.value()) {
                Fate::Stays => {
                    pending.end_run(&mut step);
                    self.outlook.stays(self.walk.goes_at(key, cursor.value()));
                    if Walk::has_long_value(cursor.value()) {
                        self.outlook.long_value_stays();
                    }
                }
                Fate::Goes(gone) => pending.take(&mut step, key, gone),
            }
            valid = cursor.next()?;
        }
        pending.end_key(&mut step, whole, &mut self.outlook);
        self.rest.start = self.rest.end.clone();
        Ok(step)
    }
}

/// Records on which a step has not decided yet.
#[derive(Default)]
struct Pending {
    /// Records in a row that go alone.
    run: Vec<Vec<u8>>,
    /// The record of the current key that hides those below, and its value.
    hiding: Option<(Vec<u8>, Option<Vec<u8>>)>,
}

impl Pending {
    fn take(&mut self, step: &mut SweepStep, key: &[u8], gone: Gone) {
        match gone {
            Gone { hides_older: true, value } => {
                self.end_run(step);
                assert!(self.hiding.is_none(), "a key has one newest change");
                self.hiding = Some((key.to_vec(), value));
            }
            Gone { value: Some(value), .. } => {
                self.end_run(step);
                step.delete(key, Some(&value));
            }
            Gone { value: None, .. } => self.run.push(key.to_vec()),
        }
    }

    fn end_run(&mut self, step: &mut SweepStep) {
        if let ([first, .., last], true) = (&self.run[..], self.run.len() >= RUN_MIN) {
            let mut behind = last.clone();
            behind.push(0);
            step.batch.delete_range(Cf::Write, first, &behind);
            step.gone += self.run.len() as u64;
        } else {
            self.run.iter().for_each(|key| step.delete(key, None));
        }
        self.run.clear();
    }

    /// All records of the key were seen, in this snapshot if `whole`.
    fn end_key(&mut self, step: &mut SweepStep, whole: bool, outlook: &mut Outlook) {
        self.end_run(step);
        match self.hiding.take() {
            Some((key, value)) if whole => step.delete(&key, value.as_deref()),
            Some(_) => outlook.leaves_garbage(),
            None => {}
        }
    }
}

impl SweepStep {
    fn delete(&mut self, key: &[u8], value: Option<&[u8]>) {
        self.batch.delete(Cf::Write, key);
        if let Some(value) = value {
            self.batch.delete(Cf::Default, value);
        }
        self.gone += 1;
    }
}
