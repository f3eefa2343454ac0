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
use crate::apply::{ApplyInput, ApplyOutbox};
use crate::input::ShardInput;
use crate::job::{Job, Lane};
use crate::leading::LeaderEvent;
use crate::log_writer::{LogOutbox, LogWrite};
use crate::messages::{RaftMessage, SnapshotCredit, StoreAlive};
use crate::outbox::Outbox;
use crate::report::Report;

/// The store has stopped: its actors take no more turns, and the rest of the outbox is lost.
#[derive(Debug, PartialEq, Eq)]
pub struct Stopped;

type Flow = Result<(), Stopped>;

/// An item of an outbox, with its destination. The applier causes only the first three.
pub enum Effect<'a> {
    /// The node must stop.
    Fatal(Fatal),
    /// An input for the shard.
    Shard(ShardInput),
    /// A job for the threads of a lane.
    Job(Lane, Job),
    /// An input for the applier.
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
    /// Queues an effect at its destination. Must not block.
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
        self.unless(applied.is_empty(), || Effect::Shard(ShardInput::Applied(take(applied))))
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
