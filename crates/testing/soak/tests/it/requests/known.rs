//! Requests that have ended a node or got no answer, with the right answers.

use std::time::Duration;

use base::Prng;
use base::codec::encode_bytes;
use proto::backup::StorageBackend;
use proto::backup::storage_backend::Backend;
use proto::etcdserverpb::watch_client::WatchClient;
use proto::etcdserverpb::{WatchCreateRequest, WatchRequest, watch_request};
use proto::import_sstpb::import_sst_client::ImportSstClient;
use proto::pdpb::pd_client::PdClient;
use proto::resource_manager::DeleteResourceGroupRequest;
use proto::resource_manager::resource_manager_client::ResourceManagerClient;
use proto::tikvpb::tikv_client::TikvClient;
use proto::{import_sstpb, kvrpcpb, metapb, pdpb};
use tokio::time::timeout;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::transport::Channel;

use crate::requests::calls::{Answer, Page};
use crate::requests::facts::Facts;
use crate::requests::node::{Node, PATIENCE};
use crate::requests::places::Places;

struct Setting {
    node: Node,
    channel: Channel,
    places: Places,
    facts: Facts,
}

impl Setting {
    async fn new() -> Self {
        let (node, places) = (Node::start("1").await, Places::open().await);
        let channel = node.connect().await;
        let facts = Box::pin(Facts::prepare(&channel, "1", &places, &mut Prng::new(1))).await;
        Self { node, channel, places, facts: facts.expect("ordinary requests") }
    }

    fn header(&self) -> Option<pdpb::RequestHeader> {
        Some(pdpb::RequestHeader { cluster_id: self.facts.cluster_id, ..<_>::default() })
    }

    async fn get(&self, path: &str) -> Answer {
        let page = Page { method: "GET", path: path.to_owned(), body: String::new() };
        page.send(self.node.address.clone()).await
    }
}

#[tokio::test]
async fn a_download_that_was_given_up_leaves_no_debt() {
    let setting = Setting::new().await;
    let limit = async |speed_limit| {
        let request = import_sstpb::SetDownloadSpeedLimitRequest { speed_limit, ..<_>::default() };
        let mut import = ImportSstClient::new(setting.channel.clone());
        import.set_download_speed_limit(request).await.expect("the limit is taken");
    };
    let download = async |length| {
        let (uuid, cf_name) = (vec![1; 16].into(), "default".to_owned());
        let request = import_sstpb::DownloadRequest {
            sst: Some(import_sstpb::SstMeta { uuid, cf_name, length, ..<_>::default() }),
            name: "missing".to_owned(),
            storage_backend: Some(setting.places.local()),
            ..<_>::default()
        };
        let answer = ImportSstClient::new(setting.channel.clone()).download(request).await;
        answer.expect("an answer").into_inner().error.expect("there is no such file").message
    };
    for (speed, length) in [(1 << 20, 10 << 30), (1, u64::MAX)] {
        limit(speed).await;
        let given_up = timeout(Duration::from_millis(300), download(length)).await;
        assert!(given_up.is_err(), "the limit holds: {given_up:?}");
        limit(1 << 30).await;
        let answer = timeout(PATIENCE, download(1000)).await.expect("no debt is left");
        assert_eq!(answer, "missing: it is missing");
    }
}

#[tokio::test]
async fn a_stream_of_pairs_that_goes_wrong_leaves_no_file() {
    use import_sstpb::write_request::Chunk;

    let mut setting = Setting::new().await;
    let kvrpcpb::Context { region_id, region_epoch, .. } =
        setting.facts.context(b"a").expect("a region");
    let uuid = vec![1; 16].into();
    let meta = import_sstpb::SstMeta { uuid, region_id, region_epoch, ..<_>::default() };
    let pair = import_sstpb::Pair { key: "a".into(), value: vec![0; 2 << 20].into(), op: 0 };
    let batch = import_sstpb::WriteBatch { commit_ts: 7, pairs: vec![pair] };
    let (send, chunks) = tokio::sync::mpsc::unbounded_channel();
    let send = |chunk| {
        send.send(import_sstpb::WriteRequest { chunk, context: None }).expect("the stream is open");
    };
    let mut import = ImportSstClient::new(setting.channel.clone());
    let go_wrong = async {
        send(Some(Chunk::Meta(meta)));
        send(Some(Chunk::Batch(batch)));
        setting.node.until_unfinished_imports(2).await;
        send(None);
    };
    let (answer, ()) = tokio::join!(import.write(UnboundedReceiverStream::new(chunks)), go_wrong);
    assert_eq!(answer.expect_err("a refusal").message(), "a message without pairs");
    setting.node.until_unfinished_imports(0).await;
}

#[tokio::test]
async fn a_part_of_a_file_behind_the_last_offset_is_refused() {
    let setting = Setting::new().await;
    let name = "changes.log".to_owned();
    let request = import_sstpb::ApplyRequest {
        context: setting.facts.context(b"a"),
        metas: vec![import_sstpb::KvMeta { name, range_offset: u64::MAX, ..<_>::default() }],
        storage_backend: Some(StorageBackend { backend: Some(Backend::S3(setting.places.s3())) }),
        ..<_>::default()
    };
    let answer = ImportSstClient::new(setting.channel.clone()).apply(request).await;
    let error = answer.expect("an answer").into_inner().error.expect("a refusal");
    assert_eq!(error.message, format!("changes.log: no file reaches offset {}", u64::MAX));
}

#[tokio::test]
async fn a_split_never_parts_the_versions_of_a_key() {
    let setting = Setting::new().await;
    let among_versions = [encode_bytes(b"m"), vec![0xf9]].concat();
    let request = kvrpcpb::SplitRegionRequest {
        context: setting.facts.context(b"m"),
        split_keys: vec![among_versions.into(), "raw".into()],
        is_raw_kv: true,
        ..<_>::default()
    };
    let answer = TikvClient::new(setting.channel.clone()).split_region(request).await;
    let parts = answer.expect("an answer").into_inner().regions;
    let starts: Vec<&[u8]> = parts.iter().map(|part| &part.start_key[..]).collect();
    assert_eq!(starts, [&b""[..], &encode_bytes(b"m"), b"raw"]);
}

#[tokio::test]
async fn the_last_term_is_not_stale() {
    let setting = Setting::new().await;
    let context = setting.facts.context(b"a").map(|it| kvrpcpb::Context { term: u64::MAX, ..it });
    let request = kvrpcpb::RawGetRequest { context, key: "a".into(), ..<_>::default() };
    let answer = TikvClient::new(setting.channel.clone()).raw_get(request).await;
    assert_eq!(answer.expect("an answer").into_inner().value, "raw");
}

#[tokio::test]
async fn a_watch_from_the_lowest_revision_is_cancelled_as_compacted() {
    let setting = Setting::new().await;
    let create = WatchCreateRequest { key: "a".into(), start_revision: i64::MIN, ..<_>::default() };
    let request_union = Some(watch_request::RequestUnion::CreateRequest(create));
    let requests = tokio_stream::once(WatchRequest { request_union });
    let answers = WatchClient::new(setting.channel.clone()).watch(requests).await;
    let mut answers = answers.expect("a stream").into_inner();
    let answer = answers.message().await.expect("an answer").expect("no end");
    assert!(answer.canceled && answer.cancel_reason.ends_with("has been compacted"), "{answer:?}");
}

#[tokio::test]
async fn the_largest_figures_of_stores_and_regions_are_added_up_and_shown() {
    let setting = Setting::new().await;
    let mut placement = PdClient::new(setting.channel.clone());
    let store = metapb::Store {
        id: 900,
        address: setting.places.own("address"),
        version: "8.5.0".to_owned(),
        start_timestamp: i64::MAX,
        ..<_>::default()
    };
    let request = pdpb::PutStoreRequest { header: setting.header(), store: Some(store) };
    let answer = placement.put_store(request).await.expect("an answer").into_inner();
    assert_eq!(answer.header.expect("a header").error, None);

    let heartbeats = [(901, "", "m"), (902, "m", "")].map(|(id, start, end)| {
        let leader = metapb::Peer { id: id + 10, store_id: 900, ..<_>::default() };
        pdpb::RegionHeartbeatRequest {
            header: setting.header(),
            region: Some(metapb::Region {
                id,
                start_key: start.into(),
                end_key: end.into(),
                region_epoch: Some(metapb::RegionEpoch { conf_ver: 9, version: 9 }),
                peers: vec![leader],
                ..<_>::default()
            }),
            leader: Some(leader),
            approximate_size: u64::MAX,
            approximate_keys: u64::MAX,
            bytes_written: u64::MAX,
            bytes_read: u64::MAX,
            keys_written: u64::MAX,
            keys_read: u64::MAX,
            ..<_>::default()
        }
    });
    let orders = placement.region_heartbeat(tokio_stream::iter(heartbeats)).await;
    let mut orders = orders.expect("a stream").into_inner();
    while orders.message().await.expect("an order").is_some() {}
    for path in ["region/id/902", "stores", "stats/region", "hotspot/regions/write"] {
        assert_eq!(setting.get(&format!("/pd/api/v1/{path}")).await, Answer::Taken, "{path}");
    }
}

#[tokio::test]
async fn a_long_refusal_is_cut_between_characters() {
    let setting = Setting::new().await;
    for before in 0..6 {
        let resource_group_name = "a".repeat(before) + &"é".repeat(4000);
        let request = DeleteResourceGroupRequest { resource_group_name, ..<_>::default() };
        let mut groups = ResourceManagerClient::new(setting.channel.clone());
        let refusal = groups.delete_resource_group(request).await.expect_err("no such group");
        assert!(refusal.message().ends_with("éé..."), "{:.100}", refusal.message());
    }
}
