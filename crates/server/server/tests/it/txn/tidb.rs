//! The calls of a TiDB from its start to its first statements, in its order, with the parts of each
//! answer that it needs. `tests/recorded` of crate `coprocessor` has the plans that follow.

use futures_util::{StreamExt, stream};
use pontoon_server::Node;
use prost::Message;
use proto::etcdserverpb::cluster_client::ClusterClient;
use proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use proto::etcdserverpb::kv_client::KvClient;
use proto::etcdserverpb::lease_client::LeaseClient;
use proto::etcdserverpb::request_op::Request as Op;
use proto::etcdserverpb::{
    Compare, LeaseGrantRequest, LeaseKeepAliveRequest, MemberListRequest, PutRequest, RangeRequest,
    RequestOp, TxnRequest,
};
use proto::import_sstpb::MultiIngestRequest;
use proto::import_sstpb::import_sst_client::ImportSstClient;
use proto::meta_storagepb::meta_storage_client::MetaStorageClient;
use proto::meta_storagepb::{GetRequest, WatchRequest};
use proto::resource_manager::resource_manager_client::ResourceManagerClient;
use proto::resource_manager::token_bucket_request::{Request, RequestRu};
use proto::resource_manager::{
    GetResourceGroupRequest, GroupMode, RequestUnitItem, TokenBucketRequest, TokenBucketsRequest,
};
use proto::{coprocessor as cop, kvrpcpb, pdpb};
use serde_json::{Value, json};
use tonic::transport::Channel;

use super::bench::{Client, ask, one_node, post, prewrite};
use super::tidb_table::row;
use crate::patience::eventually;

/// The number of requests for a checksum.
const CHECKSUM: i64 = 105;

/// Of the answer to such a request the number of rows.
#[derive(Clone, PartialEq, Message)]
struct Checksum {
    #[prost(uint64, tag = "2")]
    total_kvs: u64,
}

async fn get(node: &Node, path: &str) -> Value {
    let (status, answer) = ask(node, "GET", path, "").await;
    assert_eq!(status, 200, "{path}: {answer}");
    serde_json::from_str(answer.split_once("\r\n\r\n").unwrap().1).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_tidb_finds_all_that_it_needs_to_start() {
    let (node, mut client) = one_node("tidb").await;
    let channel = Channel::from_shared(format!("http://{}", node.address())).unwrap();
    let channel = channel.connect().await.unwrap();
    finds_placement(&node, &mut client, &channel).await;
    becomes_owner(&channel).await;
    keeps_meta_data(&mut client).await;
    learns_of_resource_groups(&channel).await;
    splits_tables(&mut client).await;
    labels_tables(&node).await;
    collects_garbage(&mut client).await;
    let probe = MultiIngestRequest::default();
    let ready = ImportSstClient::new(channel).multi_ingest(probe).await.unwrap().into_inner();
    assert_eq!(ready.error, None);
    node.stop().await;
}

fn header(client: &Client) -> Option<pdpb::RequestHeader> {
    Some(pdpb::RequestHeader { cluster_id: client.cluster_id, ..Default::default() })
}

/// Steps 1 to 3: the placement driver, its etcd, and what kind of cluster it is.
async fn finds_placement(node: &Node, client: &mut Client, channel: &Channel) {
    let header = header(client);
    let members = client.pd.get_members(pdpb::GetMembersRequest { header: header.clone() }).await;
    let members = members.unwrap().into_inner();
    let leader = members.leader.unwrap();
    assert_eq!((&leader, members.members.len()), (&members.members[0], 1));
    let info = pdpb::GetClusterInfoRequest { header: None };
    let info = client.pd.get_cluster_info(info).await.unwrap().into_inner();
    assert_eq!(info.header.unwrap().cluster_id, client.cluster_id);
    let tso = pdpb::TsoRequest { header, count: 1, dc_location: "global".to_owned() };
    let mut told = client.pd.tso(stream::iter([tso])).await.unwrap().into_inner();
    assert_eq!(told.next().await.unwrap().unwrap().count, 1);

    assert_eq!(leader.client_urls, [format!("http://{}", node.address())], "where etcd is asked");
    let list = ClusterClient::new(channel.clone()).member_list(MemberListRequest::default()).await;
    assert_eq!(list.unwrap().into_inner().members[0].client_ur_ls, leader.client_urls);
    let status = get(node, "/pd/api/v1/status").await;
    assert!(status["kernel_type"].as_str().is_none_or(|kind| kind.is_empty() || kind == "Classic"));
}

/// Step 4, and steps 9: a key with a lease, which only the first one makes.
async fn becomes_owner(channel: &Channel) {
    let mut lease = LeaseClient::new(channel.clone());
    let mut kv = KvClient::new(channel.clone());
    let id = lease.lease_grant(LeaseGrantRequest { ttl: 60, id: 0 }).await.unwrap().into_inner().id;
    let alive = stream::iter([LeaseKeepAliveRequest { id }]);
    let mut alive = lease.lease_keep_alive(alive).await.unwrap().into_inner();
    assert_eq!(alive.next().await.unwrap().unwrap().ttl, 60);
    let prefix = "/tidb/ddl/fg/owner/";
    let key = format!("{prefix}{id:x}");
    let campaign = |value: &'static str| {
        let put = PutRequest {
            key: key.clone().into(),
            value: value.into(),
            lease: id,
            ..Default::default()
        };
        let range = RangeRequest { key: key.clone().into(), ..Default::default() };
        TxnRequest {
            compare: vec![Compare {
                result: CompareResult::Equal.into(),
                target: CompareTarget::Create.into(),
                key: key.clone().into(),
                target_union: Some(TargetUnion::CreateRevision(0)),
                ..Default::default()
            }],
            success: vec![RequestOp { request: Some(Op::RequestPut(put)) }],
            failure: vec![RequestOp { request: Some(Op::RequestRange(range)) }],
        }
    };
    let first = kv.txn(campaign("server-1")).await.unwrap().into_inner();
    let second = kv.txn(campaign("server-2")).await.unwrap().into_inner();
    assert_eq!((first.succeeded, second.succeeded), (true, false));
    let oldest = RangeRequest {
        key: prefix.into(),
        range_end: "/tidb/ddl/fg/owner0".into(),
        limit: 1,
        sort_order: proto::etcdserverpb::range_request::SortOrder::Ascend.into(),
        sort_target: proto::etcdserverpb::range_request::SortTarget::Create.into(),
        ..Default::default()
    };
    let owner = kv.range(oldest).await.unwrap().into_inner().kvs.remove(0);
    assert_eq!((&owner.value[..], owner.lease), (&b"server-1"[..], id));
}

/// Steps 5 and 6: meta data are keys that begin with `m`, system tables have rows.
async fn keeps_meta_data(client: &mut Client) {
    client.put("mBootstrapKey", "1").await;
    let at = client.ts().await;
    assert_eq!(client.value("mBootstrapKey", at).await.unwrap(), "1");
    let request = kvrpcpb::ScanRequest {
        context: client.context(),
        start_key: "n".into(),
        end_key: "m".into(),
        reverse: true,
        limit: 10,
        version: at,
        ..Default::default()
    };
    let pairs = client.kv.kv_scan(request).await.unwrap().into_inner().pairs;
    assert_eq!(pairs.iter().map(|pair| &pair.key[..]).collect::<Vec<_>>(), [b"mBootstrapKey"]);

    let start = client.ts().await;
    let mutations = (1..=3).map(|handle| kvrpcpb::Mutation {
        op: kvrpcpb::Op::Put.into(),
        key: row(handle).into(),
        // A row of the second format without columns.
        value: vec![128, 0, 0, 0, 0, 0].into(),
        ..Default::default()
    });
    let request = kvrpcpb::PrewriteRequest {
        mutations: mutations.collect(),
        primary_lock: row(1).into(),
        start_version: start,
        try_one_pc: true,
        use_async_commit: true,
        lock_ttl: 3_000,
        ..Default::default()
    };
    let done = client.prewrite(request).await;
    assert!(done.errors.is_empty() && done.one_pc_commit_ts > start, "{done:?}");
    // An empty plan: of all that lies in the range.
    let request = cop::Request {
        context: client.context(),
        tp: CHECKSUM,
        ranges: vec![cop::KeyRange { start: row(0).into(), end: row(9).into() }],
        start_ts: client.ts().await,
        ..Default::default()
    };
    let answer = client.kv.coprocessor(request).await.unwrap().into_inner();
    assert_eq!((&answer.region_error, &answer.other_error[..]), (&None, ""));
    let sum = Checksum::decode(answer.data).unwrap();
    assert_eq!(sum.total_kvs, 3);
}

/// Steps 7 and 8. A header that is missing ends a TiDB.
async fn learns_of_resource_groups(channel: &Channel) {
    let mut meta = MetaStorageClient::new(channel.clone());
    let controller = GetRequest { key: "resource_group/controller".into(), ..Default::default() };
    let answer = meta.get(controller).await.unwrap().into_inner();
    assert!(answer.header.unwrap().error.is_none());
    let key = "resource_group/settings";
    let range_end = "resource_group/settingt";
    let settings =
        GetRequest { key: key.into(), range_end: range_end.into(), ..Default::default() };
    assert!(meta.get(settings).await.unwrap().into_inner().header.is_some());
    let watch = WatchRequest { key: key.into(), range_end: range_end.into(), ..Default::default() };
    let _watch = meta.watch(watch).await.unwrap();

    let mut groups = ResourceManagerClient::new(channel.clone());
    let name = "default".to_owned();
    let request =
        GetResourceGroupRequest { resource_group_name: name.clone(), ..Default::default() };
    let group = groups.get_resource_group(request).await.unwrap().into_inner().group.unwrap();
    let limits = group.r_u_settings.as_ref().unwrap().r_u.as_ref().unwrap().settings.unwrap();
    assert_eq!((group.mode(), group.priority), (GroupMode::RuMode, 8));
    assert_eq!((limits.fill_rate, limits.burst_limit), (2_147_483_647, -1));
    let items = vec![RequestUnitItem { r#type: 0, value: 1_000.0 }];
    let request = TokenBucketsRequest {
        requests: vec![TokenBucketRequest {
            resource_group_name: name,
            request: Some(Request::RuItems(RequestRu { request_r_u: items })),
            ..Default::default()
        }],
        target_request_period_ms: 5_000,
        client_unique_id: 1,
    };
    let mut tokens = groups.acquire_token_buckets(stream::iter([request])).await.unwrap();
    let granted = tokens.get_mut().next().await.unwrap().unwrap().responses.remove(0);
    assert_eq!(granted.granted_r_u_tokens[0].granted_tokens.as_ref().unwrap().tokens, 1_000.0);
}

/// DDL: labels of regions and placement rules. The placement driver then splits regions at the
/// label's borders, so the client's context is of no use afterwards.
async fn labels_tables(node: &Node) {
    let rules = "/pd/api/v1/config/region-label/rules";
    let rule = json!({
        "id": "schema/test/t",
        "labels": [{ "key": "db", "value": "test" }],
        "rule_type": "key-range",
        "data": [{ "start_key": "7480", "end_key": "7481" }],
    });
    let change = json!({ "sets": [rule], "deletes": [] }).to_string();
    let (status, answer) = ask(node, "PATCH", rules, &change).await;
    assert_eq!(status, 200, "{answer}");
    let all = get(node, rules).await;
    let is_there = all.as_array().unwrap().iter().any(|rule| rule["id"] == "schema/test/t");
    assert!(is_there, "{all}");
    let bundles = "/pd/api/v1/config/placement-rule";
    assert!(get(node, bundles).await.is_array());
    let none = json!([{ "group_id": "TiDB_DDL_5", "rules": [] }]).to_string();
    assert_eq!(post(node, &format!("{bundles}?partial=true"), &none).await.0, 200);
}

/// DDL: a region for each table.
async fn splits_tables(client: &mut Client) {
    let request = kvrpcpb::SplitRegionRequest {
        context: client.context(),
        split_keys: vec![row(0)[..9].to_vec().into()],
        ..Default::default()
    };
    let parts = client.kv.split_region(request).await.unwrap().into_inner().regions;
    assert_eq!(parts.len(), 2);
    let header = header(client);
    let region_id = parts[1].id;
    let scatter = pdpb::ScatterRegionRequest {
        header: header.clone(),
        regions_id: vec![region_id],
        group: "5".to_owned(),
        ..Default::default()
    };
    let scattered = client.pd.scatter_region(scatter).await.unwrap().into_inner();
    assert_eq!(scattered.header.unwrap().error, None);
    eventually("the region stays where it is", async || {
        let request = pdpb::GetOperatorRequest { header: header.clone(), region_id };
        let operator = client.pd.get_operator(request).await.unwrap().into_inner();
        (operator.status() != pdpb::OperatorStatus::Running).then_some(())
    })
    .await;
}

/// Each ten minutes.
async fn collects_garbage(client: &mut Client) {
    let header = header(client);
    let target = client.ts().await;
    let state = pdpb::GetGcStateRequest { header: header.clone(), ..Default::default() };
    assert!(client.pd.get_gc_state(state).await.unwrap().into_inner().gc_state.is_some());
    let txn =
        pdpb::AdvanceTxnSafePointRequest { header: header.clone(), target, keyspace_scope: None };
    let txn = client.pd.advance_txn_safe_point(txn).await.unwrap().into_inner();
    assert_eq!(txn.new_txn_safe_point, target);
    let gc = pdpb::AdvanceGcSafePointRequest { header, target, keyspace_scope: None };
    let gc = client.pd.advance_gc_safe_point(gc).await.unwrap().into_inner();
    assert_eq!(gc.new_gc_safe_point, target);
}

/// A request whose answer the client keeps. It has one of this version.
fn sum_request(client: &Client, start_ts: u64, version: u64) -> cop::Request {
    cop::Request {
        context: client.context(),
        tp: CHECKSUM,
        ranges: vec![cop::KeyRange { start: "t-table-1".into(), end: "t-table-2".into() }],
        start_ts,
        is_cache_enabled: true,
        cache_if_match_version: version,
        ..Default::default()
    }
}

async fn sum_of_table(client: &mut Client, start_ts: u64, version: u64) -> cop::Response {
    let request = sum_request(client, start_ts, version);
    let answer = client.kv.coprocessor(request).await.unwrap().into_inner();
    assert_eq!((&answer.region_error, &answer.other_error[..]), (&None, ""));
    assert!(answer.cache_last_version > 0 && answer.is_cache_hit == answer.data.is_empty());
    answer
}

#[tokio::test(flavor = "multi_thread")]
async fn an_answer_is_right_until_something_is_written() {
    let (node, mut client) = one_node("tidb-answers").await;
    client.put("t-table-1-row-1", "a").await;
    let before = client.ts().await;
    let first = sum_of_table(&mut client, before, 0).await;
    assert!(first.can_be_cached && !first.is_cache_hit);
    let later = client.ts().await;
    let again = sum_of_table(&mut client, later, first.cache_last_version).await;
    assert!(again.is_cache_hit && again.cache_last_version == first.cache_last_version);

    client.put("t-table-1-row-2", "b").await;
    let later = client.ts().await;
    let changed = sum_of_table(&mut client, later, first.cache_last_version).await;
    assert!(changed.can_be_cached && !changed.is_cache_hit);
    assert_eq!(Checksum::decode(changed.data).unwrap().total_kvs, 2);
    // Later reads see more than this one.
    let old = sum_of_table(&mut client, before, 0).await;
    assert!(!old.can_be_cached && Checksum::decode(old.data).unwrap().total_kvs == 1);

    // The outcome of a lock is unknown, so the result cannot be cached.
    let request = prewrite(client.ts().await, &[("t-table-1-row-3", "c")]);
    assert!(client.prewrite(request).await.errors.is_empty());
    assert!(!sum_of_table(&mut client, later, 0).await.can_be_cached);
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_answer_is_right_until_its_range_is_destroyed() {
    let (node, mut client) = one_node("tidb-destroyed").await;
    client.put("t-table-1-row-1", "a").await;
    let ts = client.ts().await;
    let version = sum_of_table(&mut client, ts, 0).await.cache_last_version;
    for (start, end, is_hit) in
        [("t-table-2", "t-table-3", true), ("t-table-1", "t-table-2", false)]
    {
        let (context, start_key, end_key) = (client.context(), start.into(), end.into());
        let request = kvrpcpb::UnsafeDestroyRangeRequest { context, start_key, end_key };
        let done = client.kv.unsafe_destroy_range(request).await.unwrap().into_inner();
        assert_eq!(done, kvrpcpb::UnsafeDestroyRangeResponse::default());
        let request = sum_request(&client, ts, version);
        let answer = client.kv.coprocessor(request).await.unwrap().into_inner();
        assert_eq!((answer.cache_last_version, answer.is_cache_hit), (version, is_hit), "{start}");
    }
    node.stop().await;
}
