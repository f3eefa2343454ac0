//! The work that a node does unasked: heartbeats and orders (`reporter`), the collection of old
//! versions (`gc`), its copy of the users (`access_follower`), flushes of an idle engine (`quiet`).

pub mod access_follower;
pub mod gc;
pub mod quiet;
pub mod reporter;
