//! A subscriber of Top SQL learns the costs of tagged requests.

use std::collections::BTreeMap;

use proto::kvrpcpb;
use proto::resource_usage_agent::ResourceMeteringRequest;
use proto::resource_usage_agent::resource_metering_pub_sub_client::ResourceMeteringPubSubClient;
use proto::resource_usage_agent::resource_usage_record::RecordOneof;

use super::bench::{Client, keys, one_node};
use super::tidb_table::{handles, insert, request, rows, scan, send};
use crate::patience::PATIENCE;

fn tagged(client: &Client, tag: &'static str) -> Client {
    let mut client = client.clone();
    client.context.resource_group_tag = tag.into();
    client
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_subscriber_gets_processor_time_and_keys_by_tag() {
    let (node, mut client) = one_node("top-sql").await;
    insert(&mut tagged(&client, "before the subscription"), 0..20_000).await;
    let top = ResourceMeteringPubSubClient::connect(format!("http://{}", node.address())).await;
    let mut records =
        top.unwrap().subscribe(ResourceMeteringRequest {}).await.unwrap().into_inner();

    client.put("a", "without a tag").await;
    let ts = tagged(&client, "put").put("b", "1").await;
    let plan = request(&tagged(&client, "plan"), &scan(false), rows(0..i64::MAX), ts);
    assert_eq!(handles(&send(&client, plan).await.data).len(), 20_000);
    let context = tagged(&client, "batch").context();
    let keys = keys(&["a", "b"]);
    let batch = kvrpcpb::BatchGetRequest { context, keys, version: ts, ..Default::default() };
    client.kv.kv_batch_get(batch).await.unwrap();
    let context = tagged(&client, "scan").context();
    let scan = kvrpcpb::ScanRequest { context, limit: 7, version: ts, ..Default::default() };
    client.kv.kv_scan(scan).await.unwrap();
    let context = tagged(&client, "get").context();
    let get = kvrpcpb::GetRequest { context, key: "a".into(), version: ts, ..Default::default() };
    client.gets((0..3).map(|id| (id, get.clone()))).await;

    let mut sums = BTreeMap::<String, [u32; 3]>::new();
    let is_whole = |sums: &BTreeMap<String, [u32; 3]>| {
        let read = |tag: &str| sums.get(tag).map(|[_, read, _]| *read);
        ["plan", "batch", "scan", "get"].map(read) == [20_000, 2, 7, 3].map(Some)
            && sums.get("put").is_some_and(|[.., written]| *written == 2)
    };
    while !is_whole(&sums) {
        let next = tokio::time::timeout(PATIENCE, records.message()).await;
        let next = next.unwrap_or_else(|_| panic!("{sums:?}")).unwrap().unwrap();
        let Some(RecordOneof::Record(record)) = next.record_oneof else { panic!("{next:?}") };
        let tag = String::from_utf8(record.resource_group_tag.to_vec()).unwrap();
        let [cpu_ms, read, written] = sums.entry(tag).or_default();
        for item in record.items {
            assert!(item.timestamp_sec.abs_diff((ts >> 18) / 1_000) <= PATIENCE.as_secs());
            *cpu_ms += item.cpu_time_ms;
            *read += item.read_keys;
            *written += item.write_keys;
        }
    }
    assert!(sums.len() == 5 && sums["plan"][0] > 0 && sums["plan"][2] == 0, "{sums:?}");
    node.stop().await;
}
