//! A node's part in backups, restores and imports: the gRPC services, and the continuous backup.
//!
//! ```text
//!   pontoon ctl ──pontoonpb.Backups──▶ tasks ──┬─ regions ◀── export ◀──backup.Backup── BR
//!                                        │     └─ import ◀─────────────ImportSST─────── BR
//!                                        ▼
//!                                     storage: a directory or a bucket
//! ```
//!
//! | module | subject |
//! | --- | --- |
//! | `tasks` | Pontoon's own backups: a store reads and loads its regions' rows, and their files |
//! | `log` | the continuous backup for point-in-time recovery, which the cluster takes by itself |
//! | `export`, `import`, `sst` | the protocols and the SST files of BR and Lightning |
//! | `regions` | reads of a region's data |
//! | `storage` | opens the [`external::Storage`] that a request names |
//!
//! Crate `backup` has the file formats, the jobs that send the tasks, and the invariants of a
//! backup. All of this waits on a [`runtime::Runtime`] alone, so the simulator runs both sides.
//!
//! Layer `services`: may use `common`, `client`, `engine`, `logic`, `backup` and other services,
//! but nothing of `server`. It is the highest of the services: the continuous backup calls `kv`,
//! `pd-api` and `etcd-api` as a client in the same process.
//!
//! Where to start: [`BackupService`], then [`import`] or [`log`].

mod export;
pub mod import;
pub mod log;
mod regions;
mod sst;
mod storage;
mod tasks;

pub use self::export::ExportService;
pub use self::regions::{Backups, address};
pub use self::tasks::BackupService;
