//! Backups, restores and imports: all data that enter or leave a cluster as files.
//!
//! ```text
//!   pontoon ctl ── job ──pontoonpb.Backups──▶ node ──┬─ regions ◀── export ◀──backup.Backup── BR
//!                   │                          │     └─ import ◀─────────────ImportSST─────── BR
//!                   └────────▶ format ◀────────┘                table: BR's files
//!                                │
//!                             storage: a folder or a bucket
//! ```
//!
//! | folder | subject |
//! | --- | --- |
//! | `job` | the command's side: plans a backup or a restore, and checks the outcome |
//! | `node` | the cluster's side: a store reads and loads its regions' rows, and their files |
//! | `log` | the continuous backup, which the cluster takes by itself |
//! | `format` | Pontoon's files, manifests and sums |
//! | `storage` | folders on a `Disk`, and patience with any [`external::Storage`] |
//! | `export`, `import`, `table` | the protocols and the files of BR and Lightning |
//!
//! All of this waits on a [`Runtime`](runtime::Runtime) alone, so the simulator runs both sides.
//!
//! Invariants:
//! 1. A transaction is in a backup as a whole or not at all: all its keys are read as of one
//!    timestamp. Raw keys have no versions, so each is as it was when read.
//! 2. The manifest is written last, and only where there is none. A place without a manifest is no
//!    backup.
//! 3. A run writes files under its own id, and deletes files of another run only once its own
//!    manifest is in place.
//! 4. An incremental backup trusts the records of changes only where the sums of the earlier backup
//!    bear them out.
//! 5. A restore writes nothing before all files were found whole, and succeeds only if the
//!    cluster's sums equal those of the backup.
//! 6. A reader with a key reads nothing that the key does not vouch for, unless it is told to.
//!
//! Where to start: [`Job::take`], then [`Job::restore`].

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
