//! The applier's report on a region, sent after the batch is written.

use std::sync::Arc;

use base::{Index, PeerId, Region, RegionId, Term, TimeStamp};
use raft::ConfChange;

use crate::command::Merge;
use crate::consistency::RegionHash;
use crate::merge::{Absorbed, MergeState};

/// A step in a replica's life cycle, apart from entries. Durable when reported.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Milestone {
    /// The region is Applying: its log may be replaced.
    Applying,
    /// The snapshot is installed.
    Installed,
    /// The replica's data are of no use, and will not be used after a restart.
    Lost,
    /// The states of an empty region are written. The region is the only child.
    Founded,
    /// The region is a Tombstone of this peer: its log may go, and its data.
    Destroyed(PeerId),
}

/// How far a region's replica has got: written to the engine, visible to readers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Applied {
    /// The region.
    pub region_id: RegionId,
    /// Index of the last entry applied.
    pub index: Index,
    /// Its term.
    pub term: Term,
    /// Up to where the log may be cut once the engine is synced.
    pub truncated: (Index, Term),
    /// Bytes of keys and values written by these entries, as a measure of the region's growth.
    pub written_bytes: u64,
    /// Keys written by these entries.
    pub written_keys: u64,
    /// Whether they deleted a range, of any size.
    pub has_deleted_range: bool,
    /// Some of the written keys, one in many, to see where the region is hot.
    pub sampled_keys: Vec<bytes::Bytes>,
    /// The newest of the transactions' records among them; zero if there is none.
    pub newest_record: TimeStamp,
    /// The descriptor, if these entries changed it.
    pub region: Option<Arc<Region>>,
    /// New regions that these entries cut off. Their states are written, their logs are not.
    pub children: Vec<Arc<Region>>,
    /// Changes of members among these entries, with their indexes.
    pub conf_changes: Vec<(Index, ConfChange)>,
    /// The leader's hash of the region, if one of these entries says it.
    pub verify: Option<RegionHash>,
    /// Progress of a merge.
    pub merge: MergeNews,
    /// A step in the replica's life that follows these entries, if there are any.
    pub milestone: Option<Milestone>,
}

impl Applied {
    /// A notice of no entries.
    pub(crate) fn empty(region_id: RegionId) -> Self {
        Self {
            region_id,
            index: 0,
            term: 0,
            truncated: (0, 0),
            written_bytes: 0,
            written_keys: 0,
            has_deleted_range: false,
            sampled_keys: Vec::new(),
            newest_record: TimeStamp(0),
            region: None,
            children: Vec::new(),
            conf_changes: Vec::new(),
            verify: None,
            merge: MergeNews::default(),
            milestone: None,
        }
    }

    /// Whether the entries changed neither the region nor the replica's life.
    pub(crate) fn is_ordinary(&self) -> bool {
        let Self { region, children, conf_changes, merge, milestone, .. } = self;
        (region.is_none() && children.is_empty() && conf_changes.is_empty())
            && (milestone.is_none() && *merge == MergeNews::default())
    }

    /// The newest record that any of the notices tells of.
    pub(crate) fn newest_record(notices: &[Self]) -> TimeStamp {
        notices.iter().map(|notice| notice.newest_record).max().unwrap_or_default()
    }

    pub(crate) fn milestone(region_id: RegionId, milestone: Milestone) -> Self {
        Self { milestone: Some(milestone), ..Self::empty(region_id) }
    }
}

/// The effects of applied entries on a merge of their region.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MergeNews {
    /// The new merge state, if changed: the region now waits to be absorbed, or no longer waits.
    pub state: Option<Option<Arc<MergeState>>>,
    /// Source regions that were absorbed; their local replicas are gone.
    pub taken: Vec<RegionId>,
    /// The complete record of absorbed regions, set when `taken` is not empty.
    pub absorbed: Option<Arc<Absorbed>>,
    /// The next entry takes over a region whose log is not all applied here.
    pub(crate) waits: Option<Arc<Merge>>,
}
