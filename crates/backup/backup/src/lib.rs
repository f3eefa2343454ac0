//! The file formats of backups, and the jobs that take, check and restore backups, and import and
//! export rows. A job is a client of a cluster: it plans tasks, and the stores carry them out.
//!
//! ```text
//!   pontoon ctl ── job ──pontoonpb.Backups──▶ stores (crate backup-api)
//!                   │                           │
//!                   └────────▶ format ◀─────────┘
//!                                │
//!                           Destination: a directory or a bucket
//! ```
//!
//! | module | subject |
//! | --- | --- |
//! | [`job`] | plans a backup or a restore, and checks the outcome |
//! | [`format`](mod@format) | Pontoon's files, manifests and checksums |
//! | [`log`] | the files of the continuous backup, for point-in-time recovery (PITR) |
//! | [`destination`], [`chain`] | where a backup lies; a full backup and its incremental ones |
//! | [`storage`], [`rate_limit`] | directories on a disk, retries for any storage; throttling |
//!
//! Invariants:
//! 1. A transaction is in a backup as a whole or not at all: all its keys are read as of one
//!    timestamp. Raw keys have no versions, so each is as it was when read.
//! 2. The manifest is written last, and only where there is none. A destination without a manifest
//!    is no backup.
//! 3. A run writes files under its own id, and deletes files of another run only once its own
//!    manifest is in place.
//! 4. An incremental backup trusts the records of changes only where the sums of the earlier backup
//!    bear them out.
//! 5. A restore writes nothing before all files were found whole, and succeeds only if the
//!    cluster's sums equal those of the backup.
//! 6. A reader with a key reads nothing that the key does not vouch for, unless it is told to.
//!
//! Layer `backup`: may use `common`, `client`, `engine` and `logic`, but no service. So `tools` and
//! the nodes share it. It waits on a [`runtime::Runtime`] alone, and the simulator runs it too.
//!
//! Where to start: [`job::Job::take`], then [`job::Job::restore`].

pub mod chain;
pub mod destination;
mod error;
pub mod format;
pub mod job;
pub mod log;
pub mod rate_limit;
pub mod storage;

pub use self::chain::Chain;
pub use self::destination::{Destination, Destinations};
pub(crate) use self::error::fail;
pub use self::error::{BackupError, for_all};
