//! The protobuf forms of the crate's plain types, which are compatible with TiKV's.
//!
//! `states` has the records on disk, `wire` the messages between stores, `error` the refusals for
//! clients, and `report` the heartbeats for the placement driver. The payload of a log entry is in
//! `command`, and that of a snapshot in `snapshot/data.rs`.

pub(crate) mod error;
pub(crate) mod report;
pub(crate) mod states;
pub(crate) mod wire;
