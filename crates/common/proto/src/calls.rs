//! The calls that go to a region of a store, as values.
//!
//! `build/calls.rs` lists them once, from `tikvpb.proto`: all calls of `tikvpb.Tikv` with one
//! request that has a context and one reply that has a region error. A request knows its name, the
//! method that serves it and its form in `BatchCommands`; a reply knows where an error goes. So a
//! new call in the .proto file is known wherever calls are only passed on.

use std::pin::Pin;

use tonic::{Extensions, Status};

use crate::errorpb;
use crate::kvrpcpb::{ExecDetailsV2, KeyError, KvPair, LockInfo};
pub use crate::tikvpb::calls::{NAMES, OtherCommand, StoreReply, StoreRequest, place_of};
use crate::tikvpb::tikv_server::Tikv;

/// A call that is on its way.
pub type Called<'a> = Pin<Box<dyn Future<Output = Result<StoreReply, Status>> + Send + 'a>>;

/// A service that takes every [`StoreRequest`] in one method.
pub trait AnswersValues: Send + Sync {
    /// Answers with a reply of the request's kind. `extensions` are those of the call.
    fn answer(&self, extensions: Extensions, request: StoreRequest) -> Called<'_>;
}

/// Serves such a service as `tikvpb.Tikv`. A stream gets the status UNIMPLEMENTED.
pub struct ByValue(pub Box<dyn AnswersValues>);

impl StoreRequest {
    /// Calls a store in this process.
    pub fn call(self, store: &dyn Tikv) -> Called<'_> {
        let called = self.call_for_the_wire(store);
        Box::pin(async move { Ok(called.await?.unpacked()) })
    }
}

impl StoreReply {
    /// The region's error in it. When there is one, nothing else counts.
    pub fn region_error(&mut self) -> &mut Option<errorpb::Error> {
        self.fields().region_error()
    }

    /// Without pairs that are encoded: for a reader in this process.
    pub(crate) fn unpacked(mut self) -> Self {
        match &mut self {
            Self::KvScan(reply) => reply.unpack(),
            Self::RawScan(reply) => reply.unpack(),
            _ => {}
        }
        self
    }
}

/// The fields common to all replies, independent of the field names.
pub trait ReplyFields {
    /// Why the region did not look at the request.
    fn region_error(&mut self) -> &mut Option<errorpb::Error>;

    /// The field for errors other than region errors.
    fn error(&mut self) -> ErrorField<'_>;

    /// The field for the execution details.
    fn exec_details(&mut self) -> Option<&mut Option<ExecDetailsV2>>;

    /// Whether some client takes the reply for a success unless it has a region error.
    fn needs_region_error(&self) -> bool;

    /// Says `text`, unless it is empty, in each field in which some client looks for a failure.
    fn set_error_text(&mut self, text: String) {
        if !text.is_empty() {
            self.set_key_error(KeyError { abort: text, ..Default::default() });
        }
    }

    /// Says what a transaction met at a key. A reply without a place for it has it as a text.
    fn set_key_error(&mut self, error: KeyError) {
        let is_lock = error.locked.is_some() && matches!(self.error(), ErrorField::Locked(_));
        if self.needs_region_error() && !is_lock {
            *self.region_error() = Some(final_error(words(&error)));
        }
        let pair = |error| KvPair { error: Some(error), ..Default::default() };
        match self.error() {
            ErrorField::Text(text) => *text = words(&error),
            ErrorField::Key(slot) => *slot = Some(error),
            ErrorField::Keys(errors) => errors.push(error),
            ErrorField::Pairs(pairs) => pairs.push(pair(error)),
            ErrorField::KeyAndPairs(slot, pairs) => {
                pairs.push(pair(error.clone()));
                *slot = Some(error);
            }
            ErrorField::Locked(lock) => *lock = error.locked,
            ErrorField::None => {}
        }
    }
}

/// A region error that ends a call. `RaftEntryTooLarge` is the only kind that the clients in Go,
/// Rust, Java and Python all return at once, with the message. Here its fields are zero.
pub fn final_error(message: String) -> errorpb::Error {
    let raft_entry_too_large = Some(errorpb::RaftEntryTooLarge::default());
    errorpb::Error { message, raft_entry_too_large, ..Default::default() }
}

fn words(error: &KeyError) -> String {
    if error.abort.is_empty() { format!("{error:?}") } else { error.abort.clone() }
}

/// Where a reply has room for an error that is not the region's.
#[derive(Debug)]
pub enum ErrorField<'a> {
    /// A text.
    Text(&'a mut String),
    /// An error about a key.
    Key(&'a mut Option<KeyError>),
    /// Errors about several keys.
    Keys(&'a mut Vec<KeyError>),
    /// The error of a pair that stands alone.
    Pairs(&'a mut Vec<KvPair>),
    /// Both. client-rust and client-java look at the pair.
    KeyAndPairs(&'a mut Option<KeyError>, &'a mut Vec<KvPair>),
    /// A lock, and no other error.
    Locked(&'a mut Option<LockInfo>),
    /// Nowhere.
    None,
}

#[cfg(test)]
mod tests;

/// Whether the call is one of etcd's.
pub fn is_of_etcd(path: &str) -> bool {
    ["/etcdserverpb.", "/v3lockpb.", "/v3electionpb."].iter().any(|it| path.starts_with(it))
}
