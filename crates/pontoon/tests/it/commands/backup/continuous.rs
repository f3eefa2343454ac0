//! The backups that a cluster takes by itself, restores of a point in time, and the task of BR.

use prost::Message;
use proto::backup::storage_backend::Backend;
use proto::backup::{Local, Metadata, StorageBackend, StreamBackupTaskInfo};
use proto::etcdserverpb::kv_client::KvClient;
use proto::etcdserverpb::{PutRequest, RangeRequest};
use proto::logbackup::FlushNowRequest;
use proto::logbackup::log_backup_client::LogBackupClient;
use serde_json::Value;

use super::*;

impl Cluster {
    fn status(&self) -> Value {
        self.must(&["--json", "backup", "schedule"]).parse().expect("JSON")
    }

    async fn until_logged(&self) {
        let now = self.now().await.0;
        until("the log moves", async || self.status()["log"]["checkpoint"].as_u64() >= Some(now))
            .await;
    }

    async fn pairs(&self) -> String {
        let pair = |Pair { key, value }: Pair| format!("{}={}", key.escape_ascii(), value.len());
        self.txn_rows(None).await.into_iter().map(pair).collect::<Vec<_>>().join(" ")
    }
}

/// The files below a folder.
fn files(folder: &Path) -> Vec<PathBuf> {
    let below = |name: String| match folder.join(name) {
        path if path.is_dir() => files(&path),
        path => vec![path],
    };
    names(folder).into_iter().flat_map(below).collect()
}

/// Copies the files below `from` that `to` lacks.
fn copy_new_files(from: &Path, to: &Path) {
    for file in files(from) {
        let copy = to.join(file.strip_prefix(from).expect("it lies below"));
        fs::create_dir_all(copy.parent().expect("a folder")).expect("it can be made");
        if !copy.exists() {
            fs::copy(&file, copy).expect("it can be copied");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn neither_a_schedule_nor_a_deleted_range_shows_in_the_log_of_a_node() {
    let mut cluster = Cluster::start(ApiVersion::V1).await;
    let [key, log] = ["key", "node.log"].map(|name| cluster.folder.path().join(name));
    let digits = "0123456789abcdef".repeat(4);
    fs::write(&key, &digits).expect("it can be written");
    let place = cluster.backup_folder();
    cluster.must(&["backup", "schedule", "--to", text(&place), "--key-file", text(&key)]);
    cluster.delete_range("t", "u").await;
    drop(cluster.node);
    let to = fs::File::create(&log).expect("it can be written").into();
    cluster.node = Node::start_with_log(&cluster.folder.path().join("data"), &[], to);
    cluster.must(&["backup", "schedule", "--stop"]);
    assert!(cluster.node.stop());
    let log = fs::read_to_string(log).expect("it can be read");
    assert!(!log.is_empty() && !log.contains(&digits) && !log.contains("not known here"), "{log}");
}

#[tokio::test(flavor = "multi_thread")]
async fn any_time_since_the_schedule_is_restored_also_across_a_restart() {
    let mut cluster = Cluster::start(ApiVersion::V1).await;
    let (place, key) = (cluster.backup_folder(), cluster.folder.path().join("key"));
    fs::write(&key, "0123456789abcdef".repeat(4)).expect("it can be written");
    let (place, key) = (text(&place), text(&key));
    let before = cluster.change(&[("a", Some("1")), ("table1", Some("1"))]).await;
    let shown =
        cluster.must(&["backup", "schedule", "--to", place, "--keep", "2d", "--key-file", key]);
    assert!(shown.contains("a full backup every 1d, kept for 2d"), "{shown}");
    let first = cluster.change(&[("a", None), ("secret-key", Some(&"v".repeat(300)))]).await;
    cluster.until_logged().await;
    drop(cluster.node);
    cluster.node = Node::start(&cluster.folder.path().join("data"), &[]);
    cluster.db =
        remote::connect(cluster.node.address(), ApiVersion::V1, 1).await.expect("it serves");
    cluster.delete_range("t", "u").await;
    cluster.change(&[("table2", Some("22"))]).await;
    assert!(cluster.must(&["backup", "schedule", "--stop"]).contains("no backups are scheduled"));
    assert_eq!(cluster.must(&["backup", "list", place]).matches("restorable from").count(), 1);
    for file in files(Path::new(place)) {
        let bytes = fs::read(&file).expect("it can be read");
        assert!(!bytes.windows(6).any(|it| it == b"secret"), "{file:?} has a key in the open");
    }

    let restore = |at| ["restore", "--from", place, "--key-file", key, "--at", at];
    let [before, earlier, first] = [before.0, first.0 - 1, first.0].map(|ts| ts.to_string());
    for (at, wanted) in [
        (&earlier[..], "a=1 table1=1"),
        (&first, "secret-key=300 table1=1"),
        ("latest", "secret-key=300 table2=2"),
    ] {
        let target = Cluster::start(ApiVersion::V1).await;
        target.must(&restore(at));
        assert_eq!(target.pairs().await, wanted, "at {at}");
    }

    let target = Cluster::start(ApiVersion::V1).await;
    assert!(
        target
            .refused(&["backup", "schedule", "--to", place])
            .contains("holds the backups of cluster")
    );
    for at in [&before[..], "2999-01-01 00:00"] {
        assert!(target.refused(&restore(at)).contains("lies outside the span"), "{at}");
    }
    let verify = ["backup", "verify", place, "--key-file", key];
    assert!(target.must(&verify).contains("restorable from"));
    let objects = files(&Path::new(place).join("log"));
    let object = objects
        .iter()
        .find(|file| file.extension().is_some_and(|it| it == "log"))
        .expect("an object");
    fs::write(object, "other bytes").expect("it can be written");
    assert!(target.refused(&restore("latest")).contains("nothing is restored, as"));
    assert!(target.refused(&verify).contains(".log: it is damaged"));
    fs::remove_file(object).expect("it is there");
    assert!(target.notices(&["backup", "list", place]).contains(".log is missing"));
    let mut indexes = files(&Path::new(place).join("log/v1/backupmeta")).into_iter();
    let with_changes = indexes.find(|file| text(file).ends_with("1.meta")).expect("an index");
    fs::remove_file(with_changes).expect("it is there");
    for at in [&first, "latest"] {
        assert!(target.refused(&restore(at)).contains("has a gap after"), "{at}");
    }
    // The log's checkpoint tells of indexes that are missing at its end.
    fs::remove_dir_all(Path::new(place).join("log/v1/backupmeta")).expect("it is there");
    assert!(target.refused(&restore("latest")).contains("has a gap after"));
    assert!(target.notices(&["backup", "list", place]).contains("the log has a gap from"));
    assert_eq!(target.pairs().await, "");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_plain_log_behind_an_encrypted_backup_is_refused() {
    let (cluster, target) =
        (Cluster::start(ApiVersion::V1).await, Cluster::start(ApiVersion::V1).await);
    let (place, key) = (cluster.backup_folder(), cluster.folder.path().join("key"));
    fs::write(&key, "0123456789abcdef".repeat(4)).expect("it can be written");
    let (set, key) = (["backup", "schedule", "--to", text(&place)], ["--key-file", text(&key)]);
    cluster.must(&[&set[..], &key].concat());
    cluster.must(&["backup", "schedule", "--stop"]);
    let (encrypted, keep) = (names(&place), [&set[..], &["--keep", "1d"]].concat());
    assert!(cluster.refused(&keep).contains("has encrypted backups: give --key-file"));
    assert!(cluster.refused(&[&set[..], &key].concat()).contains("give --keep"));
    let aside = cluster.folder.path().join("aside");
    copy_new_files(&place, &aside);
    fs::remove_dir_all(place.join(&encrypted[0])).expect("it is there");
    cluster.must(&set);
    let quiet = cluster.now().await.0.to_string();
    cluster.until_logged().await;
    cluster.change(&[("forged", Some("1"))]).await;
    cluster.must(&["backup", "schedule", "--stop"]);
    for plain in names(&place).into_iter().filter(|name| !encrypted.contains(name)) {
        fs::remove_dir_all(place.join(plain)).expect("it is there");
    }
    copy_new_files(&aside, &place);
    let restore = ["restore", "--from", text(&place)];
    // A forged blank index would hide changes.
    let at_quiet = [&restore[..], &["--at", &quiet]].concat();
    for command in [&["backup", "verify", text(&place)][..], &at_quiet, &restore] {
        let error = target.refused(&[command, &key].concat());
        assert!(error.contains("has no seal of a key"), "{command:?}: {error}");
    }
    target.must(&[&restore[..], &key, &["--allow-plain"]].concat());
    assert_eq!(target.pairs().await, "forged=1");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_of_the_data_folder_writes_nothing_into_the_place_of_the_original() {
    let mut cluster = Cluster::start(ApiVersion::V1).await;
    let (place, data) = (cluster.backup_folder(), cluster.folder.path().join("data"));
    cluster.must(&["backup", "schedule", "--to", text(&place), "--every", "1s"]);
    drop(cluster.node);
    let folder = tempfile::tempdir().expect("a folder can be made");
    copy_new_files(&data, &folder.path().join("data"));
    let start = async |data: &Path| {
        let node = Node::start(data, &[]);
        (remote::connect(node.address(), ApiVersion::V1, 1).await.expect("it serves"), node)
    };
    (cluster.db, cluster.node) = start(&data).await;
    cluster.change(&[("original", Some("1"))]).await;
    cluster.until_logged().await;
    let (db, node) = start(&folder.path().join("data")).await;
    let copy = Cluster { node, db, folder };
    copy.change(&[("copy", Some("1"))]).await;
    until("the copy gives up", async || {
        copy.status()["log"]["trouble"].as_str().is_some_and(|why| why.contains("such a copy"))
    })
    .await;
    cluster.change(&[("later", Some("1"))]).await;
    cluster.must(&["backup", "schedule", "--stop"]);
    drop(cluster.node);
    let set = ["backup", "schedule", "--keep", "1d", "--to"];
    copy.must(&[&set[..], &[text(&copy.backup_folder())]].concat());
    let back = copy.ctl(&[&["--timeout", "3"], &set[..], &[text(&place)]].concat());
    let error = String::from_utf8_lossy(&back.stderr);
    assert!(!back.status.success() && error.contains("such a copy"), "{error}");
    let target = Cluster::start(ApiVersion::V1).await;
    target.must(&["restore", "--from", text(&place)]);
    assert_eq!(target.pairs().await, "later=1 original=1");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_place_that_the_schedule_has_left_is_whole_and_survives_the_loss_of_some_files() {
    let cluster = Cluster::start(ApiVersion::V1).await;
    let [place, next] = ["first", "next"].map(|name| cluster.folder.path().join(name));
    for key in ["a", "b"] {
        cluster.must(&["backup", "schedule", "--to", text(&place)]);
        cluster.change(&[(key, Some("1"))]).await;
    }
    assert!(cluster.notices(&["backup", "schedule", "--to", text(&next)]).contains("ends here"));
    fs::remove_file(place.join("log/backupmeta")).expect("it is there");
    let newest = &names(&place)[1];
    for rows in files(&place.join(newest)).iter().filter(|file| text(file).ends_with(".rows")) {
        let bytes = fs::read(rows).expect("it can be read");
        fs::write(rows, vec![0; bytes.len()]).expect("it can be written");
    }
    let (target, restore) =
        (Cluster::start(ApiVersion::V1).await, ["restore", "--from", text(&place)]);
    let error = target.refused(&restore);
    assert!(error.contains(&format!("move {newest} out of the place")), "{error}");
    fs::remove_dir_all(place.join(newest)).expect("it is there");
    target.must(&restore);
    assert_eq!(target.pairs().await, "a=1 b=1");
}

#[tokio::test(flavor = "multi_thread")]
async fn flags_before_the_word_schedule_are_refused_and_set_nothing() {
    let cluster = Cluster::start(ApiVersion::V1).await;
    let place = cluster.backup_folder();
    let with_values = "--to --since --from-key --to-key --limit --keyspace --key-file".split(' ');
    for flag in with_values.map(|flag| vec![flag, "1"]).chain([vec!["--through-command"]]) {
        let args = [&["backup"], &flag[..], &["schedule", "--to", text(&place)]].concat();
        let error = cluster.refused(&args);
        assert!(error.contains(&format!("{} before `schedule`", flag[0])), "{error}");
    }
    assert_eq!(cluster.status()["schedule"], Value::Null);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_schedule_keeps_its_flags_and_replaces_a_full_backup_that_was_removed() {
    let cluster = Cluster::start(ApiVersion::V1).await;
    let (place, key) = (cluster.backup_folder(), cluster.folder.path().join("key"));
    fs::write(&key, "0123456789abcdef".repeat(4)).expect("it can be written");
    let set = ["backup", "schedule", "--to", text(&place)];
    cluster.must(&[&set[..], &["--keep", "90d", "--key-file", text(&key)]].concat());
    let shown = cluster.must(&[&set[..], &["--every", "6h"]].concat());
    assert!(shown.contains("every 6h, kept for 90d, encrypted"), "{shown}");

    let manifests = || {
        let all = names(&place).into_iter().map(|name| place.join(name).join("manifest.jsonl"));
        all.filter(|manifest| manifest.exists()).collect::<Vec<_>>()
    };
    until("each schedule has a backup", async || manifests().len() == 2).await;
    manifests().iter().for_each(|manifest| fs::remove_file(manifest).expect("it is there"));
    until("a new backup is taken", async || manifests().len() == 1).await;
    assert!(cluster.must(&["backup", "list", text(&place)]).contains("encrypted"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_killed_replay_names_its_time_and_notices_a_row_that_went_meanwhile() {
    let cluster = Cluster::start(ApiVersion::V1).await;
    let place = cluster.backup_folder();
    cluster.change(&[("base", Some("1"))]).await;
    cluster.must(&["backup", "schedule", "--to", text(&place)]);
    cluster.put_txn(kilobytes("logged", 8_000)).await;
    let at = cluster.now().await.0.to_string();
    cluster.must(&["backup", "schedule", "--stop"]);

    let target = Cluster::start(ApiVersion::V1).await;
    let restore = ["restore", "--from", text(&place), "--at", &at, "--limit", "1"];
    let mut killed = target.begin(&restore);
    until("the replay begins", async || target.txn_rows(None).await.len() > 1).await;
    killed.kill().and_then(|()| killed.wait()).expect("it is our child");
    assert!(target.refused(&restore[..3]).contains(&format!("--at {at} resumes")));
    target.change(&[("base", None)]).await;
    assert!(target.refused(&restore[..5]).contains("its log at the key \"base\""));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_rows_of_a_younger_keyspace_go_to_no_other_keyspace() {
    let mut cluster = Cluster::start(ApiVersion::V2).await;
    let place = cluster.backup_folder();
    cluster.must(&["backup", "schedule", "--to", text(&place)]);
    cluster.must(&["keyspaces", "create", "shop"]);
    cluster.db = cluster.db.in_keyspace(1);
    cluster.change(&[("k", Some("v"))]).await;
    cluster.must(&["backup", "schedule", "--stop"]);

    let restore = ["restore", "--from", text(&place), "--keyspace", "restored-1"];
    let taken = Cluster::start(ApiVersion::V2).await;
    taken.must(&["keyspaces", "create", "other"]);
    assert!(taken.refused(&restore[..3]).contains("that id is \"other\""));
    let mut target = Cluster::start(ApiVersion::V2).await;
    let guess = target.refused(&[&restore[..4], &["restored-7"]].concat());
    assert!(guess.contains("no keyspace \"restored-7\", only restored-1, DEFAULT"), "{guess}");
    target.must(&restore);
    target.db = target.db.in_keyspace(1);
    assert_eq!(target.pairs().await, "k=1");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_tells_of_a_deletion_that_has_overtaken_the_log() {
    let cluster = Cluster::start(ApiVersion::V1).await;
    let place = cluster.backup_folder();
    let set = ["backup", "schedule", "--to", text(&place), "--keep", "1d"];
    cluster.must(&set);
    let logged = cluster.change(&[("t1", Some("1"))]).await;
    let is_held = || cluster.must(&["safe-points"]).contains("pontoon-log");
    assert!(is_held());
    cluster.must(&["backup", "schedule", "--stop"]);
    until("the log has ended", async || !is_held()).await;
    let unread = cluster.change(&[("t2", Some("22"))]).await;
    cluster.delete_range("t", "u").await;
    cluster.must(&set);
    for (at, is_in_doubt) in [(logged, false), (unread, true)] {
        let (target, at) = (Cluster::start(ApiVersion::V1).await, at.0.to_string());
        let notices = target.notices(&["restore", "--from", text(&place), "--at", &at]);
        assert_eq!(notices.contains("a range was deleted at"), is_in_doubt, "{notices}");
        assert_eq!(target.pairs().await, "t1=1");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn raw_keys_are_refused_by_name_and_old_backups_go() {
    let cluster = Cluster::start(ApiVersion::V2).await;
    let place = cluster.backup_folder();
    cluster.put_raw(kilobytes("raw", 1)).await;
    cluster.must(&["backup", "schedule", "--to", text(&place), "--every", "1s", "--keep", "1s"]);
    let first = place.join(&names(&place)[0]);
    cluster.change(&[("k", Some("v"))]).await;
    until("the first backup is deleted", async || !first.exists()).await;
    cluster.must(&["backup", "schedule", "--stop"]);
    // A backup that the cluster is still taking would delete the one before.
    drop(cluster.node);

    let target = Cluster::start(ApiVersion::V2).await;
    let restore = ["restore", "--from", text(&place)];
    assert!(target.refused(&restore).contains("raw keys have no versions"));
    target.must(&[&restore[..], &["--raw-as-of-backup"]].concat());
    assert_eq!((target.pairs().await, target.raw_rows("", "").await.len()), ("k=1".to_owned(), 1));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_task_of_br_gets_its_log_and_its_checkpoint_without_tidb() {
    let cluster = Cluster::start(ApiVersion::V1).await;
    let place = cluster.backup_folder();
    let start_ts = cluster.now().await.0;
    cluster.change(&[("mDB:1", Some("schema")), ("other", Some("key"))]).await;
    let storage =
        Some(StorageBackend { backend: Some(Backend::Local(Local { path: text(&place).into() })) });
    let task = StreamBackupTaskInfo { name: "pitr".into(), storage, start_ts, ..<_>::default() };
    let mut etcd = KvClient::connect(cluster.url()).await.expect("it serves");
    for (path, value) in [
        ("ranges/pitr/m", b"n".to_vec()),
        ("ranges/pitr/t", b"u".to_vec()),
        ("info/pitr", task.encode_to_vec()),
    ] {
        let (key, value) = (format!("/tidb/br-stream/{path}").into(), value.into());
        etcd.put(PutRequest { key, value, ..<_>::default() }).await.expect("an answer");
    }
    until("the task is seen", async || cluster.status()["log_of_br"]["name"] == "pitr").await;
    let last = cluster.change(&[("t1", Some(&"v".repeat(300)))]).await;
    let mut store = LogBackupClient::connect(cluster.url()).await.expect("it serves");
    let flushed = store.flush_now(FlushNowRequest {}).await.expect("an answer").into_inner();
    assert!(flushed.results[0].success, "{flushed:?}");

    let read = RangeRequest {
        key: "/tidb/br-stream/checkpoint/pitr/central_global".into(),
        ..<_>::default()
    };
    let told = etcd.range(read).await.expect("an answer").into_inner().kvs.remove(0).value;
    assert!(u64::from_be_bytes(told[..].try_into().expect("8 bytes")) >= last.0);
    let stored = fs::read(place.join("v1/global_checkpoint/1.ts")).expect("it is written");
    assert!(u64::from_le_bytes(stored.try_into().expect("8 bytes")) >= last.0);
    let indexes = files(&place.join("v1/backupmeta")).into_iter().flat_map(fs::read);
    let groups =
        indexes.flat_map(|bytes| Metadata::decode(&bytes[..]).expect("an index").file_groups);
    let mut parts: Vec<_> = groups
        .flat_map(|group| group.data_files_info)
        .map(|it| (it.is_meta, it.cf, it.number_of_entries))
        .collect();
    parts.sort();
    assert_eq!(
        parts,
        [(false, "default".into(), 1), (false, "write".into(), 1), (true, "write".into(), 1)]
    );
}
