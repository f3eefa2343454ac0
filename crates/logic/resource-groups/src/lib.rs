//! Resource groups: limits on what clients spend. The placement driver keeps the limits, and
//! clients with resource control obey them: they spend what [`Tokens`] gives them.
//!
//! A group is a key of etcd, where PD has it and where clients watch it:
//!
//! ```text
//!   resource_group/settings/<name>                  resource_manager.ResourceGroup
//!   resource_group/keyspace/settings/<id>/<name>    the same, of a keyspace
//! ```
//!
//! The group `default` always exists and starts without limits. The group is stored as a key once a
//! user changes it. Keys that hold no group are skipped: etcd clients may write any bytes there.
//!
//! This file checks a group's name and priority.
//!
//! Layer `logic`: may use `common`, `engine` and other logic, of which it needs `etcd`. Touches no
//! clock, disk or network. The tests are those of crate `placement`, which owns the state.
//!
//! Where to start: [`Groups`], then [`Tokens`].

mod bucket;
mod tokens;

use bytes::Bytes;
use etcd::{Change, EtcdError, EtcdKeys};
use prost::Message;
use proto::mvccpb::KeyValue;
use proto::resource_manager::keyspace_id_value::Keyspace;
use proto::resource_manager::{
    GroupMode, GroupRequestUnitSettings, KeyspaceIdValue, ResourceGroup, TokenBucket,
    TokenLimitSettings,
};

pub use self::tokens::Tokens;

/// The keyspace of a cluster without keyspaces.
pub const NULL_KEYSPACE: u32 = u32::MAX;

/// Why a request about a group is refused, in PD's words: clients look for them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum GroupError {
    /// The request makes no sense.
    Invalid(String),
    /// There is no such group.
    NotFound(String),
}

/// The group's key cannot be written.
impl From<EtcdError> for GroupError {
    fn from(error: EtcdError) -> Self {
        Self::Invalid(error.to_string())
    }
}

/// The group of clients that belong to no other group.
const DEFAULT: &str = "default";

/// Clients take this for no limit.
const UNLIMITED: TokenLimitSettings =
    TokenLimitSettings { fill_rate: i32::MAX as u64, burst_limit: -1, max_tokens: 0.0 };

/// Of the default group: in the middle.
const PRIORITY: u32 = 8;
const PRIORITY_MAX: u32 = 16;

/// Bytes of a group's name.
const NAME_MAX: usize = 32;

/// The keyspace that a request means; none is the cluster without keyspaces.
fn keyspace_of(value: Option<&KeyspaceIdValue>) -> u32 {
    match value.and_then(|value| value.keyspace.as_ref()) {
        Some(Keyspace::Value(id)) => *id,
        Some(Keyspace::KeyspaceIdentity(identity)) => identity.keyspace_id,
        None => NULL_KEYSPACE,
    }
}

/// A keyspace as answers name it.
fn keyspace_value(keyspace: u32) -> Option<KeyspaceIdValue> {
    Some(KeyspaceIdValue { keyspace: Some(Keyspace::Value(keyspace)) })
}

/// The common beginning of the keys of a keyspace's groups.
fn prefix(keyspace: u32) -> String {
    match keyspace {
        NULL_KEYSPACE => "resource_group/settings/".to_owned(),
        id => format!("resource_group/keyspace/settings/{id}/"),
    }
}

fn default_group() -> ResourceGroup {
    let bucket = TokenBucket { settings: Some(UNLIMITED), tokens: 0.0 };
    ResourceGroup {
        name: DEFAULT.to_owned(),
        mode: GroupMode::RuMode.into(),
        r_u_settings: Some(GroupRequestUnitSettings { r_u: Some(bucket) }),
        priority: PRIORITY,
        ..Default::default()
    }
}

/// The limits of a group.
fn limits(group: &ResourceGroup) -> Option<TokenLimitSettings> {
    group.r_u_settings.as_ref()?.r_u.as_ref()?.settings
}

/// The groups among etcd's keys, with their consumption.
pub struct Groups<'a> {
    /// Where the groups are stored.
    pub etcd: &'a EtcdKeys,
    /// What they have spent.
    pub tokens: &'a Tokens,
}

impl Groups<'_> {
    /// All groups of a keyspace, by name. With what each has spent since the placement driver runs
    /// here, if that is wanted.
    pub fn all(&self, keyspace: Option<&KeyspaceIdValue>, with_stats: bool) -> Vec<ResourceGroup> {
        let keyspace = keyspace_of(keyspace);
        let prefix = prefix(keyspace);
        let stored = self.etcd.with_prefix(&prefix);
        let mut groups: Vec<_> = stored.into_iter().filter_map(|kv| read(kv, &prefix)).collect();
        if let Err(place) = groups.binary_search_by(|group| group.name.as_str().cmp(DEFAULT)) {
            groups.insert(place, default_group());
        }
        groups.into_iter().map(|group| self.shown(group, keyspace, with_stats)).collect()
    }

    /// The group with this name in a keyspace.
    pub fn get(
        &self,
        keyspace: Option<&KeyspaceIdValue>,
        name: &str,
        with_stats: bool,
    ) -> Result<ResourceGroup, GroupError> {
        let keyspace = keyspace_of(keyspace);
        let group = find_group(self.etcd, keyspace, name).ok_or_else(|| no_group(name))?;
        Ok(self.shown(group, keyspace, with_stats))
    }

    fn shown(&self, mut group: ResourceGroup, keyspace: u32, with_stats: bool) -> ResourceGroup {
        group.keyspace_id = keyspace_value(keyspace);
        group.ru_stats = with_stats.then(|| self.tokens.spent(keyspace, &group.name));
        group
    }

    /// Makes a group. One of this name gets new settings: clients ask again when an answer was
    /// lost.
    pub fn plan_addition(&self, group: ResourceGroup) -> Result<Change<()>, GroupError> {
        if group.name.is_empty() || group.name.len() > NAME_MAX || group.name.contains('/') {
            return Err(invalid("the group name"));
        }
        self.put_group(group)
    }

    /// Gives a group new settings.
    pub fn plan_change(&self, group: ResourceGroup) -> Result<Change<()>, GroupError> {
        let keyspace = keyspace_of(group.keyspace_id.as_ref());
        let before =
            find_group(self.etcd, keyspace, &group.name).ok_or_else(|| no_group(&group.name))?;
        if before.mode != group.mode {
            let text = "only support reconfigure in same mode, maybe you should delete and \
                        create a new one";
            return Err(GroupError::Invalid(text.to_owned()));
        }
        self.put_group(group)
    }

    /// Takes a group away. Clients count its members to the default group then.
    pub fn plan_deletion(
        &self,
        keyspace: Option<&KeyspaceIdValue>,
        name: &str,
    ) -> Result<Change<()>, GroupError> {
        if name == DEFAULT {
            let text = "[PD:resourcemanager:ErrDeleteReservedGroup]cannot delete reserved group";
            return Err(GroupError::Invalid(text.to_owned()));
        }
        let keyspace = keyspace_of(keyspace);
        find_group(self.etcd, keyspace, name).ok_or_else(|| no_group(name))?;
        let rows = self.etcd.plan_change(format!("{}{name}", prefix(keyspace)), None)?;
        Ok(Change { rows, reply: () })
    }

    fn put_group(&self, mut group: ResourceGroup) -> Result<Change<()>, GroupError> {
        if group.priority > PRIORITY_MAX {
            return Err(invalid("the group priority"));
        }
        if group.mode() != GroupMode::RuMode || limits(&group).is_none() {
            return Err(invalid("the number of resources"));
        }
        // These come from elsewhere.
        group.ru_stats = None;
        if let Some(bucket) = group.r_u_settings.as_mut().and_then(|units| units.r_u.as_mut()) {
            bucket.tokens = 0.0;
        }
        let keyspace = keyspace_of(group.keyspace_id.as_ref());
        group.keyspace_id = keyspace_value(keyspace);
        let key = format!("{}{}", prefix(keyspace), group.name);
        let value = Bytes::from(group.encode_to_vec());
        let rows = self.etcd.plan_change(key, Some(value))?;
        assert!(!rows.is_empty(), "a put is always written");
        Ok(Change { rows, reply: () })
    }
}

fn find_group(etcd: &EtcdKeys, keyspace: u32, name: &str) -> Option<ResourceGroup> {
    let prefix = prefix(keyspace);
    let stored = etcd.get(format!("{prefix}{name}").as_bytes());
    let stored = stored.and_then(|kv| read(kv, &prefix));
    stored.or_else(|| (name == DEFAULT).then(default_group))
}

/// The group that a key holds; its name must be that of the key.
fn read(kv: &KeyValue, prefix: &str) -> Option<ResourceGroup> {
    let group = ResourceGroup::decode(kv.value.clone()).ok()?;
    (kv.key.get(prefix.len()..) == Some(group.name.as_bytes())).then_some(group)
}

fn no_group(name: &str) -> GroupError {
    let text = format!("the {name} resource group does not exist");
    GroupError::NotFound(format!("[PD:resourcemanager:ErrGroupNotExists]{text}"))
}

fn invalid(what: &str) -> GroupError {
    let text = format!("invalid group settings, please check {what}");
    GroupError::Invalid(format!("[PD:resourcemanager:ErrInvalidGroup]{text}"))
}
