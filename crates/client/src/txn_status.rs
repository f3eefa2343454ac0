//! The outcomes of other transactions, and a cache of the final outcomes.

use std::collections::{BTreeMap, VecDeque};

use base::TimeStamp;

/// Transactions whose end is remembered.
const DECIDED_MAX: usize = 2048;

/// The status of a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fate {
    Committed(TimeStamp),
    RolledBack,
    /// The transaction is alive, and will not commit at or below the reader's timestamp.
    Pushed,
    Alive,
}

impl Fate {
    /// As a request to resolve has it: 0 is rolled back.
    pub(crate) fn commit_version(self) -> Option<u64> {
        match self {
            Fate::Committed(at) => Some(at.0),
            Fate::RolledBack => Some(0),
            Fate::Pushed | Fate::Alive => None,
        }
    }
}

/// Transactions whose end is known, the oldest of which are forgotten.
#[derive(Default)]
pub(crate) struct Decided {
    fates: BTreeMap<u64, Fate>,
    order: VecDeque<u64>,
}

impl Decided {
    pub(crate) fn get(&self, start_ts: u64) -> Option<Fate> {
        self.fates.get(&start_ts).copied()
    }

    pub(crate) fn remember(&mut self, start_ts: u64, fate: Fate) {
        if self.fates.insert(start_ts, fate).is_some() {
            return;
        }
        self.order.push_back(start_ts);
        if self.order.len() > DECIDED_MAX {
            let oldest = self.order.pop_front().expect("there are more than none");
            self.fates.remove(&oldest);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_ends_are_forgotten() {
        let mut decided = Decided::default();
        for start in 0..DECIDED_MAX as u64 + 1 {
            decided.remember(start, Fate::RolledBack);
            decided.remember(start, Fate::RolledBack);
        }
        assert_eq!(decided.get(0), None);
        assert_eq!(decided.get(1), Some(Fate::RolledBack));
        assert_eq!(decided.fates.len(), DECIDED_MAX);
    }
}
