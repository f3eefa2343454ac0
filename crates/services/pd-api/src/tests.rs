//! The service over a placement driver that has just begun.

use std::pin::pin;

use etcd_api::EtcdQueue;
use futures_util::stream::{self, BoxStream};
use futures_util::{FutureExt, StreamExt};
use node::testing::{self, CLUSTER, NoMembers, STORE, leading, proposed};
use placement::{Order, Step};
use proto::{metapb, peer_from_proto};
use tokio::sync::mpsc;

use super::*;

const LEADER: metapb::Peer = metapb::Peer { id: 3, store_id: STORE.0, role: 0, is_witness: false };

/// A report of the first region's leader.
fn report() -> pdpb::RegionHeartbeatRequest {
    let region = metapb::Region {
        id: 2,
        region_epoch: Some(metapb::RegionEpoch { conf_ver: 1, version: 1 }),
        peers: vec![LEADER],
        ..Default::default()
    };
    pdpb::RegionHeartbeatRequest {
        header: Some(pdpb::RequestHeader { cluster_id: CLUSTER.0, ..Default::default() }),
        region: Some(region),
        leader: Some(LEADER),
        term: 6,
        ..Default::default()
    }
}

/// The placement driver of a cluster that was just founded.
async fn founded() -> PlacementHost {
    let (host, next) = leading(5);
    let store = metapb::Store { id: STORE.0, address: "a:1".to_owned(), ..Default::default() };
    let pdpb::RegionHeartbeatRequest { header, region, .. } = report();
    let request = pdpb::BootstrapRequest { header, store: Some(store), region };
    let mut founded = pin!(host.write(|placement| placement.bootstrap(&request, 1)));
    assert!(founded.as_mut().now_or_never().is_none(), "it is to be written");
    proposed(next).await.reply.answer(Ok(()));
    founded.await.expect("it is written");
    host.clone()
}

/// A store's stream of region heartbeats.
struct Reports {
    reports: mpsc::UnboundedSender<pdpb::RegionHeartbeatRequest>,
    answers: BoxStream<'static, Result<pdpb::RegionHeartbeatResponse, Status>>,
}

impl Reports {
    fn open(host: &PlacementHost, closed: &watch::Receiver<bool>) -> Self {
        let (reports, mut receiver) = mpsc::unbounded_channel();
        let inbound = stream::poll_fn(move |context| receiver.poll_recv(context)).map(Ok).boxed();
        Self { reports, answers: region_heartbeats(host, inbound, closed).boxed() }
    }

    /// Sends a report, and returns what the stream then has to say.
    fn report(&mut self) -> Option<Result<pdpb::RegionHeartbeatResponse, Status>> {
        self.reports.send(report()).expect("the stream is open");
        self.answer()
    }

    fn answer(&mut self) -> Option<Result<pdpb::RegionHeartbeatResponse, Status>> {
        self.answers.next().now_or_never().flatten()
    }
}

#[tokio::test]
async fn where_a_region_is_led_is_told_once_its_leader_has_reported() {
    let host = founded().await;
    let (_closing, closed) = watch::channel(false);
    let (queue, _clerk) = EtcdQueue::open(host.clone());
    let etcd = Etcd::new(queue, Arc::new(NoMembers), closed.clone());
    let service = service(host.clone(), etcd, closed);
    let request = pdpb::GetRegionRequest { header: report().header, ..Default::default() };
    let mut found = pin!(service.get_region(Request::new(request)));
    assert!(found.as_mut().now_or_never().is_none(), "as it was founded is no answer");
    let taken = host.update(|placement| placement.region_heartbeat(&report()));
    assert_eq!(taken, Ok(Ok(())));
    host.look_soon();
    assert_eq!(found.await.expect("answered").into_inner().leader, Some(LEADER));
}

/// The first report of a process that has ended arrives after the first report of its successor.
#[tokio::test]
async fn a_late_report_on_an_abandoned_stream_does_not_keep_the_orders() {
    let host = founded().await;
    let (_closing, closed) = watch::channel(false);
    let mut abandoned = Reports::open(&host, &closed);
    let mut used = Reports::open(&host, &closed);
    assert!(used.report().is_none() && abandoned.report().is_none());
    assert!(used.report().is_none());

    let order = Order {
        region_id: base::RegionId(2),
        epoch: base::Epoch { conf_ver: 1, version: 1 },
        leader: peer_from_proto(&LEADER),
        step: Step::Split(Vec::new()),
    };
    host.order(order.clone());
    let answer = used.answer().expect("the order goes to the stream in use").expect("no error");
    assert_eq!(Order::from_wire(&answer), Some(order));
    assert!(abandoned.answer().is_none());
}

/// A store reports all its regions only on a new stream.
#[tokio::test]
async fn streams_of_reports_end_when_the_placement_driver_begins_anew_on_the_same_node() {
    let host = founded().await;
    let (_closing, closed) = watch::channel(false);
    let mut without_orders = Reports::open(&host, &closed);
    let mut with_orders = Reports::open(&host, &closed);
    assert!(without_orders.report().is_none() && with_orders.report().is_none());
    assert!(without_orders.answer().is_none());

    let etcd = placement::no_etcd_keys(CLUSTER);
    host.lead_with(&testing::report(6), etcd).expect("there are no rows");
    for answer in [with_orders.answer(), without_orders.report()] {
        let status = answer.expect("the stream ends").expect_err("with an error");
        assert!(status.message().contains("not leader"), "{status}");
    }
}
