//! The work that a node does unasked: heartbeats and orders (`reporter`), the collection of old
//! versions (`gc`), its copy of the users (`access_follower`), flushes of an idle engine (`quiet`),
//! the watch for damaged files (`repair`), and the search for them (`scrub`).

pub mod heartbeat;
pub mod idle_flush;
pub mod repair;
pub mod scrub;
pub mod user_sync;
