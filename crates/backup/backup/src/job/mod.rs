//! The command's side of a backup or a restore: plans tasks, gives them to the stores, and checks
//! the outcome. A store that cannot use the storage leaves that part of its tasks to the command.
//!
//! | module | subject |
//! | --- | --- |
//! | `list` | the backups at a destination |
//! | `calls`, `read`, `load` | tasks at stores, tried until they are done |
//! | `old_stores` | reads at stores of an earlier release, for a backup before an upgrade |
//! | `take`, `lock`, `safe_point` | a backup; its lock on the destination; its hold on GC |
//! | `check`, `restore`, `plan` | a restore, and the check of files that also stands alone |
//! | `replay` | a restore of a point in time |
//! | `state` | the cluster's state, both ways |
//! | `import`, `export`, `target` | rows from and for a user's file |
//! | `permissions` | the keys of a user who imports or exports without a ready-made role |

mod calls;
mod check;
mod export;
mod import;
pub mod list;
mod load;
mod lock;
mod old_stores;
mod permissions;
mod plan;
mod progress;
mod read;
mod replay;
mod restore;
mod safe_point;
mod state;
mod take;
mod target;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use base::{Instant, KeyRange, TimeStamp};
use client::{Link, LinkError};
use proto::pontoonpb::control_request::Task;
use proto::pontoonpb::{self as wire, ControlRequest, ControlResponse, WorkRequest, WorkResponse};
use runtime::Runtime;
use tokio::sync::Semaphore;
use txn::ApiVersion;

pub use self::check::Verified;
pub use self::export::{EXPORT_ID, Exported};
pub use self::list::{Found, list};
pub use self::permissions::Permissions;
pub use self::progress::Progress;
pub use self::replay::Point;
pub use self::restore::{RestoreOrder, Restored};
pub use self::take::{TakeOrder, Taken};
pub use self::target::Target;
use crate::destination::{Destination, Destinations};
use crate::format::{MasterKey, Scope};
use crate::storage::RetryPolicy;
use crate::{BackupError, fail};

/// Pages in memory at a time; other tasks wait.
pub const PAGES_MAX: usize = 4;

/// The notice for a caller whose page of users was not adopted.
pub const USERS_NEED_ROOT: &str =
    "not restored, as that needs the role root: users and roles; root adds them with --users-only";

/// Tasks at a time, however many stores there are.
const WORKERS_MAX: usize = 256;

/// Pages in the command's memory at a time.
const RELAYED_MAX: usize = 3;

/// The way to a cluster.
pub trait Cluster: Link {
    /// Gives a store a task, and waits as long as the store is seen to live. `None`: the store runs
    /// a release without such tasks.
    fn work(
        &self,
        store_id: u64,
        request: WorkRequest,
    ) -> impl Future<Output = Result<Option<WorkResponse>, LinkError>> + Send;

    /// Gives the placement driver's leader a task. After a failure the next call tries another
    /// node.
    fn control(
        &self,
        request: ControlRequest,
    ) -> impl Future<Output = Result<ControlResponse, LinkError>> + Send;
}

/// The keys that a command is about.
#[derive(Clone, Debug, Default)]
pub struct Keys {
    /// Within the keyspace if one is named; else as stores have the keys.
    pub range: KeyRange,
    /// The name of a keyspace.
    pub keyspace: Option<String>,
}

/// How a job treats its cluster.
#[derive(Clone, Debug)]
pub struct JobOptions {
    /// How long a region or the placement driver may fail.
    pub patience: Duration,
    /// How long the storage may fail. A store gives up sooner, and the command takes over.
    pub storage_patience: RetryPolicy,
    /// The rate of reading or writing; 0 is no limit.
    pub bytes_a_second: u64,
    /// The stores get neither the storage's credentials nor the backup's key.
    pub through_command: bool,
    /// The size of a page, and so of a file.
    pub page_bytes: u64,
    /// A key as people read it.
    pub show_key: fn(&[u8]) -> String,
}

impl Default for JobOptions {
    fn default() -> Self {
        Self {
            patience: Duration::from_secs(30),
            storage_patience: RetryPolicy::of(Duration::from_secs(10)),
            bytes_a_second: 0,
            through_command: false,
            page_bytes: 16 << 20,
            show_key: |key| format!("\"{}\"", key.escape_ascii()),
        }
    }
}

/// One run of a backup or a restore.
pub struct Job<C> {
    cluster: Arc<C>,
    runtime: Runtime,
    options: JobOptions,
    progress: Arc<Progress>,
    api: ApiVersion,
    description: wire::Description,
    /// `None` if the user may restore.
    permissions: Option<Permissions>,
    /// The stores that cannot use the storage, and when they said so last.
    blind: Mutex<BTreeMap<u64, Instant>>,
    /// Why the last of them could not.
    blindness: Mutex<String>,
    /// The stores that have used the storage.
    able: Mutex<BTreeSet<u64>>,
    /// The stores that gave no answer, and when.
    silent: Mutex<BTreeMap<u64, Instant>>,
    relay: Semaphore,
    /// Counts the files or tables that the run has begun.
    numbers: AtomicU64,
    notices: Mutex<Vec<String>>,
}

fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl<C: Cluster> Job<C> {
    /// Asks the cluster what the plan has to go by.
    pub async fn begin(
        cluster: Arc<C>,
        runtime: Runtime,
        options: JobOptions,
        progress: Arc<Progress>,
    ) -> Result<Self, BackupError> {
        let job = Self::new(cluster, runtime, options, progress);
        let answer = job.control(Task::Describe(wire::Describe {})).await?;
        job.described(answer)
    }

    /// The same for an import or an export, which needs only permissions on its keys. Such a user
    /// gets a description beside the refusal that ends every other job.
    pub async fn begin_transfer(
        cluster: Arc<C>,
        runtime: Runtime,
        options: JobOptions,
        progress: Arc<Progress>,
    ) -> Result<Self, BackupError> {
        let job = Self::new(cluster, runtime, options, progress);
        let answer = job.answer_to(Task::Describe(wire::Describe {})).await?;
        if answer.description.is_none() { fail(answer.refusal) } else { job.described(answer) }
    }

    fn new(
        cluster: Arc<C>,
        runtime: Runtime,
        options: JobOptions,
        progress: Arc<Progress>,
    ) -> Self {
        Self {
            cluster,
            runtime,
            options,
            progress,
            api: ApiVersion::V1,
            description: wire::Description::default(),
            permissions: None,
            blind: Mutex::default(),
            blindness: Mutex::default(),
            able: Mutex::default(),
            silent: Mutex::default(),
            relay: Semaphore::new(RELAYED_MAX),
            numbers: AtomicU64::new(1),
            notices: Mutex::default(),
        }
    }

    fn described(self, answer: ControlResponse) -> Result<Self, BackupError> {
        let description = answer.description.unwrap_or_default();
        let api = u8::try_from(description.api_version).ok().and_then(ApiVersion::from_number);
        let Some(api) = api else { return fail("the cluster serves an unknown API version") };
        Ok(Self { api, description, permissions: Permissions::from_rows(&answer.rows), ..self })
    }

    /// Tasks at a time: enough for each store. Under a limit, the pages of about one second.
    fn workers(&self) -> usize {
        let JobOptions { bytes_a_second, page_bytes, .. } = self.options;
        let most = if bytes_a_second == 0 { u64::MAX } else { 1 + bytes_a_second / page_bytes };
        (PAGES_MAX * self.description.stores.len()).clamp(1, most.min(WORKERS_MAX as u64) as usize)
    }

    /// Something that people are told when the job has succeeded.
    fn notice(&self, text: impl Into<String>) {
        locked(&self.notices).push(text.into());
    }

    /// The notices so far, with one about the stores that left their work to the command.
    fn take_notices(&self) -> Vec<String> {
        let blind: Vec<String> = locked(&self.blind).keys().map(u64::to_string).collect();
        if !blind.is_empty() {
            let (stores, why) = (blind.join(", "), locked(&self.blindness).clone());
            self.notice(format!(
                "rows went through the command for stores that could not use the place: {stores} \
                 ({why})"
            ));
        }
        std::mem::take(&mut locked(&self.notices))
    }

    /// Has the cluster take its backups by itself, into `place`. Returns the schedule's timestamp,
    /// and notices for the user.
    pub async fn schedule(
        &self,
        places: &dyn Destinations,
        place: &Destination,
        (every, keep): (Duration, Duration),
        key: Option<&MasterKey>,
    ) -> Result<(TimeStamp, Vec<String>), BackupError> {
        if self.api == ApiVersion::V1Ttl {
            return fail(
                "a cluster of API version 1ttl has only raw keys, which no log can follow",
            );
        }
        // An earlier release refuses this, before the place is touched.
        let now = TimeStamp(self.look_at_log().await?.timestamp);
        crate::log::backupmeta::prepare(places, place, self.cluster.cluster_id(), now).await?;
        let schedule = wire::Schedule {
            backend: Some(place.backend.clone()),
            name: place.address.split('?').next().unwrap_or_default().to_owned(),
            every_ms: every.as_millis() as u64,
            keep_ms: keep.as_millis() as u64,
            key: key.map(MasterKey::secret).unwrap_or_default(),
            ..wire::Schedule::default()
        };
        let answer = self.control(Task::Schedule(schedule)).await?;
        Ok((TimeStamp(answer.timestamp), answer.notices))
    }

    /// The backups and the log in a place, if a schedule of this cluster has written there.
    pub async fn own_history(
        &self,
        places: &dyn Destinations,
        place: &Destination,
    ) -> Result<Option<crate::log::History>, BackupError> {
        let history = crate::log::History::open(places, &place.address).await?;
        Ok(history.filter(|history| history.cluster_id == self.cluster.cluster_id()))
    }

    /// Ends the cluster's own backups, and deletes no file.
    pub async fn end_schedule(&self) -> Result<(), BackupError> {
        self.control(Task::Schedule(wire::Schedule::default())).await.map(drop)
    }

    /// The schedule, the status of the logs, and a new timestamp.
    pub async fn look_at_log(&self) -> Result<ControlResponse, BackupError> {
        self.control(Task::LookAtLog(wire::Describe {})).await
    }

    /// The id of a keyspace of the cluster.
    fn keyspace_id(&self, name: &str) -> Result<u32, BackupError> {
        if self.api != ApiVersion::V2 {
            return fail("--keyspace needs a cluster that was founded with --api-version 2");
        }
        let hint = "`pontoon ctl keyspaces` lists and creates them";
        let usable = if self.permissions.is_some() { " that the user may use" } else { "" };
        let found = self.description.keyspaces.iter().find(|keyspace| keyspace.name == name);
        found.map_or_else(
            || fail(format!("the cluster has no keyspace {name:?}{usable}: {hint}")),
            |it| Ok(it.id),
        )
    }
}

/// The keys of a cluster of version `api` in a range, and in a keyspace if there is one.
fn scope_of(api: ApiVersion, range: &KeyRange, keyspace: Option<u32>) -> Scope {
    keyspace.map_or_else(|| Scope::between(api, range), |id| Scope::of_keyspace(id, range))
}
