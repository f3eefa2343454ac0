//! Requests of callers that may not use all keys. Such a request is judged as a value, alone or as
//! a command of a stream, before the store sees it.
//!
//! A refusal travels in the reply. As a gRPC status it would end a stream with other requests, and
//! clients would take the store for gone, and try again for a long time. Only the client in Java
//! needs other forms ([`JavaClient`]).

mod locks;

use std::future::ready;
use std::sync::Arc;

use access::tikv::{Verdict, judge};
use access::{Denied, Grant};
use node::users::AuthInfo;
use proto::calls::{AnswersValues, ByValue, Called, StoreReply, StoreRequest, final_error};
use proto::tikvpb::tikv_server::Tikv;
use tonic::{Extensions, Status};

pub(crate) use self::locks::LockAuthorizer;
use crate::old_rust_client::{OldRustClient, scan_reply};

/// Marks a call of TiKV's client in Java, which repeats a call for up to 40 s after an error of a
/// key (`KVClient`, `TxnKVClient` and `RetryPolicy` of 3.3.5).
#[derive(Clone, Copy, Debug)]
pub struct JavaClient;

/// A request after its judgement.
pub(crate) enum Authorized {
    Allowed(StoreRequest),
    /// For the [`LockAuthorizer`].
    Doubted(StoreRequest),
    Refused(StoreRequest, Denied),
}

pub(crate) fn judged(caller: &AuthInfo, grant: &Grant, mut request: StoreRequest) -> Authorized {
    match judge(grant, &mut request) {
        Ok(Verdict::Allowed) => Authorized::Allowed(request),
        Ok(Verdict::Doubted) => Authorized::Doubted(request),
        Err(denied) => {
            caller.witness().refused(request.name(), &denied);
            Authorized::Refused(request, denied)
        }
    }
}

pub(crate) fn refusal(request: &StoreRequest, denied: &Denied) -> StoreReply {
    let mut reply = request.empty_reply();
    reply.fields().set_error_text(denied.to_string());
    reply
}

/// The two phases of a commit end only with this status, and all other calls only with an error of
/// the region.
fn refusal_for_java(request: &StoreRequest, denied: &Denied) -> Result<StoreReply, Status> {
    if matches!(request, StoreRequest::KvPrewrite(_) | StoreRequest::KvCommit(_)) {
        return Err(Status::permission_denied(denied.to_string()));
    }
    let mut reply = request.empty_reply();
    *reply.region_error() = Some(final_error(denied.to_string()));
    Ok(reply)
}

/// Judges single calls, and hands the allowed calls to the store.
struct Judge {
    store: Arc<dyn Tikv>,
    doubter: LockAuthorizer,
}

pub(crate) fn service(store: Arc<dyn Tikv>, doubter: LockAuthorizer) -> ByValue {
    ByValue(Box::new(Judge { store, doubter }))
}

impl AnswersValues for Judge {
    fn answer(&self, extensions: Extensions, request: StoreRequest) -> Called<'_> {
        let caller =
            AuthInfo::of(&extensions).expect("the host sends only restricted callers here");
        let grant = caller.grant();
        let called: Called<'_> = match judged(caller, &grant, request) {
            Authorized::Allowed(request) => request.call_for_the_wire(&*self.store),
            Authorized::Doubted(request) => Box::pin(self.doubter.clone().answer(grant, request)),
            Authorized::Refused(request, denied) => Box::pin(ready(match extensions.get() {
                Some(JavaClient) => refusal_for_java(&request, &denied),
                None => Ok(refusal(&request, &denied)),
            })),
        };
        if extensions.get::<OldRustClient>().is_none() {
            return called;
        }
        Box::pin(async move {
            match called.await? {
                StoreReply::RawScan(reply) => {
                    scan_reply(&extensions, reply).map(StoreReply::RawScan)
                }
                other => Ok(other),
            }
        })
    }
}
