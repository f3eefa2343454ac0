//! A region's state as seen from outside its shard: an immutable [`RegionView`], replaced as a
//! whole.
//!
//! The shard publishes a new view at the end of a turn in which something changed that readers go
//! by. Readers on other threads take the `Arc` they find: it may lag behind the shard, never lead
//! it. A local read looks twice, before and after it takes its data, and is valid only if the
//! *second* look still finds a leader with a valid lease in the same term and epoch
//! ([`RegionView::still_readable`]).

use std::sync::Arc;

use base::{Epoch, Index, Instant, Peer, PeerId, Region, RegionId, StoreId, Term, TimeStamp};
use proto::kvrpcpb;
use raft::Body;

use crate::RegionError;
use crate::messages::RaftMessage;
use crate::split_check::Traffic;

/// The purpose of a request. A region in a flashback admits only some purposes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Purpose {
    /// Anything.
    #[default]
    Any,
    /// To read what was there at this timestamp.
    ReadAt(TimeStamp),
    /// A part of the flashback itself, which must have begun.
    Flashback,
}

impl Purpose {
    /// Of a request that changes something: only a flashback may while there is one.
    pub(crate) fn of_change(self) -> Self {
        match self {
            Self::Flashback => Self::Flashback,
            Self::Any | Self::ReadAt(_) => Self::Any,
        }
    }
}

/// Where a request is addressed to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RequestHeader {
    /// The region.
    pub region_id: RegionId,
    /// The replica the client takes for the leader.
    pub peer: Peer,
    /// The region's epoch as the client knows it. `None` never matches.
    pub epoch: Option<Epoch>,
    /// The leader's term as the client knows it; zero if it does not care.
    pub term: Term,
    /// The purpose of the request.
    pub purpose: Purpose,
}

impl RequestHeader {
    /// A request for a region of this epoch, of anything, in whatever term.
    pub fn new(region_id: RegionId, peer: Peer, epoch: Epoch) -> Self {
        Self { region_id, peer, epoch: Some(epoch), term: 0, purpose: Purpose::Any }
    }

    /// The addressee of a client's request. Omitted fields match no replica, and neither does the
    /// system region: its rows, users and roles among them, are not for clients.
    pub fn of(context: &kvrpcpb::Context) -> Self {
        let peer = context.peer.unwrap_or_default();
        Self {
            region_id: Some(RegionId(context.region_id))
                .filter(|id| !id.is_system())
                .unwrap_or_default(),
            peer: Peer::voter(PeerId(peer.id), StoreId(peer.store_id)),
            epoch: context.region_epoch.as_ref().map(proto::epoch_from_proto),
            term: context.term,
            purpose: Purpose::Any,
        }
    }
}

/// Whether a replica's data can be trusted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Condition {
    /// No damage is known.
    #[default]
    Sound,
    /// A damaged file covers the replica: reads are right, or fail. It leads only if no sound voter
    /// can.
    Damaged,
    /// The replica serves nothing, and waits for a snapshot.
    Lost,
}

/// A region as of the end of its shard's last turn.
#[derive(Clone, Debug)]
pub struct RegionView {
    /// The descriptor: the applier's, at most as new as its own.
    pub region: Arc<Region>,
    /// The replica on this store.
    pub peer: Peer,
    /// The leader, if known.
    pub leader: Option<Peer>,
    /// Raft term.
    pub term: Term,
    /// The replica here has applied up to this index; what readers see in the engine is at least as
    /// new.
    pub applied: Index,
    /// Keys written to the replica here since it was made or the store began.
    pub written: u64,
    /// Whether local reads are allowed before `lease_until`: the replica leads, has applied an
    /// entry of its own term, and its keys are not about to become another region's.
    pub serves_reads: bool,
    /// End of the lease.
    pub lease_until: Instant,
    /// Read counters, updated by the readers.
    pub traffic: Arc<Traffic>,
    /// Identifies the replica's data; changes when a snapshot replaces the data. A value is never
    /// reused on this store.
    pub generation: (u64, u32),
    /// Whether the data here are whole. Not while a snapshot is taken in.
    pub has_data: bool,
    /// Whether the data are damaged.
    pub condition: Condition,
    /// The replica leads this term by an unsafe recovery, so committed entries may be lost. Changes
    /// only with the leader or the term.
    pub leads_after_loss: bool,
}

impl RegionView {
    /// Whether the replica here leads.
    pub fn is_leader(&self) -> bool {
        self.leader.is_some_and(|leader| leader.id == self.peer.id)
    }

    /// A tombstone message for the replica. An unsafe recovery sends the message in
    /// the place of lost members.
    pub fn removal(&self) -> RaftMessage {
        let Region { id, epoch, .. } = *self.region;
        let epoch = Epoch { conf_ver: epoch.conf_ver + 1, ..epoch };
        let notice =
            RaftMessage::notice(id, self.peer, self.peer, self.term.max(1), Body::TermOver);
        RaftMessage { epoch, tombstone: true, ..notice }
    }

    /// Whether a read may be answered from the engine at `now` without asking the group.
    pub fn has_lease(&self, now: Instant) -> bool {
        self.serves_reads && now < self.lease_until
    }

    /// The second look of a local read that began under `first`: same leadership, same key range,
    /// lease still valid after the data was taken.
    pub fn still_readable(&self, first: &RegionView, now: Instant) -> bool {
        self.term == first.term
            && self.region.epoch.version == first.region.epoch.version
            && self.has_lease(now)
    }

    /// Whether what the replica here holds is still what it held in `first`, and more.
    pub fn has_same_data(&self, first: &RegionView) -> bool {
        self.has_data && first.has_data && self.generation == first.generation
    }

    /// Whether the request may go to this replica as the leader. The checks are made in the order
    /// that clients rely on (peer, leader, term, epoch, flashback); the first that fails is
    /// returned.
    pub fn check(&self, header: &RequestHeader) -> Result<(), RegionError> {
        self.check_leader(header)?;
        check_flashback(&self.region, header.purpose)
    }

    /// Like [`check`](Self::check), for a request that has nothing to do with the data.
    pub(crate) fn check_leader(&self, header: &RequestHeader) -> Result<(), RegionError> {
        self.check_peer(header)?;
        let region = self.region.id;
        if !self.is_leader() {
            return Err(RegionError::NotLeader { region, leader: self.leader });
        }
        self.check_term_and_epoch(header)
    }

    /// Like [`check`](Self::check), for a request that any replica may take.
    pub fn check_replica(&self, header: &RequestHeader) -> Result<(), RegionError> {
        self.check_peer(header)?;
        self.check_term_and_epoch(header)?;
        check_flashback(&self.region, header.purpose)
    }

    fn check_peer(&self, header: &RequestHeader) -> Result<(), RegionError> {
        if header.peer.id == self.peer.id {
            return Ok(());
        }
        let requested = header.peer.id;
        Err(RegionError::MismatchPeerId { region: self.region.id, requested, actual: self.peer.id })
    }

    fn check_term_and_epoch(&self, header: &RequestHeader) -> Result<(), RegionError> {
        let region = self.region.id;
        if header.term != 0 && header.term.saturating_add(1) < self.term {
            return Err(RegionError::StaleCommand(region));
        }
        self.check_epoch(header.epoch)
    }

    /// Whether `epoch` speaks of the same key range: only `version` counts for requests on data.
    pub fn check_epoch(&self, epoch: Option<Epoch>) -> Result<(), RegionError> {
        if epoch.is_some_and(|epoch| epoch.version == self.region.epoch.version) {
            return Ok(());
        }
        Err(RegionError::EpochNotMatch { current: vec![self.region.clone()] })
    }

    /// Whether `key` lies in the region.
    pub fn check_key(&self, key: &[u8]) -> Result<(), RegionError> {
        if self.region.range.contains(key) {
            return Ok(());
        }
        let key = bytes::Bytes::copy_from_slice(key);
        Err(RegionError::KeyNotInRegion { key, region: self.region.clone() })
    }
}

/// Whether a region lets a request for this purpose in: while it is flashed back only what belongs
/// to that, and reads of before.
pub(crate) fn check_flashback(region: &Region, purpose: Purpose) -> Result<(), RegionError> {
    match (region.flashback, purpose) {
        (None, Purpose::Flashback) => Err(RegionError::FlashbackNotPrepared(region.id)),
        (None, _) | (Some(_), Purpose::Flashback) => Ok(()),
        (Some(began), Purpose::ReadAt(ts)) if ts < began => Ok(()),
        (Some(began), _) => Err(RegionError::FlashbackInProgress { region: region.id, began }),
    }
}
