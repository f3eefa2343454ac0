//! The creation of replicas and their raft nodes.

use std::sync::Arc;

use base::{Index, Peer, Prng, Region, StoreId, Term};
use raft::{HardState, RawNode};
use storage::log::LogReader;

use super::backlog::Backlog;
use super::peer_storage::PeerStorage;
use super::{Compaction, Contacts, GATHER_ENTRIES, Merging, ReadQueue, Replica, Reporting};
use crate::Fatal;
use crate::command::members;
use crate::config::ShardConfig;
use crate::messages::RaftMessage;
use crate::read::Lease;
use crate::start::ReplicaStart;

/// Small pages let many regions share the bound of the backlog.
const PAGES_A_BACKLOG: usize = 16;

/// Makes the replicas of a shard.
pub(crate) struct Factory {
    config: ShardConfig,
    log: LogReader,
    prng: Prng,
    backlog: Backlog,
    /// The number of raft nodes made so far, which tells the lives of a region apart.
    lives: u64,
}

impl Factory {
    pub(crate) fn new(config: ShardConfig, log: LogReader, prng: Prng) -> Self {
        Self { backlog: Backlog::of_store(&config), config, log, prng, lives: 0 }
    }

    /// A replica of a region whose states are durable.
    pub(crate) fn start(&mut self, start: &ReplicaStart, store: StoreId) -> Result<Replica, Fatal> {
        let ReplicaStart { region, apply, hard_state, .. } = start;
        let peer = *region.peer_on(store).expect("a replica is born on a member's store");
        let term = self.log.term(region.id, apply.applied).unwrap_or(0);
        let mut replica = self.make(region.clone(), peer, *hard_state, (apply.applied, term))?;
        replica.merging = Merging::new(start);
        replica.compaction.recovered(apply.truncated);
        Ok(replica)
    }

    /// A replica that knows only its ids. `vote` preserves the vote cast in this region by an
    /// earlier process or an earlier replica.
    pub(crate) fn empty(
        &mut self,
        message: &RaftMessage,
        vote: HardState,
    ) -> Result<Replica, Fatal> {
        let RaftMessage { region_id: id, epoch, to, .. } = *message;
        let range = message.range.clone().unwrap_or_default();
        let region = Arc::new(Region { id, range, epoch, peers: Vec::new(), flashback: None });
        let mut replica = self.make(region, to, vote, self.log.truncated(id))?;
        if self.log.last_index(id) > 0 {
            // The log of a split that the engine has forgotten: without its data.
            replica.lose().map_err(|cause| Fatal::raft(id, &cause))?;
        }
        Ok(replica)
    }

    fn make(
        &mut self,
        region: Arc<Region>,
        peer: Peer,
        hard_state: HardState,
        applied: (Index, Term),
    ) -> Result<Replica, Fatal> {
        let (node, life) = self.raw_node(&region, peer, hard_state, applied.0)?;
        Ok(Replica {
            compaction: Compaction::new(self.log.truncated(region.id)),
            region,
            peer,
            life,
            node,
            applied,
            ticks: 0,
            led_at: 0,
            rescued_in: None,
            proposals: Default::default(),
            backlog: self.backlog.another(),
            reads: ReadQueue::new(self.prng.next_u64(), &self.config),
            lease: Lease::new(self.config.lease()),
            contacts: Contacts::new(u64::from(self.config.election_ticks) * 2),
            reporting: Reporting::new(self.config.tick),
            growth: Default::default(),
            load: Default::default(),
            traffic: Arc::default(),
            comparison: Default::default(),
            idle: Default::default(),
            installer: Default::default(),
            repairing: Default::default(),
            wants: Vec::new(),
            merging: Merging::default(),
            moving: Default::default(),
            leaving: false,
            shown: None,
            sorted: None,
            asleep_at: None,
        })
    }

    /// A raft node on the region's log, and the number of the node's life.
    pub(super) fn raw_node(
        &mut self,
        region: &Region,
        peer: Peer,
        hard_state: HardState,
        applied: Index,
    ) -> Result<(RawNode, u64), Fatal> {
        let id = region.id;
        let storage = PeerStorage::new(id, self.log.clone(), hard_state, members::conf_of(region));
        let config = raft::Config {
            election_ticks: self.config.election_ticks,
            heartbeat_ticks: self.config.heartbeat_ticks,
            gather_entries: GATHER_ENTRIES,
            committed_bytes_max: self.config.backlog_bytes_max / PAGES_A_BACKLOG,
            seed: self.prng.next_u64(),
            applied,
            #[cfg(feature = "mutations")]
            breaks: self.config.breaks,
            ..raft::Config::new(peer.id)
        };
        self.lives += 1;
        let node = RawNode::new(config, Box::new(storage));
        Ok((node.map_err(|cause| Fatal::raft(id, &cause))?, self.lives))
    }
}
