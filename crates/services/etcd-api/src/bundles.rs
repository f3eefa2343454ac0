//! `pontoonpb.EtcdBundles`: the writes that another node passes on together.

use futures_util::future::join_all;
use node::users::AuthInfo;
use placement::etcd::only_reads;
use proto::etcdserverpb::request_op::Request as Write;
use proto::etcdserverpb::response_op::Response as Written;
use proto::etcdserverpb::{RequestOp, ResponseOp, TxnRequest};
use proto::pontoonpb::etcd_bundles_server::EtcdBundles;
use proto::pontoonpb::{EtcdBundle, EtcdOutcome, EtcdOutcomes};
use tonic::codegen::http::HeaderMap;
use tonic::{Request, Response, Status};

use crate::Etcd;

/// The most writes in a bundle. Part of the protocol between releases.
pub const BUNDLE_WRITES_MAX: usize = 64;

/// Whether a write has a short answer. No budget counts the answers that wait in a bundle.
pub fn fits_bundle(write: &Write) -> bool {
    match write {
        Write::RequestTxn(txn) => is_simple(txn),
        write => has_one_key(write),
    }
}

/// Whether a transaction may write, and answers with one key at most, as those of Kubernetes do.
fn is_simple(txn: &TxnRequest) -> bool {
    let is_short = |branch: &[RequestOp]| match branch {
        [] => true,
        [op] => op.request.as_ref().is_some_and(has_one_key),
        _ => false,
    };
    is_short(&txn.success) && is_short(&txn.failure) && !only_reads(txn)
}

fn has_one_key(op: &Write) -> bool {
    match op {
        Write::RequestPut(_) => true,
        Write::RequestRange(range) => range.range_end.is_empty(),
        Write::RequestDeleteRange(delete) => delete.range_end.is_empty(),
        Write::RequestTxn(_) => false,
    }
}

/// The outcome of a write that has failed.
pub fn refused_outcome(status: &Status) -> EtcdOutcome {
    EtcdOutcome { response: None, code: status.code().into(), message: status.message().to_owned() }
}

#[tonic::async_trait]
impl EtcdBundles for Etcd {
    async fn write(&self, request: Request<EtcdBundle>) -> Result<Response<EtcdOutcomes>, Status> {
        let (metadata, extensions, EtcdBundle { writes }) = request.into_parts();
        let fits = |write: &RequestOp| write.request.as_ref().is_some_and(fits_bundle);
        if writes.len() > BUNDLE_WRITES_MAX || !writes.iter().all(fits) {
            let refusal = format!("a bundle may have {BUNDLE_WRITES_MAX} writes of single keys");
            return Err(Status::invalid_argument(refusal));
        }
        let (caller, headers) = (AuthInfo::of(&extensions), metadata.as_ref());
        let outcomes = writes.into_iter().map(|write| self.outcome(caller, headers, write));
        Ok(Response::new(EtcdOutcomes { outcomes: join_all(outcomes).await }))
    }
}

impl Etcd {
    async fn outcome(
        &self,
        caller: Option<&AuthInfo>,
        headers: &HeaderMap,
        write: RequestOp,
    ) -> EtcdOutcome {
        let began = self.runtime().now();
        let written = match write.request {
            Some(Write::RequestPut(put)) => {
                self.put_for(caller, put).await.map(Written::ResponsePut)
            }
            Some(Write::RequestDeleteRange(delete)) => {
                self.delete_for(caller, delete).await.map(Written::ResponseDeleteRange)
            }
            Some(Write::RequestTxn(txn)) => {
                self.txn_for(caller, headers, txn).await.map(Written::ResponseTxn)
            }
            Some(Write::RequestRange(_)) | None => Err(Status::invalid_argument("not a write")),
        };
        let took = self.runtime().now().since(began);
        self.queue.host().store().metrics().bundled_write(took, written.is_err());
        match written {
            Ok(written) => {
                let response = Some(ResponseOp { response: Some(written) });
                EtcdOutcome { response, ..EtcdOutcome::default() }
            }
            Err(status) => refused_outcome(&status),
        }
    }
}

#[cfg(test)]
mod tests {
    use proto::etcdserverpb::{DeleteRangeRequest, PutRequest, RangeRequest};

    use super::*;

    #[test]
    fn a_write_whose_answer_may_be_long_fits_no_bundle() {
        let op = |write| RequestOp { request: Some(write) };
        let txn = |success: Vec<Write>, failure: Vec<Write>| {
            let [success, failure] =
                [success, failure].map(|ops| ops.into_iter().map(op).collect());
            Write::RequestTxn(TxnRequest { success, failure, ..TxnRequest::default() })
        };
        let put = || Write::RequestPut(PutRequest::default());
        let get = |end: &'static str| {
            Write::RequestRange(RangeRequest { range_end: end.into(), ..<_>::default() })
        };
        assert!(fits_bundle(&txn(vec![put()], vec![get("")])));
        for write in [
            Write::RequestDeleteRange(DeleteRangeRequest {
                range_end: "z".into(),
                ..<_>::default()
            }),
            txn(vec![put()], vec![get("z")]),
            txn(vec![put(), get("")], vec![]),
            txn(vec![txn(vec![put()], vec![])], vec![]),
            txn(vec![get("")], vec![]),
        ] {
            assert!(!fits_bundle(&write), "{write:?}");
        }
    }
}
