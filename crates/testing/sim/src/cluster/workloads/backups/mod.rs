//! Backups in simulated clusters: the real jobs of `backup_api`, on a bucket that fails.
//!
//! ```text
//!   first cluster    writers: transactions, raw keys, deleted ranges, imports ──▶ model
//!                    taker: full and incremental backups, rivals, kills ──▶ shelf
//!                    importer: files in and out, beside transactions on their keys
//!                    historian: a TiDB that goes away, and reads its old versions
//!   second cluster   restorer: shelf ──▶ cluster, killed and resumed ──▶ compared with the model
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
mod shelf;
mod taker;
mod watchers;
mod writers;

use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use backup::BackupError;
use backup::format::{GivenKeys, Kind, MasterKey};
use backup::job::{Job, JobOptions};
use backup_api::log::Intervals;
use base::{Instant, Prng};
use bytes::Bytes;
use client::{Db, DbOptions};
use runtime::Runtime;
use txn::ApiVersion;

use self::link::{ClientMachine, ErrandLink};
pub(crate) use self::link::{Errand, Services};
use self::model::Model;
pub(crate) use self::shelf::Shelf;
use super::checks::Checks;
use super::txn::{Owner, Port};
use super::world::{World, ms};
use super::{Fault, Options, RunReport};

/// Keys of each kind that the writers change.
const KEYS: u64 = 24;

/// How long old versions stay: backups meet both kept and collected history.
pub(crate) const LIFE_TIME: Duration = Duration::from_secs(6);

/// The part of a cluster's plan that is about backups.
#[derive(Clone, Debug)]
pub(crate) struct BackupPlan {
    pub(crate) api: ApiVersion,
    pub(crate) shelf: Shelf,
    page_bytes: u64,
    is_encrypted: bool,
    /// The nodes follow a schedule of backups.
    has_log: bool,
}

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

/// One run: a cluster that is backed up, then a cluster that is restored.
pub(crate) fn run(seed: u64, options: &Options) -> RunReport {
    let mut prng = Prng::new(!seed);
    let versions = [ApiVersion::V1, ApiVersion::V1, ApiVersion::V1Ttl, ApiVersion::V2];
    let plan = BackupPlan {
        api: versions[prng.below(4) as usize],
        shelf: Shelf::new(prng.fork()),
        page_bytes: [200, 1_000, 60_000][prng.below(3) as usize],
        is_encrypted: prng.one_in(3),
        has_log: options.changes,
    };
    if options.changes {
        return run_with_changes(seed, options, plan, prng);
    }
    let model = Arc::default();
    let first = live(seed, options, &plan, &model, |client| {
        writers::begin(&client, &mut prng);
        client.port.spawn(Box::pin(taker::live(client.clone(), prng.fork())));
        if plan.api != ApiVersion::V1Ttl {
            importer::begin(&client, &mut prng);
        }
    });
    let api = if prng.one_in(3) { ApiVersion::V2 } else { plan.api };
    let options = Options { duration: options.duration / 3, ..options.clone() };
    plan.shelf.end_outage();
    let second = live(prng.next_u64(), &options, &BackupPlan { api, ..plan }, &model, |client| {
        client.port.spawn(Box::pin(restorer::live(client.clone(), prng.fork())));
    });
    let mut totals = first.totals;
    totals.add(&second.totals);
    totals.backups = model.lock().expect("one thread").counts;
    assert_eq!(totals.backups.restored, 1, "liveness: a backup is restored");
    RunReport { seed, hash: first.hash ^ second.hash, totals }
}

/// A cluster that is watched and takes its own backups, then a cluster that gets a point in time.
fn run_with_changes(seed: u64, options: &Options, plan: BackupPlan, mut prng: Prng) -> RunReport {
    let api = if plan.api == ApiVersion::V1Ttl { ApiVersion::V2 } else { plan.api };
    let (plan, model) = (BackupPlan { api, ..plan }, Arc::default());
    let first = live(seed, options, &plan, &model, |client| {
        changers::begin(&client, &mut prng);
        watchers::begin(&client, &mut prng);
        client.port.spawn(Box::pin(schedule::keep(client.clone(), prng.fork())));
    });
    let options = Options { duration: options.duration / 6, ..options.clone() };
    plan.shelf.end_outage();
    let second = live(prng.next_u64(), &options, &plan, &model, |client| {
        client.port.spawn(Box::pin(schedule::restore(client.clone(), prng.fork())));
    });
    let mut totals = first.totals;
    totals.add(&second.totals);
    totals.backups = model.lock().expect("one thread").counts;
    assert_eq!(totals.backups.restored, 1, "liveness: a point in time is restored");
    RunReport { seed, hash: first.hash ^ second.hash, totals }
}

/// The life of one cluster with the clients that `begin` starts.
fn live(
    seed: u64,
    options: &Options,
    plan: &BackupPlan,
    model: &Arc<Mutex<Model>>,
    begin: impl FnOnce(Client),
) -> RunReport {
    let mut options = Options { clients: Some(0), transactions: Some(false), ..options.clone() };
    options.etcd = Some(false);
    // Holds and life times are promises in wall time.
    options.faults.remove(&Fault::WallJump);
    let mut world = World::new(seed, &options);
    world.plan.backups = Some(plan.clone());
    world.checks = Checks::new(options.thorough, true);
    world.begin();
    let calm_from = Instant::ZERO + options.duration;
    let (port, nodes) = (world.executor.port(Owner::Client(0)), world.nodes.len());
    begin(Client { plan: plan.clone(), port, nodes, model: model.clone(), calm_from });
    world.run_until(calm_from);
    world.heal();
    world.into_report(seed)
}

/// The user's key of this number. Keys of transactions begin with `x` in every API version.
fn key(kind: Kind, number: u64) -> Bytes {
    format!("{}{number:02}", if kind == Kind::Txn { "x" } else { "k" }).into()
}

impl BackupPlan {
    /// The pace of the nodes' own backups, if they take any.
    pub(crate) fn pace(&self) -> Option<Intervals> {
        let segment_bytes = self.page_bytes as usize;
        self.has_log.then_some(Intervals {
            flush: ms(1_000),
            look: ms(500),
            quiet: ms(1_000),
            segment_bytes,
        })
    }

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
