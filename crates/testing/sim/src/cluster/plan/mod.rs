//! The parameters that a seed decides before the run: sizes, counts and fault conditions.

pub(crate) mod backups;
pub(crate) mod kinds;
#[cfg(feature = "mutations")]
pub(crate) mod mutation;
pub(crate) mod options;
pub(crate) mod totals;
pub(crate) mod txn;

use std::time::Duration;

use ::txn::ApiVersion;
use base::Prng;
use placement::etcd::Limits;
use store::ShardConfig;
use store::split_check::SplitConfig;

use self::backups::BackupPlan;
use self::kinds::Fault;
use self::options::Options;
use self::txn::TxnPlan;

/// The parameters derived from the seed and the options.
#[derive(Clone, Debug)]
pub(crate) struct Plan {
    pub(crate) options: Options,
    pub(crate) nodes: usize,
    pub(crate) clients: usize,
    /// Keys of registers.
    pub(crate) keys: u64,
    pub(crate) think: Duration,
    /// Patience of a client with one call.
    pub(crate) call_timeout: Duration,
    /// Mean time between two faults; faults that last do so for some of these.
    pub(crate) fault_interval: Duration,
    /// Kinds of faults of this run.
    pub(crate) faults: Vec<Fault>,
    pub(crate) admin_interval: Duration,
    /// One message in so many is lost while the network is bad.
    pub(crate) loss: u64,
    pub(crate) message_delay: Duration,
    pub(crate) sync_delay: Duration,
    pub(crate) log_entries_max: u64,
    pub(crate) drift_ppm: i64,
    pub(crate) max_store_down: Duration,
    pub(crate) sleep_ticks: u32,
    /// Time that is left to those who keep something in memory before a region moves.
    pub(crate) hand_over_ticks: u32,
    /// Keys at which a store wants to cut a region.
    pub(crate) region_max_keys: u64,
    /// One read in so many is sent to any replica; never if zero.
    pub(crate) replica_reads: u64,
    /// A node has so many shards and appliers.
    pub(crate) shards: usize,
    pub(crate) appliers: usize,
    /// Within which a shard, and an applier, takes its turn: what comes meanwhile is one turn.
    pub(crate) shard_delay: Duration,
    pub(crate) apply_delay: Duration,
    /// Regions of which a member waits for a snapshot are asked to merge, on and on.
    pub(crate) merges_meanwhile: bool,
    /// How long the files of a snapshot may take beside.
    pub(crate) snapshot_delay: Duration,
    /// A story controls membership: the placement driver adds and removes no replicas.
    pub(crate) members_stay: bool,
    /// The placement driver moves leaders and copies until all stores have the same.
    pub(crate) balances: bool,
    /// Transactional clients, where the options want them.
    pub(crate) txn: Option<TxnPlan>,
    pub(crate) backups: Option<BackupPlan>,
    /// The limits of etcd's API on every node, where it has clients.
    pub(crate) etcd: Option<Limits>,
}

/// Patience with one call.
const CALL_MS: u64 = 1_500;

/// The same where one call in five is lost: clients would do little but wait.
const LOSSY_CALL_MS: u64 = 300;

/// How long a thread that has nothing else to do needs to notice.
const AT_ONCE: Duration = Duration::from_micros(20);

/// The largest clock drift, in millionths: leases are safe up to this drift.
pub(crate) const DRIFT_PPM_MAX: i64 = 20_000;

/// Transactional clients cost more than the other clients, so most seeds run without them.
fn draw_transactions(options: &Options, prng: &mut Prng) -> Option<TxnPlan> {
    let draw = if options.serializable { TxnPlan::draw_serializable } else { TxnPlan::draw };
    let wanted = options.transactions.unwrap_or_else(|| options.serializable || prng.one_in(4));
    wanted.then(|| draw(prng))
}

/// One kind of fault in `chance`. Damaged files are drawn only beside another loss of stores, so
/// that enough runs are left in which admin traffic may remove voters.
fn draw_faults(options: &Options, chance: u64, prng: &mut Prng) -> Vec<Fault> {
    let mut faults: Vec<_> =
        options.faults.iter().copied().filter(|_| prng.one_in(chance)).collect();
    if chance > 1 && faults.iter().filter(|fault| fault.loses_stores()).count() == 1 {
        faults.retain(|fault| *fault != Fault::FileDamage);
    }
    faults
}

impl Plan {
    pub(crate) fn api(&self) -> ApiVersion {
        self.backups.as_ref().map_or(ApiVersion::V1, |plan| plan.api)
    }

    /// Whether old versions go.
    pub(crate) fn collects(&self) -> bool {
        self.backups.is_some() || self.txn.is_some_and(|plan| plan.collects())
    }

    pub(crate) fn new(options: &Options, prng: &mut Prng) -> Self {
        let pick = |prng: &mut Prng, of: &[u64]| of[prng.below(of.len() as u64) as usize];
        let ms = Duration::from_millis;
        // A run of all kinds at once hides what a few of them would show.
        let chance = if options.faults.len() > 12 { pick(prng, &[1, 2, 2, 4]) } else { 1 };
        let faults = draw_faults(options, chance, prng);
        let drawn = Self {
            nodes: pick(prng, &[3, 3, 4, 5, 5]) as usize,
            clients: if options.serializable { 1 } else { 3 + prng.below(12) as usize },
            keys: pick(prng, &[4, 8, 16, 24]),
            think: ms(pick(prng, &[15, 40, 100, 300])),
            call_timeout: ms(if options.loss.is_some() { LOSSY_CALL_MS } else { CALL_MS }),
            fault_interval: ms(pick(prng, &[300, 800, 2_000, 5_000])),
            faults,
            admin_interval: ms(pick(prng, &[300, 1_000, 3_000])),
            loss: pick(prng, &[5, 10, 30, 100]),
            message_delay: Duration::from_micros(pick(prng, &[100, 300, 1_000, 5_000])),
            sync_delay: Duration::from_micros(pick(prng, &[100, 500, 2_000, 8_000])),
            log_entries_max: pick(prng, &[6, 12, 30, 100]),
            drift_ppm: pick(prng, &[0, 100, DRIFT_PPM_MAX as u64]) as i64,
            max_store_down: ms(pick(prng, &[22_000, 40_000])),
            sleep_ticks: pick(prng, &[0, 3, 20]) as u32,
            hand_over_ticks: pick(prng, &[0, 2, 10]) as u32,
            region_max_keys: pick(prng, &[12, 40, 1_000_000]),
            replica_reads: pick(prng, &[0, 3, 10]),
            shard_delay: Duration::from_micros(pick(prng, &[20, 20, 20, 4_000])),
            apply_delay: Duration::from_micros(pick(prng, &[20, 20, 4_000, 40_000])),
            merges_meanwhile: prng.one_in(2),
            snapshot_delay: ms(pick(prng, &[1, 500, 4_000, 8_000])),
            members_stay: false,
            balances: true,
            txn: draw_transactions(options, prng),
            shards: pick(prng, &[1, 2, 3, 8]) as usize,
            appliers: pick(prng, &[1, 2, 3, 8]) as usize,
            backups: None,
            etcd: None,
            options: options.clone(),
        };
        let calm = options.faults.is_empty();
        Self {
            nodes: options.nodes.unwrap_or(drawn.nodes),
            clients: options.clients.unwrap_or(drawn.clients),
            think: options.think.unwrap_or(drawn.think),
            log_entries_max: options.log_entries_max.unwrap_or(drawn.log_entries_max),
            sleep_ticks: options.sleep_ticks.unwrap_or(drawn.sleep_ticks),
            drift_ppm: if calm { 0 } else { drawn.drift_ppm },
            shard_delay: if calm { AT_ONCE } else { drawn.shard_delay },
            apply_delay: if calm { AT_ONCE } else { drawn.apply_delay },
            shards: if calm { 1 } else { drawn.shards },
            appliers: if calm { 1 } else { drawn.appliers },
            ..drawn
        }
    }

    /// A story has few seeds, so they take one shard and several in turn.
    pub(crate) fn for_seed(self, seed: u64) -> Self {
        match self.options.story {
            Some(_) if seed % 2 == 1 => Self { shards: 8, appliers: 3, ..self },
            _ => self,
        }
    }

    pub(crate) fn shard_config(&self, seed: u64) -> ShardConfig {
        ShardConfig {
            log_entries_max: self.log_entries_max,
            report_interval: Duration::from_secs(20),
            sync_interval: Duration::from_secs(1),
            sleep_ticks: self.sleep_ticks,
            hand_over_ticks: self.hand_over_ticks,
            split: SplitConfig {
                interval: Duration::from_secs(2),
                max_keys: self.region_max_keys,
                piece_keys: self.region_max_keys / 2,
                ..SplitConfig::default()
            },
            // Half of the stores have room for a few entries.
            backlog_bytes_max: if seed.is_multiple_of(2) { 64 << 20 } else { 1 << 10 },
            catch_up_bytes_max: if seed.is_multiple_of(2) { 16 << 20 } else { 1 << 10 },
            #[cfg(feature = "mutations")]
            breaks: match self.options.breaks {
                Some(mutation::Mutation::Raft(broken)) => Some(broken),
                _ => None,
            },
            seed,
            ..ShardConfig::default()
        }
    }
}
