//! `pontoon ctl etcd-restore`.
//!
//! `etcd-3.5.16.db` is a snapshot of that etcd after: `put a 1`, `put a 2`, `put gone x`, `del
//! gone`, `compact 4`, `put leased yes` with a lease of 600 s, `put large` with 9,000 bytes, `put
//! empty ''`, a put of TiDB's safe point, `put last 1`, `del last`, `user add` and `role add`.

use std::path::Path;
use std::time::{Duration, Instant};

use prost::Message;
use proto::etcdserverpb::kv_client::KvClient;
use proto::etcdserverpb::lease_client::LeaseClient;
use proto::etcdserverpb::maintenance_client::MaintenanceClient;
use proto::etcdserverpb::watch_client::WatchClient;
use proto::etcdserverpb::watch_request::RequestUnion;
use proto::etcdserverpb::{
    DeleteRangeRequest, LeaseGrantRequest, LeaseTimeToLiveRequest, PutRequest, RangeRequest,
    RangeResponse, SnapshotRequest, WatchCreateRequest, WatchRequest,
};
use proto::kvrpcpb::KvPair;
use proto::mvccpb::KeyValue;
use proto::mvccpb::event::EventType;
use proto::pontoonpb::backups_client::BackupsClient;
use proto::pontoonpb::control_request::Task;
use proto::pontoonpb::fill::Step;
use proto::pontoonpb::{Adopt, ControlRequest, Fill, FillBegin, FillKeys};
use tempfile::TempDir;
use tonic::transport::Channel;

use crate::commands::node::Node;
use crate::commands::pontoon;
use crate::refusal::refusal;

const FILE: &[u8] = include_bytes!("etcd-3.5.16.db");
const LEASE: i64 = 0x694d_a2b9_1337_2306;

struct Cluster {
    node: Node,
    channel: Channel,
    folder: TempDir,
}

impl Cluster {
    async fn start() -> Self {
        let folder = tempfile::tempdir().expect("a folder");
        let node = Node::start(&folder.path().join("data"), &[]);
        let to = Channel::from_shared(format!("http://{}", node.address())).expect("an address");
        // With small windows an unread snapshot stays at the node.
        let to = to.initial_stream_window_size(64 << 10);
        Self { channel: to.connect().await.expect("it listens"), node, folder }
    }

    fn run(&self, file: &[u8], flags: &[&str]) -> std::process::Output {
        let path = self.folder.path().join("snapshot.db");
        std::fs::write(&path, file).expect("room");
        self.run_on(&path, flags)
    }

    fn run_on(&self, path: &Path, flags: &[&str]) -> std::process::Output {
        let path = path.to_str().expect("text");
        pontoon(&[&["ctl", "--addr", self.node.address(), "etcd-restore", path], flags].concat())
    }

    /// Returns all that the command printed.
    fn restore(&self, file: &[u8], flags: &[&str]) -> String {
        let output = self.run(file, flags);
        let said = String::from_utf8([output.stderr, output.stdout].concat()).expect("text");
        assert!(output.status.success(), "{said}");
        said
    }

    fn refusal(&self, file: &[u8]) -> String {
        refusal(&[], self.run(file, &[]))
    }

    fn kv(&self) -> KvClient<Channel> {
        KvClient::new(self.channel.clone()).max_decoding_message_size(usize::MAX)
    }

    async fn all(&self) -> RangeResponse {
        let all = RangeRequest { key: "\0".into(), range_end: "\0".into(), ..<_>::default() };
        self.kv().range(all).await.expect("a read").into_inner()
    }

    async fn revision(&self) -> i64 {
        self.all().await.header.expect("a header").revision
    }

    async fn put(&self, key: &str, value: Vec<u8>) {
        let put = PutRequest { key: key.to_owned().into(), value: value.into(), ..<_>::default() };
        self.kv().put(put).await.expect("a put");
    }

    async fn delete_all(&self) {
        let all = DeleteRangeRequest { key: "\0".into(), range_end: "\0".into(), prev_kv: false };
        self.kv().delete_range(all).await.expect("a deletion");
    }

    async fn grant(&self, ttl: i64) {
        let grant = LeaseGrantRequest { id: LEASE, ttl };
        LeaseClient::new(self.channel.clone()).lease_grant(grant).await.expect("a lease");
    }

    /// Sends a step as a run would, and returns the refusal.
    async fn step(&self, name: &str, step: Step) -> String {
        self.control(Task::Fill(Fill { name: name.to_owned(), step: Some(step) })).await
    }

    async fn control(&self, task: Task) -> String {
        let cluster_id = self.all().await.header.expect("a header").cluster_id;
        let task = Some(task);
        let mut client = BackupsClient::new(self.channel.clone());
        let answer = client.control(ControlRequest { cluster_id, task }).await;
        answer.expect("an answer").into_inner().refusal
    }

    /// Leaves what a run with [`FILE`] leaves that is killed after one key.
    async fn break_off(&self) {
        let digest = u128::from_be_bytes(*FILE[FILE.len() - 32..].first_chunk().expect("a hash"));
        let name = format!("{digest:032x}-11");
        assert_eq!(self.step(&name, begin(11)).await, "");
        assert_eq!(self.step(&name, leased()).await, "");
    }

    async fn has_the_file(&self) {
        let told = |kv: &KeyValue| {
            let KeyValue { key, create_revision, mod_revision, version, value, lease } = kv;
            let (key, bytes) = (key.escape_ascii(), value.len());
            format!("{key} {create_revision} {mod_revision} {version} {bytes} {}", *lease == LEASE)
        };
        let keys: Vec<_> = self.all().await.kvs.iter().map(told).collect();
        let wanted = [
            "a 2 3 2 1 false",
            "empty 8 8 1 0 false",
            "large 7 7 1 9000 false",
            "leased 6 6 1 3 true",
        ];
        assert_eq!(keys, wanted);
        let request = LeaseTimeToLiveRequest { id: LEASE, keys: true };
        let lease = LeaseClient::new(self.channel.clone()).lease_time_to_live(request).await;
        let lease = lease.expect("an answer").into_inner();
        assert_eq!((lease.granted_ttl, lease.keys), (600, vec!["leased".into()]));
    }
}

fn begin(revision: i64) -> Step {
    Step::Begin(FillBegin { revision, count: 1, bytes: 1, resident_bytes: 1 })
}

fn leased() -> Step {
    let (key, value) = ("leased".into(), "yes".into());
    let kv = KeyValue { key, value, create_revision: 6, mod_revision: 6, version: 1, lease: LEASE };
    Step::Keys(FillKeys { kvs: vec![kv] })
}

#[tokio::test]
async fn a_snapshot_of_etcd_fills_an_empty_cluster_and_no_other() {
    let cluster = Cluster::start().await;
    let mut damaged = FILE.to_vec();
    damaged[20_000] ^= 1;
    assert!(cluster.refusal(&damaged).contains("snapshot.db: the file is damaged"));
    assert!(cluster.refusal(&FILE[..20_000]).contains("cut off"));
    assert!(cluster.refusal(b"key,value\n").contains("not a snapshot of etcd"));
    assert!(refusal(&[], cluster.run_on(cluster.folder.path(), &[])).contains("member/snap/db"));
    let huge =
        Step::Begin(FillBegin { revision: 9, count: u64::MAX, bytes: u64::MAX, resident_bytes: 0 });
    assert!(cluster.step("huge", huge).await.contains("etcd.quota leaves"));
    assert_eq!(cluster.revision().await, 1);

    let said = cluster.restore(FILE, &[]);
    assert!(said.contains("TiDB's"), "{said}");
    let users = pontoon(&["ctl", "--addr", cluster.node.address(), "users"]).stdout;
    assert_eq!(String::from_utf8_lossy(&users).lines().count(), 2, "a heading and a user");
    assert!(said.ends_with("restored 4 keys (0.0 MB) and 1 lease at revision 11\n"), "{said}");
    cluster.has_the_file().await;
    assert!(cluster.refusal(FILE).ends_with("has etcd keys already, such as \"a\"\n"));
    assert_eq!(cluster.revision().await, 11);

    // A client that had seen revision 10 misses nothing.
    let create = WatchCreateRequest { key: "last".into(), start_revision: 11, ..<_>::default() };
    let request = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
    let watch = WatchClient::new(cluster.channel.clone()).watch(tokio_stream::once(request)).await;
    let mut watch = watch.expect("a watch").into_inner();
    cluster.put("last", Vec::new()).await;
    watch.message().await.expect("it is created");
    let heard = watch.message().await.expect("events").expect("events");
    assert_eq!(heard.events[0].r#type(), EventType::Delete);
}

#[tokio::test]
async fn a_run_that_broke_off_is_resumed_and_keeps_other_files_out() {
    let cluster = Cluster::start().await;
    assert_eq!(cluster.step("overtaken", begin(1)).await, "");
    cluster.break_off().await;
    let kv = KeyValue {
        key: "x".into(),
        create_revision: 2,
        mod_revision: 2,
        version: 1,
        ..<_>::default()
    };
    let late = cluster.step("overtaken", Step::Keys(FillKeys { kvs: vec![kv] })).await;
    assert!(late.contains("another file has begun"), "{late}");
    assert!(cluster.step("other", begin(20)).await.contains("is unfinished"));
    let put = PutRequest { key: "leased".into(), ignore_lease: true, ..<_>::default() };
    let refused = cluster.kv().put(put).await.expect_err("the lease comes last");
    assert_eq!(refused.code(), tonic::Code::NotFound);
    let health = || {
        let output = pontoon(&["ctl", "--addr", cluster.node.address(), "health"]);
        String::from_utf8_lossy(&output.stdout).into_owned()
    };
    assert!(health().contains("etcd-restore has begun and not ended"), "{}", health());

    assert!(cluster.restore(FILE, &[]).ends_with("at revision 11\n"));
    assert!(health().starts_with("healthy"), "{}", health());
    cluster.has_the_file().await;
}

#[tokio::test]
async fn a_lease_of_the_cluster_never_stands_in_for_another_one_of_the_file() {
    let cluster = Cluster::start().await;
    cluster.break_off().await;
    cluster.grant(300).await;
    let said = cluster.refusal(FILE);
    assert!(said.contains("lasts 300 s in the cluster, and 600 s in the file"), "{said}");
    cluster.delete_all().await;
    cluster.restore(FILE, &[]);
    cluster.has_the_file().await;

    // A run that broke off behind its grants.
    let cluster = Cluster::start().await;
    cluster.break_off().await;
    cluster.grant(600).await;
    cluster.restore(FILE, &[]);
    cluster.has_the_file().await;
}

#[tokio::test]
async fn half_a_restore_gives_no_snapshot_until_it_is_given_up() {
    let cluster = Cluster::start().await;
    cluster.break_off().await;
    let mut maintenance = MaintenanceClient::new(cluster.channel.clone());
    let refused = maintenance.snapshot(SnapshotRequest {}).await.expect_err("keys are missing");
    assert!(refused.message().contains("--give-up"), "{refused}");
    let ctl = |words: &[&str]| {
        let output = pontoon(&[&["ctl", "--addr", cluster.node.address()], words].concat());
        String::from_utf8(output.stdout).expect("text")
    };
    assert!(ctl(&["health"]).contains("--give-up"));
    assert!(ctl(&["etcd-restore", "--give-up"]).starts_with("the restore is given up"));
    assert_eq!(ctl(&["etcd-restore", "--give-up"]), "no restore is unfinished\n");
    assert!(ctl(&["health"]).starts_with("healthy"));
    assert_eq!(cluster.all().await.count, 1);
    maintenance.snapshot(SnapshotRequest {}).await.expect("a snapshot");
}

#[tokio::test]
async fn a_write_during_a_restore_is_named_and_deleting_all_keys_is_the_way_back() {
    for key in ["a", "b", "z"] {
        let cluster = Cluster::start().await;
        cluster.break_off().await;
        cluster.put(key, Vec::new()).await;
        let said = cluster.refusal(FILE);
        assert!(said.contains(&format!("key \"{key}\"")) && said.contains("incomplete"), "{said}");
        cluster.delete_all().await;
        let before = cluster.revision().await;
        let create = WatchCreateRequest { key: "a".into(), ..<_>::default() };
        let request = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
        let mut client = WatchClient::new(cluster.channel.clone());
        let mut watch = client.watch(tokio_stream::once(request)).await.expect("a watch");
        watch.get_mut().message().await.expect("it is created");
        assert!(cluster.restore(FILE, &[]).contains("had reached revision 11 already"));
        assert_eq!(cluster.revision().await, before + 2);
        let end = watch.get_mut().message().await.expect("an answer").expect("an answer");
        assert_eq!((end.canceled, end.compact_revision), (true, before + 2));
        cluster.has_the_file().await;
    }
}

#[tokio::test]
async fn a_snapshot_of_many_pages_moves_to_another_cluster_at_a_later_revision() {
    let (from, to) = (Cluster::start().await, Cluster::start().await);
    for number in 0..12_u8 {
        from.put(&format!("key {}", number % 9), vec![number; 300_000]).await;
    }
    let save =
        async || MaintenanceClient::new(from.channel.clone()).snapshot(SnapshotRequest {}).await;
    let mut stream = save().await.expect("a stream").into_inner();
    let unread = [save().await, save().await, save().await];
    assert!(unread.iter().all(Result::is_ok));
    assert!(save().await.is_err_and(|fifth| fifth.message().contains("too many requests")));
    drop(unread);
    let (mut file, wanted) = (Vec::new(), from.all().await);
    from.delete_all().await;
    while let Some(message) = stream.message().await.expect("a piece") {
        file.extend_from_slice(&message.blob);
    }
    to.restore(&file, &["--bump-revision", "1000"]);
    assert!(to.all().await.kvs == wanted.kvs);
    assert_eq!(to.revision().await, 1_013);
    let past = RangeRequest { key: "key 0".into(), revision: 1_012, ..<_>::default() };
    assert!(to.kv().range(past).await.is_err_and(|it| it.message().contains("compacted")));
}

#[tokio::test]
async fn a_lease_from_a_backup_runs_out_without_a_further_write() {
    let cluster = Cluster::start().await;
    let row = |key: &[u8], value: Vec<u8>| KvPair {
        key: key.to_vec().into(),
        value: value.into(),
        ..<_>::default()
    };
    let kv = KeyValue {
        key: "k".into(),
        create_revision: 2,
        mod_revision: 2,
        version: 1,
        lease: 1,
        ..<_>::default()
    };
    let lease = row(b"~etcd/lease/\0\0\0\0\0\0\0\x01", 2_i64.to_be_bytes().to_vec());
    let rows = vec![lease, row(b"~etcd/value/k", kv.encode_to_vec())];
    assert_eq!(cluster.control(Task::Adopt(Adopt { rows, ..Adopt::default() })).await, "");
    let began = Instant::now();
    // One revision for the put, and one for the end of the lease.
    while cluster.revision().await < 3 {
        assert!(began.elapsed() < Duration::from_secs(30), "the lease never began");
    }
    assert_eq!(cluster.all().await.count, 0);
}
