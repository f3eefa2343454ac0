//! The outcomes of other transactions, and a cache of the final outcomes.

use std::collections::{BTreeMap, VecDeque};

use base::TimeStamp;
use bytes::Bytes;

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
    /// With the primary that has told the fate. A node's client asks about keys and timestamps that
    /// its users name, and the answer of a wrong key must not decide a transaction's locks.
    fates: BTreeMap<u64, (Bytes, Fate)>,
    order: VecDeque<u64>,
}

impl Decided {
    pub(crate) fn get(&self, start_ts: u64, primary: &[u8]) -> Option<Fate> {
        self.fates.get(&start_ts).filter(|(asked, _)| asked == primary).map(|(_, fate)| *fate)
    }

    pub(crate) fn remember(&mut self, start_ts: u64, primary: &[u8], fate: Fate) {
        if self.fates.insert(start_ts, (Bytes::copy_from_slice(primary), fate)).is_some() {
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
            decided.remember(start, b"p", Fate::RolledBack);
            decided.remember(start, b"p", Fate::RolledBack);
        }
        assert_eq!(decided.get(0, b"p"), None);
        assert_eq!(decided.get(1, b"other"), None);
        assert_eq!(decided.get(1, b"p"), Some(Fate::RolledBack));
        assert_eq!(decided.fates.len(), DECIDED_MAX);
    }
}
