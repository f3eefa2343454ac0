//! The large messages of a stream, which keep their share of the memory until they are answered.

use base::RegionId;
use node::errors::region_error;
use node::memory::{Admission, AdmissionSlot, LeftOut, NO_MEMORY};
use prost::Message;
use proto::calls::StoreRequest;
use proto::tikvpb::batch_commands_request::request::Cmd as Command;
use proto::tikvpb::batch_commands_response::response::Cmd as Answer;
use proto::tikvpb::{BatchCommandsRequest, BatchCommandsResponse};
use store::RegionError;

pub(super) struct LargeMessages {
    admitted: AdmissionSlot,
    /// Each with the id of the largest request of its message.
    held: Vec<(u64, Admission)>,
}

impl LargeMessages {
    /// For a stream whose connection puts the admission of each large message into `admitted`.
    pub(super) fn new(admitted: AdmissionSlot) -> Self {
        Self { admitted, held: Vec::new() }
    }

    /// Keeps the admission of `message`, if the message needed one. Returns the commands of the
    /// message that were left out.
    pub(super) fn arrived(&mut self, message: &BatchCommandsRequest) -> Vec<LeftOut> {
        let Some(mut admission) = self.admitted.replace(None) else { return Vec::new() };
        let left_out = std::mem::take(&mut admission.left_out);
        let requests = message.request_ids.iter().zip(&message.requests);
        if let Some((id, _)) = requests.max_by_key(|(_, request)| request.encoded_len()) {
            self.held.push((*id, admission));
        }
        left_out
    }

    /// Gives back the admissions of the requests that `message` answers.
    pub(super) fn answered(&mut self, message: &BatchCommandsResponse) {
        self.held.retain(|(id, _)| !message.request_ids.contains(id));
    }
}

/// The answer to what remains of a command that was left out.
pub(super) fn refusal(command: Command, left_out: LeftOut) -> Option<Answer> {
    let error = match left_out.is_too_large {
        // The command's region was dropped with its contents.
        true => RegionError::RaftEntryTooLarge { region: RegionId(0), size: left_out.bytes as u64 },
        false => RegionError::ServerIsBusy { reason: NO_MEMORY.to_owned() },
    };
    let mut reply = StoreRequest::from_command(command).ok()?.empty_reply();
    *reply.fields().region_error() = Some(region_error(&error));
    reply.into_answer().ok()
}
