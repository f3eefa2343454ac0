//! `meta_storagepb.MetaStorage`: etcd's keys in the messages of the placement driver's clients.
//!
//! Clients in Go look there when they start: for services that run apart from the placement driver,
//! and for the settings of resource control. They wait until the call is answered.
//!
//! Only the leader of the placement driver answers; other nodes refuse with `not leader`, as the
//! other services of the placement driver do. Errors of etcd are returned in the header.

use std::future::ready;

use access::etcd::{judge_delete, judge_meta_read, judge_put};
use futures_util::StreamExt;
use node::pd;
use node::users::AuthInfo;
use placement::etcd::{EtcdError, EtcdReply, EtcdWrite};
use proto::etcdserverpb::{
    DeleteRangeRequest, PutRequest, RangeRequest, WatchCreateRequest, WatchResponse,
};
use proto::meta_storagepb::meta_storage_server::MetaStorage;
use proto::meta_storagepb::{self as wire, ErrorType};
use proto::mvccpb;
use tonic::codegen::BoxStream;
use tonic::{Request, Response, Status};

use crate::authorization::judge;
use crate::kv::another_kind;
use crate::status::{for_clients_of_pd, status_of};
use crate::{Etcd, QueueError};

impl Etcd {
    fn meta_header(
        &self,
        revision: i64,
        error: Option<wire::Error>,
    ) -> Option<wire::ResponseHeader> {
        let cluster_id = self.queue.host().cluster_id().0;
        Some(wire::ResponseHeader { cluster_id, error, revision })
    }

    /// The header of an answer that holds nothing else.
    fn meta_refusal(&self, error: EtcdError) -> Option<wire::ResponseHeader> {
        let error = wire::Error { r#type: ErrorType::Unknown.into(), message: error.to_string() };
        self.meta_header(0, Some(error))
    }

    /// Performs a write. The inner error is a refusal by etcd.
    async fn meta_write(&self, write: EtcdWrite) -> Result<Result<EtcdReply, EtcdError>, Status> {
        self.check_alarms(&write)?;
        match self.queue.write(write).await {
            Ok(reply) => Ok(Ok(reply)),
            Err(QueueError::Refused(error)) => Ok(Err(error)),
            Err(error) => Err(status_of(error)),
        }
    }

    /// Converts an etcd watch response to this API. `None` if the API cannot express the response.
    fn meta_told(&self, told: WatchResponse, start_revision: i64) -> Option<wire::WatchResponse> {
        let revision = told.header.as_ref().map_or(0, |header| header.revision);
        let compact_revision = told.compact_revision;
        if told.canceled {
            let (kind, message) = match compact_revision {
                0 => (ErrorType::Unknown, told.cancel_reason),
                first => {
                    let text = format!(
                        "required watch revision: {start_revision} is smaller than current \
                         compact/min revision {first}."
                    );
                    (ErrorType::DataCompacted, text)
                }
            };
            let error = wire::Error { r#type: kind.into(), message };
            let header = self.meta_header(revision, Some(error));
            return Some(wire::WatchResponse { header, compact_revision, events: Vec::new() });
        }
        let events: Vec<_> = told.events.into_iter().map(event).collect();
        let header = self.meta_header(revision, None);
        let response = wire::WatchResponse { header, compact_revision, events };
        (!response.events.is_empty()).then_some(response)
    }
}

#[tonic::async_trait]
impl MetaStorage for Etcd {
    async fn get(
        &self,
        request: Request<wire::GetRequest>,
    ) -> Result<Response<wire::GetResponse>, Status> {
        let (_, extensions, wire::GetRequest { key, range_end, limit, revision, .. }) =
            request.into_parts();
        let caller = AuthInfo::of(&extensions);
        judge(caller, "MetaStorage/Get", |grant| judge_meta_read(grant, &key, &range_end))?;
        let request = RangeRequest { key, range_end, limit, revision, ..Default::default() };
        let keys = self.queue.keys().await.map_err(|error| pd::status::status(&error))?;
        Ok(Response::new(match self.read_range(keys, request).await {
            Ok(found) => wire::GetResponse {
                header: self.meta_header(found.header.map_or(0, |header| header.revision), None),
                kvs: found.kvs.into_iter().map(key_value).collect(),
                more: found.more,
                count: found.count,
            },
            Err(error) => {
                wire::GetResponse { header: self.meta_refusal(error), ..Default::default() }
            }
        }))
    }

    async fn put(
        &self,
        request: Request<wire::PutRequest>,
    ) -> Result<Response<wire::PutResponse>, Status> {
        let (_, extensions, wire::PutRequest { key, value, lease, prev_kv, .. }) =
            request.into_parts();
        let request = PutRequest { key, value, lease, prev_kv, ..Default::default() };
        self.judge_with_leases(AuthInfo::of(&extensions), "MetaStorage/Put", |grant, leases| {
            judge_put(grant, &request, leases)
        })
        .map_err(for_clients_of_pd)?;
        Ok(Response::new(match self.meta_write(EtcdWrite::Put(request)).await? {
            Ok(EtcdReply::Put(put)) => wire::PutResponse {
                header: self.meta_header(put.header.map_or(0, |header| header.revision), None),
                prev_kv: put.prev_kv.map(key_value),
            },
            Ok(_) => return Err(another_kind()),
            Err(error) => wire::PutResponse { header: self.meta_refusal(error), prev_kv: None },
        }))
    }

    async fn delete(
        &self,
        request: Request<wire::DeleteRequest>,
    ) -> Result<Response<wire::DeleteResponse>, Status> {
        let (_, extensions, wire::DeleteRequest { key, range_end, prev_kv, .. }) =
            request.into_parts();
        let request = DeleteRangeRequest { key, range_end, prev_kv };
        let caller = AuthInfo::of(&extensions);
        judge(caller, "MetaStorage/Delete", |grant| judge_delete(grant, &request))?;
        Ok(Response::new(match self.meta_write(EtcdWrite::DeleteRange(request)).await? {
            Ok(EtcdReply::DeleteRange(gone)) => wire::DeleteResponse {
                header: self.meta_header(gone.header.map_or(0, |header| header.revision), None),
                deleted: gone.deleted,
                prev_kvs: gone.prev_kvs.into_iter().map(key_value).collect(),
            },
            Ok(_) => return Err(another_kind()),
            Err(error) => {
                wire::DeleteResponse { header: self.meta_refusal(error), ..Default::default() }
            }
        }))
    }

    async fn watch(
        &self,
        request: Request<wire::WatchRequest>,
    ) -> Result<Response<BoxStream<wire::WatchResponse>>, Status> {
        let host = self.queue.host();
        host.read(|_| ()).map_err(|error| pd::status::status(&error.into()))?;
        let (_, extensions, wire::WatchRequest { key, range_end, start_revision, prev_kv, .. }) =
            request.into_parts();
        let caller = AuthInfo::of(&extensions).cloned();
        let create =
            WatchCreateRequest { key, range_end, start_revision, prev_kv, ..Default::default() };
        let etcd = self.clone();
        let told = self.watch_one(create, caller).filter_map(move |told| {
            ready(match told {
                Ok(told) => etcd.meta_told(told, start_revision).map(Ok),
                Err(end) => Some(Err(for_clients_of_pd(end))),
            })
        });
        Ok(Response::new(Box::pin(told)))
    }
}

fn key_value(kv: mvccpb::KeyValue) -> wire::KeyValue {
    let mvccpb::KeyValue { key, create_revision, mod_revision, version, value, lease } = kv;
    wire::KeyValue { key, create_revision, mod_revision, version, value, lease }
}

/// The kinds have the same numbers.
fn event(event: mvccpb::Event) -> wire::Event {
    wire::Event {
        r#type: event.r#type,
        kv: event.kv.map(key_value),
        prev_kv: event.prev_kv.map(key_value),
    }
}
