//! `v3lockpb.Lock`.

use proto::v3lockpb::lock_server::Lock;
use proto::v3lockpb::{LockRequest, LockResponse, UnlockRequest, UnlockResponse};
use tonic::{Request, Response, Status};

use super::{Contests, queue};

#[tonic::async_trait]
impl Lock for Contests {
    async fn lock(&self, request: Request<LockRequest>) -> Result<Response<LockResponse>, Status> {
        let (LockRequest { name, lease }, keys) = self.open(request)?;
        let won = queue::contend(keys, name, lease, None).await?;
        Ok(Response::new(LockResponse { header: won.owned, key: won.place.key }))
    }

    async fn unlock(
        &self,
        request: Request<UnlockRequest>,
    ) -> Result<Response<UnlockResponse>, Status> {
        let (UnlockRequest { key }, keys) = self.open(request)?;
        Ok(Response::new(UnlockResponse { header: queue::remove(&keys, key).await? }))
    }
}
