//! The wiring of a store: which actor or thread gets each item of an outbox, and in which order.
//!
//! ```text
//!   Outbox       network, applier, callers, reports, leader events, jobs, log writer
//!   LogOutbox    network, callers, shard
//!   ApplyOutbox  callers, jobs, shard
//! ```
//!
//! The log write of a shard's turn comes last, because the host may sleep in the log's sync, and
//! the followers and the applier can work meanwhile. An outbox with a [`Fatal`] delivers nothing
//! else.
//!
//! The server, the simulator and the tests each provide the queues, as a [`Host`], and decide when
//! an actor takes its turn. Only the [`Router`] takes outboxes apart.

use std::mem::take;

use crate::Fatal;
use crate::applied::Applied;
use crate::apply::{ApplyInput, ApplyOutbox};
use crate::input::ShardInput;
use crate::job::{Job, Lane};
use crate::layout::{parts, place_of};
use crate::leading::LeaderEvent;
use crate::log_writer::{LogOutbox, LogWrite};
use crate::messages::{RaftMessage, SnapshotCredit, StoreAlive};
use crate::outbox::Outbox;
use crate::report::Report;

/// The store has stopped: its actors take no more turns, and the rest of the outbox is lost.
#[derive(Debug, PartialEq, Eq)]
pub struct Stopped;

type Flow = Result<(), Stopped>;

/// An item of an outbox, with its destination. The applier causes only the first four.
pub enum Effect<'a> {
    /// The node must stop.
    Fatal(Fatal),
    /// An input for the shards that [`ShardInput::deal`] names.
    Shard(ShardInput),
    /// Notices of a split, a merge or another change, for [`tell_all`](crate::Shard::tell_all).
    /// The host first moves all that waits for the shards into their inboxes: a change of one
    /// region may rest on earlier notices of another.
    AllShards(ShardInput),
    /// A job for the threads of a lane.
    Job(Lane, Job),
    /// An input for the applier that [`ApplyInput::applier`] names.
    Applier(ApplyInput),
    /// A write for the log writer.
    LogWriter(LogWrite),
    /// A batch for the transport. The host takes all messages out.
    Send(&'a mut Vec<RaftMessage>),
    /// A sign of life for another store.
    Alive(StoreAlive),
    /// A request for a snapshot credit, or a grant, for another store.
    Credit(SnapshotCredit),
    /// A report for the node.
    Report(Report),
    /// An event for the keeper of in-memory state (see [`leading`](crate::leading)).
    Leading(LeaderEvent),
}

/// The queues around a store's actors.
pub trait Host {
    /// Queues an effect at its destination. Waits for no more than the end of the shards' turns.
    fn deliver(&mut self, effect: Effect<'_>);

    /// Asked before each effect and each answer to a caller, so that a simulator can end the
    /// process between any two. Within a batch of messages the host asks itself.
    fn proceed(&mut self) -> Result<(), Stopped> {
        Ok(())
    }
}

/// Delivers outboxes to a host. A delivered outbox is empty, and can be used for the next turn.
pub struct Router<'a, H> {
    host: &'a mut H,
}

impl<'a, H: Host> Router<'a, H> {
    /// A router for the thread that `host` stands for.
    pub fn new(host: &'a mut H) -> Self {
        Self { host }
    }

    /// Delivers the output of a turn of the shard.
    pub fn after_shard(&mut self, out: &mut Outbox) -> Flow {
        self.check(&mut out.fatal)?;
        self.unless(out.send.is_empty(), || Effect::Send(&mut out.send))?;
        self.each(&mut out.alive, Effect::Alive)?;
        self.each(&mut out.credits, Effect::Credit)?;
        self.each(&mut out.apply, Effect::Applier)?;
        self.answer(&mut out.replies, |(reply, result)| reply.answer(result))?;
        self.answer(&mut out.inspected, |(reply, status)| reply.answer(status))?;
        self.each(&mut out.reports, Effect::Report)?;
        self.each(&mut out.leading, Effect::Leading)?;
        self.each(&mut out.jobs, |job| Effect::Job(job.lane(), job))?;
        self.unless(out.log.is_empty(), || Effect::LogWriter(take(&mut out.log)))?;
        assert!(out.is_empty(), "every part of an outbox has a destination");
        Ok(())
    }

    /// Delivers the output of a turn of the log writer.
    pub fn after_log_writer(&mut self, out: &mut LogOutbox) -> Flow {
        let LogOutbox { fatal, send, done, starts, persisted } = out;
        self.check(fatal)?;
        self.unless(send.is_empty(), || Effect::Send(send))?;
        self.answer(done, |done| done())?;
        self.each(starts, |start| Effect::Shard(ShardInput::Create(start)))?;
        self.unless(persisted.is_empty(), || Effect::Shard(ShardInput::Persisted(take(persisted))))
    }

    /// Delivers the output of a turn of the applier.
    pub fn after_applier(&mut self, out: &mut ApplyOutbox) -> Flow {
        let ApplyOutbox { fatal, replies, jobs, applied } = out;
        self.check(fatal)?;
        self.answer(replies, |(reply, result)| reply.answer(result))?;
        self.each(jobs, |job| Effect::Job(job.lane(), job))?;
        self.unless(applied.is_empty(), || match applied.iter().all(Applied::is_ordinary) {
            true => Effect::Shard(ShardInput::Applied(take(applied))),
            false => Effect::AllShards(ShardInput::Applied(take(applied))),
        })
    }

    fn check(&mut self, fatal: &mut Option<Fatal>) -> Flow {
        let Some(fatal) = fatal.take() else { return Ok(()) };
        self.host.deliver(Effect::Fatal(fatal));
        Err(Stopped)
    }

    /// Delivers one effect, unless `skip` says that the effect would be empty.
    fn unless<'e>(&mut self, skip: bool, effect: impl FnOnce() -> Effect<'e>) -> Flow {
        if skip { Ok(()) } else { self.host.proceed().map(|()| self.host.deliver(effect())) }
    }

    fn each<'e, T>(&mut self, items: &mut Vec<T>, to: impl Fn(T) -> Effect<'e>) -> Flow {
        items
            .drain(..)
            .try_for_each(|item| self.host.proceed().map(|()| self.host.deliver(to(item))))
    }

    fn answer<T>(&mut self, callers: &mut Vec<T>, answer: impl Fn(T)) -> Flow {
        callers.drain(..).try_for_each(|caller| self.host.proceed().map(|()| answer(caller)))
    }
}

impl ShardInput {
    /// Gives the input to its shard among `count`. Notices of several regions go in parts.
    pub fn deal(self, count: usize, mut give: impl FnMut(usize, Self)) {
        match self {
            input if count == 1 => give(0, input),
            Self::Persisted(steps) => {
                let parts = parts(steps, count, |(region, _)| *region);
                parts.for_each(|(at, steps)| give(at, Self::Persisted(steps)));
            }
            Self::Applied(notices) => {
                let parts = parts(notices, count, |notice| notice.region_id);
                parts.for_each(|(at, notices)| give(at, Self::Applied(notices)));
            }
            input => give(input.shard(count), input),
        }
    }

    /// The shard among `count` that gets this input whole. The first shard gets the inputs of the
    /// store, and new replicas: a joint turn takes that shard's inputs before all others.
    pub fn shard(&self, count: usize) -> usize {
        let region = match self {
            Self::Message(message) => message.region_id,
            Self::Credit(credit) => credit.region_id,
            Self::Propose(request) => request.header.region_id,
            Self::ReadIndex(request) => request.header.region_id,
            Self::Split(request) => request.header.region_id,
            Self::Flashback(request) => request.header.region_id,
            Self::Import(request) => request.header.region_id,
            Self::ChangePeers(request) => request.header.region_id,
            Self::TransferLeader(request) => request.header.region_id,
            Self::Merge(request) => request.header.region_id,
            Self::Check(request) | Self::CompactLog(request) => request.header.region_id,
            Self::Rescue(request) => request.region_id,
            Self::Inspect(inspection) => inspection.region_id,
            Self::SplitChecked(checked) => checked.region_id,
            Self::OrphanKnown(region) => region.id,
            Self::HandedOver { region_id, .. }
            | Self::SnapshotBuilt { region_id, .. }
            | Self::SnapshotSent { region_id, .. }
            | Self::SnapshotInstalled { region_id, .. }
            | Self::HashComputed { region_id, .. }
            | Self::HashFailed(region_id, _)
            | Self::DataDestroyed(region_id)
            | Self::OrphanUnknown(region_id, _) => *region_id,
            Self::Alive(_)
            | Self::HandOver
            | Self::Create(_)
            | Self::Log(..)
            | Self::Persisted(_)
            | Self::Applied(_)
            | Self::EngineSynced
            | Self::SyncPutOff(_)
            | Self::Unreachable(_)
            | Self::StandsStill(_)
            | Self::Reclaimed(_)
            | Self::Damage(_)
            | Self::DamageRemoved(..)
            | Self::DiskSpace(_) => return 0,
        };
        place_of(region, count)
    }
}

impl ApplyInput {
    /// The applier among `count` that gets this input.
    pub fn applier(&self, count: usize) -> usize {
        let region = match self {
            Self::Apply(task) => task.region_id,
            Self::Create { region, .. } | Self::Destroy(region, ..) | Self::Found(region) => {
                region.id
            }
            Self::BeginInstall(step) | Self::FinishInstall(step) => step.region.id,
            Self::Snapshot { region_id, .. } | Self::Forget(region_id) | Self::Lose(region_id) => {
                *region_id
            }
            Self::SnapshotBuilt => return 0,
        };
        place_of(region, count)
    }
}
