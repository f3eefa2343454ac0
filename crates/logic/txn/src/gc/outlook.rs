//! An estimate of the garbage that a sweep leaves for later sweeps.

use base::TimeStamp;

/// How much garbage a range that was swept has at a later safe point, about. A sweep reads every
/// record of its range, so it should wait until there is enough to be found.
///
/// A record that stays may be garbage of a later safe point although nothing more is written: a
/// newer change covers it, or it changes nothing. A range without such records is clean.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Outlook {
    records: u64,
    /// Of `records`, those whose values lie in family `default`.
    long_values: u64,
    waiting: u64,
    /// The safe points from which on the first and the last of those that wait are garbage.
    from: TimeStamp,
    until: TimeStamp,
    /// Garbage that the sweep had to leave.
    left: u64,
}

impl Outlook {
    /// A record stays. `goes_at`: the safe point from which on it is garbage.
    pub(super) fn stays(&mut self, goes_at: Option<TimeStamp>) {
        self.records += 1;
        let Some(goes_at) = goes_at else { return };
        self.from = if self.waiting == 0 { goes_at } else { self.from.min(goes_at) };
        self.until = self.until.max(goes_at);
        self.waiting += 1;
    }

    /// The record that stayed last has its value in family `default`.
    pub(super) fn long_value_stays(&mut self) {
        self.long_values += 1;
        assert!(self.long_values <= self.records, "a long value has a record");
    }

    /// Values in family `default` that the sweep left.
    pub fn long_values(&self) -> u64 {
        self.long_values
    }

    /// Garbage stays for this time.
    pub(super) fn leaves_garbage(&mut self) {
        self.records += 1;
        self.left += 1;
    }

    /// Records that the sweep left.
    pub fn records(&self) -> u64 {
        self.records
    }

    /// Garbage that it had to leave for the next sweep.
    pub fn left(&self) -> u64 {
        self.left
    }

    /// About how many records are garbage at `safe_point` if `written` were written since. Zero
    /// only if there are none.
    pub fn garbage(&self, safe_point: TimeStamp, written: u64) -> u64 {
        if safe_point >= self.until {
            // The timestamps of the new records are unknown: all may be below the safe point.
            return self.left + self.waiting + written;
        }
        if safe_point < self.from {
            return self.left;
        }
        // As if they had been written evenly.
        let passed = safe_point.0 - self.from.0;
        let all = self.until.0 - self.from.0;
        let gone = u128::from(self.waiting) * u128::from(passed) / u128::from(all);
        self.left + (gone as u64).max(1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn garbage_grows_with_the_safe_point() {
        let mut outlook = Outlook::default();
        (0..50).for_each(|_| outlook.stays(None));
        assert_eq!(outlook.garbage(TimeStamp::MAX, 0), 0, "all are read");
        assert_eq!(outlook.garbage(TimeStamp(1), 7), 7);
        (100..=200).for_each(|ts| outlook.stays(Some(TimeStamp(ts))));
        let at = |ts| outlook.garbage(TimeStamp(ts), 7);
        assert_eq!([at(99), at(100), at(150), at(199)], [0, 1, 50, 99]);
        assert_eq!([at(200), at(900)], [108, 108], "what was written later may be garbage, too");
        outlook.leaves_garbage();
        assert_eq!((outlook.records(), outlook.garbage(TimeStamp(1), 7)), (152, 1));
    }
}
