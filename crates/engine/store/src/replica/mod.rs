//! A region's replica on this store: the raft node and the waiting callers.
//!
//! ```text
//!   proposals of a turn ── one entry ──> raft ── Ready ──> log write, messages, committed entries
//!        │ (index, term)                                           │
//!        └──────────── waiting ────────────────────────────────────┴──> ApplyTask, with replies
//! ```
//!
//! A caller's `ReplyTo` has one holder at any time: the queue, then `waiting`, then the
//! `ApplyTask`. Losing the leadership answers no caller: the entry may still be committed by the
//! next leader. A waiting write is stale once an entry of a later term is committed, at its index
//! or before.
//!
//! A replica is *uninitialised* until it has a snapshot (or a split that makes it): it knows the
//! region's id and its own, votes and answers, and has no keys. A *lost* replica (its files, or
//! those of a snapshot, were damaged) does the same, and asks for another snapshot.
//!
//! Each part of the state is private to its module:
//!
//! | module | subject |
//! | --- | --- |
//! | `factory` | the creation of replicas |
//! | `proposals`, `reads` | requests of callers |
//! | `backlog` | the memory of entries for replicas that are behind |
//! | `leading`, `moving`, `unsafe_recovery` | members; leader transfers and their hand-overs |
//! | `reporting`, `inspect` | reports to the placement driver; status and view |
//! | `growing`, `merging` | size and load, for splits; merges |
//! | `wanting`, `install` | snapshots for other members; a snapshot for this replica |
//! | `repair` | damage here, and permits for damaged members |
//! | `compaction`, `peer_storage` | shortening the log; reading the log |
//! | `sleep`, `contacts`, `consistency` | hibernation; the peers heard from; consistency checks |

mod backlog;
mod compaction;
mod consistency;
mod contacts;
mod factory;
mod growing;
mod inspect;
mod install;
mod leading;
mod merging;
mod moving;
mod peer_storage;
mod proposals;
mod reads;
mod repair;
mod reporting;
mod sleep;
mod unsafe_recovery;
mod wanting;

use std::sync::Arc;

use base::{Index, Instant, Peer, PeerId, Region, Term};
use raft::{Body, ConfChangeError, Persist, RawNode, Ready};

use self::backlog::Backlog;
use self::compaction::Compaction;
use self::consistency::Comparison;
use self::contacts::Contacts;
use self::install::Installer;
use self::merging::Merging;
use self::moving::Moving;
use self::proposals::Proposals;
use self::reads::ReadQueue;
use self::repair::Repairing;
use self::reporting::Reporting;
use self::sleep::Idle;
use self::wanting::SnapshotRequest;
use crate::Fatal;
use crate::applied::Applied;
use crate::codec::states;
use crate::command::members;
use crate::config::ShardConfig;
use crate::job::Job;
use crate::log_writer::LogStep;
use crate::messages::RaftMessage;
use crate::outbox::Outbox;
use crate::read::{Lease, RegionView};
use crate::snapshot::{DiscardSnapshot, SnapshotKey, SnapshotName};
use crate::split_check::load::Load;
use crate::split_check::{Growth, Traffic};

pub(crate) use self::compaction::Leave;
pub(crate) use self::factory::Factory;
pub(crate) use self::inspect::Flags;
pub(crate) use self::merging::Learnt;
pub(crate) use self::moving::Step;

/// A replica that hears from no leader for so many election timeouts asks whether it is still a
/// member.
const SILENT_TIMEOUTS: u32 = 5;

/// Few writes wait for the answer to those before them, and go together: a message costs more than
/// a dozen writes in it.
const GATHER_ENTRIES: u64 = 64;

pub(crate) struct Replica {
    /// Without peers: uninitialised. Its epoch is then the latest under which this replica was
    /// spoken to as a member.
    region: Arc<Region>,
    peer: Peer,
    /// Distinguishes this replica's tickets from the tickets of the region's earlier replicas here.
    life: u64,
    node: RawNode,
    /// As the applier last told.
    applied: (Index, Term),
    /// Ticks of this replica's life, and the tick of the last message of a leader.
    ticks: u64,
    led_at: u64,
    /// The last term in which this replica led without lost members.
    rescued_in: Option<Term>,
    proposals: Proposals,
    backlog: Backlog,
    reads: ReadQueue,
    lease: Lease,
    contacts: Contacts,
    reporting: Reporting,
    compaction: Compaction,
    growth: Growth,
    load: Load,
    /// Read counters, updated by the readers.
    traffic: Arc<Traffic>,
    comparison: Comparison,
    idle: Idle,
    installer: Installer,
    repairing: Repairing,
    /// Members that wait for a snapshot.
    wants: Vec<SnapshotRequest>,
    merging: Merging,
    moving: Moving,
    /// The replica is about to be destroyed and does no more work.
    leaving: bool,
    /// The view that was published last.
    shown: Option<Arc<RegionView>>,
    /// The state by which the coordinator last sorted the replica; `None`: to be sorted again.
    pub(crate) sorted: Option<Flags>,
    /// While the coordinator knows the replica as asleep: the last tick of the store that was
    /// counted.
    pub(crate) asleep_at: Option<u64>,
}

impl Replica {
    /// A sole voter need not wait for a timeout: nobody else can lead.
    pub(crate) fn campaign_if_alone(&mut self) {
        if members::conf_of(&self.region).is_sole_voter(self.peer.id) && !self.takes_no_part() {
            self.node.campaign();
        }
    }

    /// Begins an election, if the replica may.
    pub(crate) fn campaign(&mut self) {
        self.node.campaign();
    }

    /// Advances by a tick. A replica that no longer hears from a leader asks whether it is still a
    /// member.
    pub(crate) fn tick(&mut self, config: &ShardConfig, out: &mut Outbox) {
        if self.takes_no_part() {
            return;
        }
        self.ticks += 1;
        self.permit_repair(config);
        self.node.tick();
        self.give_up_reads(config, out);
        self.ask_for_credits(out);
        self.hurry(config.hand_over_ticks, out);
        self.take_lost_votes();
        self.fall_asleep(config);
        let patience = u64::from(config.election_ticks * SILENT_TIMEOUTS);
        if self.node.is_leader() {
            self.led_at = self.ticks;
        } else if self.ticks - self.led_at >= patience {
            self.led_at = self.ticks;
            self.ask_around();
        }
    }

    /// Has the replica [ask around](Self::ask_around) with the next tick, unless the replica leads.
    pub(crate) fn ask_around_soon(&mut self) {
        self.wake();
        self.led_at = 0;
    }

    /// Sends all known peers a vote request that changes no state. A peer answers if it knows that
    /// this replica was removed, or that the region is gone.
    pub(crate) fn ask_around(&mut self) {
        let mut known: Vec<PeerId> = self.region.peers.iter().map(|peer| peer.id).collect();
        known.extend(self.contacts.peers().map(|peer| peer.id));
        known.sort_unstable();
        known.dedup();
        self.node.inquire(&known);
    }

    /// Takes a message of the group. One that does not concern this replica is dropped, as if the
    /// network had lost it.
    pub(crate) fn step(&mut self, message: RaftMessage) {
        assert_eq!(message.to.id, self.peer.id, "the shard sees to that");
        if self.takes_no_part() {
            return;
        }
        self.contacts.heard(message.from, self.ticks);
        self.hear_repair(&message);
        let as_member = message.range.is_some();
        if !self.is_initialised() && as_member && self.region.epoch.is_behind(&message.epoch) {
            let epoch = message.epoch;
            self.region = Arc::new(Region { epoch, ..(*self.region).clone() });
        }
        if message.message.body.is_from_leader() {
            self.led_at = self.ticks;
        }
        if let Body::Snapshot { snapshot, .. } = &message.message.body {
            self.installer.arrived(SnapshotKey::new(self.region.id, snapshot.pos));
        }
        if matches!(message.message.body, Body::ReadIndex { .. }) && self.is_merging() {
            // This region's keys may already be written through the merge target.
            return;
        }
        if self.is_overfed_by(&message.message.body) {
            return;
        }
        match self.node.step(message.message) {
            Ok(()) => {}
            Err(error @ raft::StepError::TwoLeaders { .. }) => {
                tracing::error!(region = %self.region.id, %error, "message refused");
            }
            Err(error) => tracing::debug!(region = %self.region.id, %error, "message refused"),
        }
    }

    /// Notes a peer that is, or was, a member. The hint shows that this replica is behind, so a
    /// sleeping replica wakes and asks the members.
    pub(crate) fn contact(&mut self, peer: Peer) {
        if self.is_quiet() {
            self.wake();
        }
        if self.contacts.peer(peer.id).is_none() {
            self.contacts.heard(peer, 0);
        }
    }

    pub(crate) fn persisted(&mut self, life: u64, ticket: raft::Ticket) {
        if life == self.life {
            self.node.persisted(ticket);
            self.backlog.persisted(ticket);
        }
    }

    pub(crate) fn applied(&mut self, applied: &Applied, out: &mut Outbox) {
        let id = self.region.id;
        assert!(applied.index >= self.applied.0, "region {id}: applied index went back");
        assert!(applied.milestone.is_none(), "region {id}: a step of its life is no entry");
        self.applied = (applied.index, applied.term);
        self.proposals.applied(applied.index);
        self.compaction.applied(applied.truncated);
        self.reporting.written(applied);
        self.grew(applied);
        if let Some(region) = &applied.region {
            self.set_region(region.clone());
        }
        self.merge_news(&applied.merge);
        self.change_members(applied);
        self.node.applied(applied.index);
        self.verify(applied.verify, out);
        self.answer_reads(out);
    }

    /// Passes the applied changes of members to raft, except changes superseded by a snapshot.
    fn change_members(&mut self, applied: &Applied) {
        let id = self.region.id;
        let mut members = None;
        for (index, change) in &applied.conf_changes {
            match self.node.apply_conf_change(*index, change) {
                Ok(conf) => members = Some(conf),
                Err(ConfChangeError::Superseded) => return,
                Err(error) => panic!("region {id}: entry {index} changed members, but {error}"),
            }
        }
        if let Some(raft) = members {
            let ours = members::conf_of(&self.region);
            assert_eq!(raft, ours, "region {id}: the members of raft and region");
        }
    }

    fn set_region(&mut self, region: Arc<Region>) {
        let id = region.id;
        // An uninitialised replica may have heard of a later epoch than that of its snapshot.
        let newer = !self.is_initialised() || !region.epoch.is_behind(&self.region.epoch);
        assert!(newer, "region {id}: epoch went back");
        self.peer = *region.peer(self.peer.id).expect("the applier knows who is a member");
        if region.range != self.region.range {
            self.growth.changed();
        }
        self.region = region;
        self.reporting.outdate();
    }

    /// Turns what piled up in this turn into raft's work and hands out what raft wants done.
    /// `ready` is a buffer that all replicas share.
    pub(crate) fn ready(&mut self, now: Instant, ready: &mut Ready, out: &mut Outbox) {
        if self.takes_no_part() {
            return;
        }
        if !self.holds_proposals() {
            self.flush_proposals(out);
        }
        self.flush_reads(out);
        let mut is_renewed = false;
        self.ration();
        while self.node.has_ready() {
            self.node.ready_into(ready);
            self.hand_out(ready, now, out);
            self.ration();
            is_renewed = true;
        }
        self.settle_backlog();
        if !is_renewed {
            // Entries applied in this turn may have confirmed a round that raft will not report
            // again.
            self.renew_lease(self.node.confirmed_round(), now);
        }
        if let Some(key) = self.installer.take_unused() {
            discard(SnapshotName::Received(key), out);
        }
        if !self.node.is_leader() {
            self.lease.expire();
            self.refuse_leaders_readers(out);
            self.drop_comparison(out);
            self.want_nothing();
        }
        self.report_leadership(now, out);
        self.tell_leading(out);
    }

    fn hand_out(&mut self, ready: &mut Ready, now: Instant, out: &mut Outbox) {
        let id = self.region.id;
        if let Some(failure) = &ready.failure {
            out.fatal = Some(Fatal::raft(id, failure).of_damage(peer_storage::is_damage(failure)));
            return;
        }
        self.renew_lease(ready.confirmed_round, now);
        for message in ready.messages.drain(..) {
            self.send(message, out);
        }
        for wanted in ready.snapshots_wanted.drain(..) {
            self.want_snapshot(wanted, out);
        }
        if let Some(persist) = &mut ready.persist {
            self.hand_out_write(persist, out);
        }
        self.hand_out_page(std::mem::take(&mut ready.committed), out);
        for state in ready.read_states.drain(..) {
            self.reads_found(state.context, state.index, out);
        }
    }

    /// Sends a message that need not wait. If the receiver is unknown, a snapshot's files go.
    fn send(&mut self, message: raft::Message, out: &mut Outbox) {
        let to = message.to;
        let key = match &message.body {
            Body::Snapshot { snapshot, .. } => Some(SnapshotKey::new(self.region.id, snapshot.pos)),
            _ => None,
        };
        match (self.envelope(message), key) {
            (Some(message), _) => out.send.push(message),
            (None, Some(key)) => {
                self.node.snapshot_failed(to);
                discard(SnapshotName::Made { key, to }, out);
            }
            (None, None) => {}
        }
    }

    fn hand_out_write(&mut self, persist: &mut Persist, out: &mut Outbox) {
        self.compaction.appended(&persist.entries);
        if !self.node.is_leader() {
            self.backlog.logged(persist);
        }
        if let Some(snapshot) = persist.snapshot.take() {
            let hard_state = persist.hard_state.expect("raft's state changes with a snapshot");
            self.begin_install(&snapshot, &hard_state, out);
        }
        if self.installer.is_busy() {
            return self.installer.hold(persist);
        }
        self.write(persist, out);
    }

    fn write(&mut self, persist: &mut Persist, out: &mut Outbox) {
        let id = self.region.id;
        out.log.batch.append(id, &persist.entries);
        if let Some(hard_state) = persist.hard_state {
            let last = self.node.last_index();
            out.log.batch.put_state(id, states::encode_raft_state(&hard_state, last));
        }
        let step = LogStep::Written { life: self.life, ticket: persist.ticket };
        out.log.tickets.push((id, step));
        out.log.then.extend(persist.then.drain(..).filter_map(|message| self.envelope(message)));
    }

    fn renew_lease(&mut self, confirmed: u64, now: Instant) {
        self.lease.begin(self.node.round(), now);
        match confirmed {
            0 => self.lease.expire(),
            round => self.lease.confirm(round),
        }
    }

    /// Addresses a message. `None`: the receiver is no longer known, for example after its removal.
    /// The range is sent only to members of the current epoch.
    fn envelope(&self, message: raft::Message) -> Option<RaftMessage> {
        let member = self.region.peer(message.to);
        let to = member.or_else(|| self.contacts.peer(message.to));
        let may_be_first = matches!(
            message.body,
            Body::PreVote { .. } | Body::Vote { .. } | Body::Heartbeat { .. }
        );
        Some(RaftMessage {
            region_id: self.region.id,
            from: self.peer,
            to: *to?,
            epoch: self.region.epoch,
            repair: self.repair_with(&message),
            message,
            range: (may_be_first && member.is_some()).then(|| self.region.range.clone()),
            tombstone: false,
            merged_into: None,
            hash: None,
        })
    }
}

fn discard(name: SnapshotName, out: &mut Outbox) {
    out.jobs.push(Job::DiscardSnapshot(DiscardSnapshot::new(name)));
}
