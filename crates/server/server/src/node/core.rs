//! The store of a node and its threads, put together from what lies on the disk.

use std::sync::Arc;
use std::time::Duration;

use base::StoreId;
use config::{Config, Cores, Queues};
use gc::Sweeper;
use membership::{
    AddressBook, Brake, KnownMembers, LocalMembers, PlacementLink, Remote, addresses_to_keep,
    members_in, stores,
};
use node::local_store::{Gc, Mailbox, StoreParts};
use node::metrics::Metrics;
use node::{PlacementHost, StoreHandle};
use placement::Settings;
use runtime::Runtime;
use runtime::clock::Clock;
use storage::engine::Engine;
use store::{
    LeaderEvent, LocalState, LogWriter, Recovered, RegionViews, ReplicaStart, Report, Shard,
    ShardConfig, StoreIdent,
};
use threads::{OnFatal, OnReport, Parts, Peers, SweeperThread, Threads, processor_time};
use tokio::sync::{mpsc, watch};

use super::disk::Opened;
use super::{NodeAddresses, StartError};
use crate::network::GrpcNetwork;

/// Locks in memory are handed over within this time, or lost, before a region is cut, merges or is
/// led elsewhere.
const HAND_OVER_MS: u32 = 1_000;

/// The store, running, and the ways to the placement driver and the other stores.
pub(super) struct Core {
    pub(super) store: StoreHandle,
    pub(super) threads: Threads,
    pub(super) sweeper: SweeperThread,
    pub(super) link: PlacementLink,
    pub(super) members: LocalMembers,
    pub(super) reports: mpsc::UnboundedReceiver<Report>,
    pub(super) leading: mpsc::UnboundedReceiver<LeaderEvent>,
    pub(super) on_fatal: OnFatal,
    pub(super) fatal: watch::Receiver<Option<String>>,
    pub(super) recovered: Recovered,
}

impl Core {
    pub(super) fn start(
        (config, cores): (&Config, Cores),
        clock: Clock,
        ident: &StoreIdent,
        opened: Opened,
        known: KnownMembers,
        reach: &NodeAddresses,
    ) -> Result<Self, StartError> {
        let Opened { engine, gc, log, recovered, snapshots } = opened;
        let (metrics, views) = (metrics(config), Arc::new(RegionViews::new(ident.store_id)));
        let remote = remote(ident, &engine, &views, &known, reach);
        let ((on_fatal, fatal), (tell, leading)) = (fatal_channel(), mpsc::unbounded_channel());
        let brake = Brake::open(config, reach.has_port(), &on_fatal)?;
        let (on_report, reports) = Leaving::begin(&engine, &known, ident, &recovered).reports();
        let peers = peers(ident, &engine, &views, &remote, &reach.advertise);
        let (resolver, of_shards) = (peers.resolver.clone(), shard_config(config, &clock, &gc));
        let parts = Parts {
            shards: Shard::several(cores.places(), of_shards, log.reader(), views.clone()),
            log_writer: LogWriter::new(log),
            feed: views.system_feed().clone(),
            taps: views.taps().clone(),
            engine: engine.clone(),
            snapshots: snapshots.clone(),
            gc: gc.clone(),
            peers,
            queues: Queues::of(config),
            clock,
            metrics: metrics.clone(),
            on_report,
            on_leading: Box::new(move |event| drop(tell.send(event))),
            on_fatal: on_fatal.clone(),
        };
        let threads = Threads::start(parts).map_err(StartError::Threads)?;
        let sweeper = sweeper(&gc, &engine, &views, clock, &metrics, threads.mailbox(), &on_fatal)?;
        let members = LocalMembers::new(&engine, &views, &remote, &reach.advertise, brake);
        let store = StoreHandle::new(StoreParts {
            cluster_id: ident.cluster_id,
            api_version: config.storage.api_version.version(),
            engine,
            gc,
            views,
            mailbox: threads.mailbox().clone(),
            snapshots,
            runtime: Runtime::tokio_on(clock, cores),
            metrics,
        });
        let network = GrpcNetwork::new(&resolver, &remote, &members, &known, reach.has_port());
        Ok(Self {
            link: link(&store, config, network),
            store,
            threads,
            sweeper,
            members,
            reports,
            leading,
            on_fatal,
            fatal,
            recovered,
        })
    }
}

fn link(store: &StoreHandle, config: &Config, network: GrpcNetwork) -> PlacementLink {
    PlacementLink::new(PlacementHost::new(store.clone(), settings(config)), Arc::new(network))
}

/// Counters, and what the log tells of requests.
fn metrics(config: &Config) -> Arc<Metrics> {
    let metrics = Arc::new(Metrics::default());
    metrics.slow().tell_from(config.slow_log_threshold.0);
    config.security.redact_info_log.set();
    metrics
}

/// Saves the addresses of the other members when the store's replica of the system region is
/// removed. The store asks those members from then on, also after a restart.
struct Leaving {
    engine: Arc<dyn Engine>,
    known: KnownMembers,
    us: StoreId,
}

impl Leaving {
    fn begin(
        engine: &Arc<dyn Engine>,
        known: &KnownMembers,
        ident: &StoreIdent,
        recovered: &Recovered,
    ) -> Self {
        if recovered.starts.iter().any(has_left_placement) {
            // The last process may have ended before it wrote them down, or when only a part of
            // the rows was deleted.
            known.add(addresses_to_keep(&stores(&**engine), &[], ident.store_id));
        }
        Self { engine: engine.clone(), known: known.clone(), us: ident.store_id }
    }

    /// A channel for reports, in which each report is looked at first.
    fn reports(self) -> (OnReport, mpsc::UnboundedReceiver<Report>) {
        let (reports, receiver) = mpsc::unbounded_channel();
        let on_report = move |report| {
            if let Report::LeftPlacement(members) = &report {
                self.remember(members);
            }
            drop(reports.send(report));
        };
        (Box::new(on_report), receiver)
    }

    fn remember(&self, members: &[StoreId]) {
        self.known.remember(addresses_to_keep(&stores(&*self.engine), members, self.us));
    }
}

fn has_left_placement(start: &ReplicaStart) -> bool {
    start.region.id.is_system() && start.local == LocalState::Tombstone
}

/// The thread that collects.
fn sweeper(
    gc: &Gc,
    engine: &Arc<dyn Engine>,
    views: &Arc<RegionViews>,
    clock: Clock,
    metrics: &Arc<Metrics>,
    mailbox: &Mailbox,
    on_fatal: &OnFatal,
) -> Result<SweeperThread, StartError> {
    let gc = gc.clone();
    let engine = engine.clone();
    let views = views.clone();
    let mailbox = mailbox.clone();
    let on_fatal = on_fatal.clone();
    let metrics = metrics.clone();
    let sweeper = Sweeper { gc, engine, views, clock, metrics, mailbox, processor_time, on_fatal };
    SweeperThread::start(sweeper).map_err(StartError::Threads)
}

/// The first failure counts.
fn stop_on(fatal: &watch::Sender<Option<String>>, text: String) {
    tracing::error!("{text}");
    fatal.send_if_modified(|first| {
        let new = first.is_none();
        first.get_or_insert(text);
        new
    });
}

fn shard_config(config: &Config, clock: &Clock, gc: &Gc) -> ShardConfig {
    let raft = &config.raft;
    let (defaults, queues) = (ShardConfig::default(), Queues::of(config));
    ShardConfig {
        tick: Duration::from_millis(u64::from(raft.tick_ms)),
        election_ticks: raft.election_ticks,
        heartbeat_ticks: raft.heartbeat_ticks,
        log_entries_max: raft.log_entries_max,
        log_bytes_max: raft.log_mib_max << 20,
        log_store_bytes_max: raft.log_store_mib_max << 20,
        backlog_bytes_max: queues.backlog,
        catch_up_bytes_max: queues.catch_up,
        split: config.split(),
        sleep_ticks: if config.raftstore.hibernate_regions { defaults.sleep_ticks } else { 0 },
        hand_over_ticks: HAND_OVER_MS.div_ceil(raft.tick_ms),
        garbage: gc.rule(),
        seed: clock.wall_ms(),
        ..defaults
    }
}

fn fatal_channel() -> (OnFatal, watch::Receiver<Option<String>>) {
    let (sender, fatal) = watch::channel(None);
    (Arc::new(move |text| stop_on(&sender, text)), fatal)
}

fn peers(
    ident: &StoreIdent,
    engine: &Arc<dyn Engine>,
    views: &Arc<RegionViews>,
    remote: &Remote,
    advertise: &str,
) -> Peers {
    let addresses = AddressBook::new(engine.clone(), views.clone(), remote.clone());
    let resolver = addresses.resolver();
    let advertise = advertise.to_owned();
    Peers { cluster_id: ident.cluster_id, store_id: ident.store_id, advertise, resolver }
}

/// The way to the placement driver elsewhere.
fn remote(
    ident: &StoreIdent,
    engine: &Arc<dyn Engine>,
    views: &Arc<RegionViews>,
    known: &KnownMembers,
    reach: &NodeAddresses,
) -> Remote {
    let engine = engine.clone();
    let views = views.clone();
    let known = known.clone();
    let addresses = move || {
        let mut addresses = members_in(&*engine, &views);
        addresses.extend(known.addresses());
        addresses
    };
    Remote::new(ident.cluster_id, &reach.advertise, &reach.dialer, Box::new(addresses))
}

fn settings(config: &Config) -> Settings {
    let split = config.split();
    Settings {
        max_store_down: Duration::from_secs(config.placement.max_store_down_s.into()),
        region_bytes: split.piece_bytes,
        region_keys: split.piece_keys,
        ..Settings::default()
    }
}
