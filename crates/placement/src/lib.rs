//! The placement driver: who is in the cluster, which region holds which keys, ids, timestamps.
//!
//! The node that leads the system region *is* the placement driver. [`Placement`] is that node's
//! in-memory state: a state machine over rows, and the rows are key/value pairs of the system
//! region's data. It never reads a clock, a disk or a socket. The host (crate `server`) loads it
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
//! The messages are those of PD's protocol, since they are what comes in and goes out; each call
//! here checks, in this order, the cluster id, that the cluster is bootstrapped, and its own rules.
//!
//! | files | what |
//! | --- | --- |
//! | `bootstrap`, `cluster`, `stores`, `store_admission`, `store_removal`, `members` | stores |
//! | `heartbeat`, `region_info`, `region_map`, `store_index`, `lookup`, `scan` | where keys are |
//! | `look`, `patrol`, `rounds`, `schedule` | what is to be done: a value, a table of schedulers |
//! | `goals`, `need`, `order`, `operators`, `standing`, `checkers` | doing it |
//! | `settings`, `chosen`, `controls`, `rules`, `rulebook` | scheduling settings and rules |
//! | `remembered`, `scheduler_settings` | settings kept for tools, without effect |
//! | `load`, `traffic`, `slowness` | client traffic of regions, disks that do not keep up |
//! | `repeats` | which reports of idle regions a store sends |
//! | `health`, `why`, `diagnosis`, `progress`, `removals` | why something is not as it should be |
//! | `manual`, `split`, `scatter`, `scattered` | changes on request |
//! | `rescue`, `stranded`, `recovery` | lost majorities, restores of whole clusters |
//! | `gc_state`, `gc_barrier`, `gc_safe_point`, `gc_keys`, `gc_round`, `gc_report` | safe points |
//! | `gc` | other collectors, the life time of versions |
//! | `backup` | the cluster's state in a backup, and back |
//! | `ids`, `time`, `tso`, `numbers`, `external_timestamp` | numbers |
//! | `keyspace`, `keyspaces`, `etcd_keys` | data that clients keep here |
//! | `global_config`, `old_config` | settings that clients share |
//! | `tools` | the lock of maintenance, settings of resource control |
//! | `resource_groups`, `tokens`, `buckets` | limits on what clients spend |
//!
//! Each subject has one file for its state in [`Placement`] and another file for its calls, so that
//! imports go in one direction: `keyspaces` has the state, `keyspace` has the calls.
//!
//! Where to start: [`Placement`], then `bootstrap` for the life of a cluster, `region_map` for the
//! map, `tso` for timestamps, `schedule` for what keeps regions on enough stores and stores even.
//! The tests in `tests/rules` state every rule once.

pub mod backup;
mod bootstrap;
mod buckets;
mod checkers;
mod chosen;
mod cluster;
mod controls;
mod diagnosis;
mod error;
mod etcd_keys;
mod external_timestamp;
mod gc;
mod gc_barrier;
mod gc_keys;
mod gc_report;
mod gc_round;
mod gc_safe_point;
mod gc_state;
mod global_config;
mod goals;
pub mod header;
mod health;
mod heartbeat;
mod ids;
mod keyspace;
mod keyspaces;
mod label_syntax;
mod load;
mod look;
mod lookup;
mod manual;
mod members;
mod need;
mod numbers;
mod old_config;
mod operators;
mod order;
mod patrol;
mod place;
mod placement;
mod progress;
mod recovery;
mod region_info;
mod region_map;
mod remembered;
mod removals;
mod repeats;
mod rescue;
mod resource_groups;
mod rounds;
mod rows;
mod rulebook;
mod rules;
mod scan;
mod scatter;
mod scattered;
mod schedule;
mod scheduler_settings;
mod settings;
mod slowness;
mod split;
mod standing;
mod store_admission;
mod store_index;
mod store_removal;
mod stores;
mod stranded;
mod time;
mod tokens;
mod tools;
mod traffic;
mod tso;
mod why;

pub use checkers::Checker;
pub use chosen::StoreSettings;
pub use cluster::{Liveness, Probe, StoreInfo};
pub use controls::{SchedulerState, default_settings, has_effect};
pub use diagnosis::Diagnosis;
pub use error::PlacementError;
pub use etcd::{self, Change, RowChanges};
pub use gc::life_time::{GC_LIFE_TIME_LABEL, GC_PAUSED_LABEL, LifeTime};
pub use gc_report::GcReport;
pub use gc_round::GcRound;
pub use gc_state::{GC_WORKER, NATIVE_BR};
pub use global_config::{ConfigPath, config_changes, config_event, config_values};
pub use goals::Goal;
pub use health::{Health, HealthStatus, RegionCounts, StoreHealth};
pub use keyspaces::{DEFAULT_KEYSPACE_ID, DEFAULT_KEYSPACE_NAME, KEYSPACE_ID_MAX};
pub use load::{Flow, Load};
pub use look::Planned;
pub use members::{Member, Members, cluster_info};
pub use order::{Order, Step};
pub use placement::Placement;
pub use progress::Progress;
pub use recovery::RecoveryMark;
pub use region_info::{RegionInfo, read_requests};
pub use region_map::RegionMap;
pub use repeats::Repeats;
pub use rescue::{RescueState, decides_without};
pub use rows::{STORE_ROWS, is_row_of_rules, known_stores};
pub use rulebook::labels::{LabelRange, LabelRule, RegionLabel};
pub use rulebook::rule::{ConstraintOp, LabelConstraint, PlacementRule, RuleGroup, RuleRole};
pub use rules::calls::RuleChange;
pub use rules::copy::{PreparedRules, RulePlan, Rulebook};
pub use rules::tell::{Replication, RuleFit};
pub use scan::{Scan, Scanned};
pub use settings::{Section, SettingValue, Settings};
pub use split::Borders;
pub use standing::{GoalCounts, Origin, Record, RecordStatus};
pub use store_admission::{API_VERSION_LABEL, api_version};
pub use store_index::StoreLoad;
pub use stranded::Stranded;
pub use tools::Maintenance;
pub use traffic::{HeatMap, HeatRound};
pub use tso::{BATCH_MAX, TsoWait, WINDOW_MS};
pub use why::Reasons;
