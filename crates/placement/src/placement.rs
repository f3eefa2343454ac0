//! [`Placement`] itself: how rows become memory, and what all calls check first.

use std::sync::Arc;

use base::{ClusterId, Instant, TimeStamp};
use bytes::Bytes;
use etcd::EtcdKeys;
use proto::{metapb, pdpb};

use crate::buckets::Tokens;
use crate::cluster::{Cluster, PEERS_PER_REGION};
use crate::gc::signs;
use crate::gc_state::GcStates;
use crate::ids::Ids;
use crate::keyspaces::Keyspaces;
use crate::old_config::OldConfig;
use crate::operators::Operators;
use crate::rows::{self, RowKey};
use crate::rulebook::Rules;
use crate::stranded::Rescue;
use crate::time::Time;
use crate::traffic::Traffic;
use crate::tso::{Tso, WINDOW_MS};
use crate::{PlacementError, RegionInfo, RegionMap, RowChanges, header};

/// The placement driver's memory while its node leads the system region. The crate's page says how
/// a host drives it; the calls are in the modules by subject.
#[derive(Debug)]
pub struct Placement {
    pub(crate) cluster_id: ClusterId,
    pub(crate) ids: Ids,
    pub(crate) time: Time,
    pub(crate) tso: Tso,
    /// Stores, the cluster's version, whether it is bootstrapped.
    pub(crate) cluster: Cluster,
    /// Heard from heartbeats; only the first region is a row.
    pub(crate) regions: RegionMap,
    /// Heard from its leader's heartbeats.
    pub(crate) system_region: Option<Arc<RegionInfo>>,
    /// The running orders and goals of regions.
    pub(crate) operators: Operators,
    /// The last rescue of regions that lost their majority for ever.
    pub(crate) rescue: Option<Rescue>,
    /// Placement rules and labels of regions.
    pub(crate) rules: Rules,
    pub(crate) gc: GcStates,
    pub(crate) keyspaces: Keyspaces,
    pub(crate) old_config: OldConfig,
    pub(crate) external_timestamp: TimeStamp,
    /// Shared with the copies that requests are read from.
    pub(crate) etcd: EtcdKeys,
    /// The token budgets of resource groups.
    pub(crate) tokens: Tokens,
    /// Heard from heartbeats.
    pub(crate) traffic: Traffic,
}

impl Placement {
    /// Makes memory of the system region's rows, in any order. Called when the host's node has
    /// become leader and applied its first entry of the term; from then on timestamps are above
    /// all that an earlier leader gave out.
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
            cluster_id,
            ids: Ids::new(),
            time: Time::new(0, now),
            tso: Tso::new(),
            cluster: Cluster::new(now),
            regions: RegionMap::default(),
            system_region: None,
            operators: Operators::default(),
            rescue: None,
            rules: Rules::default(),
            gc: GcStates::default(),
            keyspaces: Keyspaces::new(wall_ms),
            old_config: OldConfig::default(),
            external_timestamp: TimeStamp(0),
            etcd: EtcdKeys::new(cluster_id, signs::note),
            tokens: Tokens::default(),
            traffic: Traffic::default(),
        };
        for (key, value) in rows {
            placement
                .apply(&key, Some(&value))
                .map_err(|reason| PlacementError::bad_row(&key, reason))?;
        }
        placement.operators.chosen.settle();
        placement.refresh_rules();
        placement.tso.start();
        // An earlier leader saved the bound when it was so much earlier.
        let earlier_ms = WINDOW_MS + placement.operators.chosen.clock_ahead_ms();
        placement.time = Time::new(placement.tso.bound_ms().saturating_sub(earlier_ms), now);
        assert!(placement.cluster.meta.is_none_or(|meta| meta.id == cluster_id.0), "checked");
        Ok(placement)
    }

    /// Lets memory follow rows that the system region has applied. They must be those of a plan of
    /// this very `Placement`, with no other commit between.
    pub fn commit(&mut self, rows: &RowChanges) {
        for (key, value) in rows.iter() {
            self.apply(key, value).expect("this struct planned the row");
        }
        self.operators.chosen.settle();
        self.refresh_rules();
    }

    /// The one place where a row becomes memory.
    fn apply(&mut self, key: &Bytes, value: Option<&Bytes>) -> Result<(), String> {
        if key.starts_with(etcd::rows::PREFIX) {
            return self.etcd.apply(key, value);
        }
        let row = RowKey::parse(key).ok_or(rows::UNKNOWN)?;
        let Some(value) = value else {
            return self.apply_delete(&row);
        };
        match &row {
            RowKey::Cluster => self.apply_cluster(value),
            RowKey::BootstrappedAt => {
                self.cluster.bootstrapped_at_ms = rows::read_u64(value)?;
                Ok(())
            }
            RowKey::ClusterVersion => self.cluster.apply_version(value),
            RowKey::LastId => {
                let last = rows::read_u64(value)?;
                self.ids.restore(last).map_err(String::from)
            }
            RowKey::TsoBound => {
                let bound_ms = rows::read_u64(value)?;
                self.tso.save(bound_ms).map_err(String::from)
            }
            RowKey::ExternalTimestamp => {
                self.external_timestamp = TimeStamp(rows::read_u64(value)?);
                Ok(())
            }
            RowKey::Store(_) => {
                self.rules.has_stale_places = true;
                self.cluster.apply_store(&row, value)
            }
            RowKey::Region(_) => self.apply_region(value),
            RowKey::GcState(_)
            | RowKey::GcBarrier(..)
            | RowKey::GlobalGcBarrier(_)
            | RowKey::GcRounds => self.gc.apply_put(&row, value),
            RowKey::Setting(name) => {
                let value = rows::read_text(value)?;
                self.operators.chosen.apply(name, Some(value));
                self.operators.hurry_turn();
                Ok(())
            }
            RowKey::Rule(..) | RowKey::RuleGroup(_) | RowKey::RegionLabel(_) => {
                self.operators.hurry_turn();
                self.rules.book_mut().apply(&row, value)
            }
            RowKey::Keyspace(_) | RowKey::KeyspaceConfig(..) => self.keyspaces.apply(&row, value),
            RowKey::Config(path) => self.old_config.apply(path, value),
        }
    }

    /// Barriers, settings, rules, leases, config of keyspaces, what history of keys was given up
    /// and the global config of an older version are the only rows that ever go away.
    fn apply_delete(&mut self, row: &RowKey) -> Result<(), String> {
        match row {
            RowKey::GcBarrier(..) | RowKey::GlobalGcBarrier(_) => {
                self.gc.apply_delete(row);
                Ok(())
            }
            RowKey::KeyspaceConfig(..) => {
                self.keyspaces.apply_delete(row);
                Ok(())
            }
            RowKey::Setting(name) => {
                self.operators.chosen.apply(name, None);
                self.operators.hurry_turn();
                Ok(())
            }
            RowKey::Rule(..) | RowKey::RuleGroup(_) | RowKey::RegionLabel(_) => {
                self.operators.hurry_turn();
                self.rules.book_mut().apply_delete(row);
                Ok(())
            }
            RowKey::Config(name) => {
                self.old_config.apply_delete(name);
                Ok(())
            }
            _ => Err("cannot be deleted".to_owned()),
        }
    }

    fn apply_cluster(&mut self, value: &Bytes) -> Result<(), String> {
        let mut meta: metapb::Cluster = rows::read_message(value)?;
        if meta.id != self.cluster_id.0 {
            return Err(format!("of cluster {}, not {}", meta.id, self.cluster_id));
        }
        if meta.max_peer_count == 0 {
            // Earlier versions kept a message that names no number.
            meta.max_peer_count = PEERS_PER_REGION;
        }
        self.cluster.meta = Some(meta);
        Ok(())
    }

    fn apply_region(&mut self, value: &Bytes) -> Result<(), String> {
        let meta: metapb::Region = rows::read_message(value)?;
        let region = RegionInfo::new(meta)?;
        self.regions.put(region);
        Ok(())
    }

    /// The cluster's id.
    pub fn cluster_id(&self) -> ClusterId {
        self.cluster_id
    }

    /// The region map, as heard from heartbeats.
    pub fn regions(&self) -> &RegionMap {
        &self.regions
    }

    /// The current time in ms since 1970, given a node's steady clock `now` and its wall clock
    /// `wall_ms`. The time keeps advancing when the wall clock is set back, even across leader
    /// changes. Calls that compare times take this value.
    pub fn time_ms(&self, now: Instant, wall_ms: u64) -> u64 {
        self.time.at(now, wall_ms)
    }

    /// The same, for [`timestamps`](Self::timestamps): before each of its calls.
    pub fn follow_clocks(&mut self, now: Instant, wall_ms: u64) -> u64 {
        self.time.follow(now, wall_ms)
    }

    /// The header of a successful answer.
    pub(crate) fn header(&self) -> pdpb::ResponseHeader {
        header::success(self.cluster_id)
    }

    /// Checks that the request is for this cluster.
    pub(crate) fn check_cluster(
        &self,
        header: Option<&pdpb::RequestHeader>,
    ) -> Result<(), PlacementError> {
        header::check(self.cluster_id, header)
    }

    /// Checks that the request is for this cluster, and then that it is bootstrapped.
    pub(crate) fn check_bootstrapped(
        &self,
        header: Option<&pdpb::RequestHeader>,
    ) -> Result<(), PlacementError> {
        self.check_cluster(header)?;
        if self.is_bootstrapped() { Ok(()) } else { Err(PlacementError::NotBootstrapped) }
    }
}
