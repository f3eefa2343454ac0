//! The ready-made roles, for calls that act on the whole cluster.
//!
//! Their names begin with `pontoon:`, so that a role of an etcd that is moved here gains nothing by
//! its name. Like etcd's `root`, they are granted without being created.

/// The user, and the role, that manage users and roles.
pub const ROOT: &str = "root";

/// If this user exists, callers without a name have this user's roles.
pub const ANONYMOUS: &str = "pontoon:anonymous";

/// No role with this prefix can be created.
pub(crate) const RESERVED: &str = "pontoon:";

/// A right on the whole cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Right {
    /// To look at the cluster's state.
    Monitor,
    /// To change stores, regions and settings, and to read logs and profiles.
    Operate,
    /// To have the stores write backups, and to hold back garbage collection.
    Backup,
    /// To put rows and the cluster's state in, and to destroy rows, past transactions.
    Restore,
    /// To manage users and roles.
    Root,
    /// To speak Raft, and to call in another caller's name.
    Node,
}

impl Right {
    /// The smallest role that has the right.
    pub fn role(self) -> &'static str {
        let has = |role: &&ReadyMade| role.rights.contains(&self);
        READY_MADE.iter().find(has).expect("the last role has every right").name
    }
}

/// A role that is always there.
#[derive(Clone, Copy, Debug)]
pub struct ReadyMade {
    /// The name by which the role is granted.
    pub name: &'static str,
    /// A line for people.
    pub purpose: &'static str,
    pub(crate) rights: &'static [Right],
    pub(crate) reads_all: bool,
    pub(crate) writes_all: bool,
}

const OF_RESTORE: [Right; 4] = [Right::Monitor, Right::Operate, Right::Backup, Right::Restore];

/// The ready-made roles, the smaller first.
pub const READY_MADE: [ReadyMade; 7] = [
    ReadyMade {
        name: "pontoon:monitor",
        purpose: "look at the cluster",
        rights: &[Right::Monitor],
        reads_all: false,
        writes_all: false,
    },
    ReadyMade {
        name: "pontoon:operator",
        purpose: "look at and change stores, regions and settings",
        rights: &[Right::Monitor, Right::Operate],
        reads_all: false,
        writes_all: false,
    },
    ReadyMade {
        name: "pontoon:backup",
        purpose: "read all keys; back up and export",
        rights: &[Right::Monitor, Right::Backup],
        reads_all: true,
        writes_all: false,
    },
    ReadyMade {
        name: "pontoon:restore",
        purpose: "read and write all keys; back up, restore, import and operate",
        rights: &OF_RESTORE,
        reads_all: true,
        writes_all: true,
    },
    // TiDB collects garbage in all keys, ingests indexes, sets rules and runs BACKUP and RESTORE.
    ReadyMade {
        name: "pontoon:tidb",
        purpose: "be a TiDB, BR or Lightning: as pontoon:restore",
        rights: &OF_RESTORE,
        reads_all: true,
        writes_all: true,
    },
    ReadyMade {
        name: ROOT,
        purpose: "do all that, and manage users and roles",
        rights: &[Right::Monitor, Right::Operate, Right::Backup, Right::Restore, Right::Root],
        reads_all: true,
        writes_all: true,
    },
    NODE,
];

pub(crate) const NODE: ReadyMade = ReadyMade {
    name: "pontoon:node",
    purpose: "join as a node, which may do everything",
    rights: &[
        Right::Monitor,
        Right::Operate,
        Right::Backup,
        Right::Restore,
        Right::Root,
        Right::Node,
    ],
    reads_all: true,
    writes_all: true,
};

pub(crate) fn ready_made(name: &str) -> Option<&'static ReadyMade> {
    READY_MADE.iter().find(|role| role.name == name)
}
