//! The commands of a caller that may not use all keys: each is judged by itself.

use std::sync::Arc;

use access::Grant;
use access::tikv::is_plainly_allowed;
use proto::calls::{StoreReply, StoreRequest};
use proto::tikvpb::batch_commands_request::request::Cmd as Command;
use proto::tikvpb::batch_commands_response::response::Cmd as Answer;
use tonic::Status;

use super::{Batch, Sorted};
use crate::authorization::{Authorized, judged, refusal};

impl Batch {
    pub(super) fn judge_and_sort(
        &mut self,
        id: u64,
        command: Command,
        grant: &Arc<Grant>,
        sorted: &mut Sorted,
    ) -> Result<(), Status> {
        if is_plainly_allowed(grant, &command) {
            return self.sort(id, command, sorted);
        }
        let caller = self.caller.as_ref().expect("a grant is a caller's");
        match StoreRequest::from_command(command).map(|request| judged(caller, grant, request)) {
            Ok(Authorized::Allowed(request)) => {
                let command = request.into_command().expect("the request was a command");
                return self.sort(id, command, sorted);
            }
            Ok(Authorized::Doubted(request)) => {
                let reply = self.doubter.clone().answer(grant.clone(), request);
                self.later(id, async move { reply.await.map(answer) });
            }
            Ok(Authorized::Refused(request, denied)) => {
                self.ready.push(id, Some(answer(refusal(&request, &denied))));
            }
            Err(other) => self.answer_other(id, other),
        }
        Ok(())
    }
}

fn answer(reply: StoreReply) -> Answer {
    reply.into_answer().expect("the request was a command, so its reply is an answer")
}
