//! Value types shared by all crates.
//!
//! Every other crate depends on `base`, and `base` depends on no other crate of the workspace. The
//! crate holds ids, key ranges, region descriptors, timestamps, the memcomparable codec and a
//! seeded generator. The code uses no clock, no disk and no thread. Time is a number ([`Instant`])
//! that the caller supplies.
//!
//! ```text
//!    ids ── RegionId StoreId PeerId ClusterId, Index, Term     entry ── one entry of a raft log
//!    key_range ── [start, end), empty end = unbounded
//!    region ── Region { id, range, epoch, peers }: a value, never changed in place
//!    timestamp ── physical ms << 18 | logical          codec ── memcomparable bytes
//!    prng ── seeded, portable                           time ── Instant
//!    held_records ── how new the records of a store are
//!    border ── the keys at which regions may be cut     lock ── how long a lock is held
//!    rule ── what a test may break                      text ── files in any common encoding
//!    raw_rows ── raw keys with all that is stored of them, as backups have them
//!    readable ── keys in messages, as people wrote them
//! ```
//!
//! Where to start: [`Region`], because every flow of the system carries one.

mod border;
pub mod codec;
mod entry;
mod held_records;
mod ids;
mod key_range;
pub mod limits;
pub mod lock;
mod plugins;
mod prng;
mod raw_rows;
mod readable;
mod region;
pub mod rule;
pub mod text;
mod time;
mod timestamp;
mod waits;

pub use border::{border_between, border_from, is_border, user_key};
pub use entry::{Entry, EntryKind};
pub use held_records::HeldRecords;
pub use ids::{ClusterId, Index, PeerId, RegionId, StoreId, Term};
pub use key_range::KeyRange;
pub use plugins::{HOLD_PLUGIN, RESOLVED_PLUGIN, VALIDATE_PLUGIN, WATCH_PLUGIN};
pub use prng::Prng;
pub use raw_rows::{CHANGES_PLUGIN, DELETED_S, ROWS_PLUGIN, RawRow};
pub use readable::Readable;
pub use region::{Cut, Epoch, INIT_EPOCH, Peer, PeerChange, PeerRole, Region};
pub use time::{Instant, parse_duration};
pub use timestamp::TimeStamp;
pub use waits::{guard_waits, may_wait};
