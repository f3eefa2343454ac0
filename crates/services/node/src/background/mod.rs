//! The work that a node does unasked: reports to the placement driver and its orders (`heartbeat`),
//! the copy of the users (`user_sync`), flushes of an idle engine (`idle_flush`), the watch for
//! damaged files (`repair`), and the search for them (`scrub`). Crate `gc` collects old versions.

pub mod heartbeat;
pub mod idle_flush;
pub mod repair;
pub mod scrub;
pub mod user_sync;
