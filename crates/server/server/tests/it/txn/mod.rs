//! Transactional commands through gRPC, on real nodes.

mod backups;
pub(crate) mod bench;
mod busy;
mod cache;
mod deadlocks;
mod details;
mod errors;
mod flashback;
mod forward;
mod gc;
mod gc_rounds;
mod imports;
mod keyspaces;
mod lock_waits;
mod memory;
mod one_phase;
mod pessimistic;
mod shares;
mod tidb;
mod tidb_figures;
mod tidb_plans;
mod tidb_table;
mod timestamps;
mod top_sql;
mod two_phase;
