//! A backup holds the whole cluster: keyspaces, etcd's keys, rules and settings.

use proto::etcdserverpb::kv_client::KvClient;
use proto::etcdserverpb::lease_client::LeaseClient;
use proto::etcdserverpb::{
    DeleteRangeRequest, LeaseGrantRequest, LeaseRevokeRequest, PutRequest, RangeRequest,
};
use proto::mvccpb::KeyValue;
use proto::resource_manager as groups;
use proto::resource_manager::resource_manager_client::ResourceManagerClient;
use serde_json::{Value, json};

use super::*;

impl Cluster {
    pub(super) async fn http(&self, method: &str, path: &str, body: Option<Value>) -> Value {
        let patience = Duration::from_secs(30);
        let answer =
            remote::http::request(self.node.address(), method, path, body.as_ref(), patience).await;
        let answer = answer.expect("it answers");
        assert_eq!(answer.status, 200, "{path}: {}", answer.body);
        answer.body
    }

    /// Returns the new keyspace's id.
    async fn create_keyspace(&self, name: &str) -> u8 {
        let body = json!({"name": name, "config": {"owner": name}});
        self.http("POST", "/pd/api/v2/keyspaces", Some(body)).await["id"].as_u64().expect("an id")
            as u8
    }

    async fn put_in(&self, keyspace: u8, value: &'static str) {
        let raw = self.db.raw().in_all_keyspaces();
        raw.put(&[b'r', 0, 0, keyspace, b'k'], value, 0).await.expect("put");
    }

    async fn get_in(&self, keyspace: u8) -> Option<bytes::Bytes> {
        self.db.raw().in_all_keyspaces().get(&[b'r', 0, 0, keyspace, b'k']).await.expect("read")
    }

    async fn put_etcd(&self, key: &'static str, value: &str, lease: i64) -> i64 {
        let put = PutRequest {
            key: key.into(),
            value: value.to_owned().into(),
            lease,
            ..Default::default()
        };
        let answer = KvClient::connect(self.url()).await.expect("it serves").put(put).await;
        answer.expect("put").into_inner().header.expect("a header").revision
    }

    async fn etcd_keys(&self) -> Vec<KeyValue> {
        let range =
            RangeRequest { key: "/app/".into(), range_end: "/app0".into(), ..Default::default() };
        let client = KvClient::connect(self.url()).await.expect("it serves");
        client
            .max_decoding_message_size(usize::MAX)
            .range(range)
            .await
            .expect("read")
            .into_inner()
            .kvs
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn rows_stay_with_the_name_of_their_keyspace() {
    let old = Cluster::start(ApiVersion::V2).await;
    let (shop, mail) = (old.create_keyspace("shop").await, old.create_keyspace("mail").await);
    for (keyspace, value) in [(shop, "of shop"), (mail, "of mail"), (9, "of no name")] {
        old.put_in(keyspace, value).await;
    }
    let folder = old.backup();
    let from = ["restore", "--from", text(&folder)];

    let taken = Cluster::start(ApiVersion::V2).await;
    assert_eq!(taken.create_keyspace("other").await, shop);
    let error = taken.refused(&from);
    assert!(
        error.contains("\"shop\" has id 1 in the backup") && error.contains("\"other\""),
        "{error}"
    );
    assert_eq!(taken.get_in(shop).await, None);
    taken.must(&[&from[..], &["--keyspace", "mail"]].concat());
    assert_eq!(
        (taken.get_in(shop).await, taken.get_in(mail).await),
        (None, Some("of mail".into()))
    );

    let new = Cluster::start(ApiVersion::V2).await;
    assert!(new.notices(&from).contains("no name for keyspace 9: it is called \"restored-9\""));
    let path = "/pd/api/v2/keyspaces/shop";
    assert_eq!(new.http("GET", path, None).await, old.http("GET", path, None).await);
    assert_eq!(new.create_keyspace("later").await, 10, "a new keyspace gets no restored rows");

    let one = old.folder.path().join("one");
    assert!(old.must(&["backup", "--to", text(&one), "--keyspace", "shop"]).contains(": 1 rows"));
    let part = Cluster::start(ApiVersion::V2).await;
    part.must(&["restore", "--from", text(&one)]);
    assert_eq!((part.get_in(shop).await, part.get_in(mail).await), (Some("of shop".into()), None));
    assert_eq!(part.create_keyspace("mail").await, mail);
}

#[tokio::test(flavor = "multi_thread")]
async fn etcds_keys_keep_their_revisions_and_leases() {
    let old = Cluster::start(ApiVersion::V1).await;
    let grant = LeaseGrantRequest { ttl: 600, id: 77 };
    LeaseClient::connect(old.url())
        .await
        .expect("it serves")
        .lease_grant(grant)
        .await
        .expect("granted");
    // More than one page of the state.
    let large = "v".repeat(1_200_000);
    for (key, value, lease) in
        [("/app/a", "1", 0), ("/app/b", &large, 77), ("/app/c", &large, 0), ("/app/d", "4", 0)]
    {
        old.put_etcd(key, value, lease).await;
    }
    let revision = old.put_etcd("/app/a", "2", 0).await;
    let folder = old.backup();
    let from = ["restore", "--from", text(&folder)];

    let new = Cluster::start(ApiVersion::V1).await;
    let notices = new.notices(&from);
    assert!(
        notices.contains("beside its rows: 4\n") && !notices.contains("revisions"),
        "{notices}"
    );
    assert!(new.etcd_keys().await == old.etcd_keys().await);
    assert!(new.put_etcd("/later", "", 0).await > revision);
    let mut leases = LeaseClient::connect(new.url()).await.expect("it serves");
    leases.lease_revoke(LeaseRevokeRequest { id: 77 }).await.expect("the lease is there");
    assert_eq!(new.etcd_keys().await.len(), 3, "its key goes with the lease");
    let all = DeleteRangeRequest { key: "/".into(), range_end: "0".into(), prev_kv: false };
    KvClient::connect(new.url()).await.expect("it serves").delete_range(all).await.expect("done");
    assert_eq!(new.notices(&from).matches("new revisions").count(), 1, "it has had the keys");

    let used = Cluster::start(ApiVersion::V1).await;
    used.put_etcd("/app/a", "own", 0).await;
    assert!(
        used.notices(&[&from[..], &["--data-only"]].concat()).contains("not restored: settings")
    );
    assert_eq!(used.etcd_keys().await.len(), 1);
    let mut leases = LeaseClient::connect(used.url()).await.expect("it serves");
    leases.lease_grant(LeaseGrantRequest { ttl: 500, id: 77 }).await.expect("granted");
    let notices = used.notices(&from);
    assert!(notices.contains("the cluster has etcd's lease 000000000000004d"), "{notices}");
    assert!(
        notices.contains("new revisions") && notices.contains("its own: etcd's key \"/app/a\""),
        "{notices}"
    );
    let keys = used.etcd_keys().await;
    assert_eq!((keys.len(), &keys[0].value[..]), (4, &b"own"[..]));
}

#[tokio::test(flavor = "multi_thread")]
async fn no_restore_gives_out_a_revision_or_a_timestamp_again() {
    let old = Cluster::start(ApiVersion::V1).await;
    let ahead = old.db.timestamp().await.expect("a timestamp").physical_ms() + 3_600_000;
    let reset = json!({ "tso": TimeStamp::compose(ahead, 0).0.to_string() });
    old.http("POST", "/pd/api/v1/admin/reset-ts", Some(reset)).await;
    old.put_etcd("/app/a", "saved", 0).await;
    let folder = old.backup();
    let mut seen = old.put_etcd("/app/a", "lost", 0).await;
    let seen_time = old.db.timestamp().await.expect("a timestamp");

    // The second cluster replaces the first, from the same backup.
    for _ in 0..2 {
        let new = Cluster::start(ApiVersion::V1).await;
        new.must(&["restore", "--from", text(&folder)]);
        assert!(new.db.timestamp().await.expect("a timestamp") > seen_time);
        let old_read = RangeRequest { key: "/app/a".into(), revision: seen, ..<_>::default() };
        let mut client = KvClient::connect(new.url()).await.expect("it serves");
        let refusal = client.range(old_read).await.expect_err("a watch ends in the same way");
        assert!(refusal.message().ends_with("has been compacted"), "{refusal}");
        seen = new.put_etcd("/app/a", "lost too", 0).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn rules_settings_and_resource_groups_come_back() {
    let old = Cluster::start_with(ApiVersion::V1, "[gc]\nlife-time = \"never\"").await;
    old.must(&["set", "max-replicas", "5"]);
    old.must(&["set", "leader-schedule-limit", "7"]);
    old.must(&["set", "gc-collector", "tidb"]);
    let rule = json!({
        "group_id": "app", "id": "a", "start_key": "", "end_key": "", "role": "learner", "count": 1,
    });
    old.http("POST", "/pd/api/v1/config/rule", Some(rule)).await;
    let settings = Some(groups::TokenLimitSettings { fill_rate: 500, ..Default::default() });
    let r_u = Some(groups::TokenBucket { settings, ..Default::default() });
    let group = groups::ResourceGroup {
        r_u_settings: Some(groups::GroupRequestUnitSettings { r_u }),
        name: "batch".to_owned(),
        mode: 1,
        priority: 3,
        ..Default::default()
    };
    let manager = async |cluster: &Cluster| {
        let client = ResourceManagerClient::connect(cluster.url());
        client.await.expect("it serves")
    };
    let add = groups::PutResourceGroupRequest { group: Some(group) };
    manager(&old).await.add_resource_group(add).await.expect("added");
    let folder = old.backup_folder();
    assert!(
        old.notices(&["backup", "--to", text(&folder)]).contains("not in the backup: old versions")
    );

    let new = Cluster::start(ApiVersion::V1).await;
    let notices = new.notices(&["restore", "--from", text(&folder)]);
    let (first, others) = notices.split_once('\n').expect("lines");
    assert_eq!(first, "pontoon: max-replicas is now 5, as in the backup");
    let (others, last) = others.trim_end().rsplit_once('\n').expect("lines");
    assert_eq!(last, "pontoon: etcd's keys in the backup, beside its rows: 1");
    assert!(others.lines().all(|line| line.contains("keeps old versions longer")), "{notices}");
    for path in
        ["/pd/api/v1/config/rules", "/pd/api/v1/config/schedule", "/pd/api/v1/config/replicate"]
    {
        assert_eq!(new.http("GET", path, None).await, old.http("GET", path, None).await, "{path}");
    }
    let list = groups::ListResourceGroupsRequest::default();
    let found =
        manager(&new).await.list_resource_groups(list).await.expect("listed").into_inner().groups;
    assert!(found.iter().any(|group| group.name == "batch" && group.priority == 3), "{found:?}");
    let again = new.backup();
    let state = fs::read(again.join(&names(&again)[0])).expect("the state's file");
    let state = String::from_utf8_lossy(&state);
    assert!(
        state.contains("gc/collectortidb") && state.contains("gc/life-timenever"),
        "history stays"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_longer_life_time_is_restored_told_and_shown() {
    let old = Cluster::start(ApiVersion::V1).await;
    old.must(&["set", "gc-life-time", "2d"]);
    let new = Cluster::start(ApiVersion::V1).await;
    let shown = || -> Value { new.must(&["settings", "--json"]).parse().expect("JSON") };
    assert_eq!(shown()["gc-life-time"], "1h");
    let notices = new.notices(&["restore", "--from", text(&old.backup())]);
    assert!(notices.contains("gc-life-time is now that of the backup"), "{notices}");
    assert_eq!([&shown()["gc-life-time"], &shown()["gc-collector"]], ["48h", "self"]);
}
