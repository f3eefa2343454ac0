//! [`Placement`] itself: how rows become memory, and what all calls check first.

use std::sync::Arc;
use std::time::Duration;

use access::Table;
use base::{ClusterId, Instant, RegionId, StoreId, TimeStamp};
use bytes::Bytes;
use etcd::EtcdKeys;
use proto::pdpb;
use resource_groups::Tokens;
use tso::{Time, Tso, WINDOW_MS};

use crate::cluster::Cluster;
use crate::config::Config;
use crate::gc::GcStates;
use crate::global_config::OldConfig;
use crate::ids::Ids;
use crate::keyspaces::Keyspaces;
use crate::recovery::{UnsafeRecovery, UnsafeRecoveryState};
use crate::regions::{RegionInfo, RegionMap, Traffic};
use crate::rows::{self, RowKey};
use crate::rules::Rules;
use crate::schedule::{Operator, OperatorCounts, Record, Scheduling};
use crate::{PlacementError, RowChanges, header, no_etcd_keys};

/// The placement driver's memory while its node leads the system region: one value for each
/// subject. The crate's page says how a host drives it.
#[derive(Debug)]
pub struct Placement {
    pub(crate) access: Arc<Table>,
    pub(crate) cluster: Cluster,
    pub(crate) config: Config,
    pub(crate) ids: Ids,
    pub(crate) time: Time,
    pub(crate) tso: Tso,
    pub(crate) external_timestamp: TimeStamp,
    pub(crate) regions: RegionMap,
    pub(crate) traffic: Traffic,
    pub(crate) rules: Rules,
    pub(crate) scheduling: Scheduling,
    /// The last unsafe recovery.
    pub(crate) recovery: Option<UnsafeRecovery>,
    pub(crate) gc: GcStates,
    pub(crate) keyspaces: Keyspaces,
    pub(crate) etcd: EtcdKeys,
    pub(crate) old_config: OldConfig,
    pub(crate) tokens: Tokens,
}

impl Placement {
    /// Makes memory of the system region's rows, in any order. Called when the host's node has
    /// become leader and applied its first entry of the term; from then on timestamps are above
    /// all that an earlier leader gave out.
    ///
    /// A host that keeps an index of etcd's rows leaves those rows out, here and in each commit,
    /// and hands the index to [`etcd_follow`](Self::etcd_follow).
    ///
    /// Fails with `BadRow` if a row is damaged, of a newer version, or of another cluster.
    pub fn load(
        cluster_id: ClusterId,
        rows: impl IntoIterator<Item = (Bytes, Bytes)>,
        now: Instant,
        wall_ms: u64,
    ) -> Result<Placement, PlacementError> {
        assert!(cluster_id.0 != 0, "no cluster has the id zero");
        let mut placement = Placement {
            access: Arc::default(),
            config: Config::default(),
            ids: Ids::new(),
            time: Time::new(0, now),
            tso: Tso::default(),
            cluster: Cluster::new(cluster_id, now),
            regions: RegionMap::default(),
            scheduling: Scheduling::default(),
            recovery: None,
            rules: Rules::default(),
            gc: GcStates::default(),
            keyspaces: Keyspaces::new(wall_ms),
            old_config: OldConfig::default(),
            external_timestamp: TimeStamp(0),
            etcd: no_etcd_keys(cluster_id),
            tokens: Tokens::default(),
            traffic: Traffic::default(),
        };
        for (key, value) in rows {
            placement
                .apply(&key, Some(&value))
                .map_err(|reason| PlacementError::bad_row(&key, reason))?;
        }
        placement.config.settle();
        placement.refresh_rules();
        placement.tso.start();
        // An earlier leader saved the bound when it was so much earlier.
        let earlier_ms = WINDOW_MS + placement.config.clock_ahead_ms();
        placement.time = Time::new(placement.tso.bound_ms().saturating_sub(earlier_ms), now);
        Ok(placement)
    }

    /// Lets memory follow rows that the system region has applied. They must be those of a plan of
    /// this very `Placement`, with no other commit between.
    pub fn commit(&mut self, rows: &RowChanges) {
        for (key, value) in rows.iter() {
            self.apply(key, value).expect("this struct planned the row");
        }
        self.config.settle();
        self.refresh_rules();
    }

    /// The one place where a row becomes memory. The error says what is wrong with the row.
    fn apply(&mut self, key: &Bytes, value: Option<&Bytes>) -> Result<(), String> {
        if key.starts_with(etcd::rows::PREFIX) {
            return self.etcd.apply(key, value);
        }
        let row = RowKey::parse(key).ok_or(rows::UNKNOWN)?;
        match (&row, value) {
            (RowKey::Setting(name), _) => {
                self.config.apply(name, value.map(|text| rows::read_text(text)).transpose()?);
                self.scheduling.hurry_turn();
            }
            (RowKey::Rule(..) | RowKey::RuleGroup(_) | RowKey::RegionLabel(_), _) => {
                self.rules.apply(&row, value)?;
                self.scheduling.hurry_turn();
            }
            (RowKey::GcBarrier(..) | RowKey::GlobalGcBarrier(_), None) => {
                self.gc.apply_delete(&row)
            }
            (RowKey::KeyspaceConfig(..), None) => self.keyspaces.apply_delete(&row),
            (RowKey::Config(path), None) => self.old_config.apply_delete(path),
            (_, None) => return Err("cannot be deleted".to_owned()),
            (_, Some(value)) => self.apply_put(&row, value)?,
        }
        Ok(())
    }

    fn apply_put(&mut self, row: &RowKey, value: &Bytes) -> Result<(), String> {
        match row {
            RowKey::Cluster
            | RowKey::BootstrappedAt
            | RowKey::ClusterVersion
            | RowKey::Store(_) => {
                self.rules.store_changed();
                self.cluster.apply(row, value)?;
            }
            RowKey::Access => {
                self.access = Arc::new(Table::from_message(rows::read_message(value)?)?);
            }
            RowKey::LastId => self.ids.restore(rows::read_u64(value)?)?,
            RowKey::TsoBound => self.tso.save(rows::read_u64(value)?)?,
            RowKey::ExternalTimestamp => {
                self.external_timestamp = TimeStamp(rows::read_u64(value)?)
            }
            RowKey::Region(_) => self.regions.put(RegionInfo::new(rows::read_message(value)?)?),
            RowKey::GcState(_)
            | RowKey::GcBarrier(..)
            | RowKey::GlobalGcBarrier(_)
            | RowKey::GcRounds => self.gc.apply_put(row, value)?,
            RowKey::Keyspace(_) | RowKey::KeyspaceConfig(..) => self.keyspaces.apply(row, value)?,
            RowKey::Config(path) => self.old_config.apply(path, value)?,
            RowKey::Setting(_)
            | RowKey::Rule(..)
            | RowKey::RuleGroup(_)
            | RowKey::RegionLabel(_) => {
                unreachable!("the caller has applied {row:?}")
            }
        }
        Ok(())
    }

    pub(crate) fn refresh_rules(&mut self) {
        self.rules.refresh(&self.cluster, &self.config);
    }

    /// The cluster's id.
    pub fn cluster_id(&self) -> ClusterId {
        self.cluster.id()
    }

    /// The header of a successful answer.
    pub(crate) fn header(&self) -> pdpb::ResponseHeader {
        header::success(self.cluster.id())
    }

    /// Checks that the request is for this cluster.
    pub(crate) fn check_cluster(
        &self,
        header: Option<&pdpb::RequestHeader>,
    ) -> Result<(), PlacementError> {
        header::check(self.cluster.id(), header)
    }

    /// Checks that the request is for this cluster, and then that it is bootstrapped.
    pub(crate) fn check_bootstrapped(
        &self,
        header: Option<&pdpb::RequestHeader>,
    ) -> Result<(), PlacementError> {
        self.check_cluster(header)?;
        self.require_bootstrap()
    }

    /// Fails unless a store has bootstrapped the cluster.
    pub(crate) fn require_bootstrap(&self) -> Result<(), PlacementError> {
        if self.is_bootstrapped() { Ok(()) } else { Err(PlacementError::NotBootstrapped) }
    }
}

/// The names of earlier releases.
#[doc(hidden)]
impl Placement {
    pub fn set_goal(
        &mut self,
        id: RegionId,
        operator: Operator,
        now: Instant,
    ) -> Result<(), PlacementError> {
        self.add_operator(id, operator, now)
    }

    pub fn cancel_goal(&mut self, id: RegionId) -> bool {
        self.cancel_operator(id)
    }

    pub fn goal(&self, id: RegionId) -> Option<Record> {
        self.operator(id)
    }

    pub fn goals(&self) -> impl Iterator<Item = Record> {
        self.operators()
    }

    pub fn goal_records(&self) -> impl Iterator<Item = &Record> {
        self.operator_records()
    }

    pub fn goal_counts(&self) -> &OperatorCounts {
        self.operator_counts()
    }

    pub fn begin_rescue(
        &mut self,
        lost: &[StoreId],
        is_confirmed: bool,
        patience: Duration,
        now: Instant,
    ) -> Result<(), PlacementError> {
        self.begin_unsafe_recovery(lost, is_confirmed, patience, now)
    }

    pub fn abort_rescue(&mut self) -> bool {
        self.abort_unsafe_recovery()
    }

    pub fn rescue(&self, now: Instant) -> Option<UnsafeRecoveryState> {
        self.unsafe_recovery(now)
    }

    pub fn copies_on(&self, id: StoreId) -> usize {
        self.replicas_on(id)
    }

    pub fn copies_wanted(&self, region: &RegionInfo) -> usize {
        self.replicas_wanted(region)
    }
}
