//! Calls about etcd's keys, and about what is kept among them: global config and resource groups.

use base::{ClusterId, Instant};
use bytes::Bytes;
use etcd::{EtcdBatch, EtcdChores, EtcdKeys, Limits};
use proto::etcdserverpb::{AlarmMember, AlarmType};
use proto::resource_manager::{
    KeyspaceIdValue, ResourceGroup, TokenBucketsRequest, TokenBucketsResponse,
};
use resource_groups::Groups;

use super::{Answer, Plan, of_rows};
use crate::config::ALARMS;
use crate::gc::signs;
use crate::{Change, Placement};

/// The key of etcd that clients with resource control read and watch.
const CONTROLLER: &str = "resource_group/controller";

/// The keys that the placement driver reads itself, and those that TiDB cannot do without.
const OWN_PREFIXES: [&str; 4] = ["/tidb/", "/keyspaces/tidb/", "/global/config", "resource_group/"];

/// etcd's keys before any row is applied.
pub fn no_etcd_keys(cluster_id: ClusterId) -> EtcdKeys {
    let is_own = |key: &[u8]| OWN_PREFIXES.iter().any(|prefix| key.starts_with(prefix.as_bytes()));
    EtcdKeys::new(cluster_id, signs::note, is_own)
}

/// The start and the end of the rows of raised alarms.
pub const ALARM_ROWS: (&[u8], &[u8]) = (b"setting/etcd-alarm/", b"setting/etcd-alarm0");

/// The alarm of such a row.
pub fn alarm_of_row(key: &[u8]) -> Option<AlarmMember> {
    alarm_named(str::from_utf8(key.strip_prefix(ALARM_ROWS.0)?).ok()?)
}

fn alarm_named(name: &str) -> Option<AlarmMember> {
    let (alarm, member) = name.split_once('/')?;
    Some(AlarmMember {
        member_id: member.parse().ok()?,
        alarm: AlarmType::from_str_name(alarm)?.into(),
    })
}

impl Placement {
    /// The gravest of the alarms that clients of etcd have raised.
    pub fn raised_alarm(&self) -> Option<AlarmType> {
        // CORRUPT sorts first.
        self.config.names(ALARMS).next().and_then(alarm_named).map(|it| it.alarm())
    }

    /// Raises an alarm, or disarms it. The reply tells whether it was raised before.
    pub fn set_alarm(&self, alarm: AlarmMember, is_raised: bool) -> Change<bool> {
        let name = format!("{ALARMS}{}/{}", alarm.alarm().as_str_name(), alarm.member_id);
        let reply = self.config.has_row(&name);
        Change { rows: self.config.plan_mark(name, is_raised.then_some("raised")), reply }
    }

    /// etcd's keys as they are now.
    pub fn etcd(&self) -> EtcdKeys {
        self.etcd.clone()
    }

    /// See [`EtcdKeys::settle`].
    pub fn etcd_settle(&mut self, batch: &EtcdBatch, now: Instant) {
        self.etcd.settle(batch, now);
    }

    /// See [`EtcdKeys::chores_done`].
    pub fn etcd_chores_done(&mut self, chores: &EtcdChores, now: Instant) {
        self.etcd.chores_done(chores, now);
    }

    /// See [`EtcdKeys::follow`].
    #[must_use]
    pub fn etcd_follow(&mut self, replica: EtcdKeys) -> EtcdKeys {
        self.etcd.follow(replica)
    }

    /// Sets the bounds of etcd's keys.
    pub fn limit_etcd(&mut self, limits: Limits) {
        self.etcd.limits = limits;
    }

    /// Whether there are rows that [`plan_config_move`](Self::plan_config_move) makes keys of.
    pub fn has_old_config(&self) -> bool {
        !self.old_config.is_empty()
    }

    /// Makes keys of what an older version wrote, or of a part if there is much.
    pub fn plan_config_move(&self) -> Change<()> {
        of_rows(self.old_config.plan_move(&self.etcd))
    }

    fn groups(&self) -> Groups<'_> {
        Groups { etcd: &self.etcd, tokens: &self.tokens }
    }

    /// All groups of a keyspace, by name. With what each has spent since the placement driver runs
    /// here, if that is wanted.
    pub fn resource_groups(
        &self,
        keyspace: Option<&KeyspaceIdValue>,
        with_stats: bool,
    ) -> Vec<ResourceGroup> {
        self.groups().all(keyspace, with_stats)
    }

    /// The group with this name in a keyspace.
    pub fn resource_group(
        &self,
        keyspace: Option<&KeyspaceIdValue>,
        name: &str,
        with_stats: bool,
    ) -> Answer<ResourceGroup> {
        Ok(self.groups().get(keyspace, name, with_stats)?)
    }

    /// Makes a group. One of this name gets new settings: clients ask again when an answer was
    /// lost.
    pub fn add_resource_group(&self, group: ResourceGroup) -> Plan<()> {
        Ok(self.groups().plan_addition(group)?)
    }

    /// Gives a group new settings.
    pub fn modify_resource_group(&self, group: ResourceGroup) -> Plan<()> {
        Ok(self.groups().plan_change(group)?)
    }

    /// Takes a group away. Clients count its members to the default group then.
    pub fn delete_resource_group(
        &self,
        keyspace: Option<&KeyspaceIdValue>,
        name: &str,
    ) -> Plan<()> {
        Ok(self.groups().plan_deletion(keyspace, name)?)
    }

    /// Takes down what was spent, and grants tokens. Groups that are not there get no answer.
    pub fn acquire_tokens(
        &mut self,
        request: &TokenBucketsRequest,
        now: Instant,
    ) -> TokenBucketsResponse {
        self.tokens.acquire(&self.etcd, request, now)
    }

    /// The settings of resource control as JSON, once somebody has changed them.
    pub fn controller_settings(&self) -> Option<Bytes> {
        self.etcd.get(CONTROLLER.as_bytes()).map(|kv| kv.value.clone())
    }

    /// Replaces the settings of resource control.
    pub fn set_controller_settings(&self, json: String) -> Plan<()> {
        let rows = self.etcd.plan_change(CONTROLLER.to_owned(), Some(json.into()))?;
        assert!(rows.change_keys(), "clients learn of the change by their watch");
        Ok(Change { rows, reply: () })
    }
}
