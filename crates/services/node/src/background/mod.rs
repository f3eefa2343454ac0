//! The work that a node does unasked: heartbeats and orders (`reporter`), the collection of old
//! versions (`gc`), its copy of the users (`access_follower`), flushes of an idle engine (`quiet`),
//! the watch for damaged files (`repair`), and the search for them (`scrub`).

pub mod access_follower;
pub mod gc;
pub mod quiet;
pub mod repair;
pub mod reporter;
pub mod scrub;
