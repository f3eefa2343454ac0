//! The cluster's memory of garbage collection: which program collects, and for how long versions
//! stay.
//!
//! A collected version never comes back, so no round may begin because a sign has gone. TiDB takes
//! its registration away whenever it stops, a node may start without its configuration file, and a
//! store may be removed. Each sign is therefore kept in a row until an operator says otherwise.
//!
//! | fact | kept in | ended by |
//! | --- | --- | --- |
//! | a client collects (`collector`) | `setting/gc/collector` | `ctl set gc-collector self` |
//! | the life time (`life_time`) | labels of stores, `setting/gc/life-time` | a shorter setting |
//!
//! The facts are rows of settings because a placement driver of an earlier release loads an unknown
//! setting, and refuses an unknown kind of row.

pub(crate) mod collector;
pub(crate) mod life_time;
mod of_keyspaces;
pub(crate) mod signs;
