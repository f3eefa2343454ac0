//! Whole clusters: the actors of production, on a simulated clock, network and disk, from one seed.
//!
//! ```text
//!   seed ──> Plan: nodes, clients, weather, kinds of faults
//!              │
//!   Queue ──event──> World ──┬─ node 0 .. n: Shard, LogWriter, Applier, jobs   (crate store)
//!     ^                      │    on a MemoryDisk and a MemoryEngine           (crate storage)
//!     │                      │    the placement driver where the system region is led
//!     │                      ├─ Network: late, lost, twice, cut                (crate placement)
//!     │                      ├─ clients: caches of regions, retries            (crate txn)
//!     │                      └─ faults, admin traffic
//!     └── what leaves a turn, each effect at a time of its own
//!   after each turn: checks.   At the end: heal, liveness, equality, histories.
//! ```
//!
//! Everything happens on one thread, in the order of virtual time; whatever is drawn is drawn from
//! generators that the seed made. So a seed is a history, and [`RunReport::hash`] is its name.
//!
//! Each directory imports only those above it in this table.
//!
//! | directory | what |
//! | --- | --- |
//! | `platform` | clocks, network, disk, bucket, executor; the messages |
//! | `plan` | the options, what a seed decides before the run, and the counts after it |
//! | `nodes` | the state of a node: its machine, actors and services |
//! | `checks` | the promises, as models that look at nodes and change nothing |
//! | `world` | events and time: what the nodes do, with the checks of each step |
//! | `workloads` | clients: raw, transactions, etcd, backups |
//! | `faults` | faults and their bounds, and admin traffic |
//! | `run` | the loop of events, healing, and the checks of the end |
//! | `scenarios`, `minimise`, `mutations` | directed runs, and searches over many runs |

mod checks;
mod faults;
mod minimise;
#[cfg(feature = "mutations")]
mod mutations;
mod nodes;
mod plan;
mod platform;
mod run;
pub mod scenarios;
mod workloads;
mod world;
pub use self::minimise::{Minimal, minimise};
#[cfg(feature = "mutations")]
pub use self::mutations::{Hunt, hunt};
pub use self::plan::kinds::{AdminKind, Fault};
#[cfg(feature = "mutations")]
pub use self::plan::mutation::Mutation;
pub use self::plan::options::{Options, RunReport, Story};
pub use self::plan::totals::{BackupCounts, EtcdCounts, SerializableCounts, Totals};
pub use self::platform::trace::TraceFilter;
pub use self::run::{run, run_caught};
