//! Positions in a log.

use base::{Index, Term};

/// A position in a log: an index and the term of the entry there.
///
/// Raft's log matching: two logs that agree at a position agree on everything before it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LogPos {
    /// The entry's index. Zero: before the first entry that ever was.
    pub index: Index,
    /// The entry's term.
    pub term: Term,
}

impl LogPos {
    pub(crate) fn largest(&self) -> u64 {
        self.index.max(self.term)
    }

    /// Whether a log that ends here holds everything that is committed in a log that ends at
    /// `other`, as far as anyone can tell from the ends alone: the later last term wins, then the
    /// longer log (Raft paper, section 5.4.1).
    pub fn is_up_to_date_with(&self, other: &LogPos) -> bool {
        (self.term, self.index) >= (other.term, other.index)
    }
}
