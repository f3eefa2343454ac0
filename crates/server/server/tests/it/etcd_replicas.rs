//! etcd's keys at every replica: values on the disk, the quota, and large deletions.

use std::time::Duration;

use futures_util::future::join_all;
use proto::etcdserverpb::request_op::Request as Op;
use proto::etcdserverpb::response_op::Response as Done;
use proto::etcdserverpb::{
    AlarmRequest, AlarmType, DeleteRangeRequest, HashKvRequest, PutRequest, RangeRequest,
    RequestOp, StatusRequest, TxnRequest,
};
use proto::pontoonpb::EtcdBundle;
use proto::pontoonpb::etcd_bundles_client::EtcdBundlesClient;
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

#[tokio::test(flavor = "multi_thread")]
async fn each_of_many_writes_through_a_follower_gets_its_own_answer() {
    const WRITERS: usize = 48;
    let cluster = Cluster::start("bundles", 3).await;
    let client = cluster.client(cluster.followers().await[0]).await;
    let write = async |number: usize| {
        let (mut client, key) = (client.clone(), format!("k{number}"));
        // Some are too large for a bundle.
        let value = key.repeat(if number.is_multiple_of(8) { 20_000 } else { 1 });
        let refusal = client.put(&key, "", 99).await.unwrap_err();
        assert_eq!(refusal.message(), "etcdserver: requested lease not found");
        assert_eq!(refusal.code(), Code::NotFound);
        let first = client.put(&key, &value, 0).await.unwrap();
        let put = PutRequest { key: key.clone().into(), prev_kv: true, ..Default::default() };
        let success = vec![RequestOp { request: Some(Op::RequestPut(put)) }];
        let txn = client.kv().txn(TxnRequest { success, ..Default::default() }).await.unwrap();
        let Some(Done::ResponsePut(put)) = &txn.get_ref().responses[0].response else { panic!() };
        assert!(
            put.prev_kv.as_ref().is_some_and(|it| it.mod_revision == first && it.value == value)
        );
        let delete = DeleteRangeRequest { key: key.into(), prev_kv: true, ..Default::default() };
        let deleted = client.kv().delete_range(delete).await.unwrap().into_inner();
        let second = txn.get_ref().header.unwrap().revision;
        assert_eq!(deleted.prev_kvs[0].mod_revision, second);
        [first, second, deleted.header.unwrap().revision]
    };
    let mut revisions = join_all((0..WRITERS).map(write)).await.concat();
    revisions.sort_unstable();
    assert_eq!(revisions, Vec::from_iter(2..2 + 3 * WRITERS as i64));

    let all = DeleteRangeRequest { key: "a".into(), range_end: "z".into(), prev_kv: true };
    let writes = vec![RequestOp { request: Some(Op::RequestDeleteRange(all)) }];
    let long = EtcdBundlesClient::new(client.channel.clone()).write(EtcdBundle { writes }).await;
    assert_eq!(long.unwrap_err().code(), Code::InvalidArgument);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_transaction_of_serializable_reads_needs_no_leader() {
    let mut cluster = Cluster::start("lone-txn", 3).await;
    let left = cluster.followers().await[0];
    let id = cluster.nodes[left].as_ref().unwrap().store_id().0;
    let mut client = cluster.client(left).await;
    client.put("k", "1", 0).await.unwrap();
    let txn = |serializable| {
        let get = RangeRequest { key: "k".into(), serializable, ..Default::default() };
        let success = vec![RequestOp { request: Some(Op::RequestRange(get)) }];
        TxnRequest { success, ..Default::default() }
    };
    until("an answer of the follower", async || {
        let header = client.kv().txn(txn(false)).await.unwrap().into_inner().header.unwrap();
        assert_eq!(header.revision, 2);
        header.member_id == id
    })
    .await;
    for number in (0..3).filter(|number| *number != left) {
        cluster.nodes[number].take().unwrap().stop().await;
    }
    until("no leader", async || client.kv().txn(txn(false)).await.is_err()).await;
    let found = client.kv().txn(txn(true)).await.unwrap().into_inner().responses.remove(0).response;
    assert!(matches!(found, Some(Done::ResponseRange(range)) if range.kvs[0].value == "1"));
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_store_without_keys_has_a_size_and_no_compaction() {
    let cluster = Cluster::start("empty", 1).await;
    let mut maintenance = cluster.client(0).await.maintenance();
    let status = maintenance.status(StatusRequest {}).await.unwrap().into_inner();
    assert!(status.db_size > 0, "etcdctl divides by the size");
    let hash = maintenance.hash_kv(HashKvRequest::default()).await.unwrap();
    assert_eq!(hash.get_ref().compact_revision, -1);
    cluster.stop().await;
}
