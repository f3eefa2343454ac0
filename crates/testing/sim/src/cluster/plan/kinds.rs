//! The kinds of faults and of admin requests.

/// A kind of fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Fault {
    /// Messages and calls are lost.
    Loss,
    /// Messages come twice.
    Duplicates,
    /// Messages come very late, after those that were sent later.
    Stragglers,
    /// The link between two nodes is cut in one direction.
    CutOneWay,
    /// Two groups of nodes do not hear each other.
    Partition,
    /// A node is cut off from the other nodes in both directions.
    Isolate,
    /// Messages between two nodes are slow.
    SlowLink,
    /// One kind of message does not reach a node.
    Filter,
    /// The files of snapshots are cut short on their way, or a bit of them flips, on their way or
    /// once they are there.
    SnapshotDamage,
    /// A process stands still.
    Pause,
    /// One thread of a process stands still.
    Stall,
    /// A process ends.
    Kill,
    /// A process ends between two effects of a turn.
    KillMidTurn,
    /// A machine loses power.
    PowerLoss,
    /// A machine loses power between two effects of a turn.
    PowerLossMidTurn,
    /// All machines lose power.
    Blackout,
    /// A disk is a hundred times slower.
    SlowDisk,
    /// A sync of the log fails.
    FailedSync,
    /// A write or a sync of the engine fails, and so do all after it.
    FailedEngine,
    /// A disk is full: there is no room for the log, or for the engine.
    FullDisk,
    /// A bit flips in the raft log while its node does not run, or a segment's tail is zeroed.
    BitFlip,
    /// A part of a file of the engine cannot be read: a bit has flipped, or the disk returns EIO.
    FileDamage,
    /// A machine is lost with its data, and a new machine takes its place.
    Wipe,
    /// A monotonic clock jumps ahead.
    ClockJump,
    /// A wall clock is set.
    WallJump,
    /// A wall clock stops.
    WallStop,
}

impl Fault {
    /// Every kind of fault.
    pub const ALL: [Self; 26] = [
        Self::Loss,
        Self::Duplicates,
        Self::Stragglers,
        Self::CutOneWay,
        Self::Partition,
        Self::Isolate,
        Self::SlowLink,
        Self::Filter,
        Self::SnapshotDamage,
        Self::Pause,
        Self::Stall,
        Self::Kill,
        Self::KillMidTurn,
        Self::PowerLoss,
        Self::PowerLossMidTurn,
        Self::Blackout,
        Self::SlowDisk,
        Self::FailedSync,
        Self::FailedEngine,
        Self::FullDisk,
        Self::BitFlip,
        Self::FileDamage,
        Self::Wipe,
        Self::ClockJump,
        Self::WallJump,
        Self::WallStop,
    ];

    /// As it is written in lists.
    pub fn name(self) -> String {
        let mut name = String::new();
        for letter in format!("{self:?}").chars() {
            if letter.is_uppercase() && !name.is_empty() {
                name.push('-');
            }
            name.extend(letter.to_lowercase());
        }
        name
    }

    /// The kind of that name.
    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|fault| fault.name() == name)
    }

    /// Whether a store may be gone for good after it.
    pub(crate) fn loses_stores(self) -> bool {
        matches!(self, Self::Wipe | Self::BitFlip | Self::FileDamage)
    }
}

/// The kinds of admin request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum AdminKind {
    /// A region is cut.
    Split,
    /// The members of a region change.
    Change,
    /// Leadership moves to another replica.
    Transfer,
    /// A region is merged into its neighbour.
    Merge,
    /// The replicas of a region are compared.
    Check,
    /// A region is closed for a flashback, for a while.
    Flashback,
}

impl AdminKind {
    /// Every kind of request.
    pub const ALL: [Self; 6] =
        [Self::Split, Self::Change, Self::Transfer, Self::Merge, Self::Check, Self::Flashback];

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Split => "split",
            Self::Change => "change",
            Self::Transfer => "transfer",
            Self::Merge => "merge",
            Self::Check => "check",
            Self::Flashback => "flashback",
        }
    }
}
