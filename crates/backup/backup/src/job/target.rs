//! The keys that an import or an export is about: one kind, in one keyspace.

use std::time::Duration;

use base::{KeyRange, Readable, codec, limits};
use bytes::Bytes;
use txn::ApiVersion;

use super::read::Wanted;
use super::{Cluster, Job, Permissions};
use crate::format::{Kind, Span, keyspace_prefix};
use crate::{BackupError, fail};

/// A look for rows of the other kind ends after so many pages, or this time.
const LOOK_PAGES: usize = 256;
const LOOK_TIME: Duration = Duration::from_secs(2);

/// Raw keys or those of transactions, in a keyspace if the cluster has keyspaces.
#[derive(Clone, Debug)]
pub struct Target {
    pub(super) kind: Kind,
    pub(super) keyspace: Option<u32>,
    /// The user has named the keyspace.
    is_named: bool,
    api: ApiVersion,
    prefix: Bytes,
    permissions: Option<Permissions>,
}

impl Target {
    fn new(api: ApiVersion, kind: Kind, keyspace: Option<u32>) -> Self {
        let prefix = keyspace.map(|id| keyspace_prefix(kind, id)).unwrap_or_default();
        Self { kind, keyspace, is_named: false, api, prefix, permissions: None }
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
        let denies = |it: &Permissions| !it.may_write(&[&self.prefix[..], key].concat());
        if self.permissions.as_ref().is_some_and(denies) {
            let (key, place) = (Readable::new(key), self.implied_keyspace());
            return Err(format!("permission denied: the user may not write \"{key}\"{place}"));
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

    /// Refuses a range that the user may read only in part, which would pass for the whole.
    pub(super) fn check_readable(&self, range: &KeyRange) -> Result<(), BackupError> {
        let span = self.span(range.clone());
        if self.permissions.as_ref().is_none_or(|it| it.readable(&span).contains(&span)) {
            return Ok(());
        }
        fail(format!(
            "permission denied: the user may not read all of these keys{}: select the user's own \
             with --prefix or --keyspace",
            self.implied_keyspace()
        ))
    }

    fn implied_keyspace(&self) -> &'static str {
        if self.keyspace.is_some() && !self.is_named { " in the keyspace DEFAULT" } else { "" }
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
                "a cluster of API version 1ttl has no transactions: use --raw, or a \
                 cluster that was founded with --api-version 2",
            );
        }
        let named = keyspace.map(|name| self.keyspace_id(name)).transpose()?;
        let target =
            Target::new(self.api, kind, named.or((self.api == ApiVersion::V2).then_some(0)));
        Ok(Target { is_named: named.is_some(), permissions: self.permissions.clone(), ..target })
    }

    /// Whether a short look finds rows of the other kind in the target's keyspace.
    pub(super) async fn has_other_kind(&self, target: &Target, range: &KeyRange) -> Option<bool> {
        let kind = if target.kind == Kind::Txn { Kind::Raw } else { Kind::Txn };
        match self.api {
            ApiVersion::V1Ttl => Some(false),
            api => {
                self.has_rows(&[Target::new(api, kind, target.keyspace).span(range.clone())]).await
            }
        }
    }

    /// A notice for each part of the cluster that has rows and lies outside this export.
    pub(super) async fn beyond(&self, target: &Target, range: &KeyRange) -> Vec<String> {
        let mut parts: Vec<(Vec<Span>, &str)> = Vec::new();
        let of_mode = |kind, mode: u8| Span::new(kind, KeyRange::new(vec![mode], vec![mode + 1]));
        if self.api != ApiVersion::V2 {
            let spans = [Kind::RawLock, Kind::RawWrite].map(|kind| Span::new(kind, range.clone()));
            let words = "raw keys in the column families `lock` and `write`: a backup has those";
            parts.push((spans.into(), words));
        } else if !target.is_named {
            let words = "TiDB's keys outside all keyspaces: a backup has those";
            parts.push(([b'm', b't'].map(|mode| of_mode(Kind::Txn, mode)).into(), words));
            let spans = [(Kind::Raw, b'r'), (Kind::Txn, b'x')]
                .map(|(kind, mode)| of_mode(kind, mode).rest(keyspace_prefix(kind, 1)));
            parts.push((
                spans.into(),
                "keys in other keyspaces than DEFAULT: --keyspace exports those",
            ));
        }
        let mut notices = Vec::new();
        for (spans, words) in parts {
            notices.extend(left_out(self.has_rows(&spans).await, words));
        }
        notices
    }

    /// `None` if a short look cannot tell. Keys that the user may not read do not count.
    async fn has_rows(&self, spans: &[Span]) -> Option<bool> {
        let spans: Vec<Span> = match &self.permissions {
            Some(permissions) => spans.iter().flat_map(|it| permissions.readable(it)).collect(),
            None => spans.to_vec(),
        };
        let look = async {
            let (ts, mut pages) = (self.timestamp().await.ok()?, 0);
            for span in &spans {
                let mut walk = self.walk(span, ts, Wanted::Sums(0));
                while let Some((_, page)) = walk.page().await.ok()? {
                    if page.tally.first_key.is_some() {
                        return Some(true);
                    }
                    pages = Some(pages + 1).filter(|pages| *pages < LOOK_PAGES)?;
                }
            }
            Some(false)
        };
        self.runtime.timeout(LOOK_TIME, Box::pin(look)).await.flatten()
    }
}

/// The notice for rows that an export lacks, or may lack.
pub(super) fn left_out(has_rows: Option<bool>, words: &str) -> Option<String> {
    match has_rows {
        Some(true) => Some(format!("not exported: {words}")),
        Some(false) => None,
        None => Some(format!("not exported, if there are any: {words}")),
    }
}
