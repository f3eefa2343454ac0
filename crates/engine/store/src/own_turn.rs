//! A shard's own turn: the inputs that concern one replica, and change neither its region nor
//! anything that the store has once.

use std::collections::BTreeSet;
use std::sync::Arc;

use base::{Instant, RegionId, StoreId};
use raft::{Body, Ready};

use crate::applied::Applied;
use crate::input::ShardInput;
use crate::layout::Part;
use crate::log_writer::LogStep;
use crate::messages::RaftMessage;
use crate::outbox::Outbox;
use crate::read::RegionViews;
use crate::replica::Replica;

/// The replicas of a shard. The public fields are lent to the coordinator for a joint turn.
pub(crate) struct Replicas {
    pub(crate) all: Part<Replica>,
    /// Replicas that wait for the applier.
    pub(crate) awaiting: Part<()>,
    pub(crate) news: News,
    /// The store's ticks, which pass in joint turns alone.
    pub(crate) ticks: u64,
    views: Arc<RegionViews>,
    /// Replicas to be looked at at the end of the turn, some of them more than once.
    touched: Vec<RegionId>,
    /// Buffer for raft's output, reused for each replica.
    ready: Ready,
}

/// The facts of own turns that the next joint turn begins with.
#[derive(Default)]
pub(crate) struct News {
    /// These replicas may have woken, fallen asleep, grown, or shortened their logs.
    pub(crate) touched: BTreeSet<RegionId>,
    /// These stores have sent a message.
    pub(crate) heard: BTreeSet<StoreId>,
    /// An applier has written to the engine.
    pub(crate) has_applied: bool,
}

impl Replicas {
    pub(super) fn new(views: Arc<RegionViews>) -> Self {
        Self {
            all: Part::new(),
            awaiting: Part::new(),
            news: News::default(),
            ticks: 0,
            views,
            touched: Vec::new(),
            ready: Ready::default(),
        }
    }

    pub(super) fn awaits_applied(&self) -> bool {
        !self.awaiting.is_empty()
    }

    /// Whether an own turn can take the input. No input of an own turn changes the answer.
    pub(super) fn can_take(&self, input: &ShardInput) -> bool {
        // Full disks are rationed for the store as a whole.
        let has_room = || !self.views.is_any_disk_full();
        match input {
            ShardInput::Propose(proposal) => has_room() && self.serves(proposal.header.region_id),
            ShardInput::ReadIndex(request) => self.serves(request.header.region_id),
            ShardInput::Message(message) => has_room() && self.is_between_members(message),
            ShardInput::Persisted(steps) => steps
                .iter()
                .all(|(id, step)| matches!(step, LogStep::Written { .. }) && self.serves(*id)),
            ShardInput::Applied(notices) => {
                notices.iter().all(|notice| notice.is_ordinary() && self.serves(notice.region_id))
            }
            _ => false,
        }
    }

    /// Whether the region's replica is here and ordinary.
    fn serves(&self, id: RegionId) -> bool {
        self.all.get(&id).is_some_and(Replica::is_ordinary)
    }

    fn is_between_members(&self, message: &RaftMessage) -> bool {
        let is_for_raft_alone = !message.tombstone
            && !matches!(
                message.message.body,
                Body::Snapshot { .. } | Body::TransferLeader { .. } | Body::TermOver
            );
        is_for_raft_alone
            && self.all.get(&message.region_id).is_some_and(|replica| {
                let peer = replica.peer();
                replica.is_ordinary()
                    && (peer.id, peer.store_id) == (message.to.id, message.to.store_id)
                    && replica.region().peer(message.from.id).is_some()
            })
    }

    pub(super) fn turn(
        &mut self,
        now: Instant,
        inputs: impl Iterator<Item = ShardInput>,
        out: &mut Outbox,
    ) {
        inputs.for_each(|input| self.take(input, out));
        self.touched.sort_unstable();
        self.touched.dedup();
        for id in self.touched.drain(..) {
            let replica = self.all.get_mut(&id).expect("no replica leaves in an own turn");
            replica.ready(now, &mut self.ready, out);
            replica.publish(&self.views);
            replica.note_waking();
            match replica.awaits_applied() {
                true => self.awaiting.insert(id, ()),
                false => self.awaiting.remove(&id),
            };
            self.news.touched.insert(id);
        }
    }

    fn take(&mut self, input: ShardInput, out: &mut Outbox) {
        match input {
            ShardInput::Propose(proposal) => {
                self.replica(proposal.header.region_id).propose(proposal, out);
            }
            ShardInput::ReadIndex(request) => {
                self.replica(request.header.region_id).read_index(request, out);
            }
            ShardInput::Message(message) => {
                self.news.heard.insert(message.from.store_id);
                self.replica(message.region_id).step(message);
            }
            ShardInput::Persisted(steps) => {
                for (id, step) in steps {
                    let LogStep::Written { life, ticket } = step else { unreachable!("{step:?}") };
                    self.replica(id).persisted(life, ticket);
                }
            }
            ShardInput::Applied(notices) => {
                self.news.has_applied = true;
                self.views.applied_records(Applied::newest_record(&notices));
                for notice in &notices {
                    self.replica(notice.region_id).applied(notice, out);
                }
            }
            _ => unreachable!("the input needs a joint turn"),
        }
    }

    /// The replica, to be looked at at the end of the turn.
    fn replica(&mut self, id: RegionId) -> &mut Replica {
        let replica = self.all.get_mut(&id).expect("an own turn takes inputs for its replicas");
        self.touched.push(id);
        replica.count_ticks(self.ticks);
        replica
    }
}
