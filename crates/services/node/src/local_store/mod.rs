//! The way to this node's store. All calls go through the `handle`: a write waits in the `mailbox`,
//! and may hold `latches`; a read of files waits in the `read_queue`; `gc_handle` has the safe
//! points.

pub(crate) mod damage;
mod destroy_range;
pub mod gc_handle;
pub mod handle;
pub(crate) mod latches;
pub mod mailbox;
pub(crate) mod read_queue;

pub use self::gc_handle::{Gc, GcTask};
pub use self::handle::{ReadGuard, StoreParts, reply_into};
pub use self::mailbox::Mailbox;
