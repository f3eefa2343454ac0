//! The transactional commands of a message: those of one region go to the scheduler together, and
//! gets are answered together.

use proto::calls::ReplyFields;
use proto::tikvpb::batch_commands_response::response::Cmd as Answer;
use tonic::Status;

use super::{Batch, Owed, in_parts};
use crate::errors::Refusal;
use crate::txn::{Prepared, Unanswered};

impl Batch {
    /// Puts a transactional command to those of the same message.
    pub(super) fn run<R: ReplyFields + Default + 'static>(
        &mut self,
        id: u64,
        prepared: Result<Prepared<R>, Refusal>,
        answer: fn(R) -> Answer,
    ) {
        self.waiting += 1;
        let owed = Owed { id, sender: Some(self.sender.clone()) };
        let done = move |response: Result<R, Status>| owed.answer(response.map(answer));
        self.jobs.extend(self.txn.job(prepared, done));
    }

    /// Answers transactional gets that need not wait, and sets the others going.
    pub(super) fn answer_txn_gets(&mut self) -> Result<(), Status> {
        if self.gets.is_empty() {
            return Ok(());
        }
        let gets = std::mem::take(&mut self.gets);
        let ready = &mut self.ready;
        let mut failed = Ok(());
        let Unanswered { alone, missed } = self.txn.get_together(gets, |id, answer| match answer {
            Ok(answer) => ready.push(id, Some(Answer::Get(answer))),
            Err(status) => failed = Err(status),
        });
        for (id, point) in alone {
            let txn = self.txn.clone();
            self.later(id, async move { txn.get_later(point).await.map(Answer::Get) });
        }
        for (source, points) in missed {
            for part in in_parts(points) {
                let txn = self.txn.clone();
                let source = source.clone();
                let ids = part.iter().map(|(id, _)| *id).collect();
                self.all_later(ids, async move {
                    let answers = txn.gets_from_disk(source, part).await;
                    answers.into_iter().map(|answer| answer.map(Answer::Get)).collect()
                });
            }
        }
        failed
    }
}
