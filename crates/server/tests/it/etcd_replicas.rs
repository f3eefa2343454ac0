//! etcd's keys at every replica: values on the disk, the quota, and large deletions.

use std::time::Duration;

use proto::etcdserverpb::request_op::Request as Op;
use proto::etcdserverpb::{
    AlarmRequest, AlarmType, DeleteRangeRequest, HashKvRequest, PutRequest, RangeRequest,
    RequestOp, StatusRequest, TxnRequest,
};
use tonic::Code;

use crate::etcd::{Client, Cluster};
use crate::patience::{eventually, until};

async fn page(cluster: &Cluster, number: usize, method_and_path: &str, body: &str) -> String {
    let address = cluster.addresses[number].to_string();
    let head = format!(
        "{method_and_path} HTTP/1.1\r\nhost: {address}\r\nconnection: close\r\n\
         content-length: {}\r\n\r\n",
        body.len()
    );
    let (dialer, wait) = (net::Dialer::default(), Duration::from_secs(20));
    let answer =
        net::http::exchange(&dialer, &address, &head, body.as_bytes(), wait).await.unwrap();
    let text = String::from_utf8(answer.body.to_vec()).unwrap();
    assert_eq!(answer.status, 200, "{text}");
    text
}

/// The member that has answered, and the value.
async fn read(client: &mut Client, key: &str, serializable: bool) -> (u64, Option<Vec<u8>>) {
    let request = RangeRequest { key: key.to_owned().into(), serializable, ..Default::default() };
    let answer = client.kv().range(request).await.unwrap().into_inner();
    (answer.header.unwrap().member_id, answer.kvs.first().map(|kv| kv.value.to_vec()))
}

async fn delete(client: &mut Client, key: &'static str, range_end: &'static str) -> i64 {
    let (key, range_end) = (key.into(), range_end.into());
    let request = DeleteRangeRequest { key, range_end, prev_kv: false };
    client.kv().delete_range(request).await.unwrap().into_inner().deleted
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_answers_from_its_own_replica_with_the_writes_made_through_it() {
    let mut cluster = Cluster::start("follower", 3).await;
    let number = cluster.followers().await[0];
    let id = cluster.nodes[number].as_ref().unwrap().store_id().0;
    let mut leader = cluster.client(cluster.leader(3).await).await;
    let mut follower = cluster.client(number).await;
    until("its index", async || read(&mut follower, "k", true).await.0 == id).await;
    let value = |round: usize| round.to_string().repeat(1_000);
    for round in 0..20 {
        let serializable = round % 2 == 0;
        let writer = if serializable { &mut follower } else { &mut leader };
        writer.put("k", &value(round), 0).await.unwrap();
        assert_eq!(read(&mut follower, "k", serializable).await, (id, Some(value(round).into())));
    }

    // After a restart the values are in files, and in no cache.
    cluster.restart(number).await;
    let mut follower = cluster.client(number).await;
    until("its index", async || read(&mut follower, "a", true).await.0 == id).await;
    assert_eq!(follower.watch("k", 2).await.unwrap().events(20).await.len(), 20);
    assert_eq!(read(&mut follower, "k", true).await, (id, Some(value(19).into())));
    let hash = async |client: &mut Client| {
        let hash = client.maintenance().hash_kv(HashKvRequest { revision: 21 }).await.unwrap();
        (hash.get_ref().header.unwrap().member_id, hash.get_ref().hash)
    };
    assert_eq!(hash(&mut follower).await, (id, hash(&mut leader).await.1));
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_store_says_so_and_serves_tidb() {
    let cluster = Cluster::start("quota", 1).await;
    let mut client = cluster.client(0).await;
    page(&cluster, 0, "POST /config", r#"{"etcd.quota": "1MiB"}"#).await;
    let value = "x".repeat(600_000);
    client.put("a", &value, 0).await.unwrap();
    client.put("b", &value, 0).await.unwrap();
    let refusal = client.put("c", "", 0).await.unwrap_err();
    assert_eq!(refusal.code(), Code::ResourceExhausted);
    assert_eq!(refusal.message(), "etcdserver: mvcc: database space exceeded");
    let alarms = async |client: &mut Client| {
        let alarms = client.maintenance().alarm(AlarmRequest::default()).await.unwrap();
        alarms.into_inner().alarms.iter().map(|alarm| alarm.alarm()).collect::<Vec<_>>()
    };
    assert_eq!(alarms(&mut client).await, [AlarmType::Nospace]);
    let status = client.maintenance().status(StatusRequest {}).await.unwrap().into_inner();
    assert!(status.errors[0].contains("alarm:NOSPACE") && status.db_size > 1 << 20, "{status:?}");
    let metrics = page(&cluster, 0, "GET /metrics", "").await;
    assert!(metrics.contains("\netcd_server_quota_backend_bytes 1048576"), "{metrics}");

    let lease = client.grant(60).await;
    client.put("/tidb/ddl/fg/owner/1", "1", lease).await.unwrap();
    assert_eq!(delete(&mut client, "a", "").await, 1);
    assert_eq!(alarms(&mut client).await, []);
    client.put("c", "", 0).await.unwrap();
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deletion_larger_than_an_entry_is_one_write_at_all_replicas() {
    const KEYS: usize = 4_000;
    let mut cluster = Cluster::start("removal", 3).await;
    let (leader, follower) = (cluster.leader(3).await, cluster.followers().await[0]);
    let mut client = cluster.client(leader).await;
    for first in (0..KEYS).step_by(100) {
        let put = |i: usize| {
            let request = PutRequest { key: format!("k{i:02000}").into(), ..Default::default() };
            RequestOp { request: Some(Op::RequestPut(request)) }
        };
        let success = (first..first + 100).map(put).collect();
        client.kv().txn(TxnRequest { success, ..Default::default() }).await.unwrap();
    }
    // A hundred of the keys.
    let watched = format!("k{:01998}", 0);
    let mut watch = cluster.client(follower).await.watch(&watched, 42).await.unwrap();
    assert_eq!(delete(&mut client, "k", "l").await, KEYS as i64);
    cluster.restart(leader).await;
    assert_eq!(watch.events(100).await, [(42, false); 100]);
    for number in 0..3 {
        let mut client = cluster.client(number).await;
        let all = RangeRequest { key: "k".into(), range_end: "l".into(), ..Default::default() };
        let found = eventually("a read", async || client.kv().range(all.clone()).await.ok()).await;
        assert_eq!(found.into_inner().count, 0);
        assert_eq!(client.watch(&watched, 42).await.unwrap().events(100).await.len(), 100);
    }
    cluster.stop().await;
}
