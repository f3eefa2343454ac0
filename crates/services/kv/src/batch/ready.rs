//! A stream's answers, queued for the next message.

use std::collections::VecDeque;

use proto::tikvpb::BatchCommandsResponse;
use proto::tikvpb::batch_commands_response::Response;
use proto::tikvpb::batch_commands_response::response::Cmd as Answer;

/// The most answers in one message.
const ANSWERS_MAX: usize = 128;

/// A message takes no further finished answers once these have so many bytes. Its encoding is a
/// copy of all of them, and a small copy fits the processor's cache and memory that is in use.
const FINISHED_BYTES_MAX: usize = 256 << 10;

/// Answers that wait to be sent.
#[derive(Default)]
pub(super) struct Ready {
    responses: VecDeque<Response>,
    ids: VecDeque<u64>,
    /// Bytes of the answers that tasks have finished since the last message.
    finished_bytes: usize,
}

impl Ready {
    pub(super) fn push(&mut self, id: u64, cmd: Option<Answer>) {
        self.ids.push_back(id);
        self.responses.push_back(Response { cmd });
    }

    /// Makes room for the answers of `waiting` commands, which mostly finish together. An answer is
    /// a large value, and a queue that grows moves all of them.
    pub(super) fn expect(&mut self, waiting: usize) {
        if self.ids.is_empty() {
            self.reserve(waiting.min(ANSWERS_MAX));
        }
    }

    /// Adds the answer of so many `bytes` that a task has finished.
    pub(super) fn push_finished(&mut self, id: u64, answer: Answer, bytes: usize) {
        self.finished_bytes += bytes;
        self.push(id, Some(answer));
    }

    /// Whether the next message has room for another finished answer.
    pub(super) fn has_room(&self) -> bool {
        self.len() < ANSWERS_MAX && self.finished_bytes < FINISHED_BYTES_MAX
    }

    pub(super) fn len(&self) -> usize {
        self.ids.len()
    }

    /// Makes room for so many more.
    pub(super) fn reserve(&mut self, answers: usize) {
        self.ids.reserve(answers);
        self.responses.reserve(answers);
    }

    /// Takes all answers but the first `kept` back; returns the requests that they were for.
    pub(super) fn withdraw(&mut self, kept: usize) -> VecDeque<u64> {
        self.responses.truncate(kept);
        self.ids.split_off(kept)
    }

    /// A message of the oldest answers; `None` if there are none.
    pub(super) fn take_message(&mut self) -> Option<BatchCommandsResponse> {
        if self.ids.is_empty() {
            return None;
        }
        self.finished_bytes = 0;
        let (responses, request_ids) = if self.len() <= ANSWERS_MAX {
            // The usual case: the buffers go as they are.
            (std::mem::take(&mut self.responses).into(), std::mem::take(&mut self.ids).into())
        } else {
            (self.responses.drain(..ANSWERS_MAX).collect(), self.ids.drain(..ANSWERS_MAX).collect())
        };
        Some(BatchCommandsResponse { responses, request_ids, ..Default::default() })
    }
}
