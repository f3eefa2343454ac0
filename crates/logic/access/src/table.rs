//! The table of users and roles, and its stored form.
//!
//! The limits on the table's size and on the length of names are here; the limit on the length of
//! passwords is in `passwords.rs` of crate `auth`.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use bytes::Bytes;
use proto::authpb::permission::Type;
use proto::authpb::{self, Permission, UserAddOptions};
use proto::pontoonpb::AccessTable;

use crate::error::AccessError;
use crate::grant::Grant;
use crate::roles::{ANONYMOUS, READY_MADE, ROOT, ready_made};

/// The largest table, as stored. Each edit writes and sends the whole table, which has room for
/// about ten thousand users with a role each.
pub const TABLE_BYTES_MAX: usize = 2 << 20;

/// The longest name of a user or role. A user's name travels in the heads of calls.
pub const NAME_BYTES_MAX: usize = 512;

/// A user.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct User {
    /// The password's hash, in the text form of bcrypt. No password matches an empty hash.
    pub hash: Bytes,
    /// The user is known by a certificate only.
    pub has_no_password: bool,
    /// The names of the user's roles.
    pub roles: BTreeSet<String>,
}

/// Users, roles and the switch.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Table {
    pub(crate) version: u64,
    /// Edits that etcd counts.
    pub(crate) edits: u64,
    pub(crate) is_on: bool,
    pub(crate) secret: Bytes,
    pub(crate) users: BTreeMap<String, User>,
    /// The permissions of each role, in the order of their keys.
    pub(crate) roles: BTreeMap<String, Vec<Permission>>,
}

/// Without hashes and the secret.
impl fmt::Debug for Table {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (users, roles) = (self.users.len(), self.roles.len());
        write!(f, "Table {}: {users} users, {roles} roles, on: {}", self.version, self.is_on)
    }
}

impl Table {
    /// Grows with every edit, and is never used for two tables. 0: there has been no edit.
    pub fn version(&self) -> u64 {
        self.version
    }

    /// etcd's auth revision.
    pub fn revision(&self) -> u64 {
        self.edits + 1
    }

    /// Whether logins are on.
    pub fn is_on(&self) -> bool {
        self.is_on
    }

    /// The key that only nodes know: for their proof to each other, and for tokens. Empty until
    /// logins are first switched on.
    pub fn secret(&self) -> &Bytes {
        &self.secret
    }

    /// The users, by name.
    pub fn users(&self) -> &BTreeMap<String, User> {
        &self.users
    }

    /// The roles that were created, by name.
    pub fn roles(&self) -> &BTreeMap<String, Vec<Permission>> {
        &self.roles
    }

    /// The permissions of a role, as etcd's RoleGet shows them.
    pub fn permissions_of(&self, role: &str) -> Result<Vec<Permission>, AccessError> {
        let permissions = self.roles.get(role).ok_or(AccessError::RoleNotFound)?;
        if role != ROOT {
            return Ok(permissions.clone());
        }
        let range_end = Bytes::from_static(&[0]);
        Ok(vec![Permission { perm_type: Type::Readwrite.into(), key: Bytes::new(), range_end }])
    }

    /// All that a caller with this name, or without a name, may do.
    pub fn grant(&self, name: Option<&str>) -> Grant {
        if !self.is_on {
            return Grant::everything();
        }
        let Some((name, user)) = self.users.get_key_value(name.unwrap_or(ANONYMOUS)) else {
            return Grant::of_stranger(name);
        };
        let ready_made: Vec<_> = user.roles.iter().filter_map(|role| ready_made(role)).collect();
        let permissions = user.roles.iter().filter_map(|role| self.roles.get(role)).flatten();
        Grant::of_user(Some(name), &ready_made, permissions)
    }

    /// The stored form.
    pub fn to_message(&self) -> AccessTable {
        AccessTable {
            version: self.version,
            edits: self.edits,
            secret: self.secret.clone(),
            ..self.for_backup()
        }
    }

    /// The part that has a meaning in another cluster, or in an etcd.
    pub fn for_backup(&self) -> AccessTable {
        let user = |(name, user): (&String, &User)| authpb::User {
            name: name.clone().into(),
            password: user.hash.clone(),
            roles: user.roles.iter().cloned().collect(),
            options: Some(UserAddOptions { no_password: user.has_no_password }),
        };
        let role = |(name, permissions): (&String, &Vec<Permission>)| authpb::Role {
            name: name.clone().into(),
            key_permission: permissions.clone(),
        };
        AccessTable {
            is_on: self.is_on,
            users: self.users.iter().map(user).collect(),
            roles: self.roles.iter().map(role).collect(),
            ..AccessTable::default()
        }
    }

    /// The same for etcd, which knows no built-in role but root. The others that users have become
    /// roles with their permissions on keys.
    pub fn for_etcd(&self) -> AccessTable {
        let mut table = self.for_backup();
        let is_granted = |name| self.users.values().any(|user| user.roles.contains(name));
        for role in READY_MADE.iter().filter(|role| role.name != ROOT && is_granted(role.name)) {
            let perm_type = if role.writes_all { Type::Readwrite } else { Type::Read }.into();
            let (key, range_end) = (Bytes::from_static(&[0]), Bytes::from_static(&[0]));
            let all = role.reads_all.then_some(Permission { perm_type, key, range_end });
            table
                .roles
                .push(authpb::Role { name: role.name.into(), key_permission: Vec::from_iter(all) });
        }
        table.roles.sort_by(|a, b| a.name.cmp(&b.name));
        table
    }

    /// Reads the stored form. A permission that names no key is left out: earlier releases of etcd
    /// took such permissions.
    pub fn from_message(message: AccessTable) -> Result<Self, String> {
        let AccessTable { version, edits, is_on, secret, users, roles } = message;
        let text = |name: Bytes| {
            String::from_utf8(name.into()).map_err(|_| "a name is not UTF-8".to_owned())
        };
        let mut table = Self { version, edits, is_on, secret, ..Self::default() };
        for authpb::User { name, password: hash, roles, options } in users {
            let has_no_password = options.is_some_and(|options| options.no_password);
            let roles = roles.into_iter().collect();
            table.users.insert(text(name)?, User { hash, has_no_password, roles });
        }
        for authpb::Role { name, mut key_permission } in roles {
            key_permission.retain(is_valid);
            table.roles.insert(text(name)?, key_permission);
        }
        Ok(table)
    }
}

/// Whether a permission is of a known type, and names at least one key.
pub(crate) fn is_valid(Permission { perm_type, key, range_end }: &Permission) -> bool {
    let has_keys = matches!(range_end[..], [] | [0]) || range_end > key;
    Type::try_from(*perm_type).is_ok() && !key.is_empty() && has_keys
}
