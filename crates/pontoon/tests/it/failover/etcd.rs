//! etcd's calls through a follower whose leader stands still.

use proto::etcdserverpb::kv_client::KvClient;
use proto::etcdserverpb::lease_client::LeaseClient;
use proto::etcdserverpb::{LeaseLeasesRequest, PutRequest};

use crate::failover::cluster::Cluster;

#[tokio::test(flavor = "multi_thread")]
async fn a_write_that_is_lost_with_the_leader_does_not_invite_a_repeat() {
    let cluster = Cluster::start(3);
    let leader = cluster.wait_until_whole().await.leads_placement;
    let url = format!("http://{}", cluster.addresses()[(leader + 1) % 3]);
    let kv = KvClient::connect(url.clone()).await.expect("it serves");
    let mut leases = LeaseClient::connect(url).await.expect("it serves");
    let put = async |bytes: usize| {
        let put = PutRequest { key: "k".into(), value: vec![0; bytes].into(), ..<_>::default() };
        kv.clone().put(put).await.map(drop)
    };
    put(1).await.expect("a put");
    cluster.freeze(leader);
    let (bundled, alone, read) =
        tokio::join!(put(1), put(100_000), leases.lease_leases(LeaseLeasesRequest {}));
    // On a slow machine the election may come first.
    for lost in [bundled, alone].into_iter().filter_map(Result::err) {
        assert!(lost.message().starts_with("etcdserver: request timed out"), "{lost}");
    }
    assert!(read.err().is_none_or(|it| it.message() == "etcdserver: leader changed"));
    put(1).await.expect("a put at the new leader");
}
