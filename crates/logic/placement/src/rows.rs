//! The rows: what placement keeps in the system region, under which key, in which form.
//!
//! ```text
//!    access                       pontoonpb.AccessTable: users and roles
//!    cluster                      metapb.Cluster; present once the cluster is bootstrapped
//!    cluster/bootstrapped_at      ms since 1970, 8 bytes big endian, like all numbers below
//!    cluster/version              text: the lowest version of all live stores, never lowered
//!    id                           the largest id ever given out
//!    tso                          every timestamp given out has a physical part below this one
//!    external_timestamp           a timestamp
//!    store/<id>                   metapb.Store
//!    region/<id>                  metapb.Region: the first region, as it was bootstrapped
//!    gc/state/<keyspace>          transaction safe point, then GC safe point
//!    gc/barrier/<keyspace>/<id>   barrier timestamp, then when it expires (ms since 1970)
//!    gc/global_barrier/<id>       the same
//!    gc/rounds                    life time of versions by default (ms; 0: they stay), then when a
//!                                 client last moved a safe point (ms since 1970)
//!    setting/<name>               text: what somebody has set about scheduling
//!    rule/<length>/<group><id>    PlacementRule; the length is that of the group
//!    rule_group/<id>              RuleGroup
//!    region_label/<id>            LabelRule
//!    keyspace/<id>                keyspacepb.KeyspaceMeta without its `config`
//!    keyspace_config/<id>/<name>  text
//!    config/<path>                of an older version: revision, 0 = put or 1 = deleted, payload
//!    etcd/...                     of crate `etcd`
//! ```
//!
//! Store and region ids take 8 bytes and keyspace ids 4, so that rows sort by id. A row that is not
//! in this table was written by a newer version, and loading refuses it.

use base::{RegionId, StoreId};
use bytes::Bytes;
pub(crate) use etcd::rows::{UNKNOWN, pair, read_message, read_pair, read_u64};

/// Which row. The text form is in the module's table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum RowKey {
    Access,
    Cluster,
    BootstrappedAt,
    ClusterVersion,
    LastId,
    TsoBound,
    ExternalTimestamp,
    Store(StoreId),
    Region(RegionId),
    GcState(u32),
    GcBarrier(u32, String),
    GlobalGcBarrier(String),
    GcRounds,
    Setting(String),
    Rule(String, String),
    RuleGroup(String),
    RegionLabel(String),
    Keyspace(u32),
    KeyspaceConfig(u32, String),
    Config(String),
}

impl From<&RowKey> for Bytes {
    fn from(key: &RowKey) -> Self {
        let bytes = key.encode();
        assert_eq!(
            RowKey::parse(&bytes).as_ref(),
            Some(key),
            "the next leader cannot read the key"
        );
        bytes
    }
}

impl RowKey {
    fn encode(&self) -> Bytes {
        match self {
            Self::Access => Bytes::from_static(b"access"),
            Self::Cluster => Bytes::from_static(b"cluster"),
            Self::BootstrappedAt => Bytes::from_static(b"cluster/bootstrapped_at"),
            Self::ClusterVersion => Bytes::from_static(b"cluster/version"),
            Self::LastId => Bytes::from_static(b"id"),
            Self::TsoBound => Bytes::from_static(b"tso"),
            Self::ExternalTimestamp => Bytes::from_static(b"external_timestamp"),
            Self::Store(id) => joined(b"store/", &id.0.to_be_bytes(), None),
            Self::Region(id) => joined(b"region/", &id.0.to_be_bytes(), None),
            Self::GcState(keyspace) => joined(b"gc/state/", &keyspace.to_be_bytes(), None),
            Self::GcBarrier(keyspace, id) => {
                joined(b"gc/barrier/", &keyspace.to_be_bytes(), Some(id))
            }
            Self::GlobalGcBarrier(id) => joined(b"gc/global_barrier/", id.as_bytes(), None),
            Self::GcRounds => Bytes::from_static(b"gc/rounds"),
            Self::Setting(name) => joined(b"setting/", name.as_bytes(), None),
            Self::Rule(group, id) => {
                let length = u32::try_from(group.len()).expect("a request is no longer");
                joined(b"rule/", &length.to_be_bytes(), Some(&format!("{group}{id}")))
            }
            Self::RuleGroup(id) => joined(b"rule_group/", id.as_bytes(), None),
            Self::RegionLabel(id) => joined(b"region_label/", id.as_bytes(), None),
            Self::Keyspace(id) => joined(b"keyspace/", &id.to_be_bytes(), None),
            Self::KeyspaceConfig(id, name) => {
                joined(b"keyspace_config/", &id.to_be_bytes(), Some(name))
            }
            Self::Config(path) => joined(b"config/", path.as_bytes(), None),
        }
    }

    /// The row with this key; `None` if the table has no such row.
    pub(crate) fn parse(key: &[u8]) -> Option<Self> {
        match key {
            b"access" => return Some(Self::Access),
            b"cluster" => return Some(Self::Cluster),
            b"cluster/bootstrapped_at" => return Some(Self::BootstrappedAt),
            b"cluster/version" => return Some(Self::ClusterVersion),
            b"id" => return Some(Self::LastId),
            b"tso" => return Some(Self::TsoBound),
            b"external_timestamp" => return Some(Self::ExternalTimestamp),
            b"gc/rounds" => return Some(Self::GcRounds),
            _ => {}
        }
        let after = |prefix: &[u8]| key.strip_prefix(prefix);
        if let Some(id) = after(b"store/") {
            return Some(Self::Store(StoreId(u64::from_be_bytes(id.try_into().ok()?))));
        }
        if let Some(id) = after(b"region/") {
            return Some(Self::Region(RegionId(u64::from_be_bytes(id.try_into().ok()?))));
        }
        if let Some(id) = after(b"gc/state/") {
            return Some(Self::GcState(u32::from_be_bytes(id.try_into().ok()?)));
        }
        if let Some(rest) = after(b"gc/barrier/") {
            let (keyspace, id) = split_id(rest)?;
            return Some(Self::GcBarrier(keyspace, id));
        }
        if let Some(id) = after(b"gc/global_barrier/") {
            return Some(Self::GlobalGcBarrier(text(id)?));
        }
        if let Some(name) = after(b"setting/") {
            return Some(Self::Setting(text(name)?));
        }
        if let Some(rest) = after(b"rule/") {
            let (length, name) = split_id(rest)?;
            let (group, id) = name.split_at_checked(length as usize)?;
            return Some(Self::Rule(group.to_owned(), id.to_owned()));
        }
        if let Some(id) = after(b"rule_group/") {
            return text(id).map(Self::RuleGroup);
        }
        if let Some(id) = after(b"region_label/") {
            return text(id).map(Self::RegionLabel);
        }
        if let Some(id) = after(b"keyspace/") {
            return Some(Self::Keyspace(u32::from_be_bytes(id.try_into().ok()?)));
        }
        if let Some(rest) = after(b"keyspace_config/") {
            let (id, name) = split_id(rest)?;
            return Some(Self::KeyspaceConfig(id, name));
        }
        after(b"config/").and_then(text).map(Self::Config)
    }
}

/// The keys of the stores' rows: from the first on, up to the second.
pub const STORE_ROWS: (&[u8], &[u8]) = (b"store/", b"store0");

/// The stores among the rows, for a node that holds a copy of the rows and does not lead: what it
/// may tell and go by while it does not know better. Rows that cannot be read are left out.
pub fn known_stores<'a>(
    rows: impl IntoIterator<Item = (&'a Bytes, &'a Bytes)>,
) -> Vec<proto::metapb::Store> {
    let is_store = |key: &Bytes| matches!(RowKey::parse(key), Some(RowKey::Store(_)));
    let stores = rows.into_iter().filter(|(key, _)| is_store(key));
    stores.filter_map(|(_, value)| prost::Message::decode(value.clone()).ok()).collect()
}

/// Reads a value of text.
pub(crate) fn read_text(value: &[u8]) -> Result<String, String> {
    text(value).ok_or_else(|| "not UTF-8".to_owned())
}

/// Whether the row is a placement rule, a group of rules or a region label.
pub fn is_row_of_rules(key: &[u8]) -> bool {
    ["rule/", "rule_group/", "region_label/"].iter().any(|start| key.starts_with(start.as_bytes()))
}

fn joined(prefix: &[u8], id: &[u8], name: Option<&str>) -> Bytes {
    assert!(prefix.ends_with(b"/"), "what follows a prefix is set off by a slash");
    assert!(name.is_none() || id.len() == 4, "an id before a name has a fixed length");
    let mut key = [prefix, id].concat();
    if let Some(name) = name {
        key.push(b'/');
        key.extend_from_slice(name.as_bytes());
    }
    key.into()
}

/// Splits `<4 bytes>/<text>`.
fn split_id(rest: &[u8]) -> Option<(u32, String)> {
    let (id, name) = rest.split_at_checked(4)?;
    Some((u32::from_be_bytes(id.try_into().ok()?), text(name.strip_prefix(b"/")?)?))
}

fn text(bytes: &[u8]) -> Option<String> {
    String::from_utf8(bytes.to_vec()).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_key_comes_back_and_golden_bytes_hold() {
        let name = || "a/b".to_owned();
        let golden: [(RowKey, &[u8]); 20] = [
            (RowKey::Access, b"access"),
            (RowKey::Cluster, b"cluster"),
            (RowKey::BootstrappedAt, b"cluster/bootstrapped_at"),
            (RowKey::ClusterVersion, b"cluster/version"),
            (RowKey::LastId, b"id"),
            (RowKey::TsoBound, b"tso"),
            (RowKey::ExternalTimestamp, b"external_timestamp"),
            (RowKey::Store(StoreId(0x2f)), b"store/\0\0\0\0\0\0\0/"),
            (RowKey::Region(RegionId(2)), b"region/\0\0\0\0\0\0\0\x02"),
            (RowKey::GcState(u32::MAX), b"gc/state/\xff\xff\xff\xff"),
            (RowKey::GcBarrier(0x2f2f_2f2f, name()), b"gc/barrier//////a/b"),
            (RowKey::GlobalGcBarrier(name()), b"gc/global_barrier/a/b"),
            (RowKey::GcRounds, b"gc/rounds"),
            (RowKey::Setting("halt".into()), b"setting/halt"),
            (RowKey::Rule("a/".into(), "b".into()), b"rule/\0\0\0\x02/a/b"),
            (RowKey::RuleGroup(name()), b"rule_group/a/b"),
            (RowKey::RegionLabel(name()), b"region_label/a/b"),
            (RowKey::Keyspace(1), b"keyspace/\0\0\0\x01"),
            (RowKey::KeyspaceConfig(1, name()), b"keyspace_config/\0\0\0\x01/a/b"),
            (RowKey::Config("/global/config/x".into()), b"config//global/config/x"),
        ];
        for (key, bytes) in golden {
            assert_eq!(key.encode(), bytes);
            assert_eq!(RowKey::parse(bytes), Some(key));
        }
    }

    #[test]
    fn foreign_keys_are_not_ours() {
        for key in [&b""[..], b"ids", b"store/1", b"gc/state/", b"gc/barrier/\0\0\0\0a", b"x/y"] {
            assert_eq!(RowKey::parse(key), None, "{}", key.escape_ascii());
        }
        assert_eq!(RowKey::parse(b"config/\xff"), None);
    }
}
