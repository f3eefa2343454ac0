//! The service `resource_usage_agent.ResourceMeteringPubSub`, which feeds TiDB's Top SQL. The
//! figures come from [`node::metering`].

use futures_util::StreamExt;
use node::StoreHandle;
use node::metering::Metering;
use proto::resource_usage_agent::resource_metering_pub_sub_server::{
    ResourceMeteringPubSub, ResourceMeteringPubSubServer,
};
use proto::resource_usage_agent::{ResourceMeteringRequest, ResourceUsageRecord};
use threads::processor_time;
use tokio::sync::watch;
use tonic::codec::CompressionEncoding;
use tonic::codegen::BoxStream;
use tonic::{Request, Response, Status};

/// Streams the resource usage of SQL statements to subscribers.
pub struct TopSql {
    metering: Metering,
    closed: watch::Receiver<bool>,
}

/// Streams end when `closed` turns true.
pub fn server(
    store: &StoreHandle,
    closed: watch::Receiver<bool>,
) -> ResourceMeteringPubSubServer<TopSql> {
    ResourceMeteringPubSubServer::new(TopSql { metering: store.metering().clone(), closed })
        .accept_compressed(CompressionEncoding::Gzip)
}

#[tonic::async_trait]
impl ResourceMeteringPubSub for TopSql {
    async fn subscribe(
        &self,
        _: Request<ResourceMeteringRequest>,
    ) -> Result<Response<BoxStream<ResourceUsageRecord>>, Status> {
        let mut closed = self.closed.clone();
        let stops = async move { drop(closed.wait_for(|closed| *closed).await) };
        let records = self.metering.subscribe(processor_time).take_until(stops);
        Ok(Response::new(Box::pin(records.map(Ok))))
    }
}
