//! The keys of a store's requests, and the locks of others.

use bytes::Bytes;
use futures_util::future::join_all;
use futures_util::stream;
use proto::authpb::permission::Type;
use proto::calls::{StoreReply, StoreRequest};
use proto::etcdserverpb::PutRequest;
use proto::etcdserverpb::kv_client::KvClient;
use proto::kvrpcpb::{self as kv, Context};
use proto::pdpb::pd_client::PdClient;
use proto::tikvpb::tikv_client::TikvClient;
use proto::tikvpb::{BatchCommandsRequest, batch_commands_request};
use proto::{metapb, pdpb};
use tonic::transport::Channel;

use super::Cluster;
use crate::patience::eventually;

/// A user at the leader of the only region.
struct Client {
    store: TikvClient<Channel>,
    context: Context,
}

impl Client {
    async fn of(cluster: &Cluster, user: &str) -> Self {
        let (node, context) = cluster.region().await;
        Self { store: TikvClient::new(cluster.channel(user, node).await), context }
    }

    async fn call(&mut self, mut request: StoreRequest) -> StoreReply {
        *request.context_mut() = self.context.clone();
        request.send(&mut self.store).await.unwrap()
    }

    /// The replies to commands of one message, in the order of the commands.
    async fn batch(&mut self, requests: Vec<StoreRequest>) -> Vec<StoreReply> {
        let mut message = BatchCommandsRequest::default();
        for (id, mut request) in (0..).zip(requests) {
            *request.context_mut() = self.context.clone();
            message.request_ids.push(id);
            message
                .requests
                .push(batch_commands_request::Request { cmd: request.into_command().ok() });
        }
        let mut answers =
            self.store.batch_commands(stream::iter([message])).await.unwrap().into_inner();
        let mut replies = std::collections::BTreeMap::new();
        while let Some(answer) = answers.message().await.unwrap() {
            replies.extend(answer.request_ids.into_iter().zip(answer.responses));
        }
        replies.into_values().map(|it| StoreReply::from_answer(it.cmd.unwrap()).unwrap()).collect()
    }

    /// The keys that are locked.
    async fn locks(&mut self, max_version: u64) -> Vec<Bytes> {
        let scan = kv::ScanLockRequest { max_version, ..<_>::default() };
        let StoreReply::KvScanLock(reply) = self.call(StoreRequest::KvScanLock(scan)).await else {
            unreachable!()
        };
        reply.locks.into_iter().map(|lock| lock.key).collect()
    }
}

async fn timestamp(cluster: &Cluster) -> u64 {
    let mut pd = PdClient::new(cluster.channel("root", 0).await);
    let answer = pd.get_min_ts(pdpb::GetMinTsRequest { header: cluster.header() }).await;
    let stamp = answer.unwrap().into_inner().timestamp.unwrap();
    (stamp.physical << 18 | stamp.logical) as u64
}

fn put(key: &'static str) -> StoreRequest {
    StoreRequest::RawPut(kv::RawPutRequest { key: key.into(), value: "v".into(), ..<_>::default() })
}

fn scan(start: &'static str) -> StoreRequest {
    StoreRequest::RawScan(kv::RawScanRequest {
        start_key: start.into(),
        limit: 9,
        ..<_>::default()
    })
}

fn prewrite(start_version: u64, keys: &[&'static str]) -> StoreRequest {
    let put = |key: &&'static str| kv::Mutation {
        key: (*key).into(),
        value: "v".into(),
        ..<_>::default()
    };
    let (mutations, primary_lock) = (keys.iter().map(put).collect(), keys[0].into());
    let request = kv::PrewriteRequest { mutations, primary_lock, start_version, ..<_>::default() };
    StoreRequest::KvPrewrite(kv::PrewriteRequest { lock_ttl: 600_000, ..request })
}

fn resolve(start_version: u64, commit_version: u64) -> StoreRequest {
    StoreRequest::KvResolveLock(kv::ResolveLockRequest {
        start_version,
        commit_version,
        ..<_>::default()
    })
}

fn is_refused(reply: &StoreReply) -> bool {
    format!("{reply:?}").contains(r#"permission denied: user \"shop\" may not"#)
}

#[tokio::test(flavor = "multi_thread")]
async fn each_request_is_judged_by_its_keys_alone_and_in_a_stream() {
    let cluster = Cluster::start(1, true).await;
    cluster.close().await;
    let (mut root, mut shop) =
        (Client::of(&cluster, "root").await, Client::of(&cluster, "shop").await);
    root.batch(vec![put("a"), put("t")]).await;
    let ts = timestamp(&cluster).await;
    let keys = vec!["s1".into(), "t".into()];
    let cases = vec![
        (put("s1"), false),
        (put("t1"), true),
        (StoreRequest::RawGet(kv::RawGetRequest { key: "a".into(), ..<_>::default() }), true),
        (
            StoreRequest::KvGet(kv::GetRequest { key: "a".into(), version: ts, ..<_>::default() }),
            true,
        ),
        (StoreRequest::RawBatchGet(kv::RawBatchGetRequest { keys, ..<_>::default() }), true),
        (StoreRequest::RawDeleteRange(<_>::default()), true),
        (scan(""), true),
        (prewrite(ts, &["s2"]), false),
        (prewrite(ts, &["s3", "t3"]), true),
    ];
    let replies = shop.batch(cases.iter().map(|(request, _)| request.clone()).collect()).await;
    for ((request, wanted), reply) in cases.into_iter().zip(replies) {
        assert_eq!(is_refused(&reply), wanted, "{request:?}: {reply:?}");
        assert_eq!(is_refused(&shop.call(request.clone()).await), wanted, "{request:?}");
    }
    let StoreReply::RawScan(rows) = shop.call(scan("s")).await else { unreachable!() };
    assert_eq!(Vec::from_iter(rows.kvs.into_iter().map(|pair| pair.key)), ["s1"]);
    assert_eq!(root.locks(ts).await, ["s2"]);

    // The rows of the placement driver, the users among them, are in a region too.
    let peer = Some(metapb::Peer { id: u64::MAX, store_id: 1, ..<_>::default() });
    let region_epoch = Some(metapb::RegionEpoch { conf_ver: 1, version: 1 });
    shop.context = Context { region_id: u64::MAX, peer, region_epoch, ..<_>::default() };
    let error = shop.call(put("setting/halt")).await.region_error().take();
    assert!(error.as_ref().is_some_and(|error| error.region_not_found.is_some()), "{error:?}");
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_call_for_another_store_is_judged_there_in_its_callers_name() {
    let cluster = Cluster::start(2, true).await;
    cluster.close().await;
    for (key, refusal) in
        [("s", ""), ("t", r#"permission denied: user "shop" may not write the key "t""#)]
    {
        let answer = eventually("the leader answers", async || {
            let (leader, context) = cluster.region().await;
            let put =
                kv::RawPutRequest { context: Some(context), key: key.into(), ..<_>::default() };
            let mut request = tonic::Request::new(put);
            let address = cluster.nodes[leader].address().to_string();
            request.metadata_mut().insert("tikv-forwarded-host", address.parse().unwrap());
            let mut other = TikvClient::new(cluster.channel("shop", 1 - leader).await);
            Some(other.raw_put(request).await.unwrap().into_inner())
                .filter(|it| it.region_error.is_none())
        });
        assert_eq!(answer.await.error, refusal);
    }
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reader_ends_locks_as_their_primary_says_and_never_as_it_claims() {
    let cluster = Cluster::start(1, true).await;
    cluster.add_tenant("reader", Type::Read, "r", "s").await;
    cluster.close().await;
    let (mut root, mut reader) =
        (Client::of(&cluster, "root").await, Client::of(&cluster, "reader").await);
    let ts = timestamp(&cluster).await;
    root.call(prewrite(ts, &["a", "r", "z"])).await;
    let commit_ts = timestamp(&cluster).await;

    let check = |key: &'static str| {
        let check =
            kv::CheckTxnStatusRequest { primary_key: key.into(), lock_ts: ts, ..<_>::default() };
        StoreRequest::KvCheckTxnStatus(kv::CheckTxnStatusRequest { current_ts: u64::MAX, ..check })
    };
    let clean_up = kv::CleanupRequest { key: "r".into(), start_version: ts, ..<_>::default() };
    let lies = vec![
        resolve(ts, commit_ts),
        resolve(ts, 0),
        check("a"),
        check("r"),
        StoreRequest::KvCleanup(clean_up),
    ];
    reader.batch(lies.clone()).await;
    for lie in lies {
        reader.call(lie.clone()).await;
        Client::of(&cluster, "shop").await.call(lie).await;
    }
    assert_eq!(root.locks(ts).await, ["a", "r", "z"]);

    let commit =
        kv::CommitRequest { start_version: ts, commit_version: commit_ts, ..<_>::default() };
    root.call(StoreRequest::KvCommit(kv::CommitRequest { keys: vec!["a".into()], ..commit })).await;
    let StoreReply::KvCheckTxnStatus(status) = reader.call(check("a")).await else {
        unreachable!()
    };
    assert_eq!(status.commit_version, commit_ts);
    reader.call(resolve(ts, 0)).await;
    assert_eq!(root.locks(ts).await, ["z"]);
    let get = kv::GetRequest { key: "r".into(), version: commit_ts, ..<_>::default() };
    let StoreReply::KvGet(got) = reader.call(StoreRequest::KvGet(get)).await else {
        unreachable!()
    };
    assert_eq!(got.value, "v");

    // A writer's word counts for its own keys, and for no others in the region.
    let ts = timestamp(&cluster).await;
    root.call(prewrite(ts, &["b", "s"])).await;
    Client::of(&cluster, "shop").await.call(resolve(ts, 0)).await;
    assert_eq!(root.locks(ts).await, ["b", "z"]);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn etcd_writes_that_are_passed_on_together_are_judged_each_in_its_callers_name() {
    let cluster = Cluster::start(2, false).await;
    cluster.close().await;
    for node in 0..2 {
        let mut puts = Vec::new();
        for user in ["shop", "root"] {
            let client = KvClient::new(cluster.channel(user, node).await);
            for key in ["s", "x"].repeat(10) {
                let (mut client, put) =
                    (client.clone(), PutRequest { key: key.into(), ..<_>::default() });
                puts.push(async move { (user, key, client.put(put).await.err()) });
            }
        }
        for (user, key, refusal) in join_all(puts).await {
            let wanted = (user == "shop" && key == "x").then_some("etcdserver: permission denied");
            assert_eq!(refusal.as_ref().map(|it| it.message()), wanted, "{user} puts {key}");
        }
    }
    cluster.stop().await;
}
