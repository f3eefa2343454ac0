//! The state that a store has once, however its regions are divided among shards.
//!
//! Each part decides from ids, sizes and ticks, and knows no replica: the coordinator supplies the
//! facts and acts on the answers.

mod credits;
mod disks;
mod engine_sync;
mod liveness;
mod log_budget;
mod shares;

use std::sync::Arc;

use storage::log::LogReader;

use crate::config::ShardConfig;
use crate::read::RegionViews;

pub(crate) use credits::{CREDIT_ASK_TICKS, Credits};
pub(crate) use disks::Disks;
pub(crate) use engine_sync::{EngineSync, LogCut};
pub(crate) use liveness::Liveness;
pub(crate) use log_budget::LogBudget;
pub(crate) use shares::Share;

pub(crate) struct StoreWide {
    /// Signs of life of other stores, for sleeping groups.
    pub(crate) liveness: Liveness,
    /// Which snapshots this store has room for.
    pub(crate) credits: Credits,
    /// Which disks are full, here and on other stores.
    pub(crate) disks: Disks,
    /// How much all logs together may hold.
    pub(crate) log_budget: LogBudget,
    /// When the engine is synced, and which entries may then leave the logs.
    pub(crate) engine_sync: EngineSync,
}

impl StoreWide {
    /// `incarnation` differs from one start of the store to the next.
    pub(crate) fn new(
        config: &ShardConfig,
        incarnation: u64,
        log: LogReader,
        views: Arc<RegionViews>,
    ) -> Self {
        Self {
            liveness: Liveness::new(views.store_id(), incarnation, config.election_ticks),
            credits: Credits::new(config.snapshots_in_max),
            disks: Disks::new(views),
            log_budget: LogBudget::new(log, config.log_store_bytes_max),
            engine_sync: EngineSync::new(config.sync_interval),
        }
    }
}
