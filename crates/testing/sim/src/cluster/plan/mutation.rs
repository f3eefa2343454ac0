//! The rules that can be broken on purpose.

use base::rule;

/// A rule that every node breaks on purpose.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mutation {
    /// Of `storage`, `store` or `placement`.
    Store(rule::Rule),
    /// Of `raft`.
    Raft(raft::Rule),
    /// Of `txn`.
    Txn(rule::Rule),
    /// Of serializable transactions.
    Serializable(rule::Rule),
    /// Of backups, and of the history that garbage collection keeps.
    Backup(rule::Rule),
    /// Of etcd's API.
    Etcd(rule::Rule),
    /// Of the change feed.
    Feed(rule::Rule),
    /// Of users, and of encryption at rest.
    Security(rule::Rule),
}

impl Mutation {
    /// Every mutation whose switch is in this build.
    pub fn all() -> Vec<Self> {
        let built = |rules: &'static [rule::Rule]| {
            rules.iter().copied().filter(|rule| rule.can_be_broken())
        };
        let store = built(rule::Rule::OF_STORE).map(Self::Store);
        let raft = raft::Rule::ALL.into_iter().map(Self::Raft);
        let txn = built(rule::Rule::OF_TXN).map(Self::Txn);
        let txn = txn.chain(built(rule::Rule::OF_SERIALIZABLE).map(Self::Serializable));
        let backup = built(rule::Rule::OF_BACKUP).map(Self::Backup);
        let etcd = built(rule::Rule::OF_ETCD).map(Self::Etcd);
        let feed = built(rule::Rule::OF_FEED).map(Self::Feed);
        let security = built(rule::Rule::OF_SECURITY).map(Self::Security);
        store.chain(txn).chain(backup).chain(etcd).chain(feed).chain(security).chain(raft).collect()
    }

    /// Its name.
    pub fn name(self) -> String {
        match self {
            Self::Store(rule) => format!("{rule:?}"),
            Self::Raft(rule) => format!("raft {rule:?}"),
            Self::Txn(rule) => format!("txn {rule:?}"),
            Self::Serializable(rule) => format!("serializable {rule:?}"),
            Self::Backup(rule) => format!("backup {rule:?}"),
            Self::Etcd(rule) => format!("etcd {rule:?}"),
            Self::Feed(rule) => format!("feed {rule:?}"),
            Self::Security(rule) => format!("security {rule:?}"),
        }
    }
}

/// While it is there, this thread breaks the rule.
pub(crate) struct Breaking;

impl Breaking {
    pub(crate) fn new(mutation: Option<Mutation>) -> Self {
        rule::break_rule(match mutation {
            Some(
                Mutation::Store(broken)
                | Mutation::Txn(broken)
                | Mutation::Serializable(broken)
                | Mutation::Backup(broken)
                | Mutation::Etcd(broken)
                | Mutation::Feed(broken)
                | Mutation::Security(broken),
            ) => Some(broken),
            _ => None,
        });
        Self
    }
}

impl Drop for Breaking {
    fn drop(&mut self) {
        rule::break_rule(None);
    }
}
