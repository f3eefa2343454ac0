//! The keys that an import or an export is about: one kind, in one keyspace.

use std::time::Duration;

use base::{KeyRange, codec, limits};
use bytes::Bytes;
use txn::ApiVersion;

use super::read::Wanted;
use super::{BackupError, Cluster, Job, fail};
use crate::backup::format::{Kind, Span, keyspace_prefix};

/// A look for rows of the other kind ends after so many pages, or this time.
const LOOK_PAGES: usize = 8;
const LOOK_TIME: Duration = Duration::from_secs(2);

/// Raw keys or those of transactions, in a keyspace if the cluster has keyspaces.
#[derive(Clone, Debug)]
pub struct Target {
    pub(super) kind: Kind,
    pub(super) keyspace: Option<u32>,
    api: ApiVersion,
    prefix: Bytes,
}

impl Target {
    fn new(api: ApiVersion, kind: Kind, keyspace: Option<u32>) -> Self {
        let prefix = keyspace.map(|id| keyspace_prefix(kind, id)).unwrap_or_default();
        Self { kind, keyspace, api, prefix }
    }

    /// The bytes before each user's key in the rows of imports and exports.
    pub fn prefix(&self) -> &Bytes {
        &self.prefix
    }

    /// Refuses a row that a client could not write either. The key is the user's.
    pub fn check(&self, key: &[u8], value: &[u8], expires: bool) -> Result<(), String> {
        let stored = self.prefix.len() + key.len();
        let stored = if self.kind == Kind::Txn { codec::encoded_len(stored) } else { stored };
        if stored > limits::KEY_SIZE_MAX {
            return Err(format!(
                "the key takes {stored} bytes when stored, and the limit is 8 KiB"
            ));
        }
        match stored + value.len() {
            size if size > limits::RAFT_ENTRY_SIZE_MAX => {
                Err(format!("the row has {size} bytes, and the limit is 8 MiB"))
            }
            _ if expires && self.kind == Kind::Txn => {
                Err("the row has an expiry time, which only raw keys can have".to_owned())
            }
            _ if expires && !self.api.has_ttl() => {
                Err("the row has an expiry time, which needs a cluster of API version 1ttl or 2"
                    .into())
            }
            _ => Ok(()),
        }
    }

    /// The cluster's keys for a range of the user's keys.
    pub(super) fn span(&self, range: KeyRange) -> Span {
        Span::new(self.kind, range).behind(&self.prefix)
    }
}

impl<C: Cluster> Job<C> {
    /// The keys of a kind. In API version 2 they lie in the named keyspace, or else in `DEFAULT`.
    pub fn target(&self, kind: Kind, keyspace: Option<&str>) -> Result<Target, BackupError> {
        if kind == Kind::Txn && self.api == ApiVersion::V1Ttl {
            return fail(
                "a cluster of API version 1ttl has no transactions: leave --txn out, or use a \
                 cluster that was founded with --api-version 2",
            );
        }
        let named = keyspace.map(|name| self.keyspace_id(name)).transpose()?;
        Ok(Target::new(self.api, kind, named.or((self.api == ApiVersion::V2).then_some(0))))
    }

    /// Whether a short look finds rows of the other kind in the target's keyspace.
    pub(super) async fn has_other_kind(&self, target: &Target, range: &KeyRange) -> bool {
        let kind = if target.kind == Kind::Txn { Kind::Raw } else { Kind::Txn };
        let span = Target::new(self.api, kind, target.keyspace).span(range.clone());
        let look = async {
            let mut walk = self.walk(&span, self.timestamp().await.ok()?, Wanted::Sums(0));
            for _ in 0..LOOK_PAGES {
                if walk.page().await.ok()??.1.tally.first_key.is_some() {
                    return Some(());
                }
            }
            None
        };
        self.api != ApiVersion::V1Ttl
            && self.runtime.timeout(LOOK_TIME, Box::pin(look)).await.flatten().is_some()
    }
}
