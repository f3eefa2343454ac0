//! The large messages of a stream, which keep their share of the memory until they are answered.

use prost::Message;
use proto::tikvpb::{BatchCommandsRequest, BatchCommandsResponse};

use crate::memory::{Admission, AdmissionSlot};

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

    /// Keeps the admission of `message`, if the message needed one.
    pub(super) fn arrived(&mut self, message: &BatchCommandsRequest) {
        let Some(admission) = self.admitted.replace(None) else { return };
        let requests = message.request_ids.iter().zip(&message.requests);
        if let Some((id, _)) = requests.max_by_key(|(_, request)| request.encoded_len()) {
            self.held.push((*id, admission));
        }
    }

    /// Gives back the admissions of the requests that `message` answers.
    pub(super) fn answered(&mut self, message: &BatchCommandsResponse) {
        self.held.retain(|(id, _)| !message.request_ids.contains(id));
    }
}
