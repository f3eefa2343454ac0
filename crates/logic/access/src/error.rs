//! Refusals: of an edit of the table, and of a caller.

use std::fmt;

use bytes::Bytes;

use crate::roles::Right;
use crate::shown::ShownKey;

/// So much of a key stands in a refusal.
const SHOWN_KEY_BYTES: usize = 100;

/// Why the table is not edited or read. The texts are etcd's, since clients compare them.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[allow(missing_docs, reason = "each text says what the variant means")]
pub enum AccessError {
    #[error("etcdserver: user name is empty")]
    UserEmpty,
    #[error("etcdserver: role name is empty")]
    RoleEmpty,
    #[error("etcdserver: permission not given")]
    PermissionNotGiven,
    #[error("etcdserver: invalid auth management")]
    Management,
    #[error("etcdserver: root user does not exist")]
    NoRootUser,
    #[error("etcdserver: root user does not have root role")]
    NoRootRole,
    #[error("etcdserver: user name already exists")]
    UserExists,
    #[error("etcdserver: user name not found")]
    UserNotFound,
    #[error("etcdserver: role name already exists")]
    RoleExists,
    #[error("etcdserver: role name not found")]
    RoleNotFound,
    #[error("etcdserver: role is not granted to the user")]
    RoleNotGranted,
    #[error("etcdserver: permission is not granted to the role")]
    PermissionNotGranted,
    /// A refusal that etcd does not have.
    #[error("{0}")]
    Other(String),
}

impl AccessError {
    /// Whether the request is wrong in any state of the table.
    pub fn is_invalid(&self) -> bool {
        matches!(
            self,
            Self::UserEmpty | Self::RoleEmpty | Self::PermissionNotGiven | Self::Management
        )
    }
}

/// A caller is refused.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Denied {
    /// The caller's name, if the caller has shown a name.
    pub user: Option<String>,
    /// The reason.
    pub lack: Lack,
}

/// The thing that a caller lacks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Lack {
    /// A place in the table.
    User,
    /// A right on the whole cluster.
    Right(Right),
    /// A permission on keys.
    Keys {
        /// "read" or "write".
        verb: &'static str,
        /// The first key.
        start: Bytes,
        /// `None` for the first key alone; empty for all keys from the first on.
        end: Option<Bytes>,
    },
}

impl Denied {
    /// The lack without any key, for the audit log.
    pub fn summary(&self) -> String {
        match &self.lack {
            Lack::User if self.user.is_none() => "no user".to_owned(),
            Lack::User => "unknown user".to_owned(),
            Lack::Right(right) => format!("needs the role {}", right.role()),
            Lack::Keys { verb, .. } => format!("needs a permission to {verb}"),
        }
    }
}

impl fmt::Display for Denied {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Some(user) = &self.user else {
            return write!(f, "permission denied: logins are on, and the call names no user");
        };
        write!(f, "permission denied: user {user:?} ")?;
        match &self.lack {
            Lack::User => write!(f, "does not exist"),
            Lack::Right(right) => write!(f, "needs the role {}", right.role()),
            Lack::Keys { verb, start, end } => {
                write!(f, "may not {verb} ")?;
                match end {
                    None => write!(f, "the key {}", shown(start)),
                    Some(end) if end.is_empty() && start.is_empty() => write!(f, "all keys"),
                    Some(end) if end.is_empty() || shown(end).ends_keyspace_of(&shown(start)) => {
                        write!(f, "all keys from {}", shown(start))
                    }
                    Some(end) => write!(f, "all keys from {} to {}", shown(start), shown(end)),
                }
            }
        }
    }
}

impl std::error::Error for Denied {}

fn shown(key: &[u8]) -> ShownKey {
    ShownKey::new(key).cut(SHOWN_KEY_BYTES)
}
