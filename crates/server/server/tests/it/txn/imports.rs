//! Rows that come in as files, as ADD INDEX and IMPORT INTO bring them.

use futures_util::{StreamExt, stream};
use pontoon_server::Node;
use proto::import_sstpb::import_sst_client::ImportSstClient;
use proto::import_sstpb::write_request::Chunk;
use proto::import_sstpb::{
    DuplicateDetectRequest, MultiIngestRequest, Pair, Range, SstMeta, WriteBatch, WriteRequest,
    pair,
};
use proto::kvrpcpb::{self, Context};
use proto::{errorpb, metapb};
use tonic::transport::Channel;
use tonic::{Code, Status};

use super::bench::{Client, config, one_node, prewrite, regions};
use crate::patience::{eventually, until};

async fn importer(node: &Node) -> ImportSstClient<Channel> {
    ImportSstClient::connect(format!("http://{}", node.address())).await.unwrap()
}

fn put(key: &str, value: &str) -> Pair {
    Pair { key: key.to_owned().into(), value: value.to_owned().into(), op: pair::Op::Put.into() }
}

/// The messages for each store of the region.
fn messages(context: &Context, number: u8, ts: u64, pairs: &[Pair]) -> Vec<WriteRequest> {
    let end = |pair: Option<&Pair>| pair.map(|pair| pair.key.clone()).unwrap_or_default();
    let meta = SstMeta {
        uuid: vec![number; 16].into(),
        region_id: context.region_id,
        region_epoch: context.region_epoch,
        range: Some(Range { start: end(pairs.first()), end: end(pairs.last()) }),
        ..Default::default()
    };
    let message = |chunk| WriteRequest { chunk: Some(chunk), context: Some(context.clone()) };
    let batches =
        pairs.chunks(100).map(|pairs| WriteBatch { commit_ts: ts, pairs: pairs.to_vec() });
    std::iter::once(Chunk::Meta(meta)).chain(batches.map(Chunk::Batch)).map(message).collect()
}

async fn write(node: &Node, messages: Vec<WriteRequest>) -> Result<Vec<SstMeta>, Status> {
    let answer = importer(node).await.write(stream::iter(messages)).await?;
    Ok(answer.into_inner().metas)
}

async fn ingest(node: &Node, context: &Context, ssts: &[SstMeta]) -> Option<errorpb::Error> {
    let request = MultiIngestRequest { context: Some(context.clone()), ssts: ssts.to_vec() };
    importer(node).await.multi_ingest(request).await.unwrap().into_inner().error
}

#[tokio::test(flavor = "multi_thread")]
async fn rows_come_in_as_files_on_all_stores() {
    let first = Node::open(config("import-1", None)).await.unwrap();
    let second = Node::open(config("import-2", Some(first.address()))).await.unwrap();
    let third = Node::open(config("import-3", Some(first.address()))).await.unwrap();
    let nodes = [&first, &second, &third];
    let mut client = Client::of(&first, &first, b"").await;
    until("three replicas", async || {
        let all = regions(&mut client.pd, client.cluster_id).await;
        let is_whole = |region: &metapb::Region| {
            region.peers.len() == 3 && region.peers.iter().all(|peer| peer.role == 0)
        };
        all.iter().all(|region| is_whole(region.region.as_ref().unwrap()))
    })
    .await;
    let region = regions(&mut client.pd, client.cluster_id).await.remove(0);
    let leader = region.leader.unwrap();
    let meta = region.region.unwrap();
    let at = nodes.iter().position(|node| node.store_id().0 == leader.store_id).unwrap();
    let mut client = Client::of(&first, nodes[at], b"").await;
    let context = Context { region_epoch: meta.region_epoch, ..client.context.clone() };
    client.context = context.clone();
    let before = client.put("k0005", "older").await;

    let ts = client.ts().await;
    let long = "long ".repeat(100);
    let pairs: Vec<_> = (0..1_000)
        .map(|i| put(&format!("k{i:04}"), if i % 10 == 0 { &long } else { "short" }))
        .collect();
    let mut made = Vec::new();
    for (number, node) in nodes.iter().enumerate() {
        if number != (at + 1) % 3 {
            let metas = eventually("the epoch is known", async || {
                write(node, messages(&context, 7, ts, &pairs)).await.ok()
            });
            made.push(metas.await);
        }
    }
    assert_eq!(made[0], made[1], "all stores make the same");
    let names: Vec<_> = made[0].iter().map(|meta| (&meta.cf_name[..], meta.total_kvs)).collect();
    assert_eq!(names, [("default", 100), ("write", 1_000)]);
    let refused = ingest(nodes[at], &context, &made[0]).await.unwrap();
    assert!(refused.stale_command.is_some(), "one store has no files: {refused:?}");
    write(nodes[(at + 1) % 3], messages(&context, 7, ts, &pairs)).await.unwrap();
    assert_eq!(ingest(nodes[at], &context, &made[0]).await, None);
    let again = ingest(nodes[at], &context, &made[0]).await.unwrap();
    assert!(again.stale_command.is_some(), "they are in already: {again:?}");

    assert_eq!(client.value("k0005", before).await.as_deref(), Some("older"));
    let now = client.ts().await;
    assert_eq!(client.value("k0005", now).await.as_deref(), Some("short"));
    assert_eq!(client.value("k0990", now).await, Some(long));
    // A transaction from before the import finds that it was overtaken.
    let late = client.prewrite(prewrite(before, &[("k0007", "late")])).await;
    assert!(late.errors[0].conflict.is_some(), "{late:?}");
    for node in [third, second, first] {
        node.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn files_that_do_not_fit_are_refused_in_words_that_clients_look_for() {
    let (node, mut client) = one_node("import-refused").await;
    let context = client.context.clone();
    let ts = client.ts().await;
    let pairs = [put("a", "1"), put("b", "2")];
    let unordered = messages(&context, 1, ts, &[put("b", "2"), put("a", "1")]);
    let refused = write(&node, unordered).await.unwrap_err();
    assert_eq!(refused.code(), Code::Unknown);
    assert!(refused.message().contains("Keys must be added in strict ascending order"));
    for (version, word) in [(0, "RequestTooOld"), (9, "RequestTooNew")] {
        let region_epoch = Some(metapb::RegionEpoch { conf_ver: 1, version });
        let context = Context { region_epoch, ..context.clone() };
        let refused = write(&node, messages(&context, 1, ts, &pairs)).await.unwrap_err();
        assert!(refused.code() == Code::Unknown && refused.message().contains(word), "{refused}");
    }
    let refused = write(&node, messages(&context, 1, 0, &pairs)).await.unwrap_err();
    assert_eq!(refused.code(), Code::InvalidArgument, "no timestamp");
    assert_eq!(write(&node, messages(&context, 1, ts, &[])).await.unwrap(), []);

    let metas = write(&node, messages(&context, 1, ts, &pairs)).await.unwrap();
    let split = kvrpcpb::SplitRegionRequest {
        context: client.context(),
        split_keys: vec!["b".into()],
        ..Default::default()
    };
    client.kv.split_region(split).await.unwrap();
    let refused = ingest(&node, &context, &metas).await.unwrap();
    assert!(refused.epoch_not_match.is_some(), "{refused:?}");
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn keys_with_several_versions_are_found() {
    let (node, mut client) = one_node("import-duplicates").await;
    let context = client.context.clone();
    client.put("a", "old").await;
    let since = client.put("b", "old").await;
    let value = "x".repeat(300);
    for (number, pairs) in
        [(1, [put("a", "1"), put("c", "1")]), (2, [put("c", &value), put("d", "2")])]
    {
        let ts = client.ts().await;
        let metas = write(&node, messages(&context, number, ts, &pairs)).await.unwrap();
        assert_eq!(ingest(&node, &context, &metas).await, None);
    }
    let request = DuplicateDetectRequest {
        context: Some(context),
        min_commit_ts: since,
        ..Default::default()
    };
    let mut found = importer(&node).await.duplicate_detect(request).await.unwrap().into_inner();
    let answer = found.next().await.unwrap().unwrap();
    assert_eq!((answer.region_error, answer.key_error), (None, None));
    let pairs: Vec<_> = answer.pairs.iter().map(|pair| (&pair.key[..], &pair.value[..])).collect();
    let expected: [(&[u8], &[u8]); 4] =
        [(b"a", b"1"), (b"a", b"old"), (b"c", value.as_bytes()), (b"c", b"1")];
    assert_eq!(pairs, expected);
    assert!(found.next().await.is_none());
    node.stop().await;
}
