//! The work that a node does unasked: heartbeats and orders (`reporter`), the collection of old
//! versions (`gc`), and flushes of an idle engine (`quiet`).

pub mod gc;
pub mod quiet;
pub mod reporter;
