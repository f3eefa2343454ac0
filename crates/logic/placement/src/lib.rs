//! The placement driver: who is in the cluster, which region holds which keys, ids, timestamps.
//!
//! The node that leads the system region *is* the placement driver. [`Placement`] is that node's
//! in-memory state: a state machine over rows, and the rows are key/value pairs of the system
//! region's data. It never reads a clock, a disk or a socket. The host (crate `node`) loads it
//! when its node becomes the leader, drops it when leadership is lost, and runs writes one at a
//! time:
//!
//! ```text
//!    request ── plan(&Placement) ──> Change { rows, reply }        nothing has happened yet
//!                                      │
//!                    propose rows to the system region, wait until applied
//!                                      │               leadership lost? drop it: "not leader"
//!               commit(&rows) <────────┘
//!               reply leaves
//!
//!    reads, heartbeats, timestamps ──> answered from memory, on the spot
//! ```
//!
//! Invariants:
//! 1. Rows are the truth. Memory is what [`Placement::load`] makes of them, plus what nodes report
//!    anyway again (heartbeats). [`Placement::commit`] and `load` share the code that reads a row.
//! 2. A plan sees committed memory, because plans run one at a time and each is committed before
//!    the next begins. So two requests never get the same id.
//! 3. An id or timestamp leaves only after the row that rules out its reuse is applied.
//! 4. No two regions of the map overlap, and a region's epoch never goes back.
//!
//! Each subject has a folder or a file, and one type with private state. The rules of a subject get
//! the other subjects that they read as arguments. Only `calls` and `placement` see them all.
//!
//! | subject | type | owns |
//! | --- | --- | --- |
//! | `cluster`, `labels` | `Cluster` | the stores: bootstrap, admission, removal, absence |
//! | `regions` | [`RegionMap`] | which region holds which keys; load and traffic |
//! | `ids`, crate `tso` | `Ids`, `Tso` | numbers that are never given out twice |
//! | `config` | `Config` | settings, and which schedulers run |
//! | `rules` | `Rules` | placement rules and labels of regions |
//! | `schedule` | `Scheduling` | checkers, schedulers, operators; health and explanations |
//! | `recovery` | `UnsafeRecovery` | regions that have lost their majority for good |
//! | `gc` | `GcStates` | safe points, barriers, the life time of versions |
//! | crate `access` | [`Table`](access::Table) | users, roles and permissions |
//! | `keyspaces` | `Keyspaces` | the named parts of the key space of API V2 |
//! | [`etcd`] | [`EtcdKeys`](etcd::EtcdKeys) | etcd's keys, among them the `global_config` |
//! | crate `resource-groups` | `Tokens` | limits on what clients spend |
//!
//! Where to start: [`Placement`], then `cluster/bootstrap` for the life of a cluster, `regions`
//! and `schedule`. The tests in `tests/rules` state every rule once.

pub mod backup;
mod calls;
mod cluster;
mod config;
mod error;
mod gc;
mod global_config;
pub mod header;
mod ids;
mod keyspaces;
mod labels;
mod placement;
mod recovery;
mod regions;
mod release;
mod rows;
mod rules;
mod schedule;

pub use etcd::{self, Change, RowChanges};
pub use tso::{BATCH_MAX, TsoWait, WINDOW_MS};

pub use self::calls::{ALARM_ROWS, Borders, REWRITES_MAX, alarm_of_row, no_etcd_keys};
pub use self::cluster::absence::{StoreHealth, decides_without};
pub use self::cluster::damage::{StoreTroubles, report_failing_disk};
pub use self::cluster::{Liveness, Member, Members, Probe, StoreInfo, cluster_info};
pub use self::config::schedulers::SchedulerState;
pub use self::config::settings::{Section, SettingValue, Settings};
pub use self::config::{
    Checker, Maintenance, RecoveryMark, StoreSettings, default_settings, has_effect,
};
pub use self::error::PlacementError;
pub use self::gc::life_time::LifeTime;
pub use self::gc::{GC_WORKER, GcReport, GcRound, NATIVE_BR};
pub use self::global_config::{ConfigPath, config_changes, config_event, config_values};
pub use self::keyspaces::{DEFAULT_KEYSPACE_ID, DEFAULT_KEYSPACE_NAME, KEYSPACE_ID_MAX};
pub use self::labels::{API_VERSION_LABEL, GC_LIFE_TIME_LABEL, GC_PAUSED_LABEL, api_version};
pub use self::placement::Placement;
pub use self::recovery::{Stranded, UnsafeRecoveryState};
pub use self::regions::{
    Flow, HeatMap, HeatRound, Load, RegionInfo, RegionMap, Repeats, Scan, Scanned, StoreLoad,
    read_requests,
};
pub use self::release::{release, without_level};
pub use self::rows::{STORE_ROWS, is_row_of_rules, known_stores};
pub use self::rules::fit::RuleFit;
pub use self::rules::{
    ConstraintOp, LabelConstraint, LabelRange, LabelRule, PlacementRule, PreparedRules,
    RegionLabel, RuleChange, RuleGroup, RulePlan, RuleRole, Rulebook,
};
pub use self::schedule::{
    Diagnosis, Health, HealthStatus, Operator, OperatorCounts, Order, Origin, Planned, Progress,
    Reasons, Record, RecordStatus, RegionCounts, Repair, RepairState, Replication, Step,
    TroubledRegions,
};
// The names of earlier releases.
#[doc(hidden)]
pub use self::{Operator as Goal, OperatorCounts as GoalCounts};
#[doc(hidden)]
pub type RescueState = UnsafeRecoveryState;
