//! GC: each replica independently removes the versions that can no longer be read.
//!
//! ```text
//!   placement ── safe points ──► GcState ─┬─ requests below them: "GC life time is shorter"
//!                                (a store)├─ RocksDB's compactions of family `write`
//!                                         ├─ Sweep: what compactions must leave, or do not reach
//!                                         └─ hash of a replica: garbage does not count
//! ```
//!
//! # Definition of garbage
//!
//! Given the safe point `s` of a key, in the order of its records from the newest down:
//!
//! | commit timestamp | record | |
//! | --- | --- | --- |
//! | ≥ `s` | any | stays |
//! | < `s` | a put or deletion, the first of them at or below `s` | a put stays; a deletion goes |
//! | < `s` | a put or deletion below that | goes |
//! | < `s` | a lock or rollback record | goes |
//!
//! No request needs the dropped records: reads are at `s` or above, and requests of a transaction
//! that started below `s` are refused, so neither its commit nor its rollback needs a record. The
//! client that advances the safe point must first resolve the locks below the new safe point.
//!
//! # Why not through the log
//!
//! Proposing every deletion would write each version twice more (log and tombstone), and wake
//! sleeping groups. So replicas collect independently. The safety argument:
//!
//! 1. *Order.* Of a key, commit timestamps only ascend in the log. Once a newer change at or below
//!    `s` exists on a replica, the older records are garbage for ever: nothing that the log or a
//!    snapshot brings later can make them visible. So a compaction, which sees some of a key's
//!    records, may drop the records that it sees below a change.
//! 2. *A deletion hides older records*, perhaps in a file that the compaction does not see. No
//!    compaction drops a deletion. [`Sweep`] does, with the hidden records, in one write, from a
//!    snapshot that shows the whole key; while it works, no region's data are replaced on the
//!    store.
//! 3. *Values in family `default`* go with their record in one write, so the sweep takes these too:
//!    no value is left over, whatever crashes.
//! 4. *A rollback that is noted on a commit* may bring back a record that a replica had collected.
//!    Its [fence](crate::mvcc::Write::gc_fence) tells that it is a ghost.
//! 5. *Requests in progress.* A store refuses requests below a new safe point at once and collects
//!    below it one poll later ([`GcState::learn`]). The store persists its collection point before
//!    it collects, and a snapshot of a region carries the sender's collection point. So a store
//!    that restarts, or has not heard from placement for long, refuses reads of versions that it no
//!    longer has.
//! 6. *Hashes.* Replicas differ by garbage. The entry that asks for a hash carries the leader's
//!    safe points, every replica leaves out the garbage below them, and a replica that has
//!    collected beyond them reports no hash.
//!
//! Keyspaces may have safe points of their own ([`SafePoints`]).
//!
//! # Raw values
//!
//! One whose time is over is as good as absent to all readers, so compactions of family `default`
//! drop it, some minutes later: the clocks of stores differ ([`GcState::tell_time`]).

mod destroyed;
mod expired;
mod outlook;
mod rule;
mod safe_points;
mod sweep;
mod walk;

pub use outlook::Outlook;
pub use rule::GcRule;
pub use safe_points::{GcState, RATIO_THRESHOLD, SafePoints};
pub use sweep::{Sweep, SweepStep};
pub use walk::Walk;

#[cfg(test)]
mod tests;
