//! Commands that wait in line for a pessimistic lock: how they get there and how they leave.
//!
//! ```text
//!   park ──► in line ─┬─ released, turn ─┬─ a newer commit, no force: Answer (a conflict)
//!                     │                  └─ else: latches again ─► Granted ─► as if new
//!                     ├─ time is up ────── Answer (the lock that is there)
//!                     ├─ deadlock ──────── Answer (the cycle)
//!                     ├─ region lost ───── Lost
//!                     └─ cancel ────────── nobody is there to be answered
//! ```

use base::{Instant, KeyRange, RegionId, TimeStamp};
use bytes::Bytes;

use super::{Effect, LockCommand, Reply, Scheduler, Ticket};
use crate::actions::{LockOutcome, LockRefused, PessimisticLock, Released};
use crate::latches::{Acquired, CommandId};
use crate::mvcc::{Key, Lock};
use crate::waiting::{WaitFor, WaitMode, Waiter, Woken, WokenWhy};
use crate::{DeadlockFound, KeyError, LockInfo};

/// A command in line.
#[derive(Debug)]
pub(super) struct Parked {
    action: PessimisticLock,
    region: RegionId,
    /// The key that the command waits for, and the edge sent to the detector when the wait began.
    key: Key,
    edge: Option<WaitFor>,
    bytes: usize,
}

impl Scheduler {
    /// Puts a command into the line of the lock that it met, and takes its latches away. False if
    /// there is no room.
    pub(super) fn park(
        &mut self,
        now: Instant,
        ticket: &Ticket,
        region: RegionId,
        lock: &LockCommand,
        deadline: Instant,
        info: &LockInfo,
    ) -> bool {
        let action = &lock.action;
        let mut keys = action.latch_keys();
        let key = keys.find(|key| key.user() == &info.key).expect("it met a lock on its key");
        // Of several holders each gets its turn to be watched for a deadlock: clients come again.
        let parts = info.lock.parts();
        let watched = usize::try_from(ticket.id).unwrap_or_default() % parts.len();
        let info = LockInfo { lock: parts[watched].clone(), ..info.clone() };
        let start_ts = action.start_ts;
        let holder = info.lock.start_ts;
        let tag = lock.resource_group_tag.clone();
        let mode = if action.allow_conflict { WaitMode::Force } else { WaitMode::Retry };
        let id = ticket.id;
        let waiter = Waiter { id, start_ts, mode, deadline, resource_group_tag: tag.clone() };
        if !self.waits.enqueue(now, key, holder, waiter) {
            return false;
        }
        self.awaited.insert(key.clone(), info);
        let edge = WaitFor {
            txn: start_ts,
            holder,
            key: key.user().clone(),
            resource_group_tag: tag,
            waited_ms: 0,
        };
        let edge = (!lock.is_first_lock).then_some(edge);
        self.effects.extend(edge.clone().map(Effect::Detect));
        let action = action.clone();
        let key = key.clone();
        let bytes = ticket.bytes;
        self.parked.insert(id, Parked { action, region, key, edge, bytes });
        self.leave(bytes);
        self.give_back(id);
        true
    }

    /// A lock is gone: the first in its line is woken.
    pub(super) fn released(&mut self, now: Instant, gone: &Released) {
        if self.waits.is_empty() {
            return;
        }
        let woken = self.waits.released(now, &gone.key, gone.start_ts, gone.commit_ts);
        if let Some(woken) = woken {
            self.woken(woken);
            self.forget_unless_awaited(&gone.key);
        }
    }

    /// Locks are held now: whoever is in their lines waits for the new holder.
    pub(super) fn acquired(
        &mut self,
        now: Instant,
        acquired: Option<(TimeStamp, Vec<(Key, Lock)>)>,
    ) {
        let Some((holder, locks)) = acquired.filter(|_| !self.waits.is_empty()) else { return };
        for (key, lock) in locks {
            let Some(known) = self.awaited.get_mut(&key) else { continue };
            let before = known.lock.start_ts;
            *known = LockInfo::new(&key, lock);
            self.waits.acquired(now, &key, holder);
            if before != holder {
                self.effects.push(Effect::HolderChanged(key, holder));
            }
        }
    }

    /// Time has passed: some waited long enough, and some lines are woken further because nobody
    /// took the lock.
    pub fn expire(&mut self, now: Instant) {
        // The expired waiters have already left their lines.
        let mut keys = Vec::new();
        for woken in self.waits.expire(now) {
            if keys.last() != Some(&woken.key) {
                keys.push(woken.key.clone());
            }
            self.woken(woken);
        }
        keys.iter().for_each(|key| self.forget_unless_awaited(key));
    }

    /// Whether a command in line wants a key of `range` (region form).
    pub(super) fn waits_in(&self, range: &KeyRange) -> bool {
        let mut keys = self.parked.values().flat_map(|parked| parked.action.latch_keys());
        keys.any(|key| range.contains(key.region_slice()))
    }

    /// When [`Self::expire`] has something to do.
    pub fn next_timer(&self) -> Option<Instant> {
        self.waits.next_timer()
    }

    fn woken(&mut self, woken: Woken) {
        let Woken { key, waiter, why } = woken;
        let id = waiter.id;
        let info = self.awaited.get(&key).cloned();
        let parked = self.unpark(id);
        match (why, waiter.mode) {
            (WokenWhy::TimedOut { unchanged_for_ms }, _) => {
                let mut info = info.expect("a lock that is waited for is known");
                info.unchanged_for_ms = unchanged_for_ms;
                let held = LockRefused::Held(Box::new(info));
                self.effects.push(Effect::Answer(id, refused(held)));
            }
            (WokenWhy::Released { holder, commit_ts }, WaitMode::Retry)
                if commit_ts > parked.action.for_update_ts =>
            {
                let error = parked.action.woken(&key, holder, commit_ts);
                self.effects.push(answer_error(id, error));
            }
            // Some clients hand a conflict to their program, so none is told that may not be one.
            (WokenWhy::Released { .. }, WaitMode::Retry | WaitMode::Force) => {
                self.commands += 1;
                self.bytes += parked.bytes;
                let names = parked.action.latch_keys().map(Key::region_slice);
                if self.latches.acquire(id, names) == Acquired::Granted {
                    self.effects.push(Effect::Granted(id));
                }
            }
        }
    }

    /// Forgets that a command is in line; it left its line already.
    fn unpark(&mut self, id: CommandId) -> Parked {
        let parked = self.parked.remove(&id).expect("who waits in line is parked");
        self.effects.extend(parked.edge.clone().map(Effect::WaitOver));
        parked
    }

    fn forget_unless_awaited(&mut self, key: &Key) {
        if !self.waits.is_awaited(key) {
            self.awaited.remove(key);
        }
    }

    /// Removes a command from its line for good. False if the command is not in a line.
    fn take_out(&mut self, id: CommandId) -> bool {
        if self.waits.cancel(id).is_none() {
            return false;
        }
        let parked = self.unpark(id);
        self.forget_unless_awaited(&parked.key);
        true
    }

    /// The detector found that the wait of `txn` at `key` (user form) closes a cycle. That is old
    /// news if the key's lock has another holder by now.
    pub fn deadlock(&mut self, txn: TimeStamp, key: &Bytes, found: &DeadlockFound) {
        let closes = |(id, parked): (&CommandId, &Parked)| {
            let edge = self.edge(parked)?;
            let is_meant = edge.txn == txn && edge.key == *key && edge.holder == found.lock_ts;
            is_meant.then_some(*id)
        };
        let ids: Vec<CommandId> = self.parked.iter().filter_map(closes).collect();
        for id in ids {
            assert!(self.take_out(id), "who is parked waits in line");
            self.effects.push(answer_error(id, KeyError::Deadlock(found.clone())));
        }
    }

    /// The current wait edges, for a detector that has not seen them yet.
    pub fn edges(&self) -> Vec<WaitFor> {
        self.parked.values().filter_map(|parked| self.edge(parked)).collect()
    }

    /// The command's current wait edge. `None` for a late copy of a command whose transaction
    /// already holds the lock.
    fn edge(&self, parked: &Parked) -> Option<WaitFor> {
        let holder = self.awaited.get(&parked.key)?.lock.start_ts;
        let edge = WaitFor { holder, ..parked.edge.clone()? };
        (edge.txn != holder).then_some(edge)
    }

    /// The caller no longer waits for the command's reply. Only a command in line for a lock is
    /// cancelled; returns true in that case.
    pub fn cancel(&mut self, id: CommandId) -> bool {
        self.take_out(id)
    }

    /// Ends the waiting commands of a region whose keys may be led elsewhere now.
    pub fn drop_lines(&mut self, region: RegionId) {
        let of_region =
            |(id, parked): (&CommandId, &Parked)| (parked.region == region).then_some(*id);
        let ids: Vec<CommandId> = self.parked.iter().filter_map(of_region).collect();
        for id in ids {
            assert!(self.take_out(id), "who is parked waits in line");
            self.effects.push(Effect::Lost(id));
        }
    }
}

fn refused(refused: LockRefused) -> Reply {
    Reply::Lock(LockOutcome::Refused(refused))
}

fn answer_error(id: CommandId, error: KeyError) -> Effect {
    Effect::Answer(id, refused(LockRefused::Error(Box::new(error))))
}
