//! How replicas come and go.
//!
//! ```text
//!   message of a leader or candidate ──> uninitialised ──snapshot──> initialised
//!   split of a region that is here ──────────┴──────────────────────────┘  │
//!                                                                          │ removed, or told so
//!   nothing <── data deleted <── log removed <── Tombstone, engine synced <┘
//! ```
//!
//! A store has one replica of a region at most, and a region one peer on a store. So a message to
//! another peer of this store, which is a member under a later epoch, proves that the one here was
//! removed, and a message under an epoch of before a removal proves nothing. Ids need not be
//! compared. A message with a range is proof that its receiver is a member under its epoch.
//!
//! A replica's term and vote outlive the replica: they stay in the log for later replicas of the
//! region, which may be stricter than necessary but never laxer.

use std::sync::Arc;

use base::{Epoch, Peer, PeerId, Region, RegionId};
use raft::{Body, HardState};

use super::Coordinator;
use crate::Fatal;
use crate::applied::{Applied, Milestone};
use crate::apply::ApplyInput;
use crate::codec::states::{self, ApplyState, LocalState};
use crate::job::Job;
use crate::log_writer::LogStep;
use crate::messages::RaftMessage;
use crate::outbox::Outbox;
use crate::replica::{Replica, Step};
use crate::report::{RegionReport, Report};
use crate::snapshot::DestroyData;
use crate::start::ReplicaStart;
use crate::start::bootstrap::begin_log;

/// Why a replica is there when a snapshot goes on.
const LIVES: &str = "a replica does not leave while a snapshot is on its way into it";

/// A replica that left this store, and since when.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct RemovedReplica {
    peer: PeerId,
    conf_ver: u64,
    /// The other members known to the replica at its removal.
    others: Vec<Peer>,
    /// The region is durably a Tombstone.
    closed: bool,
    /// The region is no more, for anybody: it became a part of this one.
    pub(super) merged: Option<Box<Region>>,
}

impl RemovedReplica {
    /// Whether `peer`, spoken to under `epoch`, is the one that left or one of before.
    fn holds(&self, peer: PeerId, epoch: Epoch) -> bool {
        peer == self.peer || epoch.conf_ver < self.conf_ver || self.merged.is_some()
    }
}

impl Coordinator {
    /// A message of a region: for the replica here, for one that does not exist yet, or for one
    /// that exists no more.
    pub(super) fn message(&mut self, message: RaftMessage, out: &mut Outbox) {
        let id = message.region_id;
        if message.to.store_id != self.store_id {
            tracing::warn!(region = %id, to = %message.to.store_id, "not for this store");
            return;
        }
        self.wide.liveness.heard(message.from.store_id, self.awake.ticks());
        if let Some(target) = message.merged_into.clone().filter(|_| message.tombstone) {
            return self.hear_merged(id, target, out);
        }
        if let Some(hash) = &message.hash {
            self.replica(id).into_iter().for_each(|it| it.hear_hash(message.from.id, **hash));
            return self.repair_if_outvoted(id, out);
        }
        if is_hint(&message) {
            if let Some(replica) = self.replica(id) {
                replica.contact(message.from);
            }
            return;
        }
        if !self.wide.disks.has_room_for(&message) {
            return;
        }
        match self.replicas.get(&id) {
            Some(replica) if replica.is_leaving() => return self.refuse_files(&message, out),
            Some(replica) if message.tombstone && replica.peer().id != message.to.id => return,
            Some(replica) if is_from_gone(replica, &message) => {
                out.send.push(tombstone(replica, &message));
                return self.refuse_files(&message, out);
            }
            Some(replica) if replica.peer().id != message.to.id => {
                let ours = replica.region().epoch.conf_ver;
                let later = message.epoch.conf_ver > ours && message.range.is_some();
                if !later || !self.replace(&message, out) {
                    return self.refuse_files(&message, out);
                }
            }
            Some(_) => {}
            None => {
                if !self.create_empty(&message, None, out) {
                    self.early.keep(&message);
                    if !self.tell_of_merge(&message, out) {
                        self.give_hints(&message, out);
                    }
                    return self.refuse_files(&message, out);
                }
            }
        }
        self.deliver(message, out);
    }

    /// Hands a message to the replica that it names, which is here.
    fn deliver(&mut self, message: RaftMessage, out: &mut Outbox) {
        let id = message.region_id;
        assert!(self.replicas.contains_key(&id), "region {id}: a message for no replica");
        let patience = self.config.hand_over_ticks;
        if message.tombstone {
            if message.epoch.conf_ver > self.replicas[&id].region().epoch.conf_ver {
                self.destroy(id, message.epoch, None, out);
            }
        } else if self.admits(&message, out)
            && let Some(replica) = self.replica(id)
        {
            match message.message.body {
                // The region's in-memory state is handed over first.
                Body::TransferLeader { to } if replica.is_leader() => {
                    replica.begin(Step::Yield(to), patience, out);
                }
                _ => replica.step(message),
            }
        }
    }

    /// The message names another peer on this store under a later epoch: the one here was removed.
    /// Returns whether the other is here now.
    fn replace(&mut self, message: &RaftMessage, out: &mut Outbox) -> bool {
        let id = message.region_id;
        let replica = &self.replicas[&id];
        if replica.is_initialised() || replica.takes_snapshot() {
            self.destroy(id, message.epoch, None, out);
            return false;
        }
        let hard_state = replica.hard_state();
        self.replicas.remove(&id);
        self.touched.push(id);
        self.create_empty(message, Some(hard_state), out)
    }

    /// Makes an uninitialised replica if the message may do that.
    fn create_empty(
        &mut self,
        message: &RaftMessage,
        hard_state: Option<HardState>,
        out: &mut Outbox,
    ) -> bool {
        let id = message.region_id;
        let Some(range) = &message.range else { return false };
        let body = &message.message.body;
        let begins =
            body.is_from_leader() || matches!(body, Body::Vote { .. } | Body::PreVote { .. });
        let was_removed = |record: &RemovedReplica| record.holds(message.to.id, message.epoch);
        let busy = self.unborn.contains_key(&id) || self.leaving.contains_key(&id);
        if !begins || message.tombstone || busy || self.removed.get(&id).is_some_and(was_removed) {
            return false;
        }
        if self.is_taken(range, id) {
            tracing::debug!(region = %id, "another region here must split or go first");
            // A replica that was removed while asleep finds out only by ticking.
            if let Some(other) = self.views.overlapping(range, id).and_then(|o| self.replica(o)) {
                other.wake();
            }
            return false;
        }
        let known = hard_state.map_or_else(|| self.stored_hard_state(id), |known| Ok(Some(known)));
        match known.and_then(|known| self.factory.empty(message, known.unwrap_or_default())) {
            Ok(replica) => {
                self.replicas.insert(id, replica);
                self.touched.push(id);
                true
            }
            Err(fatal) => {
                out.fatal = Some(fatal);
                false
            }
        }
    }

    pub(super) fn stored_hard_state(&self, id: RegionId) -> Result<Option<HardState>, Fatal> {
        states::raft_state(&self.log, id).map_err(|cause| Fatal::raft(id, &cause))
    }

    /// Creates the replica of a region split off a local region. An uninitialised replica with the
    /// same peer id, or its log (after a power loss the engine may have forgotten the split), is
    /// continued. A replica with a different peer id is newer, and wins.
    fn split_off(&mut self, region: &Arc<Region>, leads: bool, out: &mut Outbox) {
        let id = region.id;
        let peer = region.peer_on(self.store_id).expect("a part has the members of the whole");
        if let Some(None) = self.leaving.get(&id) {
            // The log is an orphan and about to be removed, so the split-off data is removed too.
            self.views.remove(id);
            self.leaving.insert(id, Some(region.range.clone()));
            return;
        }
        let here = self.replicas.get(&id);
        assert!(here.is_none_or(|r| !r.is_initialised()), "region {id} is here and is born");
        if here.is_some_and(|replica| replica.peer().id != peer.id) {
            self.views.remove(id);
            self.leaving.insert(id, Some(region.range.clone()));
            self.remember_removed(region, peer.id);
            return out.apply.push(ApplyInput::Destroy(region.clone(), peer.id, None));
        }
        let known = match here {
            Some(replica) => Some(replica.hard_state()),
            None => match self.stored_hard_state(id) {
                Ok(hard_state) => hard_state,
                Err(fatal) => return out.fatal = Some(fatal),
            },
        };
        let hard_state = match self.log.last_index(id) {
            0 => begin_log(&mut out.log.batch, id, known),
            _ => known.expect("a log with entries has a state"),
        };
        self.replicas.remove(&id);
        self.touched.push(id);
        self.unborn.insert(id, leads);
        // It begins to exist once its log does.
        let initial = ReplicaStart::initial((**region).clone());
        out.log.starts.push(ReplicaStart { hard_state, ..initial });
        // Placement hears of the parts before the region gives up its range, so no key is without a
        // region in between. This store leads the parts, unless another store is faster.
        if leads {
            out.reports.push(Report::Leads(RegionReport::of_start(region, self.store_id)));
        }
    }

    /// A region whose states are durable, or that a restart remembers as gone.
    pub(super) fn create(&mut self, start: &ReplicaStart, out: &mut Outbox) {
        let id = start.region.id;
        if start.local == LocalState::Tombstone {
            return self.remember(start, out);
        }
        if start.is_unwritten() {
            return self.found(&start.region, out);
        }
        assert!(!self.replicas.contains_key(&id), "region {id} is here already");
        let cut_off = self.unborn.remove(&id);
        if cut_off.is_none() && start.may_hold_records() {
            self.views.undated_records_came();
        }
        let leads = cut_off.unwrap_or(false);
        let mut replica = match self.factory.start(start, self.store_id) {
            Ok(replica) => replica,
            Err(fatal) => return out.fatal = Some(fatal),
        };
        match start.local {
            LocalState::Applying => replica.resume_install(out),
            LocalState::Lost => replica.resume_lost(),
            _ => {
                let ReplicaStart { region, apply: state, merge, absorbed, .. } = start.clone();
                let peer = replica.peer().id;
                let term = replica.applied_term();
                out.apply.push(ApplyInput::Create { region, state, term, peer, merge, absorbed });
            }
        }
        replica.campaign_if_alone();
        if leads {
            replica.campaign();
        }
        self.replicas.insert(id, replica);
        self.touched.push(id);
        self.watch_merges(id);
        self.publish(id);
        for early in self.early.take(id) {
            self.message(early, out);
        }
    }

    /// An unsafe recovery makes an empty region for keys whose replicas are all lost. The keys are
    /// reserved, and the applier writes and syncs the states. From there on the region begins like
    /// the new region of a split, also after a restart. The placement driver repeats its order
    /// until the region shows.
    fn found(&mut self, region: &Arc<Region>, out: &mut Outbox) {
        let id = region.id;
        let is_known = self.replicas.contains_key(&id)
            || self.unborn.contains_key(&id)
            || self.removed.contains_key(&id);
        let is_ours = matches!(&region.peers[..], [peer] if peer.store_id == self.store_id);
        if is_known || !is_ours || id.is_system() || region.range.is_empty() {
            return;
        }
        if self.is_taken(&region.range, id) {
            tracing::info!(region = %id, "no empty region yet: another replica has its keys");
            return;
        }
        tracing::warn!(region = %id, "an empty region takes the place of lost regions");
        self.views.add(std::slice::from_ref(region));
        let other = self.unborn.insert(id, false);
        assert!(other.is_none(), "region {id} is founded twice");
        out.apply.push(ApplyInput::Found(region.clone()));
    }

    /// The replica's range is taken from this moment on, not only from the end of the turn.
    pub(super) fn publish(&mut self, id: RegionId) {
        if let Some(replica) = self.replicas.get_mut(&id) {
            replica.publish(&self.views);
        }
    }

    /// A replica that left before the restart. Perhaps its data are still there.
    fn remember(&mut self, start: &ReplicaStart, out: &mut Outbox) {
        let id = start.region.id;
        let region = &start.region;
        let peer = region.peers.first().map_or(PeerId::NONE, |peer| peer.id);
        let record = self.remember_removed(region, peer);
        record.closed = true;
        record.merged = start.merge.as_ref().map(|merge| Box::new(merge.target.clone()));
        if start.apply != ApplyState::default() {
            self.leaving.insert(id, Some(region.range.clone()));
            self.destroy_data(id, out);
        }
    }

    pub(super) fn remember_removed(
        &mut self,
        region: &Region,
        peer: PeerId,
    ) -> &mut RemovedReplica {
        let others = region.peers.iter().filter(|other| other.id != peer).copied().collect();
        let record = RemovedReplica {
            peer,
            conf_ver: region.epoch.conf_ver,
            others,
            closed: false,
            merged: None,
        };
        self.removed.entry(region.id).insert_entry(record).into_mut()
    }

    /// A sender that is unaware of the local replica's removal may know no current member. Tells
    /// the sender the members as of the removal.
    fn give_hints(&self, message: &RaftMessage, out: &mut Outbox) {
        let id = message.region_id;
        let Some(record) = self.removed.get(&id) else { return };
        if message.tombstone || message.epoch.conf_ver >= record.conf_ver {
            return;
        }
        let to = message.from;
        for from in record.others.iter().filter(|other| other.id != to.id) {
            out.send.push(RaftMessage::notice(id, *from, to, 1, Body::TermOver));
        }
    }

    pub(super) fn applied(&mut self, applied: &Applied, out: &mut Outbox) {
        let id = applied.region_id;
        match applied.milestone {
            Some(Milestone::Applying) => self.replica(id).expect(LIVES).engine_is_ready(out),
            Some(Milestone::Installed) => {
                self.replica(id).expect(LIVES).installed(out);
                self.repairs.replaced(self.replicas[&id].region());
                self.publish(id);
            }
            Some(Milestone::Lost) => self.replica(id).into_iter().for_each(Replica::marked),
            Some(Milestone::Founded) => self.parted(applied, false, out),
            Some(Milestone::Destroyed(peer)) => {
                // It may have taken others over just before it was removed.
                self.taken(applied, out);
                applied.merge.taken.iter().for_each(|taken| self.views.remove(*taken));
                self.destroyed(id, peer, applied, out);
            }
            None => {
                let Some(replica) = self.replica(id) else {
                    self.taken(applied, out);
                    applied.merge.taken.iter().for_each(|taken| self.views.remove(*taken));
                    return self.parted(applied, false, out);
                };
                let leads = replica.is_leader();
                replica.applied(applied, out);
                self.taken(applied, out);
                self.publish_taken(id, applied);
                self.watch_merges(id);
                self.catch_up(id);
                self.parted(applied, leads, out);
            }
        }
    }

    /// The parts that were cut off a region come to be, also if it is about to leave itself; its
    /// keys are then fewer.
    fn parted(&mut self, applied: &Applied, leads: bool, out: &mut Outbox) {
        if let Some(region) = &applied.region
            && let Some(Some(range)) = self.leaving.get_mut(&applied.region_id)
        {
            *range = region.range.clone();
            self.views.add(&applied.children);
        }
        for region in &applied.children {
            self.split_off(region, leads, out);
        }
    }

    /// The replica is no member any more as of `epoch`: it goes, unless a snapshot is on its way
    /// into it; then it will be told again.
    pub(super) fn destroy(
        &mut self,
        id: RegionId,
        epoch: Epoch,
        merged_into: Option<Box<Region>>,
        out: &mut Outbox,
    ) {
        let replica = self.replicas.get_mut(&id).expect("somebody spoke to it");
        if replica.takes_snapshot() {
            return;
        }
        let region = replica.region();
        let peer = replica.peer().id;
        let merged = merged_into.as_ref().map(|target| target.id.0);
        tracing::info!(region = %id, %peer, %epoch, ?merged, "the replica here was removed");
        let range = replica.is_initialised().then(|| region.range.clone());
        let conf_ver = epoch.conf_ver.max(region.epoch.conf_ver);
        let epoch = Epoch { conf_ver, ..region.epoch };
        let region = Arc::new(Region { epoch, ..(**region).clone() });
        replica.leave(out);
        self.touched.push(id);
        self.views.remove(id);
        self.leaving.insert(id, range);
        self.remember_removed(&region, peer).merged = merged_into.clone();
        self.merging.remove(&id);
        out.apply.push(ApplyInput::Destroy(region, peer, merged_into));
    }

    /// The region is durably a Tombstone of `peer`: its log goes. Its term and vote stay.
    fn destroyed(&mut self, id: RegionId, peer: PeerId, applied: &Applied, out: &mut Outbox) {
        let record = self.removed.get_mut(&id).filter(|record| record.peer == peer);
        if record.as_ref().is_some_and(|record| record.closed) {
            return;
        }
        let known = record.map(|record| record.closed = true).is_some();
        let replica = self.replicas.get(&id).filter(|replica| replica.peer().id == peer);
        if replica.is_none() && peer == PeerId::NONE {
            return self.drop_orphan(id, out);
        }
        if replica.is_none() {
            // A split made it, and there was a later one already, whose log this is.
            return self.destroy_data(id, out);
        }
        if !known {
            // An entry removed it.
            let region = applied.region.as_ref().expect("the entry changed the region");
            self.views.remove(id);
            self.leaving.insert(id, Some(region.range.clone()));
            self.remember_removed(region, peer).closed = true;
        }
        let mut replica = self.replicas.remove(&id).expect("it was just there");
        self.touched.push(id);
        replica.leave(out);
        let merged = self.removed.get(&id).is_some_and(|record| record.merged.is_some());
        if replica.was_reported() {
            out.reports.push(Report::Lost(id));
        }
        if id.is_system() {
            let others = self.removed.get(&id).map_or(&[][..], |record| &record.others);
            let stores = others.iter().map(|peer| peer.store_id).collect();
            out.reports.push(Report::LeftPlacement(stores));
        }
        remove_log(id, (!merged).then(|| replica.hard_state()), out);
        self.parted(applied, false, out);
    }

    /// The log is gone, durably: the data may go.
    pub(super) fn log_removed(&mut self, id: RegionId, out: &mut Outbox) {
        assert!(!self.replicas.contains_key(&id), "region {id} lost its log and lives");
        match self.leaving.get(&id) {
            Some(Some(_)) => self.destroy_data(id, out),
            _ => drop(self.leaving.remove(&id)),
        }
    }

    fn destroy_data(&self, id: RegionId, out: &mut Outbox) {
        let range = self.leaving.get(&id).cloned().flatten().expect("it had data");
        let other = self.views.overlapping(&range, id);
        assert!(id.is_system() || other.is_none(), "region {id}: its keys belong to {other:?}");
        out.jobs.push(Job::DestroyData(DestroyData { region: id, range }));
    }

    /// Nothing is left: another replica of the region may come, and others into its range.
    pub(super) fn data_destroyed(&mut self, id: RegionId, out: &mut Outbox) {
        self.leaving.remove(&id);
        out.apply.push(ApplyInput::Forget(id));
    }
}

/// Has the log removed, except for the term and vote of `kept`.
pub(super) fn remove_log(id: RegionId, kept: Option<HardState>, out: &mut Outbox) {
    states::remove_log(&mut out.log.batch, id, kept);
    out.log.tickets.push((id, LogStep::Removed));
    out.log.purge = true;
}

/// Whether the message only says that its sender is, or was, a member.
fn is_hint(message: &RaftMessage) -> bool {
    message.epoch == Epoch::default() && message.message.body == Body::TermOver
}

/// Whether the sender is no member as far as the replica knows, and is behind it: it was removed.
fn is_from_gone(replica: &Replica, message: &RaftMessage) -> bool {
    let region = replica.region();
    replica.is_initialised()
        && !message.tombstone
        && region.peer(message.from.id).is_none()
        && message.epoch.conf_ver < region.epoch.conf_ver
}

/// Tells the sender that it was removed.
fn tombstone(replica: &Replica, message: &RaftMessage) -> RaftMessage {
    let term = replica.term().max(1);
    let notice =
        RaftMessage::notice(message.region_id, replica.peer(), message.from, term, Body::TermOver);
    RaftMessage { epoch: replica.region().epoch, tombstone: true, ..notice }
}
