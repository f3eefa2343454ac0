//! Backups in simulated clusters: the real jobs of `backup_api`, on a bucket that fails.
//!
//! ```text
//!   first cluster    writers: transactions, raw keys, deleted ranges, imports ──▶ model
//!                    taker: full and incremental backups, rivals, kills ──▶ bucket
//!                    importer: files in and out, beside transactions on their keys
//!                    historian: a TiDB that goes away, and reads its old versions
//!   second cluster   restorer: bucket ──▶ cluster, killed and resumed ──▶ compared with the model
//! ```
//!
//! A run with `--changes` has other clients in both clusters: `changers` and `watchers` in the
//! first, which takes its own backups, and in the second a restore of a point in time (`schedule`).
//!
//! Both clusters have the faults and the admin traffic of any run, and collect garbage by rounds.

mod changers;
mod importer;
mod link;
mod model;
mod restorer;
mod schedule;
mod taker;
mod watchers;
mod writers;

use std::sync::{Arc, Mutex, MutexGuard};

use backup::BackupError;
use backup::format::{GivenKeys, Kind, MasterKey};
use backup::job::{Job, JobOptions};
use base::{Instant, Prng};
use bytes::Bytes;
use client::{Db, DbOptions};
use runtime::Runtime;
use txn::ApiVersion;

use self::link::{ClientMachine, ErrandLink};
use self::model::Model;
use crate::cluster::plan::backups::BackupPlan;
use crate::cluster::plan::options::Options;
use crate::cluster::plan::totals::BackupCounts;
use crate::cluster::platform::bucket::Bucket;
use crate::cluster::platform::executor::{Owner, Port};
use crate::cluster::platform::ms;
use crate::cluster::world::World;

/// Keys of each kind that the writers change.
const KEYS: u64 = 24;

/// A client of one cluster. Clones are parts of the same process.
#[derive(Clone)]
struct Client {
    plan: BackupPlan,
    port: Port,
    nodes: usize,
    model: Arc<Mutex<Model>>,
    /// The faults end then, and the client finishes its work.
    calm_from: Instant,
}

/// The clients of both clusters of a run.
pub(crate) struct BackupClients {
    /// Of the cluster whose turn it is.
    pub(crate) plan: BackupPlan,
    model: Arc<Mutex<Model>>,
    prng: Prng,
}

impl BackupClients {
    pub(crate) fn draw(seed: u64, options: &Options) -> Self {
        let mut prng = Prng::new(!seed);
        let versions = [ApiVersion::V1, ApiVersion::V1, ApiVersion::V1Ttl, ApiVersion::V2];
        let api = match versions[prng.below(4) as usize] {
            ApiVersion::V1Ttl if options.changes => ApiVersion::V2,
            api => api,
        };
        let plan = BackupPlan {
            api,
            bucket: Bucket::new(prng.fork()),
            page_bytes: [200, 1_000, 60_000][prng.below(3) as usize],
            is_encrypted: prng.one_in(3),
            has_log: options.changes,
        };
        Self { plan, model: Arc::default(), prng }
    }

    fn client(&self, world: &World) -> Client {
        Client {
            plan: self.plan.clone(),
            port: world.executor.port(Owner::Client(0)),
            nodes: world.nodes.len(),
            model: self.model.clone(),
            calm_from: Instant::ZERO + world.plan.options.duration,
        }
    }

    /// The clients of the first cluster begin.
    pub(crate) fn begin_backups(&mut self, world: &World) {
        let (client, prng) = (self.client(world), &mut self.prng);
        if client.plan.has_log {
            changers::begin(&client, prng);
            watchers::begin(&client, prng);
            client.port.spawn(Box::pin(schedule::keep(client.clone(), prng.fork())));
        } else {
            writers::begin(&client, prng);
            client.port.spawn(Box::pin(taker::live(client.clone(), prng.fork())));
            if client.plan.api != ApiVersion::V1Ttl {
                importer::begin(&client, prng);
            }
        }
    }

    /// Turns to the second cluster, and returns its seed and options.
    pub(crate) fn next_cluster(&mut self, options: &Options) -> (u64, Options) {
        if !self.plan.has_log && self.prng.one_in(3) {
            self.plan.api = ApiVersion::V2;
        }
        self.plan.bucket.end_outage();
        let duration = options.duration / if self.plan.has_log { 6 } else { 3 };
        (self.prng.next_u64(), Options { duration, ..options.clone() })
    }

    /// The client of the second cluster begins.
    pub(crate) fn begin_restore(&mut self, world: &World) {
        let (client, prng) = (self.client(world), self.prng.fork());
        match client.plan.has_log {
            true => client.port.spawn(Box::pin(schedule::restore(client.clone(), prng))),
            false => client.port.spawn(Box::pin(restorer::live(client.clone(), prng))),
        }
    }

    /// The counts of both clusters, after the restore.
    pub(crate) fn check(&self) -> BackupCounts {
        let counts = self.model.lock().expect("one thread").counts;
        let what = if self.plan.has_log { "a point in time" } else { "a backup" };
        assert_eq!(counts.restored, 1, "liveness: {what} is restored");
        counts
    }
}

/// The user's key of this number. Keys of transactions begin with `x` in every API version.
fn key(kind: Kind, number: u64) -> Bytes {
    format!("{}{number:02}", if kind == Kind::Txn { "x" } else { "k" }).into()
}

impl BackupPlan {
    /// A border among the keys of the writers.
    pub(crate) fn some_border(&self, prng: &mut Prng) -> Bytes {
        let kind = if prng.one_in(2) { Kind::Txn } else { Kind::Raw };
        kind.region_key(self.api, &self.data_key(kind, &key(kind, prng.below(KEYS))))
    }

    fn client_api(&self) -> client::ApiVersion {
        match self.api {
            ApiVersion::V1 => client::ApiVersion::V1,
            ApiVersion::V1Ttl => client::ApiVersion::V1Ttl,
            ApiVersion::V2 => client::ApiVersion::V2,
        }
    }

    fn forms(&self, kind: Kind) -> client::Keys {
        match kind {
            Kind::Txn => client::Keys::of_transactions(self.client_api()),
            _ => client::Keys::raw(self.client_api()),
        }
    }

    fn data_key(&self, kind: Kind, key: &[u8]) -> Bytes {
        self.forms(kind).data_key(key)
    }

    fn keys(&self) -> GivenKeys {
        let key = MasterKey::parse(&[0x80; 32]).expect("32 bytes");
        GivenKeys::new(self.is_encrypted.then_some(key))
    }
}

impl Client {
    fn model(&self) -> MutexGuard<'_, Model> {
        self.model.lock().expect("one thread")
    }

    fn is_calm(&self) -> bool {
        self.port.now() >= self.calm_from
    }

    async fn think(&self, prng: &mut Prng, most_ms: u64) {
        self.port.sleep(ms(1 + prng.below(most_ms))).await;
    }

    fn runtime(&self) -> Runtime {
        Runtime::simulated(Arc::new(ClientMachine::new(self.port.clone())))
    }

    fn link(&self, prng: &mut Prng) -> ErrandLink {
        ErrandLink::new(self.port.clone(), self.nodes, prng.next_u64())
    }

    fn db(&self, prng: &mut Prng) -> Db<ErrandLink> {
        let options = DbOptions { api_version: self.plan.client_api(), patience: ms(4_000) };
        Db::new(self.link(prng), options)
    }

    async fn job(&self, prng: &mut Prng) -> Result<Job<ErrandLink>, BackupError> {
        let options = JobOptions {
            patience: ms(10_000),
            bytes_a_second: [0, 0, 1_000][prng.below(3) as usize],
            through_command: prng.one_in(6),
            page_bytes: self.plan.page_bytes,
            ..JobOptions::default()
        };
        Job::begin(Arc::new(self.link(prng)), self.runtime(), options, Arc::default()).await
    }
}

/// Whether an error says that a read came too late for garbage collection.
fn is_collected(error: &impl ToString) -> bool {
    error.to_string().contains("GC life time is shorter")
}
