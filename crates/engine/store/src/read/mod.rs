//! Reading a region on the reader's own thread, without a message to the shard.
//!
//! The shard publishes an immutable `view` of each replica in the store's table of `views`, which
//! finds regions by id or, through `ranges`, by key. A reader takes a `permit` from that table,
//! reads the engine, and has the permit checked again. A permit rests on the leader's `lease`, on a
//! read index (`replica/reads.rs`), or, for a stale read, on a `safe_time` that leaders establish
//! by `claims`. Listeners to changes read applied entries from `taps`.
//!
//! The tables of views and of safe times are shared between threads, and each has a lock.

pub mod claims;
mod lease;
mod permit;
mod ranges;
mod safe_time;
pub mod taps;
mod view;
mod views;

pub use self::claims::{LeaderClaim, OpenClaim};
pub(crate) use self::lease::Lease;
pub use self::permit::{ReadFrom, ReadPermit, ReadRefusal};
pub use self::safe_time::{SafePoint, SafeTimes};
pub(crate) use self::view::check_flashback;
pub use self::view::{Condition, Purpose, RegionView, RequestHeader};
pub use self::views::RegionViews;
