//! The service over a placement driver that has just begun.

use std::pin::pin;

use futures_util::FutureExt;
use proto::metapb;

use super::*;
use crate::placement_host::EtcdQueue;
use crate::testing::{CLUSTER, NoMembers, STORE, leading, proposed};

#[tokio::test]
async fn where_a_region_is_led_is_told_once_its_leader_has_reported() {
    let (host, next) = leading(5);
    let header = Some(pdpb::RequestHeader { cluster_id: CLUSTER.0, ..Default::default() });
    let leader = metapb::Peer { id: 3, store_id: STORE.0, ..Default::default() };
    let region = metapb::Region {
        id: 2,
        region_epoch: Some(metapb::RegionEpoch { conf_ver: 1, version: 1 }),
        peers: vec![leader],
        ..Default::default()
    };
    let store = metapb::Store { id: STORE.0, address: "a:1".to_owned(), ..Default::default() };
    let request = pdpb::BootstrapRequest {
        header: header.clone(),
        store: Some(store),
        region: Some(region.clone()),
    };
    let mut founded = pin!(host.write(|placement| placement.bootstrap(&request, 1)));
    assert!(founded.as_mut().now_or_never().is_none(), "it is to be written");
    proposed(next).await.reply.answer(Ok(()));
    founded.await.expect("it is written");

    let (_closing, closed) = watch::channel(false);
    let (desk, _clerk) = EtcdQueue::open(host.clone());
    let etcd = Etcd::new(desk, Arc::new(NoMembers), closed.clone());
    let service = service(host.clone(), etcd, closed);
    let request = pdpb::GetRegionRequest { header: header.clone(), ..Default::default() };
    let mut found = pin!(service.get_region(Request::new(request)));
    assert!(found.as_mut().now_or_never().is_none(), "as it was founded is no answer");
    let report = pdpb::RegionHeartbeatRequest {
        header,
        region: Some(region),
        leader: Some(leader),
        term: 6,
        ..Default::default()
    };
    let taken = host.update(|placement| placement.region_heartbeat(&report));
    assert_eq!(taken, Ok(Ok(())));
    host.look_soon();
    assert_eq!(found.await.expect("answered").into_inner().leader, Some(leader));
}
