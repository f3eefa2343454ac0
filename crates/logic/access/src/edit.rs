//! Edits of the table, with etcd's refusals in etcd's order.

use std::collections::btree_map::Entry;

use bytes::Bytes;
use prost::Message;
use proto::authpb::Permission;

use crate::error::AccessError;
use crate::roles::{ANONYMOUS, RESERVED, ROOT, ready_made};
use crate::table::{NAME_BYTES_MAX, TABLE_BYTES_MAX, Table, User, is_valid};

/// The notice of a restore that names the new users begins so.
pub const ADDED_USERS: &str = "users added: ";

/// That notice names so many users.
const NAMED_USERS_MAX: usize = 20;

/// A change of the table. Passwords are hashed before they come here.
#[derive(Clone)]
#[allow(missing_docs, reason = "each is named after its call in etcd's service Auth")]
pub enum Edit {
    /// The first step of switching logins on: a new secret, which all nodes then learn.
    Prepare {
        secret: Bytes,
    },
    /// The second step, once all nodes know this secret.
    Enable {
        secret: Bytes,
    },
    Disable,
    AddUser {
        name: String,
        hash: Bytes,
        has_no_password: bool,
    },
    DeleteUser {
        name: String,
    },
    ChangePassword {
        name: String,
        hash: Bytes,
    },
    GrantRole {
        user: String,
        role: String,
    },
    RevokeRole {
        user: String,
        role: String,
    },
    AddRole {
        name: String,
    },
    DeleteRole {
        name: String,
    },
    GrantPermission {
        role: String,
        permission: Option<Permission>,
    },
    RevokePermission {
        role: String,
        key: Bytes,
        range_end: Bytes,
    },
}

impl Table {
    /// The table after an edit; `None` if the edit changes nothing. `stamp` must be a number that
    /// no other edit gets, such as a timestamp.
    pub fn edited(&self, edit: Edit, stamp: u64) -> Result<Option<Self>, AccessError> {
        let mut next = self.clone();
        let is_counted = !matches!(edit, Edit::Prepare { .. } | Edit::Enable { .. });
        if !next.apply(edit)? {
            return Ok(None);
        }
        next.edits += u64::from(is_counted);
        next.stamped(self, stamp).map(Some)
    }

    /// The table with those users and roles of a backup whose names are free; `None` if there are
    /// none. Also returns lines for people. The switch stays as it is.
    pub fn adopted(
        &self,
        backup: &Self,
        stamp: u64,
    ) -> Result<(Option<Self>, Vec<String>), AccessError> {
        let (mut next, mut notices) = (self.clone(), Vec::new());
        let kept = |what: String| format!("not restored, as the cluster has its own: {what}");
        for (name, permissions) in &backup.roles {
            if next.roles.entry(name.clone()).or_insert_with(|| permissions.clone()) != permissions
            {
                notices.push(kept(format!("role {name:?}")));
            }
        }
        // The cluster's role of the same name would give a user keys that it never had.
        let differs =
            |role: &String| role != ROOT && next.roles.get(role) != backup.roles.get(role);
        for (name, user) in &backup.users {
            check_length(name)?;
            let mut user = user.clone();
            let withheld: Vec<String> = user.roles.extract_if(.., differs).collect();
            match next.users.entry(name.clone()) {
                Entry::Occupied(own) if *own.get() == user => {}
                Entry::Occupied(_) => notices.push(kept(format!("user {name:?}"))),
                Entry::Vacant(free) => {
                    free.insert(user);
                    let line =
                        |role| format!("user {name:?} is restored without the role {role:?}");
                    notices.extend(withheld.iter().map(line));
                }
            }
        }
        if let Some(added) = next.users_beyond(self) {
            notices.insert(0, added);
        }
        if backup.is_on && !self.is_on {
            let remedy = "pontoon ctl auth enable switches them on";
            notices.push(format!("logins were on in the backup, and are off here: {remedy}"));
        }
        if next == *self {
            return Ok((None, notices));
        }
        next.edits += 1;
        Ok((Some(next.stamped(self, stamp)?), notices))
    }

    /// A backup brings back users that were removed for a reason, so the mightiest come first.
    fn users_beyond(&self, before: &Self) -> Option<String> {
        let mut added =
            Vec::from_iter(self.users.iter().filter(|(name, _)| !before.users.contains_key(*name)));
        let is_mighty = |user: &User| user.roles.iter().any(|role| ready_made(role).is_some());
        added.sort_by_key(|(name, user)| (*name != ANONYMOUS, !is_mighty(user)));
        let named = |(name, user): &(&String, &User)| {
            let roles =
                Vec::from_iter(user.roles.iter().filter_map(|it| Some(ready_made(it)?.name)));
            if roles.is_empty() {
                format!("{name:?}")
            } else {
                format!("{name:?} ({})", roles.join(", "))
            }
        };
        let mut names = Vec::from_iter(added.iter().take(NAMED_USERS_MAX).map(named));
        if added.len() > names.len() {
            names.push(format!("and {} more", added.len() - names.len()));
        }
        (!names.is_empty()).then(|| format!("{ADDED_USERS}{}", names.join(", ")))
    }

    /// Checks that logins can be switched on without locking everybody out.
    pub fn check_root(&self) -> Result<(), AccessError> {
        let root = self.users.get(ROOT).ok_or(AccessError::NoRootUser)?;
        root.roles.contains(ROOT).then_some(()).ok_or(AccessError::NoRootRole)
    }

    /// A table at the limit can still shrink, and be switched.
    fn stamped(mut self, before: &Self, stamp: u64) -> Result<Self, AccessError> {
        self.version = stamp.max(before.version + 1);
        let bytes = |table: &Self| table.for_backup().encoded_len() - 2 * usize::from(table.is_on);
        if bytes(&self) > TABLE_BYTES_MAX && bytes(&self) > bytes(before) {
            let mib = TABLE_BYTES_MAX >> 20;
            let text = format!("users and roles would take more than {mib} MiB: delete some");
            return Err(AccessError::Other(text));
        }
        Ok(self)
    }

    /// Returns whether the edit counts as a change.
    fn apply(&mut self, edit: Edit) -> Result<bool, AccessError> {
        match edit {
            Edit::Prepare { .. } | Edit::Enable { .. } if self.is_on => return Ok(false),
            Edit::Prepare { secret } => self.secret = secret,
            Edit::Enable { secret } => self.enable(&secret)?,
            Edit::Disable => return Ok(std::mem::take(&mut self.is_on)),
            Edit::AddUser { name, hash, has_no_password } => {
                self.add_user(name, User { hash, has_no_password, ..User::default() })?;
            }
            Edit::DeleteUser { name } => {
                self.spare_root(name == ROOT)?;
                self.users.remove(&name).ok_or(AccessError::UserNotFound)?;
            }
            Edit::ChangePassword { name, hash } => {
                // Unlike in etcd: root cannot be added again, and may have lost its certificate.
                let is_way_back = self.is_on && name == ROOT;
                let user = self.user(&name)?;
                user.has_no_password &= !is_way_back;
                user.hash = if user.has_no_password { Bytes::new() } else { hash };
            }
            Edit::GrantRole { user, role } => {
                let is_known = self.roles.contains_key(&role) || ready_made(&role).is_some();
                let user = self.user(&user)?;
                return is_known.then(|| user.roles.insert(role)).ok_or(AccessError::RoleNotFound);
            }
            Edit::RevokeRole { user, role } => {
                self.spare_root(user == ROOT && role == ROOT)?;
                self.user(&user)?.roles.take(&role).ok_or(AccessError::RoleNotGranted)?;
            }
            Edit::AddRole { name } => self.add_role(name)?,
            Edit::DeleteRole { name } => {
                self.spare_root(name == ROOT)?;
                self.roles.remove(&name).ok_or(AccessError::RoleNotFound)?;
                self.users.values_mut().for_each(|user| drop(user.roles.take(&name)));
            }
            Edit::GrantPermission { role, permission } => {
                self.permit(&role, permission.ok_or(AccessError::PermissionNotGiven)?)?;
            }
            Edit::RevokePermission { role, key, range_end } => {
                let permissions = self.role(&role)?;
                let is_meant = |own: &Permission| own.key == key && own.range_end == range_end;
                if permissions.extract_if(.., |own| is_meant(own)).count() == 0 {
                    return Err(AccessError::PermissionNotGranted);
                }
            }
        }
        Ok(true)
    }

    fn enable(&mut self, secret: &Bytes) -> Result<(), AccessError> {
        self.check_root()?;
        if secret.is_empty() || *secret != self.secret {
            return Err(AccessError::Other("another call is switching logins on".to_owned()));
        }
        self.is_on = true;
        Ok(())
    }

    fn add_user(&mut self, name: String, user: User) -> Result<(), AccessError> {
        if name.is_empty() {
            return Err(AccessError::UserEmpty);
        }
        check_length(&name)?;
        self.users.insert(name, user).map_or(Ok(()), |_| Err(AccessError::UserExists))
    }

    fn add_role(&mut self, name: String) -> Result<(), AccessError> {
        if name.is_empty() {
            return Err(AccessError::RoleEmpty);
        }
        check_length(&name)?;
        if name.starts_with(RESERVED) {
            let text = format!("names that begin with {RESERVED:?} are for ready-made roles");
            return Err(AccessError::Other(text));
        }
        self.roles.insert(name, Vec::new()).map_or(Ok(()), |_| Err(AccessError::RoleExists))
    }

    fn permit(&mut self, role: &str, permission: Permission) -> Result<(), AccessError> {
        if !is_valid(&permission) {
            return Err(AccessError::Management);
        }
        let permissions = self.role(role)?;
        let Permission { key, range_end, .. } = &permission;
        match permissions.iter_mut().find(|own| own.key == *key && own.range_end == *range_end) {
            Some(own) => *own = permission,
            None => {
                let place = permissions.partition_point(|own| own.key <= *key);
                permissions.insert(place, permission);
            }
        }
        Ok(())
    }

    fn spare_root(&self, touches_root: bool) -> Result<(), AccessError> {
        if self.is_on && touches_root { Err(AccessError::Management) } else { Ok(()) }
    }

    fn user(&mut self, name: &str) -> Result<&mut User, AccessError> {
        self.users.get_mut(name).ok_or(AccessError::UserNotFound)
    }

    fn role(&mut self, name: &str) -> Result<&mut Vec<Permission>, AccessError> {
        self.roles.get_mut(name).ok_or(AccessError::RoleNotFound)
    }
}

fn check_length(name: &str) -> Result<(), AccessError> {
    match name.len() {
        ..=NAME_BYTES_MAX => Ok(()),
        bytes => Err(AccessError::Other(format!(
            "a name has {bytes} bytes, and the limit is {NAME_BYTES_MAX}"
        ))),
    }
}
