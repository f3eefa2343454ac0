//! A shared lock: several transactions hold one key, so that nobody changes it meanwhile. Foreign
//! keys and `SELECT ... FOR SHARE` ask for it.
//!
//! ```text
//!   'H'   ['i' flags: 1 = closing]   'h' count, then each holder's part: a lock record
//! ```
//!
//! Each holder's part is a [`Lock`] as it would be without the others: pessimistic at first, then
//! of kind `Lock`. A reader of the record gets one part, which knows of the rest by its [`Shares`];
//! so a command finds its own lock in there, changes it, and writes the whole back.
//!
//! While somebody waits for the key alone, the lock is *closing*: no new holder gets in.
//!
//! The limit on the number of holders is set here.

use std::sync::Arc;

use base::TimeStamp;

use super::record::{Fields, push_compact, push_var_u64};
use super::{BadRecord, Lock, LockKind};

pub(super) const SHARED: u8 = b'H';
const FLAGS: u8 = b'i';
const PARTS: u8 = b'h';

/// The flag of a lock that nobody can join any more.
const CLOSING: u8 = 1;

/// Each change of a shared lock writes all of it, so there is a limit: further transactions wait.
const HOLDERS_MAX: usize = 1_024;

/// The whole of a shared lock, as each of its parts knows it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Shares {
    /// All parts, the oldest transaction first. Their own `shares` are empty.
    parts: Vec<Lock>,
    /// No new holder gets in.
    is_closing: bool,
}

impl Lock {
    /// Whether others may hold the key as well.
    pub fn is_shared(&self) -> bool {
        self.shares.is_some()
    }

    /// Whether another transaction can get a part.
    pub fn is_open(&self) -> bool {
        let is_open = |shares: &Arc<Shares>| !shares.is_closing && shares.parts.len() < HOLDERS_MAX;
        self.shares.as_ref().is_some_and(is_open)
    }

    /// Whether somebody waits for the key alone.
    pub fn is_closing(&self) -> bool {
        self.shares.as_ref().is_some_and(|shares| shares.is_closing)
    }

    /// Lets no new holder in.
    pub(crate) fn close(&mut self) {
        let shares = self.shares.as_mut().expect("only a shared lock can be closed");
        Arc::make_mut(shares).is_closing = true;
    }

    /// When the transactions began that hold the key.
    pub fn holders(&self) -> Vec<TimeStamp> {
        match &self.shares {
            Some(shares) => shares.parts.iter().map(|part| part.start_ts).collect(),
            None => vec![self.start_ts],
        }
    }

    /// The part of the transaction `start_ts`, if that transaction holds the lock; otherwise
    /// `self`.
    #[must_use]
    pub fn seen_by(self, start_ts: TimeStamp) -> Self {
        let Some(shares) = self.shares.as_ref().filter(|_| self.start_ts != start_ts) else {
            return self;
        };
        match shares.parts.iter().find(|part| part.start_ts == start_ts) {
            Some(own) => Self { shares: self.shares.clone(), ..own.clone() },
            None => self,
        }
    }

    /// Every holder's part.
    pub fn parts(&self) -> Vec<Lock> {
        let parts = self.holders().into_iter();
        parts.map(|start_ts| self.clone().seen_by(start_ts)).collect()
    }

    /// The lock without the part of the transaction `start_ts`. `None`: no holder is left.
    pub fn without(mut self, start_ts: TimeStamp) -> Option<Lock> {
        let Some(mut shares) = self.shares.take() else {
            return (self.start_ts != start_ts).then_some(self);
        };
        let whole = Arc::make_mut(&mut shares);
        whole.parts.retain(|part| part.start_ts != start_ts);
        let mut first = whole.parts.first()?.clone();
        first.shares = Some(shares);
        Some(first)
    }

    /// This part of a shared lock together with `rest`, which is what others hold.
    #[must_use]
    pub(crate) fn beside(mut self, rest: Option<Lock>) -> Lock {
        let was_closing = self.is_closing();
        self.shares = None;
        let rest = rest.map(|mut rest| {
            let shares = rest.shares.take().expect("others hold it as well, so it is shared");
            Arc::unwrap_or_clone(shares)
        });
        let mut shares = rest.unwrap_or_default();
        assert!(shares.parts.iter().all(|part| part.start_ts != self.start_ts), "a part is one's");
        shares.is_closing |= was_closing;
        shares.parts.push(self.clone());
        shares.parts.sort_by_key(|part| part.start_ts);
        self.shares = Some(Arc::new(shares));
        self
    }

    /// The client is to resolve all parts at once.
    pub(crate) fn end_now(&mut self) {
        self.ttl_ms = 0;
        if let Some(shares) = &mut self.shares {
            Arc::make_mut(shares).parts.iter_mut().for_each(|part| part.ttl_ms = 0);
        }
    }

    pub(super) fn encode_shared(&self, shares: &Shares) -> Vec<u8> {
        let mut out = vec![SHARED];
        if shares.is_closing {
            out.extend_from_slice(&[FLAGS, CLOSING]);
        }
        out.push(PARTS);
        push_var_u64(&mut out, shares.parts.len() as u64);
        for part in &shares.parts {
            let part = if part.start_ts == self.start_ts { self } else { part };
            assert!(part.changes_nothing(), "only who leaves the value alone can share a key");
            push_compact(&mut out, &part.encode_part());
        }
        out
    }

    /// Reads the bytes behind the first one of a shared lock.
    pub(super) fn decode_shared(mut fields: Fields<'_>) -> Result<Self, BadRecord> {
        let mut parts = Vec::new();
        let mut is_closing = false;
        while !fields.is_empty() {
            match fields.byte()? {
                FLAGS => match fields.byte()? {
                    0 => {}
                    CLOSING => is_closing = true,
                    other => return Err(BadRecord::Field(other)),
                },
                PARTS => {
                    for _ in 0..fields.count(1)? {
                        let part = Self::decode_part(fields.compact()?)?;
                        if !part.changes_nothing() {
                            return Err(BadRecord::SharedLock);
                        }
                        parts.push(part);
                    }
                }
                other => return Err(BadRecord::Field(other)),
            }
        }
        parts.sort_by_key(|part: &Lock| part.start_ts);
        if parts.is_empty() || parts.windows(2).any(|two| two[0].start_ts == two[1].start_ts) {
            return Err(BadRecord::SharedLock);
        }
        let mut first = parts[0].clone();
        first.shares = Some(Arc::new(Shares { parts, is_closing }));
        Ok(first)
    }

    fn changes_nothing(&self) -> bool {
        matches!(self.kind, LockKind::Lock | LockKind::Pessimistic)
    }
}
