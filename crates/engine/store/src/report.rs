//! Reports of a shard to the rest of the node, mostly for the placement driver.

use std::sync::Arc;

use base::limits::{RAFT_INIT_LOG_INDEX, RAFT_INIT_LOG_TERM};
use base::{Index, Peer, PeerId, Region, RegionId, StoreId, Term};

use crate::split_check::SplitWanted;

/// News about a region of this store, for other components.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Report {
    /// The replica here leads and serves reads in this term: at the begin of the leadership, after
    /// each change and once in a while. Or it is about to: its region was cut off one that is led
    /// here. For the placement driver.
    Leads(RegionReport),
    /// The replica here no longer leads.
    Lost(RegionId),
    /// A region led here should be cut: ids are needed for its parts.
    WantsSplit(SplitWanted),
    /// A log of this region lies here, and no replica: what does placement know of it? Asked again
    /// once in a while.
    Orphan(RegionId),
    /// Groups sleep together with this store, and less is heard of it than usual. The node finds
    /// out whether its process lives, and answers with `ShardInput::StandsStill` if so.
    Silent(StoreId),
    /// The replica's data differ from its leader's, and no UnsafeDestroyRange explains that.
    Differs(RegionId),
    /// The replica of the system region here was removed; these stores had the others. Its rows are
    /// still here, and go as soon as this was taken.
    LeftPlacement(Vec<StoreId>),
}

/// A leader's report of its region.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RegionReport {
    /// The descriptor.
    pub region: Arc<Region>,
    /// The leader.
    pub leader: Peer,
    /// Its term.
    pub term: Term,
    /// Index of the last entry applied.
    pub applied: Index,
    /// Bytes written since the last report.
    pub written_bytes: u64,
    /// Keys written since the last report.
    pub written_keys: u64,
    /// Bytes read since the last report.
    pub read_bytes: u64,
    /// Keys read since the last report.
    pub read_keys: u64,
    /// Read requests since the last report.
    pub read_requests: u64,
    /// Bytes that the region's data take up, about; zero: not known yet.
    pub approximate_bytes: u64,
    /// Keys in the region, about; zero: not known yet.
    pub approximate_keys: u64,
    /// Entries of the log that the last of its members does not have yet.
    pub lag: u64,
    /// Members that lag so far behind that they should not be promoted or led by, in the order of
    /// their ids. A change of it is reported soon.
    pub pending: Vec<PeerId>,
    /// Members that were not heard for a while, with the seconds since then.
    pub down: Vec<(PeerId, u64)>,
}

impl RegionReport {
    /// A report that tells nothing of traffic, size and other members.
    pub fn new(region: Arc<Region>, leader: Peer, term: Term, applied: Index) -> Self {
        Self {
            region,
            leader,
            term,
            applied,
            written_bytes: 0,
            written_keys: 0,
            read_bytes: 0,
            read_keys: 0,
            read_requests: 0,
            approximate_bytes: 0,
            approximate_keys: 0,
            lag: 0,
            pending: Vec::new(),
            down: Vec::new(),
        }
    }

    /// Whether the report has no traffic, and tells the placement driver the same as `earlier`. The
    /// seconds for which a member is down do not count: no decision depends on them.
    pub fn repeats(&self, earlier: &Self) -> bool {
        let member = |(id, _): &(PeerId, u64)| *id;
        self.written_bytes + self.written_keys + self.read_requests == 0
            && (&self.region, self.leader, self.term)
                == (&earlier.region, earlier.leader, earlier.term)
            && self.approximate_bytes == earlier.approximate_bytes
            && self.approximate_keys == earlier.approximate_keys
            && self.pending == earlier.pending
            && self.down.iter().map(member).eq(earlier.down.iter().map(member))
    }

    /// A region that was just cut off one that `store_id` leads.
    pub(crate) fn of_start(region: &Arc<Region>, store_id: StoreId) -> Self {
        let leader = *region.peer_on(store_id).expect("it has the members of its parent");
        Self::new(region.clone(), leader, RAFT_INIT_LOG_TERM, RAFT_INIT_LOG_INDEX)
    }
}
