//! The calls of the change feed travel as plug-ins of `RawCoprocessor`: every link and every
//! forwarder carries that call already, and permissions judge its ranges.

/// A `pontoonpb.WatchPoll`, answered with `WatchNews`.
pub const WATCH_PLUGIN: &str = "pontoon-watch";

/// A `pontoonpb.WatchHold`, answered with the hold as it is afterwards.
pub const HOLD_PLUGIN: &str = "pontoon-watch-hold";

/// No data, answered with the store's resolved timestamp in 8 bytes, big endian.
pub const RESOLVED_PLUGIN: &str = "pontoon-resolved";
