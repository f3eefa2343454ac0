//! All that one caller may do, worked out once for each version of the table.

use base::KeyRange;
use bytes::Bytes;
use proto::authpb::Permission;
use proto::authpb::permission::Type;

use crate::error::{Denied, Lack};
use crate::ranges::{self, Ranges};
use crate::roles::{NODE, ReadyMade, Right};

/// The condition for a call or a page as a whole.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Need {
    /// No login.
    Nothing,
    /// Any user of the table.
    User,
    /// A user, whose requests the service then judges by their keys.
    Keys,
    /// A permission to read, or to write, on every key.
    AllKeys(Use),
    /// A right on the whole cluster.
    Right(Right),
}

/// A use of keys. A permission to write does not include reading.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Use {
    /// To learn values, or which keys exist.
    Read,
    /// To put, delete or lock.
    Write,
}

/// The rights and permissions of a caller.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Grant {
    user: Option<String>,
    is_known: bool,
    rights: Vec<Right>,
    read: Ranges,
    write: Ranges,
    has_all_keys: bool,
}

impl Grant {
    /// The grant of a node, and of every caller while logins are off.
    pub fn everything() -> Self {
        Self::of_user(None, &[&NODE], [].iter())
    }

    /// The grant of a caller that the table does not know.
    pub(crate) fn of_stranger(name: Option<&str>) -> Self {
        Self { user: name.map(str::to_owned), ..Self::default() }
    }

    pub(crate) fn of_user<'a>(
        name: Option<&str>,
        ready_made: &[&ReadyMade],
        permissions: impl Iterator<Item = &'a Permission>,
    ) -> Self {
        let all_if = |has: bool| Vec::from_iter(has.then(KeyRange::all));
        let mut read = all_if(ready_made.iter().any(|role| role.reads_all));
        let mut write = all_if(ready_made.iter().any(|role| role.writes_all));
        for permission in permissions {
            let range = ranges::of_etcd(&permission.key, &permission.range_end);
            if permission.perm_type() != Type::Write {
                read.push(range.clone());
            }
            if permission.perm_type() != Type::Read {
                write.push(range);
            }
        }
        let (read, write) = (Ranges::union(read), Ranges::union(write));
        Self {
            user: name.map(str::to_owned),
            is_known: true,
            rights: ready_made.iter().flat_map(|role| role.rights).copied().collect(),
            has_all_keys: read.has_all() && write.has_all(),
            read,
            write,
        }
    }

    /// Whether the caller may read and write all keys, so that no request needs to be judged.
    pub fn has_all_keys(&self) -> bool {
        self.has_all_keys
    }

    /// Whether the caller has a right.
    pub fn has(&self, right: Right) -> bool {
        self.rights.contains(&right)
    }

    /// Checks the condition of a call.
    pub fn meets(&self, need: Need) -> Result<(), Denied> {
        match need {
            Need::Nothing => Ok(()),
            _ if !self.is_known => Err(self.denied(Lack::User)),
            Need::User | Need::Keys => Ok(()),
            Need::AllKeys(to) => self.range(to, &Bytes::new(), &Bytes::new()),
            Need::Right(right) if self.has(right) => Ok(()),
            Need::Right(right) => Err(self.denied(Lack::Right(right))),
        }
    }

    /// Whether the caller may use a key so.
    pub fn may(&self, to: Use, key: &[u8]) -> bool {
        self.ranges(to).around(key).is_some()
    }

    /// Checks a use of single keys.
    pub fn keys<'a>(
        &self,
        to: Use,
        keys: impl IntoIterator<Item = &'a Bytes>,
    ) -> Result<(), Denied> {
        match keys.into_iter().find(|key| !self.may(to, key)) {
            Some(key) => Err(self.denied_keys(to, key, None)),
            None => Ok(()),
        }
    }

    /// Checks a use of the keys from `start` up to `end`. An empty end is open, and a range that
    /// runs backwards counts as the keys between its bounds.
    pub fn range(&self, to: Use, start: &Bytes, end: &Bytes) -> Result<(), Denied> {
        let (start, end) = if !end.is_empty() && end < start { (end, start) } else { (start, end) };
        let is_nothing = !end.is_empty() && start == end;
        match is_nothing || self.ranges(to).covers(start, end) {
            true => Ok(()),
            false => Err(self.denied_keys(to, start, Some(end))),
        }
    }

    pub(crate) fn ranges(&self, to: Use) -> &Ranges {
        match to {
            Use::Read => &self.read,
            Use::Write => &self.write,
        }
    }

    fn denied_keys(&self, to: Use, start: &Bytes, end: Option<&Bytes>) -> Denied {
        let verb = if to == Use::Read { "read" } else { "write" };
        match self.is_known {
            true => self.denied(Lack::Keys { verb, start: start.clone(), end: end.cloned() }),
            false => self.denied(Lack::User),
        }
    }

    fn denied(&self, lack: Lack) -> Denied {
        Denied { user: self.user.clone(), lack }
    }
}
