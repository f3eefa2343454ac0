//! The way of commands.
//!
//! ```text
//!   begin ──► look (lease?) ──► submit ──► start ──► snapshot, look again, run ──► ran ──► propose
//!               │ no lease        │ waits                                          │ waits   │
//!               ▼                 ▼                                                ▼         ▼
//!            ask the group,     jobs                                             jobs     proposed
//!            on a task            └── granted (when an earlier command ends):                │
//!                                     go on, on a task                      done, effects ◄──┘
//! ```
//!
//! An uncontended command under a lease goes from `begin` to its proposal on the caller's thread.
//! Commands for a region that arrive together are batched, and share a read check, a snapshot and a
//! proposal. Each command has its own latches, so batched commands are as independent as separate
//! commands.

use std::collections::BTreeMap;

use base::lock::Locked;
use base::{Instant, RegionId};
use node::errors::{self, Refusal, txn_refusal};
use node::local_store::ReadGuard;
use node::metrics::rounds::Stage;
use node::metrics::writes::Write;
use runtime::Runtime;
use storage::engine::{EngineErrorKind, Snapshot};
use store::{
    Proposal, ReadFrom, ReadRefusal, RegionError, RegionView, ReplyTo, ShardInput, WriteResult,
    Writes,
};
use txn::actions::{LockOutcome, LockRefused, PrewriteReply};
use txn::latches::CommandId;
use txn::mvcc::{Key, Known, Lock, Reader};
use txn::scheduler::{
    Command, Effect, Flight, Leadership, Next, Ran, Reply, Started, SubmitRefused, Submitted,
    Ticket,
};
use txn::{KeyError, Mutation, TxnError};

use super::deadlocks::Report;
use super::details::Spent;
use super::{Done, Job, State, TxnService, WaitsFor};
use crate::request::{GROUP_BYTES_MAX, Target, add, encoded_size};

/// Work for after the scheduler's mutex is released.
enum Work {
    GoOn(Box<Job>, Ticket),
    Answer(Box<Job>, Result<Reply, Refusal>),
    Report(Report),
}

/// A command that holds its latches, and facts about its keys that the scheduler knows.
type Latched = (Job, Ticket, Known);

/// A command whose writes are proposed.
struct Proposed {
    is_repeatable: bool,
    done: Done,
    spent: Spent,
    reply: Reply,
    flight: Flight,
}

impl State {
    /// The effects of the last call of the scheduler on other commands.
    fn work(&mut self, runtime: &Runtime) -> Vec<Work> {
        let effects = self.scheduler.take_effects();
        effects.into_iter().filter_map(|effect| self.work_of(effect, runtime)).collect()
    }

    fn work_of(&mut self, effect: Effect, runtime: &Runtime) -> Option<Work> {
        Some(match effect {
            Effect::Granted(id) => {
                let (job, ticket) = self.take_job(id, runtime)?;
                Work::GoOn(Box::new(job), ticket)
            }
            Effect::Answer(id, reply) => {
                Work::Answer(Box::new(self.take_job(id, runtime)?.0), Ok(reply))
            }
            Effect::Lost(id) => {
                let (job, _) = self.take_job(id, runtime)?;
                let region = job.target.header.region_id;
                let error = RegionError::NotLeader { region, leader: None };
                Work::Answer(Box::new(job), Err(error.into()))
            }
            Effect::Detect(wait) => Work::Report(Report::Waits(wait)),
            Effect::WaitOver(wait) => Work::Report(Report::Over(wait)),
            Effect::HolderChanged(key, holder) => {
                Work::Report(Report::Holder(key.user().clone(), holder))
            }
        })
    }

    /// Takes a command that waited. All that wait are kept until the node stops.
    fn take_job(&mut self, id: CommandId, runtime: &Runtime) -> Option<(Job, Ticket)> {
        let kept = self.jobs.remove(&id);
        assert!(kept.is_some() || self.has_ended, "a command that waits is kept");
        let (mut job, ticket) = kept?;
        job.stop_waiting(runtime.now());
        Some((job, ticket))
    }
}

pub(super) fn under(view: &RegionView) -> Leadership {
    Leadership { region: view.region.id, term: view.term, version: view.region.epoch.version }
}

fn is_write_conflict(outcome: &Result<Reply, Refusal>) -> bool {
    let is_conflict = |error: &KeyError| matches!(error, KeyError::Conflict(_));
    match outcome {
        Ok(Reply::Prewrite(PrewriteReply { errors, .. }) | Reply::Errors(errors)) => {
            errors.iter().any(is_conflict)
        }
        Ok(Reply::Lock(LockOutcome::Refused(LockRefused::Error(error)))) => is_conflict(error),
        Err(Refusal::Key(error)) => error.conflict.is_some(),
        _ => false,
    }
}

impl TxnService {
    /// Begins a command. `done` is called once, possibly before this returns.
    pub(super) fn begin(&self, target: Target, command: Command, done: Done) {
        self.take(Job::new(target, command, done));
    }

    /// Begins commands that came together.
    pub(crate) fn begin_all(&self, mut jobs: Vec<Job>) {
        while let Some(first) = jobs.first() {
            let header = first.target.header;
            let others = jobs.extract_if(.., |job| job.target.header != header).collect();
            self.take_all(std::mem::replace(&mut jobs, others));
        }
    }

    pub(super) fn take(&self, job: Job) {
        self.take_all(vec![job]);
    }

    /// Begins commands for one region.
    fn take_all(&self, jobs: Vec<Job>) {
        let Some(first) = jobs.first() else { return };
        let region = first.target.header.region_id;
        if !self.store().views().is_awaiting_leader(region) {
            return self.take_led(jobs);
        }
        let service = self.clone();
        self.runtime().spawn(async move {
            service.store().wait_for_leader(region).await;
            service.take_led(jobs);
        });
    }

    /// Begins commands for a region that has a leader.
    fn take_led(&self, jobs: Vec<Job>) {
        let header = jobs[0].target.header;
        self.store().metrics().stage(Stage::New, jobs.len());
        // The first read check. A command that has to wait for its latches is checked again.
        let guard = match self.store().read(&header, ReadFrom::Leader) {
            Ok(guard) => Some(guard),
            Err(ReadRefusal::NeedsReadIndex) => None,
            Err(ReadRefusal::Region(error)) => {
                let now = self.now();
                return jobs.into_iter().for_each(|job| job.end(Err(error.clone().into()), now));
            }
        };
        let mut granted = Vec::with_capacity(jobs.len());
        let mut refused = Vec::new();
        let mut late = Vec::new();
        let mut state = self.state(header.region_id);
        for job in jobs {
            if let Some(refusal) = self.cannot_begin(&job) {
                late.push((job, refusal));
                continue;
            }
            match state.scheduler.submit(&job.command) {
                Ok(Submitted { ticket, granted: true }) => granted.push((job, ticket)),
                Ok(Submitted { ticket, granted: false }) => {
                    state.jobs.insert(
                        ticket.id(),
                        (job.waits_for(WaitsFor::Latches, self.now()), ticket),
                    );
                }
                Err(why) => refused.push((job, why)),
            }
        }
        match guard {
            Some(guard) => self.run_latched(state, granted, &guard),
            None => {
                drop(state);
                self.ask_group(granted);
            }
        }
        refused.into_iter().for_each(|(job, why)| self.not_taken(job, why));
        late.into_iter().for_each(|(job, refusal)| job.end(Err(refusal), self.now()));
    }

    /// Too many commands, or a timestamp from the future: before that is believed, placement is
    /// asked how late it is.
    fn not_taken(&self, job: Job, why: SubmitRefused) {
        if job.asked_for_ts || !matches!(why, SubmitRefused::Ts(_)) {
            return job.end(Err(why.into()), self.now());
        }
        let service = self.clone();
        self.runtime().spawn(async move {
            service.ask_for_timestamps().await;
            service.take(Job { asked_for_ts: true, ..job });
        });
    }

    /// A transaction from below the safe point may take no more locks. Versions are collected one
    /// poll after the store learned the safe point, so a command that passes here still sees the
    /// versions it needs. A full disk admits only commands that delete or end a transaction.
    fn cannot_begin(&self, job: &Job) -> Option<Refusal> {
        if let Some(store) = self.store().views().full_disk_of(job.target.header.region_id)
            && !job.allowed_on_full_disk()
            && !job.command.only_deletes()
        {
            return Some(RegionError::DiskFull(store).into());
        }
        let (start_ts, key) = job.command.locks_since()?;
        self.store().gc().check(key, start_ts).err()
    }

    /// The command holds its latches now, after a while.
    fn go_on(&self, job: Job, ticket: Ticket) {
        match self.store().read(&job.target.header, ReadFrom::Leader) {
            Ok(guard) => self.run_latched(self.state(job.region()), vec![(job, ticket)], &guard),
            Err(ReadRefusal::NeedsReadIndex) => self.ask_group(vec![(job, ticket)]),
            Err(ReadRefusal::Region(error)) => self.refuse(job, ticket, error.into()),
        }
    }

    /// The lease ran out: the group is asked, after the latches were granted.
    fn ask_group(&self, jobs: Vec<(Job, Ticket)>) {
        let Some((first, _)) = jobs.first() else { return };
        let header = first.target.header;
        let service = self.clone();
        self.runtime().spawn(async move {
            match service.store().read_after_index(&header, ReadFrom::Leader).await {
                Ok(guard) => service.run_latched(service.state(header.region_id), jobs, &guard),
                Err(error) => service.refuse_all(jobs, &error),
            }
        });
    }

    /// Runs commands whose latches are granted.
    fn run_latched(
        &self,
        mut state: Locked<'_, State>,
        jobs: Vec<(Job, Ticket)>,
        guard: &ReadGuard,
    ) {
        let under = under(guard.view());
        let mut memory = BTreeMap::new();
        let mut started = Vec::with_capacity(jobs.len());
        let mut not_synced = Vec::new();
        for (job, ticket) in jobs {
            match state.scheduler.start(under, &job.command) {
                Ok(Started { memory: mut locks, known }) => {
                    memory.append(&mut locks);
                    started.push((job, ticket, known));
                }
                Err(_) => not_synced.push((job, ticket)),
            }
        }
        drop(state);
        not_synced.into_iter().for_each(|(job, ticket)| self.wait_for_sync(job, ticket, under));
        if started.is_empty() {
            return;
        }
        self.store().metrics().stage(Stage::Started, started.len());
        let snapshot = guard.snapshot();
        if let Err(error) = guard.check() {
            let started = started.into_iter().map(|(job, ticket, _)| (job, ticket));
            return self.refuse_all(started, &error);
        }
        let missed = {
            let in_memory = snapshot.in_memory();
            self.run_on(in_memory.as_deref().unwrap_or(&*snapshot), started, &memory, guard)
        };
        if missed.is_empty() {
            return;
        }
        // The caller's thread carries connections and must not wait for the disk.
        let service = self.clone();
        let guard = guard.clone();
        self.runtime().spawn(async move {
            let runtime = service.runtime().clone();
            let priority = missed.iter().map(|(job, ..)| job.target.priority).max();
            let thread = service.store().read_thread(priority.unwrap_or_default()).await;
            let run = move || {
                let _held = thread;
                let missed = service.run_on(&*snapshot, missed, &memory, &guard);
                assert!(missed.is_empty(), "files were read");
            };
            let _ = runtime.block(run).await;
        });
    }

    /// Runs commands on a snapshot that was taken when they held their latches. Those that it
    /// cannot tell enough without a look at files are given back.
    fn run_on(
        &self,
        snapshot: &dyn Snapshot,
        started: Vec<Latched>,
        memory: &BTreeMap<Key, Lock>,
        guard: &ReadGuard,
    ) -> Vec<Latched> {
        // Of several none takes long.
        let alone = Some(started[0].0.target).filter(|_| started.len() == 1);
        let late = || alone.is_some_and(|target| target.is_late(self.runtime()));
        // A command holds latches, so it does not wait for memory: its client tries again.
        let answer = self.store().memory().answer();
        let room = |bytes| answer.reach(bytes);
        let reader = Reader::new(snapshot, guard.region()).within(&room);
        let mut reader = reader.with_memory_locks(memory).interrupted_by(&late);
        let mut ran = Vec::with_capacity(started.len());
        let mut refused = Vec::new();
        let mut missed = Vec::new();
        let mut now = self.now();
        for (mut job, ticket, known) in started {
            let _charged = self.store().metering().stopwatch(job.target.account);
            reader.set_known(known);
            let result = match job.target.is_late(self.runtime()) {
                true => Err(Refusal::Region(Box::new(errors::deadline_exceeded()))),
                false => match job.command.run(&mut reader) {
                    Err(TxnError::Engine(error)) if error.kind == EngineErrorKind::Uncached => {
                        missed.push((job, ticket, known));
                        continue;
                    }
                    result => result.map_err(|error| txn_refusal(error, guard.region())),
                },
            };
            let began = std::mem::replace(&mut now, self.now());
            job.spent.running += now.since(began);
            let seen = reader.take_seen();
            job.spent.versions += seen;
            self.store().metering().read(job.target.account, seen);
            match result {
                Ok(outcome) => ran.push((job, ticket, outcome)),
                Err(refusal) => refused.push((job, ticket, refusal)),
            }
        }
        drop(reader);
        self.ran(ran, guard);
        refused.into_iter().for_each(|(job, ticket, refusal)| self.refuse(job, ticket, refusal));
        missed
    }

    fn ran(&self, ran: Vec<(Job, Ticket, Ran)>, guard: &ReadGuard) {
        let now = self.now();
        let under = under(guard.view());
        let Some((first, ..)) = ran.first() else { return };
        let header = first.target.header;
        let allowed_on_full_disk = ran.iter().all(|(job, ..)| job.allowed_on_full_disk());
        let only_deletes = ran.iter().all(|(job, ..)| job.command.only_deletes());
        let mut answers = Vec::new();
        let mut waits = false;
        let mut writes = Vec::with_capacity(ran.len());
        let mut proposed = Vec::new();
        let mut state = self.state(under.region);
        for (job, ticket, outcome) in ran {
            match state.scheduler.ran(now, ticket, under, &job.command, outcome) {
                Next::Answer(reply) => answers.push((job, reply)),
                Next::Wait(ticket) => {
                    waits = true;
                    self.store().metrics().stage(Stage::WaitsForLock, 1);
                    state.jobs.insert(ticket.id(), (job.waits_for(WaitsFor::Lock, now), ticket));
                }
                Next::Propose(mutations, reply, flight) => {
                    writes.push(mutations);
                    if let Some(account) = job.target.account {
                        let keys = job.command.latch_keys().count();
                        self.store().metering().wrote(account, keys as u64);
                    }
                    let is_repeatable = job.command.is_repeatable();
                    let Job { done, spent, .. } = job;
                    proposed.push(Proposed { is_repeatable, done, spent, reply, flight });
                }
            }
        }
        self.finish(state);
        if waits {
            self.shared.timer.notify_one();
            if self.store().has_stopped() {
                self.end_waits();
            }
        }
        self.store().metrics().stage(Stage::Read, answers.len());
        self.store().metrics().stage(Stage::Writes, proposed.len());
        answers.into_iter().for_each(|(job, reply)| self.end_job(job, Ok(reply), now));
        let proposal = |mut writes: Writes, reply| {
            if allowed_on_full_disk {
                writes.allow_on_full_disk();
            } else if only_deletes {
                writes.count_as_deletions();
            }
            let only_in_term = Some(under.term);
            ShardInput::Propose(Proposal { header, writes, only_in_term, reply })
        };
        self.propose((header.region_id, now), &writes, proposed, proposal);
    }

    /// Proposes what belongs to one region, together as far as that is not too much for one entry.
    fn propose(
        &self,
        of: (RegionId, Instant),
        mutations: &[Vec<Mutation>],
        proposed: Vec<Proposed>,
        proposal: impl Fn(Writes, ReplyTo) -> ShardInput,
    ) {
        let mut proposed = proposed.into_iter();
        let mut rest = mutations;
        while !rest.is_empty() {
            let mut bytes = 0;
            let mut count = 0;
            for one in rest {
                bytes += encoded_size(one);
                if count > 0 && bytes > GROUP_BYTES_MAX {
                    break;
                }
                count += 1;
            }
            let (now, later) = rest.split_at(count);
            let mut writes = Writes::with_capacity(bytes);
            now.iter().flatten().for_each(|mutation| add(&mut writes, mutation));
            let service = self.clone();
            let together = proposed.by_ref().take(count).collect();
            let write = self.store().metrics().propose(of.0, of.1);
            let reply = ReplyTo::new(move |result| {
                service.proposed(of.0, write, together, &result);
            });
            self.store().request(proposal(writes, reply));
            rest = later;
        }
    }

    /// The fate of a proposal is known. Called from the thread that applies, among others.
    fn proposed(
        &self,
        region: RegionId,
        write: Write,
        together: Vec<Proposed>,
        result: &WriteResult,
    ) {
        let now = self.now();
        let steps = self.store().metrics().proposed(write, now, result);
        let stage = if result.is_ok() { Stage::Written } else { Stage::NotWritten };
        self.store().metrics().stage(stage, together.len());
        let mut answers = Vec::with_capacity(together.len());
        let mut state = self.state(region);
        for Proposed { is_repeatable, done, mut spent, reply, flight } in together {
            match result {
                Ok(()) => state.scheduler.applied(now, flight),
                Err(_) => state.scheduler.failed(flight),
            }
            self.store().metrics().latched(spent.latches);
            spent.committing += steps.committing;
            spent.syncing += steps.syncing;
            spent.applying += steps.applying;
            let outcome = match result {
                Ok(()) => Ok(reply),
                Err(error) if is_repeatable => Err(error.clone().for_repeatable(region).into()),
                Err(error) => Err(error.clone().into()),
            };
            answers.push((done, outcome, spent));
        }
        self.finish(state);
        for (done, outcome, spent) in answers {
            done(outcome, &spent, now);
        }
    }

    pub(super) fn refuse(&self, job: Job, ticket: Ticket, refusal: Refusal) {
        self.store().metrics().stage(Stage::Refused, 1);
        self.abandon(job.region(), ticket);
        self.end_job(job, Err(refusal), self.now());
    }

    /// Answers a command that has proposed nothing. Only such a command can have met a conflict.
    fn end_job(&self, job: Job, outcome: Result<Reply, Refusal>, now: Instant) {
        if is_write_conflict(&outcome) {
            self.store().metrics().txn_conflict();
        }
        job.end(outcome, now);
    }

    fn refuse_all(&self, jobs: impl IntoIterator<Item = (Job, Ticket)>, error: &RegionError) {
        for (job, ticket) in jobs {
            self.refuse(job, ticket, error.clone().into());
        }
    }

    pub(super) fn abandon(&self, region: RegionId, ticket: Ticket) {
        let mut state = self.state(region);
        state.scheduler.abandon(ticket);
        self.finish(state);
    }

    /// Time has passed. Returns when there is something to do again.
    pub(super) fn expire(&self) -> Option<Instant> {
        let expire = |mut state: Locked<'_, State>| {
            state.scheduler.expire(self.now());
            let next = state.scheduler.next_timer();
            self.finish(state);
            next
        };
        self.states().filter_map(expire).min()
    }

    /// Releases the scheduler, then carries out the effects of its last calls.
    pub(super) fn finish(&self, mut state: Locked<'_, State>) {
        let work = state.work(self.runtime());
        let waiting = state.jobs.len();
        self.store()
            .metrics()
            .commands_change(std::mem::replace(&mut state.counted, waiting), waiting);
        drop(state);
        for work in work {
            match work {
                Work::Answer(job, outcome) => self.end_job(*job, outcome, self.now()),
                Work::Report(report) => self.report(report),
                Work::GoOn(job, ticket) => {
                    let service = self.clone();
                    self.runtime().spawn(async move { service.go_on(*job, ticket) });
                }
            }
        }
    }
}
