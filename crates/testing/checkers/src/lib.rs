//! Checkers of histories: what clients did and saw, and whether the promises allow it. The
//! simulator and the soak test record the histories.
//!
//! [`linear`]: the calls on one key can be put in a sequence, in the order of real time.
//!
//! [`lists`]: transactions append unique numbers to lists and read whole lists. No G0, G1a, G1b,
//! G1c, G-single, no lost update; reads repeat; who begins after an acknowledgement sees it.
//!
//! [`bank`]: money moves between accounts. Every snapshot has the same sum; each transfer happened
//! once or not at all, as its client was told.
//!
//! [`serializable`]: a transaction's reads, ranges included, equal the state just below its commit
//! timestamp, and its writes are applied once or not at all.
//!
//! A list shows its own history: a read of `[3, 1, 4]` tells that 3 was appended first, and which
//! transaction each version is of. So the order of versions is found from the reads alone (the idea
//! is that of Elle: Kingsbury and Alvaro, 2020), and with it which transaction must have been
//! before which. A cycle of those is an anomaly; its edges say which.

pub mod bank;
mod graph;
pub mod linear;
pub mod lists;
pub mod serializable;

use std::fmt;

use base::Instant;

/// The outcome of a transaction as known to the client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The client was told "committed".
    Committed,
    /// The transaction has written nothing: the client was told so, or made sure.
    Failed,
    /// The client got no answer.
    Unknown,
}

/// As of when a transaction reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Style {
    /// Reads as of its start, and commits only if no other transaction has written its keys since.
    Snapshot,
    /// As of a timestamp of its own choice, which may be long before it began.
    Stale,
    /// Reads the last committed version of one list, without a timestamp. A commit in progress may
    /// already have a timestamp that other transactions have passed, so the read is guaranteed to
    /// be fresh for this list only.
    Newest,
    /// Takes a lock on a key before the read. The locks are known to have lasted until the end only
    /// if the transaction wrote and committed.
    Locking,
}

/// A list, by number.
pub type ListId = u64;

/// An operation of a transaction on a list.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Act {
    /// Reads the whole list.
    Read(ListId, Vec<u64>),
    /// Appends a number that no other transaction appends to this list.
    Append(ListId, u64),
}

/// A transaction as its client saw it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Txn {
    /// The client that ran the transaction.
    pub client: usize,
    /// The moment of its reads.
    pub style: Style,
    /// The operations, in order.
    pub acts: Vec<Act>,
    /// The begin of the transaction.
    pub begun: Instant,
    /// When the client learned the outcome, if ever.
    pub ended: Option<Instant>,
    /// The outcome of the transaction.
    pub outcome: Outcome,
}

impl fmt::Display for Txn {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ms = |at: Instant| at.0 as f64 / 1e6;
        write!(f, "client {} {:.3}..", self.client, ms(self.begun))?;
        match self.ended {
            Some(ended) => write!(f, "{:.3}", ms(ended))?,
            None => write!(f, "?")?,
        }
        write!(f, " {:?} {:?}:", self.style, self.outcome)?;
        self.acts.iter().try_for_each(|act| match act {
            Act::Read(list, found) => write!(f, " r{list}{found:?}"),
            Act::Append(list, value) => write!(f, " a{list}({value})"),
        })
    }
}

/// The kinds of anomaly in a history.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// A number or a version that no transaction wrote.
    FromNowhere,
    /// A number or a write that is there twice.
    Twice,
    /// A transaction does not see its own writes or the results of its earlier reads.
    Internal,
    /// A read of a write that was rolled back.
    AbortedRead,
    /// A read of a version in the middle of a transaction.
    IntermediateRead,
    /// Two reads that no one order of appends explains.
    NoOrder,
    /// Two transactions read the same version and both appended to it.
    LostUpdate,
    /// Writes in a circle (G0).
    DirtyWrite,
    /// Writes and reads of them in a circle (G1c).
    CircularInformation,
    /// A circle with one read of what was overwritten since (G-single).
    ReadSkew,
    /// A circle with several, no two of them side by side.
    NonAdjacent,
    /// A circle with an acknowledgement that came before a begin, or a commit in its own snapshot.
    RealTime,
    /// Money came from nowhere, or went there.
    Sum,
    /// Two keys that are always written together differ.
    Index,
    /// An outcome is not what its client was told.
    Told,
    /// The versions of a transaction are not its writes, all at one timestamp.
    NotAtomic,
    /// A read differs from the state at its snapshot.
    SnapshotRead,
    /// A read of a serializable transaction differs from the state just below its commit.
    StaleRead,
}

/// An anomaly, with the transactions that show it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Anomaly {
    /// Its name.
    pub kind: Kind,
    /// For people.
    pub story: String,
}

impl fmt::Display for Anomaly {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}: {}", self.kind, self.story)
    }
}
