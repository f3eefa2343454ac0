//! Reads that need an answer of the group: up to where must be applied what a reader wants to see?
//!
//! ```text
//!   reads of a turn ── one context ──> raft ── (a follower: to the leader and back) ── index
//!                                                         replies <── applied here <────┘
//! ```
//!
//! Contexts begin at a random number, so that an answer to a question of before a restart, or of a
//! replica of before, is nobody's. A follower's question may get lost; it is asked again, under
//! another context: an index that was found later is good for all who asked before.

use std::collections::VecDeque;

use base::{Index, PeerId, Term};

use super::Replica;
use crate::RegionError;
use crate::config::ShardConfig;
use crate::outbox::Outbox;
use crate::request::{ReadRequest, ReplyTo};

/// A question that was not answered for so many election timeouts is given up.
const TIMEOUTS: u32 = 3;

/// A caller that waits to read.
#[derive(Debug)]
struct Reader {
    /// Whether it may read where nobody leads.
    any_replica: bool,
    reply: ReplyTo,
}

/// Callers that ask at the same time.
type Together = Vec<Reader>;

/// The callers that wait to read.
#[derive(Debug, Default)]
pub(super) struct ReadQueue {
    /// Reads received in the current turn.
    new: Together,
    /// Reads whose index raft is determining, by the context of the request.
    asked: VecDeque<Asked>,
    /// Reads that wait for their index to be applied.
    found: Vec<(Index, Together)>,
    /// The context of the latest request.
    context: u64,
    /// Ticks after which a request to the leader is repeated.
    retry: u64,
}

#[derive(Debug)]
struct Asked {
    context: u64,
    /// The tick of the first request.
    since: u64,
    /// The tick of the latest request, and the term and leader that were asked.
    at: u64,
    of: (Term, PeerId),
    readers: Together,
}

impl ReadQueue {
    pub(super) fn new(context: u64, config: &ShardConfig) -> Self {
        Self { context, retry: u64::from(config.election_ticks / 2).max(1), ..Self::default() }
    }

    /// A number that changes with each request for an index.
    pub(super) fn context(&self) -> u64 {
        self.context
    }

    pub(super) fn is_idle(&self) -> bool {
        self.new.is_empty() && self.asked.is_empty() && self.found.is_empty()
    }

    /// Whether somebody waits for something to be applied.
    pub(super) fn awaits_applied(&self) -> bool {
        !self.found.is_empty()
    }

    /// Removes all waiting reads, when no answer can come any more.
    pub(super) fn drain(&mut self) -> impl Iterator<Item = ReplyTo> {
        let asked = self.asked.drain(..).flat_map(|asked| asked.readers);
        let found = self.found.drain(..).flat_map(|(_, readers)| readers);
        self.new.drain(..).chain(asked).chain(found).map(|reader| reader.reply)
    }
}

impl Replica {
    /// Takes a read or gives back the refusal.
    pub(crate) fn read_index(&mut self, request: ReadRequest, out: &mut Outbox) {
        let ReadRequest { header, any_replica, reply } = request;
        let view = self.view().ok_or(RegionError::RegionNotFound(self.region.id));
        let checked = view.and_then(|view| match any_replica {
            true => view.check_replica(&header),
            false => view.check(&header),
        });
        let checked = checked.and_then(|()| match self.is_merging() {
            true => {
                let reason = "it merges into its neighbour";
                Err(RegionError::ReadIndexNotReady { region: self.region.id, reason })
            }
            false => Ok(()),
        });
        match checked {
            Ok(()) => self.reads.new.push(Reader { any_replica, reply }),
            Err(error) => out.replies.push((reply, Err(error))),
        }
    }

    /// All reads of a turn share one index.
    pub(super) fn flush_reads(&mut self, out: &mut Outbox) {
        if !self.reads.new.is_empty() {
            let readers = std::mem::take(&mut self.reads.new);
            self.ask(readers, self.ticks, out);
        }
        self.ask_again(out);
    }

    /// Asks raft for an index for `readers`, which wait since tick `since`.
    fn ask(&mut self, readers: Together, since: u64, out: &mut Outbox) {
        let context = self.reads.context.wrapping_add(1);
        self.reads.context = context;
        match self.node.read_index(context) {
            Ok(()) => {
                let of = self.term_and_leader();
                self.reads.asked.push_back(Asked { context, since, at: self.ticks, of, readers });
            }
            Err(raft::ReadIndexError::NoLeader) => {
                let error = RegionError::NotLeader { region: self.region.id, leader: None };
                refuse(readers, &error, out);
            }
            Err(error) => {
                let error = RegionError::ServerIsBusy { reason: error.to_string() };
                refuse(readers, &error, out);
            }
        }
    }

    fn term_and_leader(&self) -> (Term, PeerId) {
        (self.node.term(), self.node.leader().unwrap_or(PeerId::NONE))
    }

    /// Repeats, as a single request, the read index requests that were lost or went to an earlier
    /// leader. A leader asks itself, so its requests are not lost as long as it leads.
    fn ask_again(&mut self, out: &mut Outbox) {
        let Some(first) = self.reads.asked.front() else { return };
        let now = self.term_and_leader();
        let is_lost = now.1 != self.peer.id && self.ticks - first.at >= self.reads.retry;
        if first.of == now && !is_lost {
            return;
        }
        if now.1 == PeerId::NONE {
            // A leader may yet be elected; `give_up_reads` bounds the wait.
            return;
        }
        let since = first.since;
        let all = std::mem::take(&mut self.reads.asked).into_iter();
        let readers = all.flat_map(|asked| asked.readers).collect();
        self.ask(readers, since, out);
    }

    /// Fails the reads that have waited too long for the leader's answer.
    pub(super) fn give_up_reads(&mut self, config: &ShardConfig, out: &mut Outbox) {
        let patience = u64::from(config.election_ticks * TIMEOUTS);
        let reason = "the leader does not answer";
        let error = RegionError::ReadIndexNotReady { region: self.region.id, reason };
        while let Some(late) =
            self.reads.asked.pop_front_if(|asked| self.ticks - asked.since >= patience)
        {
            refuse(late.readers, &error, out);
        }
    }

    /// Raft found the index for a request. An unknown context belongs to another replica, or dates
    /// from before a restart.
    pub(super) fn reads_found(&mut self, context: u64, index: Index, out: &mut Outbox) {
        let Some(place) = self.reads.asked.iter().position(|asked| asked.context == context) else {
            return;
        };
        for asked in self.reads.asked.drain(..=place) {
            self.reads.found.push((index, asked.readers));
        }
        self.answer_reads(out);
    }

    /// Answers the reads whose index is applied, unless the data are being replaced.
    pub(super) fn answer_reads(&mut self, out: &mut Outbox) {
        if !self.has_data() {
            return;
        }
        let applied = self.applied.0;
        let may = |(index, _): &mut (Index, Together)| *index <= applied;
        for (_, readers) in self.reads.found.extract_if(.., may) {
            out.replies.extend(readers.into_iter().map(|reader| (reader.reply, Ok(()))));
        }
    }

    /// The replica does not lead: who wants to read at the leader is told who does.
    pub(super) fn refuse_leaders_readers(&mut self, out: &mut Outbox) {
        if self.reads.asked.is_empty() {
            return;
        }
        let error = self.not_leader();
        for asked in &mut self.reads.asked {
            let moved = asked.readers.extract_if(.., |reader| !reader.any_replica);
            out.replies.extend(moved.map(|reader| (reader.reply, Err(error.clone()))));
        }
        self.reads.asked.retain(|asked| !asked.readers.is_empty());
    }
}

fn refuse(readers: Together, error: &RegionError, out: &mut Outbox) {
    out.replies.extend(readers.into_iter().map(|reader| (reader.reply, Err(error.clone()))));
}
