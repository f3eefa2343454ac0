//! Garbage collection: safe points, the barriers that hold them back, and the program that
//! collects.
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
//!
//! Where to start: `states` for the safe points and their invariants, `advance` for the rules by
//! which they move, `rounds` for the placement driver's own collection.

mod advance;
pub(crate) mod collector;
mod keys;
pub(crate) mod life_time;
mod of_keyspaces;
mod rounds;
mod services;
pub(crate) mod signs;
mod states;

use etcd::EtcdKeys;
use tso::Tso;

pub(crate) use self::of_keyspaces::Scope;
pub(crate) use self::rounds::plan_founded;
pub use self::rounds::{GcReport, GcRound};
pub(crate) use self::services::Service;
pub(crate) use self::states::{Barrier, GcStates};
pub use self::states::{GC_WORKER, NATIVE_BR};
use crate::PlacementError;
use crate::cluster::Cluster;
use crate::config::Config;
use crate::keyspaces::Keyspaces;

/// The states of garbage collection, with all that their rules read.
#[derive(Clone, Copy)]
pub(crate) struct Gc<'a> {
    pub(crate) states: &'a GcStates,
    pub(crate) cluster: &'a Cluster,
    pub(crate) config: &'a Config,
    pub(crate) etcd: &'a EtcdKeys,
    pub(crate) keyspaces: &'a Keyspaces,
    pub(crate) tso: &'a Tso,
}

/// A refusal under PD's code for it: TiDB and TiCDC look for that in the text.
fn coded(code: &str, text: &str) -> PlacementError {
    PlacementError::refused(format!("[PD:gc:{code}]{text}"))
}
