//! `RawDeleteRange`. In API V1 it is planned from a snapshot, so that it spares the long values of
//! transactions; see [`View::deletion`].

use base::KeyRange;
use node::errors::{Refusal, to_response};
use proto::kvrpcpb;
use storage::engine::Cf;
use store::{ReadFrom, RegionError};
use tonic::Status;
use txn::raw::View;
use txn::{ApiVersion, Mutation};

use super::RawService;
use super::write::{Write, check_keys, encode};
use crate::request::Target;

/// After so many plans that a transaction has outdated, the rest is deleted by keys.
const OUTDATED_PLANS_MAX: usize = 3;

impl RawService {
    pub(crate) async fn delete_range(
        &self,
        request: kvrpcpb::RawDeleteRangeRequest,
    ) -> Result<kvrpcpb::RawDeleteRangeResponse, Status> {
        self.store.metrics().raw_writes(1);
        let deleted = self.try_delete_range(request).await;
        to_response(deleted.map(|()| kvrpcpb::RawDeleteRangeResponse::default()))
    }

    async fn try_delete_range(
        &self,
        request: kvrpcpb::RawDeleteRangeRequest,
    ) -> Result<(), Refusal> {
        let target = self.target(request.context.as_ref())?;
        let cf = self.api().raw_cf(&request.cf)?;
        let mutations =
            vec![self.writer().delete_range(cf, &request.start_key, &request.end_key)?];
        if self.api() != ApiVersion::V1 || cf != Cf::Default {
            return self.write_now(&Write { target, mutations }).await;
        }
        self.store.wait_for_leader(target.header.region_id).await;
        check_keys(&*self.store.views().route(&target.header)?, &mutations)?;
        let range = KeyRange::new(request.start_key, request.end_key);
        self.delete_raw_keys(&Target { from: ReadFrom::Leader, ..target }, range).await
    }

    async fn delete_raw_keys(&self, target: &Target, mut rest: KeyRange) -> Result<(), Refusal> {
        let mut outdated_plans = 0;
        loop {
            // Taken first, so the snapshot has at least the entries up to its applied index.
            let view = self.store.views().route(&target.header)?;
            let (range, by_keys) = (rest.clone(), outdated_plans >= OUTDATED_PLANS_MAX);
            let plan = move |data: &View<'_>| data.deletion(&range, by_keys);
            let step = self.read_little(target, plan).await?;
            if let Some(mut writes) = encode(&view, target, &step.mutations)? {
                if step.mutations.iter().any(|it| matches!(it, Mutation::DeleteRange { .. })) {
                    writes.spare_values_after(view.applied);
                }
                match self.store.write(target.header, writes, Some(view.term)).await {
                    Err(RegionError::StaleCommand(_)) if !by_keys => {
                        outdated_plans += 1;
                        continue;
                    }
                    written => written?,
                }
            }
            let Some(next) = step.next else { return Ok(()) };
            rest.start = next;
        }
    }
}
