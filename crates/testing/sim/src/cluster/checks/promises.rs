//! Checks that statements are never taken back: votes across a restart, the departure of a replica,
//! commits, and the placement driver's descriptions of regions. Also checks that a write computed
//! from reads in one term is written in the same term.
//!
//! A broken promise rarely causes visible harm: a vote given twice, for example, would have to
//! elect a second leader at the right moment. So the promises are checked directly.

use std::collections::{BTreeMap, BTreeSet};

use base::{Entry, EntryKind, Epoch, Index, PeerId, Region, RegionId, StoreId, Term};
use prost::Message;
use proto::{eraftpb, raft_cmdpb, raft_serverpb};
use raft::Body;
use storage::engine::{Cf, Engine};
use storage::keys;
use storage::log::LogReader;
use store::{ApplyOutbox, Milestone, RaftMessage, Recovered};

use super::{mix, takes_part};
use crate::cluster::nodes::Node;
use crate::cluster::platform::machine::Machine;

#[derive(Default)]
pub(crate) struct Promises {
    /// The last vote that left a store, of a region: its term, and for whom.
    votes: BTreeMap<(StoreId, RegionId), (Term, PeerId)>,
    /// Replicas that left a store, durably, and in which life of its process.
    left: BTreeMap<(StoreId, RegionId, PeerId), u64>,
    /// The members of which a store's shard was told, by the count of their changes.
    members: BTreeMap<(StoreId, RegionId), u64>,
    /// The epoch that the placement driver reported for a region, with the driver's term.
    told: BTreeMap<RegionId, (Term, Epoch)>,
    /// The hashes of puts that were computed from reads, with the terms of the reads.
    computed: BTreeMap<u64, BTreeSet<Term>>,
}

/// The hash of a put.
fn hash_put(cf: &str, key: &[u8], value: &[u8]) -> u64 {
    mix(mix(mix(0x77, cf.as_bytes()), key), value)
}

impl Promises {
    /// A put is proposed that the service computed from what it read in this term.
    pub(crate) fn computed_put(&mut self, cf: Cf, key: &[u8], value: &[u8], term: Term) {
        self.computed.entry(hash_put(cf.name(), key, value)).or_default().insert(term);
    }

    /// An entry is committed: between the read and the write nobody else led.
    pub(crate) fn committed(&self, region: RegionId, entry: &Entry) {
        if self.computed.is_empty() || entry.kind != EntryKind::Normal {
            return;
        }
        let Ok(command) = raft_cmdpb::RaftCmdRequest::decode(entry.data.clone()) else { return };
        for put in command.requests.into_iter().filter_map(|request| request.put) {
            let cf = if put.cf.is_empty() { "default" } else { &put.cf };
            let terms = self.computed.get(&hash_put(cf, &put.key, &put.value));
            assert!(
                terms.is_none_or(|terms| terms.contains(&entry.term)),
                "what is computed in one term is written in it: region {region} at {} of term {}, \
                 computed in {terms:?}: {put:?}",
                entry.index,
                entry.term
            );
        }
    }

    /// A message leaves a process, which is in this life.
    pub(crate) fn sent(&mut self, life: u64, message: &RaftMessage) {
        let store = message.from.store_id;
        let region = message.region_id;
        let from = message.from.id;
        let says_over = message.tombstone || matches!(message.message.body, Body::TermOver);
        if let Some(left) = self.left.get(&(store, region, from)).filter(|_| !says_over) {
            assert!(*left == life, "who left stays away: {from} of region {region}: {message:?}");
        }
        if matches!(message.message.body, Body::VoteResponse { granted: true }) {
            let term = message.message.term;
            let to = message.to.id;
            let (last, vote) = self.votes.entry((store, region)).or_insert((term, to));
            let other = *last == term && *vote != to;
            assert!(!other, "one vote a term: region {region} term {term}: {vote} and {to}");
            if term > *last {
                (*last, *vote) = (term, to);
            }
        }
    }

    /// An applier has taken its turn.
    pub(crate) fn after_applier(&mut self, node: &Node, out: &ApplyOutbox) {
        let Some(store) = node.store_id else { return };
        for applied in &out.applied {
            for child in &applied.children {
                let of_region = (store, child.id, PeerId(0))..=(store, child.id, PeerId(u64::MAX));
                let left = self.left.range(of_region).next().map(|((_, _, peer), _)| peer);
                assert!(left.is_none(), "who left stays away: {left:?} left, and now {child:?}");
            }
            if let Some(Milestone::Destroyed(peer)) = applied.milestone {
                self.left.insert((store, applied.region_id, peer), node.life);
            }
            if let Some(region) =
                applied.region.as_ref().filter(|_| !applied.conf_changes.is_empty())
            {
                self.members.insert((store, region.id), region.epoch.conf_ver);
            }
        }
    }

    /// A store starts: it knows the members of which it was told, what is committed, and how it
    /// voted, unless the region is no more.
    pub(crate) fn recovered(
        &self,
        store: StoreId,
        machine: &Machine,
        log: &LogReader,
        recovered: &Recovered,
    ) {
        commits_are_known(store, log, recovered);
        let members = self.members.range((store, RegionId(0))..=(store, RegionId(u64::MAX)));
        for ((_, region), told) in members {
            let known = conf_ver(machine, *region);
            assert!(
                known >= *told,
                "members are remembered: store {store}, region {region}: {told}, and now {known}"
            );
        }
        let votes = self.votes.range((store, RegionId(0))..=(store, RegionId(u64::MAX)));
        for ((_, region), (term, vote)) in votes {
            if is_merged(machine, *region) {
                continue;
            }
            let known = saved(log, *region);
            let remembers = known.term > *term || (known.term == *term && known.vote == vote.0);
            assert!(
                remembers,
                "a vote is remembered: store {store}, region {region}: for {vote} in term {term}, \
                 and now {known:?}"
            );
        }
    }

    /// The placement driver of this term told somebody of a region.
    pub(crate) fn told_of_region(&mut self, term: Term, region: Option<&Region>) {
        let Some(region) = region else { return };
        let now = (term, region.epoch);
        let (last, epoch) = self.told.entry(region.id).or_insert(now);
        let back = *last == term && region.epoch.is_behind(epoch);
        assert!(!back, "the region map does not go back: from {epoch} to {region:?}");
        if term >= *last {
            (*last, *epoch) = now;
        }
    }
}

/// The hard state of a region as saved in the log.
fn saved(log: &LogReader, region: RegionId) -> eraftpb::HardState {
    let state = log.state(region).unwrap_or_default();
    let state = raft_serverpb::RaftLocalState::decode(state).expect("sound");
    state.hard_state.unwrap_or_default()
}

/// Checks that a starting store still knows the commit indexes that it knew before. Otherwise a
/// replica might campaign with an old membership while committed membership changes wait in its
/// log.
fn commits_are_known(store: StoreId, log: &LogReader, recovered: &Recovered) {
    for start in recovered.starts.iter().filter(|start| takes_part(start.local)) {
        let id = start.region.id;
        let commit = start.hard_state.commit;
        let known: Index = saved(log, id).commit.max(start.apply.applied);
        assert!(
            commit >= known,
            "what is committed is known: store {store}, region {id}: {known}, and now {commit}"
        );
    }
}

/// How often the members of the region changed, as far as the store knows.
fn conf_ver(machine: &Machine, region: RegionId) -> u64 {
    let record = machine.engine.get(Cf::Raft, &keys::region_state_key(region)).expect("readable");
    let record = record.map(|r| raft_serverpb::RegionLocalState::decode(r).expect("sound"));
    let epoch = record.and_then(|record| record.region?.region_epoch);
    epoch.map_or(0, |epoch| epoch.conf_ver)
}

/// Whether the region became a part of another one, as far as the store knows.
fn is_merged(machine: &Machine, region: RegionId) -> bool {
    let record = machine.engine.get(Cf::Raft, &keys::region_state_key(region)).expect("readable");
    let Some(record) = record else { return false };
    let record = raft_serverpb::RegionLocalState::decode(record).expect("sound");
    record.state() == raft_serverpb::PeerState::Tombstone && record.merge_state.is_some()
}
