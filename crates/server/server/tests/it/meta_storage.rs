//! etcd's keys in the messages of the placement driver's clients.

use futures_util::StreamExt;
use proto::etcdserverpb::CompactionRequest;
use proto::meta_storagepb::meta_storage_client::MetaStorageClient;
use proto::meta_storagepb::{
    DeleteRequest, ErrorType, GetRequest, KeyValue, PutRequest, ResponseHeader, WatchRequest,
    WatchResponse, event::EventType,
};
use tonic::transport::Channel;
use tonic::{Code, Request, Status, Streaming};

use crate::etcd::{Client, Cluster};
use crate::patience::PATIENCE;

fn meta(client: &Client) -> MetaStorageClient<Channel> {
    MetaStorageClient::new(client.channel.clone())
}

fn get(key: &'static str) -> GetRequest {
    GetRequest { key: key.into(), ..Default::default() }
}

fn put(key: &'static str, value: &'static str) -> PutRequest {
    PutRequest { key: key.into(), value: value.into(), prev_kv: true, ..Default::default() }
}

fn pairs(kvs: &[KeyValue]) -> Vec<(&[u8], &[u8])> {
    kvs.iter().map(|kv| (&kv.key[..], &kv.value[..])).collect()
}

fn refusal(header: Option<ResponseHeader>) -> (ErrorType, String) {
    let error = header.unwrap().error.unwrap();
    (error.r#type(), error.message)
}

async fn next(watch: &mut Streaming<WatchResponse>) -> Result<WatchResponse, Status> {
    let next = tokio::time::timeout(PATIENCE, watch.next()).await;
    next.expect("nothing is told").expect("the stream ended without a status")
}

#[tokio::test(flavor = "multi_thread")]
async fn meta_storage_reads_writes_and_watches_the_keys_of_etcd() {
    let cluster = Cluster::start("meta", 1).await;
    let mut etcd = cluster.client(0).await;
    let mut meta = meta(&etcd);
    let empty = meta.get(get("/ms/1/primary")).await.unwrap().into_inner();
    let header = empty.header.unwrap();
    assert_eq!(header.cluster_id, cluster.nodes[0].as_ref().unwrap().cluster_id().0);
    assert!(header.revision == 1 && header.error.is_none() && empty.kvs.is_empty());

    let first = meta.put(put("m/a", "1")).await.unwrap().into_inner();
    assert!(first.header.unwrap().revision == 2 && first.prev_kv.is_none());
    assert_eq!(etcd.get("m/a").await.unwrap().unwrap(), "1");
    etcd.put("m/b", "1", 0).await.unwrap();
    let second = meta.put(put("m/a", "2")).await.unwrap().into_inner();
    assert_eq!(second.prev_kv.unwrap().value, "1");
    let page = GetRequest { range_end: "m0".into(), limit: 1, ..get("m/") };
    let page = meta.get(page).await.unwrap().into_inner();
    assert_eq!(pairs(&page.kvs), [(&b"m/a"[..], &b"2"[..])]);
    assert_eq!((page.more, page.count, page.kvs[0].mod_revision), (true, 2, 4));
    let past = meta.get(GetRequest { revision: 2, ..get("m/a") }).await.unwrap().into_inner();
    assert_eq!(past.kvs[0].value, "1");

    let request = WatchRequest {
        key: "m/".into(),
        range_end: "m0".into(),
        start_revision: 3,
        prev_kv: true,
        ..Default::default()
    };
    let mut watch = meta.watch(request.clone()).await.unwrap().into_inner();
    let request_of_all =
        DeleteRequest { key: "m/".into(), range_end: "m0".into(), prev_kv: true, header: None };
    let gone = meta.delete(request_of_all).await.unwrap().into_inner();
    assert_eq!((gone.deleted, gone.header.unwrap().revision), (2, 5));
    assert_eq!(pairs(&gone.prev_kvs), [(&b"m/a"[..], &b"2"[..]), (b"m/b", b"1")]);
    let mut events = Vec::new();
    let mut revision = 0;
    while events.len() < 4 {
        let told = next(&mut watch).await.unwrap();
        revision = told.header.unwrap().revision;
        events.extend(told.events);
    }
    let kinds: Vec<_> = events.iter().map(|event| event.r#type()).collect();
    assert_eq!(kinds, [EventType::Put, EventType::Put, EventType::Delete, EventType::Delete]);
    assert_eq!((events[3].prev_kv.as_ref().unwrap().value.as_ref(), revision), (&b"1"[..], 5));

    let refused = meta.put(PutRequest { lease: 9, ..put("m/a", "") }).await.unwrap().into_inner();
    let text = "etcdserver: requested lease not found".to_owned();
    assert_eq!(refusal(refused.header), (ErrorType::Unknown, text));
    etcd.kv().compact(CompactionRequest { revision: 5, physical: false }).await.unwrap();
    let mut watch = meta.watch(request).await.unwrap().into_inner();
    let told = next(&mut watch).await.unwrap();
    assert_eq!((told.compact_revision, refusal(told.header).0), (5, ErrorType::DataCompacted));
    assert!(watch.next().await.is_none_or(|end| end.is_err()), "nothing follows");
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn meta_storage_is_answered_by_the_leader_of_the_placement_driver() {
    let cluster = Cluster::start("meta-led", 3).await;
    let leader = cluster.leader(3).await;
    let led = cluster.client(leader).await;
    meta(&led).put(put("m", "1")).await.unwrap();
    let mut other = meta(&cluster.client((leader + 1) % 3).await);
    let status = other.get(get("m")).await.unwrap_err();
    assert_eq!((status.code(), status.message()), (Code::Unavailable, "not leader"));
    let status = other.watch(WatchRequest::default()).await.unwrap_err();
    assert_eq!((status.code(), status.message()), (Code::Unavailable, "not leader"));
    let mut forwarded = Request::new(get("m"));
    forwarded.metadata_mut().insert("pd-forwarded-host", "http://leader".parse().unwrap());
    assert_eq!(other.get(forwarded).await.unwrap().into_inner().kvs[0].value, "1");
    cluster.stop().await;
}
