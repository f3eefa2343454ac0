//! Pontoon's own calls to a store travel as plug-ins of `RawCoprocessor`: every link and every
//! forwarder carries that call already, and permissions judge its ranges.

/// A `pontoonpb.WatchPoll`, answered with `WatchNews`.
pub const WATCH_PLUGIN: &str = "pontoon-watch";

/// A `pontoonpb.WatchHold`, answered with the hold as it is afterwards.
pub const HOLD_PLUGIN: &str = "pontoon-watch-hold";

/// No data, answered with the store's resolved timestamp in 8 bytes, big endian.
pub const RESOLVED_PLUGIN: &str = "pontoon-resolved";

/// Asks whether a key in the request's ranges has changed after one timestamp, up to and including
/// another. The data are these two, each in 8 bytes, big endian. The answer is empty, or a
/// `KeyError`: a write conflict, or a lock that may still commit in that interval.
pub const VALIDATE_PLUGIN: &str = "pontoon-validate";
