//! Invariants that must hold after every step.
//!
//! After each turn of a shard: a term has one leader; when a leader is elected, no replica holds a
//! lease of an earlier term, or a lease on keys that were split off. After some turns: no key has
//! two leases; views and range map name the same regions, and these regions do not overlap.
//!
//! When entries go to an applier: a position of the log holds one entry on all stores (log
//! matching, state machine safety).
//!
//! After turns of an applier and at each start: descriptor and data match the log at the applied
//! index (`model` executes the log), and are equal on every store that ever reached that index:
//! running, restarted, after a power loss, from a snapshot. While a region merges, all members have
//! the log that the merge counts on and keep the end of that log, and the region is not copied.

pub(crate) mod damage;
pub(crate) mod fates;
pub(crate) mod floors;
pub(crate) mod history;
mod model;
mod promises;
pub(crate) mod reads;
pub(crate) mod recorder;
pub(crate) mod seen;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use base::{Entry, Index, Instant, KeyRange, PeerId, Region, RegionId, StoreId, Term, TimeStamp};
use prost::Message;
use proto::{raft_cmdpb, raft_serverpb};
use storage::engine::{Cf, Engine, Fate, IterOptions, Snapshot};
use storage::keys;
use storage::log::LogReader;
use store::{
    Applied, ApplyInput, ApplyOutbox, Job, LocalState, Milestone, Outbox, Recovered, RegionView,
    RegionViews,
};
use txn::gc::{SafePoints, Walk};

use self::model::{End, Model, hash_descriptor, hash_pair};
use self::promises::Promises;
use super::nodes::Node;
use super::platform::Slot;
use super::platform::machine::Machine;

/// Of so many turns of a shard one has its leases compared with everybody's.
const LEASE_TURNS: u64 = 8;

#[derive(Default)]
pub(crate) struct Checks {
    /// States at one index in so many are compared.
    every: u64,
    collects: bool,
    turns: u64,
    leaders: BTreeMap<(RegionId, Term), PeerId>,
    /// For each node, a summary of the views as of their last change.
    looks: Vec<Look>,
    entries: BTreeMap<RegionId, BTreeMap<Index, u64>>,
    states: BTreeMap<(RegionId, Index), (u64, Slot)>,
    /// How far stores have applied regions, as they told.
    applied: BTreeMap<(StoreId, RegionId), Index>,
    /// The index of the last snapshot that each store installed for a region.
    installed: BTreeMap<(StoreId, RegionId), Index>,
    /// The entries that take files in.
    imports: BTreeSet<(RegionId, Index)>,
    model: Model,
    pub(crate) promises: Promises,
    pub(crate) states_compared: u64,
    pub(crate) leases_compared: u64,
}

/// A summary of a node's views, valid until a view changes.
#[derive(Default)]
struct Look {
    /// The life of the process and the count of changes when the summary was made.
    at: (u64, u64),
    /// The leaders on the node, already recorded in `leaders`.
    led: Vec<(RegionId, Term, PeerId)>,
    /// The views of replicas that may hold a lease.
    serving: Vec<Arc<RegionView>>,
    /// Whether the views were compared with the range map.
    has_ranges: bool,
}

/// Mixes bytes into a hash. Not safe for untrusted input.
pub(crate) fn mix(hash: u64, bytes: &[u8]) -> u64 {
    let add = |hash: u64, word: u64| {
        let hash = (hash ^ word).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        hash ^ (hash >> 29)
    };
    let (words, rest) = bytes.as_chunks();
    let hash = words
        .iter()
        .fold(hash ^ bytes.len() as u64, |hash, word| add(hash, u64::from_le_bytes(*word)));
    match rest {
        [] => hash,
        rest => add(hash, rest.iter().rev().fold(0, |word, byte| (word << 8) | u64::from(*byte))),
    }
}

/// A region begins to merge: what that counts on no power loss can take from any member.
fn end_is_durable(region: RegionId, end: &End, nodes: &[Node]) {
    for peer in &end.peers {
        let node = nodes.iter().find(|node| node.store_id == Some(peer.store_id));
        let core = node.and_then(|node| node.process.as_ref()?.core.as_ref());
        // A stopped node is checked when it starts.
        let Some(core) = core else { continue };
        let last = core.log.last_index(region);
        let counted = end.min_index;
        assert!(
            last >= counted,
            "a merge counts on what is durable: region {region} on store {}: up to {counted}, and \
             its log ends at {last}",
            peer.store_id
        );
    }
}

fn is_import(entry: &Entry) -> bool {
    let command = raft_cmdpb::RaftCmdRequest::decode(entry.data.clone());
    command.is_ok_and(|command| command.requests.iter().any(|it| it.ingest_sst.is_some()))
}

fn hash_entry(entry: &Entry) -> u64 {
    mix(entry.term ^ ((entry.kind as u64) << 60), &entry.data)
}

/// Somebody was elected: nobody reads these keys under a lease of an earlier term, nor under that
/// of a region that they were a part of.
fn check_no_lease(now: Instant, elected: &RegionView, nodes: &[Node]) {
    let region = &elected.region;
    let term = elected.term;
    for (slot, node) in nodes.iter().enumerate() {
        let Some(views) = node.views() else { continue };
        let local = node.clock.local(now);
        for held in views.all().into_iter().filter(|held| held.has_lease(local)) {
            let same = held.region.id == region.id && held.term < term;
            let system = held.region.id.is_system() || region.id.is_system();
            // A region has a higher version after a split or a merge. A replica that lags behind a
            // merge may be elected, but serves no reads.
            let older = held.region.epoch.version < region.epoch.version;
            let other = held.region.id != region.id && !system && older;
            let meets = same || (other && held.region.range.overlaps(&region.range));
            assert!(
                !meets,
                "a lease ends before the next leader: {elected:?}, node {slot} {held:?}"
            );
        }
    }
}

/// The range map names the keys of each region that has a view.
fn check_ranges(slot: Slot, views: &RegionViews) {
    views.for_each_with_range(|view, found| {
        let region = &view.region;
        assert!(
            region.id.is_system() || found == Some(&region.range),
            "range map: {region:?} on node {slot} is found under {found:?}"
        );
    });
}

impl Checks {
    /// `collects`: each store drops old versions of transactions in its own time.
    pub(crate) fn new(thorough: bool, collects: bool) -> Self {
        let model = Model::new(collects);
        Self { every: if thorough { 2 } else { 16 }, collects, model, ..Self::default() }
    }

    /// A shard has taken its turn.
    pub(crate) fn after_shard(&mut self, now: Instant, slot: Slot, nodes: &[Node], out: &Outbox) {
        for input in &out.apply {
            if let ApplyInput::Apply(task) = input {
                if !self.model.knows(task.region_id)
                    && let Some(view) = nodes[slot].views().and_then(|v| v.get(task.region_id))
                {
                    self.model.first(&view.region);
                }
                self.committed(slot, task.region_id, &task.entries, nodes);
            }
        }
        let Some(views) = nodes[slot].views() else { return };
        if self.looks.len() < nodes.len() {
            self.looks.resize_with(nodes.len(), Look::default);
        }
        let at = (nodes[slot].life, views.changes());
        if self.looks[slot].at != at {
            (self.looks[slot].at, self.looks[slot].has_ranges) = (at, false);
            self.one_leader_a_term(now, slot, views, nodes);
        }
        self.turns += 1;
        if self.turns.is_multiple_of(LEASE_TURNS) {
            if !std::mem::replace(&mut self.looks[slot].has_ranges, true) {
                check_ranges(slot, views);
            }
            self.one_lease_a_key(now, slot, nodes);
        }
    }

    /// Looks at views that have changed.
    fn one_leader_a_term(&mut self, now: Instant, slot: Slot, views: &RegionViews, nodes: &[Node]) {
        let mut elected = Vec::new();
        let mut at = 0;
        let Look { led, serving, .. } = &mut self.looks[slot];
        serving.clear();
        views.for_each(|view| {
            if view.serves_reads {
                serving.push(view.clone());
            }
            if !view.is_leader() {
                return;
            }
            let region = view.region.id;
            let term = view.term;
            let leads = (region, term, view.peer.id);
            at += 1;
            if led.get(at - 1) == Some(&leads) {
                return;
            }
            // The rest of the cached list is out of date.
            led.truncate(at - 1);
            led.push(leads);
            match self.leaders.get(&(region, term)) {
                Some(leader) => assert_eq!(
                    *leader, view.peer.id,
                    "one leader a term: region {region} term {term}"
                ),
                None => elected.push(view.clone()),
            }
        });
        for view in elected {
            check_no_lease(now, &view, nodes);
            self.leaders.insert((view.region.id, view.term), view.peer.id);
        }
    }

    /// The views with a lease on a node. They change in turns of its shard alone, and each of these
    /// is followed by a look.
    fn leases(&self, now: Instant, slot: Slot, node: &Node) -> impl Iterator<Item = &RegionView> {
        let look = &self.looks[slot];
        let runs = node.views().is_some_and(|_| look.at.0 == node.life);
        let serving = if runs { &look.serving[..] } else { &[] };
        let local = node.clock.local(now);
        serving.iter().map(|view| &**view).filter(move |view| view.has_lease(local))
    }

    fn one_lease_a_key(&mut self, now: Instant, slot: Slot, nodes: &[Node]) {
        let ours = self.leases(now, slot, &nodes[slot]).count();
        self.leases_compared += ours as u64;
        if ours == 0 {
            return;
        }
        for (other, node) in nodes.iter().enumerate().filter(|(other, _)| *other != slot) {
            for held in self.leases(now, other, node) {
                let meets = self.leases(now, slot, &nodes[slot]).find(|view| {
                    let system = held.region.id.is_system() == view.region.id.is_system();
                    system && held.region.range.overlaps(&view.region.range)
                });
                assert!(
                    meets.is_none(),
                    "one lease a key: node {slot} {meets:?} and node {other} {held:?}"
                );
            }
        }
    }

    fn committed(&mut self, slot: Slot, region: RegionId, entries: &[Entry], nodes: &[Node]) {
        let known = self.entries.entry(region).or_default();
        for entry in entries {
            self.model.commit(region, entry);
            let hash = hash_entry(entry);
            let first = *known.entry(entry.index).or_insert_with(|| {
                self.promises.committed(region, entry);
                if self.collects && is_import(entry) {
                    self.imports.insert((region, entry.index));
                }
                if let Some(end) = self.model.end(region).filter(|end| end.commit == entry.index) {
                    end_is_durable(region, end, nodes);
                }
                hash
            });
            assert_eq!(
                first, hash,
                "one entry a position: region {region} index {} on node {slot}",
                entry.index
            );
        }
    }

    /// An applier has taken its turn.
    pub(crate) fn after_applier(&mut self, slot: Slot, node: &Node, out: &ApplyOutbox) {
        self.promises.after_applier(node, out);
        self.ends_where_its_log_does(node, out);
        merges_are_not_copied(slot, out);
        let machine = &node.machine;
        let mut seen = BTreeSet::new();
        for applied in out.applied.iter().rev() {
            let id = applied.region_id;
            if !seen.insert(id) || matches!(applied.milestone, Some(Milestone::Destroyed(_))) {
                continue;
            }
            if applied.milestone == Some(Milestone::Installed)
                && let Some(store) = node.store_id
            {
                self.installed.insert((store, id), applied.index);
            }
            if applied.milestone.is_none() {
                let whole = is_whole(machine, id);
                assert!(whole, "entries are applied to a whole: region {id} on node {slot}");
            }
            self.end_is_kept(node, applied);
            let special = applied.region.is_some() || applied.milestone.is_some();
            if special || applied.index.is_multiple_of(self.every) {
                self.compare(slot, machine, id);
            }
        }
    }

    /// Checks on each store that the source of a merge was applied up to the entry that began its
    /// last merge.
    fn ends_where_its_log_does(&mut self, node: &Node, out: &ApplyOutbox) {
        let Some(store) = node.store_id else { return };
        for applied in &out.applied {
            if matches!(applied.milestone, None | Some(Milestone::Installed)) {
                self.applied.insert((store, applied.region_id), applied.index);
            }
            for source in &applied.merge.taken {
                let at = self.applied.remove(&(store, *source));
                let (Some(at), Some(end)) = (at, self.model.end(*source)) else { continue };
                assert!(
                    at >= end.commit,
                    "a region ends where its log does: region {source} on store {store} was taken \
                     over at {at}, and its last merge began at {}",
                    end.commit
                );
            }
        }
    }

    /// Checks that a merging region keeps the end of its log for replicas that lack those entries.
    fn end_is_kept(&self, node: &Node, applied: &Applied) {
        let id = applied.region_id;
        let end = self.model.end(id).filter(|end| applied.index >= end.commit);
        let (Some(end), Some(store)) = (end, node.store_id) else { return };
        let came = self.installed.get(&(store, id)).is_some_and(|at| *at > end.min_index);
        if !came && merges_since(&*node.machine.engine.snapshot(), id) == Some(end.commit) {
            let forgets = applied.truncated.0;
            let keeps = end.min_index;
            assert!(forgets <= keeps, "the end of a log: region {id} forgets {forgets} > {keeps}");
        }
    }

    /// A store starts: what the merges of its regions count on is in its log.
    pub(crate) fn ends_are_there(&self, store: StoreId, recovered: &Recovered, log: &LogReader) {
        for start in recovered.starts.iter().filter(|b| takes_part(b.local)) {
            let id = start.region.id;
            let (Some(end), Some(peer)) = (self.model.end(id), start.region.peer_on(store)) else {
                continue;
            };
            if end.peers.iter().any(|member| member.id == peer.id) {
                let last = log.last_index(id);
                let counted = end.min_index;
                assert!(
                    last >= counted,
                    "a merge counts on what is durable: region {id} on store {store}: up to \
                     {counted}, and its log ends at {last}"
                );
            }
        }
    }

    /// A store starts.
    pub(crate) fn recovered(
        &mut self,
        slot: Slot,
        store: StoreId,
        machine: &Machine,
        recovered: &Recovered,
    ) {
        for start in recovered.starts.iter().filter(|b| takes_part(b.local)) {
            self.applied.insert((store, start.region.id), start.apply.applied);
            self.compare(slot, machine, start.region.id);
        }
    }

    /// Compares the store's state of a region at the applied index with the model and with other
    /// stores.
    fn compare(&mut self, slot: Slot, machine: &Machine, id: RegionId) {
        let Some((region, applied)) = region_on_disk(machine, id) else { return };
        // After a crash the files may be in, and their entry is applied once more.
        if self.imports.contains(&(id, applied + 1)) {
            return;
        }
        let hash = hash_region(machine, &region, self.collects);
        self.states_compared += 1;
        if let Some(expected) = self.model.state(id, applied) {
            assert_eq!(
                hash, expected,
                "what the log says: region {id} at {applied} on node {slot}: {region:?}"
            );
        }
        let (first, by) = self.states.entry((id, applied)).or_insert((hash, slot));
        assert_eq!(
            *first, hash,
            "the same data at the same index: region {id} at {applied}, nodes {by} and {slot}: \
             {region:?}"
        );
    }

    /// Regions that were taken over.
    pub(crate) fn merges(&self) -> u64 {
        self.model.merges
    }

    /// All regions that ever committed an entry.
    pub(crate) fn regions(&self) -> impl Iterator<Item = RegionId> {
        self.entries.keys().copied()
    }

    /// The largest index that any store applied of a region.
    pub(crate) fn last_committed(&self, region: RegionId) -> Index {
        let entries = self.entries.get(&region).and_then(|entries| entries.last_key_value());
        entries.map_or(0, |(index, _)| *index)
    }
}

pub(crate) fn takes_part(local: LocalState) -> bool {
    matches!(local, LocalState::Normal | LocalState::Merging)
}

/// No snapshot is made of a region that merges: whoever took it would lead a region that is about
/// to be somebody else's.
fn merges_are_not_copied(slot: Slot, out: &ApplyOutbox) {
    for job in &out.jobs {
        if let Job::BuildSnapshot(build) = job {
            let id = build.region.id;
            let since = merges_since(&*build.snapshot, build.region.id);
            assert!(since.is_none(), "what merges is not copied: region {id} on node {slot}");
        }
    }
}

/// The entry since which the region waits to become a part of another one.
fn merges_since(snapshot: &dyn Snapshot, id: RegionId) -> Option<Index> {
    let record = snapshot.get(Cf::Raft, &keys::region_state_key(id)).expect("readable")?;
    let record = raft_serverpb::RegionLocalState::decode(record).expect("sound");
    let waits = record.state() == raft_serverpb::PeerState::Merging;
    record.merge_state.filter(|_| waits).map(|merge| merge.commit)
}

/// The first field of a [`raft_serverpb::RegionLocalState`]; decoding skips the rest.
#[derive(Clone, PartialEq, Message)]
struct LocalStateAlone {
    #[prost(enumeration = "raft_serverpb::PeerState", tag = "1")]
    state: i32,
}

/// Whether [`region_on_disk`] finds the region.
fn is_whole(machine: &Machine, id: RegionId) -> bool {
    let get = |key: &[u8]| machine.engine.get(Cf::Raft, key).expect("readable");
    let local = get(&keys::region_state_key(id));
    let local = local.map(|local| LocalStateAlone::decode(local).expect("sound").state());
    local.is_some_and(|state| PARTICIPANTS.contains(&state))
        && get(&keys::apply_state_key(id)).is_some()
}

/// States of regions that take part.
pub(crate) const PARTICIPANTS: [raft_serverpb::PeerState; 2] =
    [raft_serverpb::PeerState::Normal, raft_serverpb::PeerState::Merging];

/// The descriptor and the applied index of a region that takes part.
pub(crate) fn region_on_disk(machine: &Machine, id: RegionId) -> Option<(Region, Index)> {
    let get = |key: &[u8]| machine.engine.get(Cf::Raft, key).expect("readable");
    let local = get(&keys::region_state_key(id))?;
    let local = raft_serverpb::RegionLocalState::decode(local).expect("sound");
    if !PARTICIPANTS.contains(&local.state()) {
        return None;
    }
    let region = proto::region_from_proto(local.region.as_ref()?);
    let apply = raft_serverpb::RaftApplyState::decode(get(&keys::apply_state_key(id))?);
    Some((region, apply.expect("sound").applied_index))
}

/// A number for the descriptor and the data of a region, as the model reckons it.
pub(crate) fn hash_region(machine: &Machine, region: &Region, collects: bool) -> u64 {
    let mut sum = hash_descriptor(region);
    let (start, end) = keys::data_range(region.id, &region.range);
    let range = KeyRange::new(start, end);
    for cf in Cf::DATA {
        machine.engine.for_each(cf, &range, |key, value| {
            let key = keys::origin_key(key).expect("the range has the prefix");
            sum = sum.wrapping_add(hash_pair(collects, cf.name(), key, value));
        });
    }
    sum
}

/// The hash of a region's transactional data, without the garbage.
pub(crate) fn hash_live(machine: &Machine, region: &Region, safe_point: TimeStamp) -> u64 {
    let mut walk = Walk::new(Arc::new(SafePoints::of_all(safe_point)));
    let (start, end) = keys::data_range(region.id, &region.range);
    let snapshot = machine.engine.snapshot();
    let mut hash = region.id.0;
    let mut values_gone = std::collections::BTreeSet::new();
    for cf in [Cf::Write, Cf::Default] {
        let options = IterOptions::within(KeyRange::new(start.clone(), end.clone()));
        let mut cursor = snapshot.iter(cf, options).expect("readable");
        let mut valid = cursor.seek_to_first().expect("readable");
        while valid {
            let key = cursor.key();
            let value = cursor.value();
            let stays = match cf {
                Cf::Write => match walk.fate(key, value) {
                    Fate::Stays => true,
                    Fate::Goes(gone) => {
                        values_gone.extend(gone.value);
                        false
                    }
                },
                _ => !values_gone.contains(key),
            };
            if stays {
                hash = mix(mix(hash, key), value);
            }
            valid = cursor.next().expect("readable");
        }
    }
    hash
}
