//! The transactional commands of a message: those of one region go to the scheduler together, and
//! gets and point plans are answered together.

use node::errors::Refusal;
use proto::calls::ReplyFields;
use proto::tikvpb::batch_commands_request::request::Cmd as Command;
use proto::tikvpb::batch_commands_response::response::Cmd as Answer;
use tonic::Status;

use super::Batch;
use crate::txn::{Prepared, Unanswered};

impl Batch {
    /// Puts a transactional command to those of the same message.
    pub(super) fn run<R: ReplyFields + Default + 'static>(
        &mut self,
        id: u64,
        prepared: Result<Prepared<R>, Refusal>,
        answer: fn(R) -> Answer,
    ) {
        let owed = self.owe(id);
        let done = move |response: Result<R, Status>| owed.answer(response.map(answer));
        self.jobs.extend(self.txn.job(prepared, done));
    }

    /// Answers point plans that need not wait, and sets the others going.
    pub(super) fn answer_plans(&mut self) {
        if self.plans.is_empty() {
            return;
        }
        let answer = |id, answer| self.ready.push(id, Some(Answer::Coprocessor(answer)));
        for (id, alone) in self.txn.plans_together(std::mem::take(&mut self.plans), answer) {
            self.call(id, Command::Coprocessor(alone));
        }
    }

    /// Answers transactional gets that need not wait, and sets the others going.
    pub(super) fn answer_txn_gets(&mut self) -> Result<(), Status> {
        if self.gets.is_empty() {
            return Ok(());
        }
        let gets = std::mem::take(&mut self.gets);
        let count = gets.len();
        let tries_cache = self.misses.looks.tries_cache(count);
        let ready = &mut self.ready;
        let mut failed = Ok(());
        let answer = |id, answer| match answer {
            Ok(answer) => ready.push(id, Some(Answer::Get(answer))),
            Err(status) => failed = Err(status),
        };
        let Unanswered { alone, missed } = self.txn.get_together(gets, tries_cache, answer);
        if tries_cache {
            self.misses.looks.count(count, missed.len());
        }
        for (id, point) in alone {
            let txn = self.txn.clone();
            self.later(id, async move { txn.get_later(point).await.map(Answer::Get) });
        }
        self.misses.txn.extend(missed);
        failed
    }
}
