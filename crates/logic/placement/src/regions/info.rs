//! The placement driver's information about a region, from the leader's last report.

use std::fmt;

use base::{Epoch, KeyRange, Peer, PeerId, RegionId, StoreId};
use bytes::Bytes;
use proto::{epoch_from_proto, metapb, pdpb, peer_from_proto};

use super::load::{Flow, Load};

/// The sizes and counts of a heartbeat are cut off here, far above any region's (16 TiB), so that
/// their sums over a million regions do not overflow.
const FIGURE_MAX: u64 = 1 << 44;

/// Peers of a region. Schedulers compare the peers pairwise.
const PEERS_MAX: usize = 256;

/// The known state of a region. Never changed in place.
#[derive(Clone, Debug, PartialEq)]
pub struct RegionInfo {
    /// Its descriptor. Has an epoch, a non-zero id and a range that can hold keys.
    pub meta: metapb::Region,
    /// Where it began under this epoch, if a part that was split off has taken its first keys
    /// since.
    pub began_at: Option<Bytes>,
    /// Its leader; `None` until one has reported.
    pub leader: Option<metapb::Peer>,
    /// Peers that the leader has not heard of for a while.
    pub down_peers: Vec<pdpb::PeerStats>,
    /// Peers that are still catching up.
    pub pending_peers: Vec<metapb::Peer>,
    /// The leader's term; 0 if it was not told.
    pub term: u64,
    /// Rough size of the data in bytes; 0 if unknown.
    pub approximate_size: u64,
    /// Rough number of keys; 0 if unknown.
    pub approximate_keys: u64,
    /// Traffic in the last heartbeat's interval.
    pub flow: Flow,
    /// Traffic in a second, over the last minutes.
    pub load: Load,
}

impl RegionInfo {
    /// A region of which only the descriptor is known. Fails, and says what is wrong, if the
    /// descriptor cannot be that of a region on the map.
    pub(crate) fn new(meta: metapb::Region) -> Result<Self, &'static str> {
        if RegionId(meta.id).is_system() {
            return Err("the system region holds no keys of clients");
        }
        Self::bare(meta)
    }

    fn bare(meta: metapb::Region) -> Result<Self, &'static str> {
        if meta.id == 0 {
            return Err("the region's id is zero");
        }
        if meta.region_epoch.is_none() {
            return Err("the region has no epoch");
        }
        if meta.peers.len() > PEERS_MAX {
            return Err("the region has more than 256 peers");
        }
        if meta.peers.iter().any(|peer| peer.id == 0 || peer.store_id == 0) {
            return Err("a peer of the region has no id, or no store");
        }
        if KeyRange::new(meta.start_key.clone(), meta.end_key.clone()).is_empty() {
            return Err("the region can hold no key");
        }
        Ok(Self {
            meta,
            began_at: None,
            leader: None,
            down_peers: Vec::new(),
            pending_peers: Vec::new(),
            term: 0,
            approximate_size: 0,
            approximate_keys: 0,
            flow: Flow::default(),
            load: Load::default(),
        })
    }

    /// Reads a heartbeat of any region, including the system region. Otherwise fails like
    /// [`new`](Self::new).
    pub(crate) fn reported(request: &pdpb::RegionHeartbeatRequest) -> Result<Self, &'static str> {
        let meta = request.region.clone().ok_or("no region in the heartbeat")?;
        let leader = request.leader.ok_or("no leader in the heartbeat")?;
        if request.down_peers.len().max(request.pending_peers.len()) > PEERS_MAX {
            return Err("the region has more than 256 peers that are down or pending");
        }
        if !meta.peers.iter().any(|peer| peer.id == leader.id) {
            return Err("the leader is not one of the region's peers");
        }
        Ok(Self {
            leader: Some(leader),
            down_peers: request.down_peers.clone(),
            pending_peers: request.pending_peers.clone(),
            term: request.term,
            approximate_size: request.approximate_size.min(FIGURE_MAX),
            approximate_keys: request.approximate_keys.min(FIGURE_MAX),
            flow: Flow {
                written_bytes: request.bytes_written.min(FIGURE_MAX),
                written_keys: request.keys_written.min(FIGURE_MAX),
                read_bytes: request.bytes_read.min(FIGURE_MAX),
                read_keys: request.keys_read.min(FIGURE_MAX),
                read_requests: request
                    .query_stats
                    .as_ref()
                    .map_or(0, read_requests)
                    .min(FIGURE_MAX),
            },
            ..Self::bare(meta)?
        })
    }

    /// Its id.
    pub fn id(&self) -> RegionId {
        RegionId(self.meta.id)
    }

    /// Its descriptor as clients may keep it. They take an id and an epoch for one region, and
    /// `tikv-client` 0.4.0 panics when it was told two beginnings of it.
    pub(crate) fn told(&self) -> metapb::Region {
        let start_key = self.began_at.as_ref().unwrap_or(&self.meta.start_key).clone();
        metapb::Region { start_key, ..self.meta.clone() }
    }

    /// The region's key range, in the form in which regions are split.
    pub fn range(&self) -> KeyRange {
        KeyRange::new(self.meta.start_key.clone(), self.meta.end_key.clone())
    }

    /// The region's epoch.
    pub fn epoch(&self) -> Epoch {
        let epoch = self.meta.region_epoch.expect("checked when the value was made");
        epoch_from_proto(&epoch)
    }

    /// The region's peers.
    pub(crate) fn peers(&self) -> Vec<Peer> {
        self.meta.peers.iter().map(peer_from_proto).collect()
    }

    /// The peers that lag behind.
    pub(crate) fn pending(&self) -> Vec<PeerId> {
        self.pending_peers.iter().map(|peer| PeerId(peer.id)).collect()
    }

    /// The peers that the leader has not heard from for a while.
    pub(crate) fn down(&self) -> Vec<PeerId> {
        let peers = self.down_peers.iter().filter_map(|down| down.peer.as_ref());
        peers.map(|peer| PeerId(peer.id)).collect()
    }

    /// The leader's store, if a leader is known.
    pub fn leader_store(&self) -> Option<StoreId> {
        self.leader.as_ref().map(|leader| StoreId(leader.store_id))
    }

    /// The work per second of the region's replica on `store`.
    pub(crate) fn work_on(&self, store: StoreId) -> u64 {
        let leading = if self.leader_store() == Some(store) { self.load.leading() } else { 0 };
        self.load.following() + leading
    }

    /// Whether it differs from what is known of it in more than its traffic and its growth: then
    /// schedulers look at it again.
    pub(crate) fn is_news_after(&self, known: &RegionInfo) -> bool {
        let is_same = self.meta == known.meta
            && self.leader == known.leader
            && self.pending_peers == known.pending_peers
            && self.down() == known.down();
        !is_same || self.approximate_size < known.approximate_size
    }

    /// Whether this is not older than what is known of the same region.
    pub(crate) fn check_after(&self, known: &RegionInfo) -> Result<(), Stale> {
        assert_eq!(self.id(), known.id(), "two different regions");
        let term_is_behind = self.term > 0 && self.term < known.term;
        let is_behind = term_is_behind || self.epoch().is_behind(&known.epoch());
        if is_behind {
            return Err(Stale {
                reported: (self.id(), self.epoch(), self.term),
                known: (known.id(), known.epoch(), known.term),
            });
        }
        Ok(())
    }

    /// Whether the region goes on beyond `key` or begins there.
    pub(crate) fn is_before_end(&self, key: &[u8]) -> bool {
        self.meta.end_key.is_empty() || key < &self.meta.end_key[..]
    }
}

/// The requests that read, among the counts of a heartbeat.
pub fn read_requests(counts: &pdpb::QueryStats) -> u64 {
    counts.get.saturating_add(counts.scan).saturating_add(counts.coprocessor)
}

/// A heartbeat that is older than what is known.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Stale {
    pub(crate) reported: (RegionId, Epoch, u64),
    pub(crate) known: (RegionId, Epoch, u64),
}

impl fmt::Display for Stale {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (id, epoch, term) = self.reported;
        let (known_id, known_epoch, known_term) = self.known;
        write!(
            f,
            "region is stale: region {id} epoch {epoch} term {term}, \
             known: region {known_id} epoch {known_epoch} term {known_term}"
        )
    }
}
