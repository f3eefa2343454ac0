//! A place holds one backup, which can be looked at without a cluster.

use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::ExitStatusExt;

use rustix::process::{Pid, Signal, kill_process};

use super::*;

/// Sends Ctrl-C, and returns the command's one line.
pub(super) fn interrupt(command: Child) -> String {
    kill_process(Pid::from_child(&command), Signal::INT).expect("it runs");
    refusal(&[], command.wait_with_output().expect("it ends"))
}

/// A cluster, and a backup of it that has written its first file and takes a while yet.
async fn slow_backup(version: ApiVersion) -> (Cluster, PathBuf, Child) {
    let cluster = Cluster::start(version).await;
    cluster.put_raw(kilobytes("k", 20_000)).await;
    let folder = cluster.backup_folder();
    let backup = cluster.begin(&["backup", "--to", text(&folder), "--limit", "1"]);
    until("a file is written", async || !row_files(&folder).is_empty()).await;
    (cluster, folder, backup)
}

fn without_cluster(args: &[&str]) -> Output {
    pontoon(&[&["ctl", "--addr", "127.0.0.1:1", "backup"], args].concat())
}

fn looked_at(args: &[&str]) -> String {
    let output = without_cluster(args);
    assert!(output.status.success(), "{args:?}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).expect("it prints text")
}

#[tokio::test(flavor = "multi_thread")]
async fn a_second_backup_is_refused_and_an_interrupted_one_leaves_nothing() {
    let (cluster, folder, first) = slow_backup(ApiVersion::V1).await;
    let error = cluster.refused(&["backup", "--to", text(&folder)]);
    assert!(error.contains("is in use by another backup"), "{error}");
    assert!(interrupt(first).contains("interrupted"));
    until("the place is empty", async || names(&folder).is_empty()).await;
    cluster.backup();
    assert!(looked_at(&["verify", text(&folder)]).contains("whole, 20000 rows"));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_place_of_a_killed_backup_is_taken_over() {
    let (cluster, folder, mut first) = slow_backup(ApiVersion::V1).await;
    first.kill().and_then(|()| first.wait()).expect("it is our child");
    let left = row_files(&folder);
    let holds = async || {
        let page = cluster.http("GET", "/pd/api/v1/gc/safepoint", None).await;
        page["service_gc_safe_points"][0]["service_id"].as_str().map(str::to_owned)
    };
    let hold = holds().await.expect("the hold of the killed backup is shown");
    cluster.http("DELETE", &format!("/pd/api/v1/gc/safepoint/{hold}"), None).await;
    assert_eq!(holds().await, None);
    assert!(looked_at(&["list", text(&folder)]).contains("unfinished"));
    assert!(
        refusal(&[], without_cluster(&["verify", text(&folder)])).contains("is no whole backup")
    );
    cluster.backup();
    let now = names(&folder);
    assert!(now.iter().all(|name| !left.contains(name) && !name.starts_with("claim")), "{now:?}");
    assert!(looked_at(&["verify", text(&folder)]).contains("whole, 20000 rows"));

    let other = folder.with_file_name("other");
    fs::create_dir_all(other.join("photos")).expect("a folder can be made");
    assert!(cluster.refused(&["backup", "--to", text(&other)]).contains("is not empty"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_that_is_killed_within_its_claim_or_manifest_leaves_neither() {
    let cluster = Cluster::start(ApiVersion::V1).await;
    cluster.put_raw(kilobytes("k", 10)).await;
    let whole = cluster.backup();
    let size = |name: &str| fs::metadata(whole.join(name)).expect("it is there").len();
    // The system ends the command at the first byte beyond the limit. The store writes the rows.
    for limit in [0, size("manifest.jsonl") - 50] {
        assert!(limit == 0 || limit > size(&names(&whole)[0]), "the state's file is smaller");
        let folder = cluster.folder.path().join(limit.to_string());
        let backup = ["backup", "--to", text(&folder)];
        let mut command = Command::new("prlimit");
        command.args([&format!("--fsize={limit}"), "--core=0", PONTOON, "ctl", "--addr"]);
        let killed = command.arg(cluster.node.address()).args(backup).output().expect("it runs");
        assert_eq!(killed.status.signal(), Some(Signal::XFSZ.as_raw()), "{killed:?}");
        let error = refusal(&[], without_cluster(&["verify", text(&folder)]));
        assert!(error.contains("is no whole backup"), "{error}");
        cluster.must(&backup);
        assert_eq!(names(&folder).len(), 3, "{:?}", names(&folder));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn other_users_cannot_read_a_backup_or_an_export() {
    let cluster = Cluster::start(ApiVersion::V1).await;
    cluster.put_raw(kilobytes("k", 10)).await;
    let mode = |path: &Path| fs::metadata(path).expect("it is there").permissions().mode() & 0o777;
    let folder = cluster.backup();
    assert_eq!(mode(&folder), 0o700);
    let modes: Vec<_> = names(&folder).iter().map(|name| mode(&folder.join(name))).collect();
    assert_eq!(modes, [0o600; 3], "the state, the manifest, and the store's file");
    let file = cluster.folder.path().join("rows.csv");
    let output = pontoon(&["export", "--addr", cluster.node.address(), text(&file)]);
    assert!(output.status.success(), "{output:?}");
    assert_eq!(mode(&file), 0o600);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_key_that_is_given_is_required() {
    let (old, new) = (Cluster::start(ApiVersion::V1).await, Cluster::start(ApiVersion::V1).await);
    old.put_raw(kilobytes("k", 1)).await;
    let path = |name: &str| text(&old.folder.path().join(name)).to_owned();
    let [key, plain, sealed] = ["key", "all/plain", "all/sealed"].map(path);
    fs::write(&key, "1a".repeat(32)).expect("it can be written");
    old.must(&["backup", "--to", &plain]);
    for (cluster, command) in [
        (&old, &["backup", "--to", &sealed, "--since", &plain][..]),
        (&old, &["backup", "verify", &plain]),
        (&old, &["backup", "verify", &sealed]),
        (&new, &["restore", "--from", &plain, "--placement-only"]),
        (&new, &["restore", "--from", &sealed]),
    ] {
        let error = cluster.refused(&[command, &["--key-file", &key]].concat());
        assert!(error.contains("plain: the backup is not encrypted"), "{command:?}: {error}");
        assert_eq!(new.raw_rows("", "").await, []);
        cluster.must(&[command, &["--key-file", &key, "--allow-plain"]].concat());
    }
    assert_eq!(new.raw_rows("", "").await, old.raw_rows("", "").await);
    let list = ["list", &path("all"), "--key-file", &key, "--allow-plain"];
    assert_eq!(looked_at(&list[..4]).matches("finished").count(), 0);
    assert_eq!(looked_at(&list).matches("finished").count(), 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_short_backup_leaves_the_hold_of_a_long_one() {
    let (cluster, folder, long) = slow_backup(ApiVersion::V2).await;
    cluster.must(&["backup", "--to", text(&folder.with_file_name("short"))]);
    let holds = async || {
        let cluster_id = cluster.db.link().placement().cluster_id();
        let header = Some(proto::pdpb::RequestHeader { cluster_id, ..Default::default() });
        let request = proto::pdpb::GetAllKeyspacesGcStatesRequest { header, ..Default::default() };
        let mut pd =
            proto::pdpb::pd_client::PdClient::connect(cluster.url()).await.expect("it serves");
        pd.get_all_keyspaces_gc_states(request).await.expect("told").into_inner().global_gc_barriers
    };
    assert_eq!(holds().await.len(), 1);
    interrupt(long);
    assert_eq!(holds().await, []);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_encrypted_chain_opens_with_its_keys_alone() {
    let old = Cluster::start(ApiVersion::V1).await;
    old.put_raw([("secret-key".to_owned(), "secret-value".to_owned())].into_iter()).await;
    let path = |name: &str| text(&old.folder.path().join(name)).to_owned();
    let [one, two, short] =
        [("one", "1a".repeat(32)), ("two", "2b".repeat(32)), ("short", "x".to_owned())].map(
            |(name, key)| fs::write(path(name), key + "\n").map(|()| path(name)).expect("written"),
        );
    let (monday, tuesday) = (path("all/monday"), path("all/tuesday"));
    assert!(
        old.refused(&["backup", "--to", &monday, "--key-file", &short]).contains("openssl rand")
    );
    old.must(&["backup", "--to", &monday, "--key-file", &one]);
    old.put_raw([("secret-too".to_owned(), "secret".to_owned())].into_iter()).await;
    let keys = ["--key-file", &two, "--key-file", &one];
    old.must(&[&["backup", "--to", &tuesday, "--since", &monday], &keys[..]].concat());
    for name in names(Path::new(&monday)) {
        let bytes = fs::read(Path::new(&monday).join(&name)).expect("it is there");
        let shown = String::from_utf8_lossy(&bytes);
        assert!(!shown.contains("secret") && !shown.contains("736563726574"), "{name}");
    }
    let listed = looked_at(&["list", &path("all")]);
    assert!(
        listed.matches("finished, encrypted").count() == 2 && listed.contains("../monday"),
        "{listed}"
    );

    let new = Cluster::start(ApiVersion::V1).await;
    let from = ["restore", "--from", &tuesday];
    assert!(new.refused(&from).contains("is encrypted: --key-file"));
    assert!(new.refused(&[&from[..], &keys[..2]].concat()).contains("monday: wrong key"));
    new.must(&[&from[..], &keys, &["--through-command"]].concat());
    assert_eq!(new.raw_rows("", "").await, old.raw_rows("", "").await);
}

#[tokio::test(flavor = "multi_thread")]
async fn verify_names_each_damaged_missing_or_foreign_file() {
    let cluster = Cluster::start(ApiVersion::V1).await;
    cluster.put_raw(kilobytes("k", 10)).await;
    let (folder, other) = (cluster.backup(), cluster.folder.path().join("other"));
    cluster.put_raw(kilobytes("l", 1)).await;
    cluster.must(&["backup", "--to", text(&other), "--through-command"]);
    let foreign = fs::read(other.join(&row_files(&other)[0])).expect("it is there");
    for name in names(&folder) {
        let (path, verify) = (folder.join(&name), ["verify", text(&folder)]);
        let whole = fs::read(&path).expect("it is there");
        let longer = [&whole[..], b"\n"].concat();
        for bytes in [&whole[..whole.len() - 1], &longer, &foreign, b""] {
            fs::write(&path, bytes).expect("written");
            assert!(refusal(&verify, without_cluster(&verify)).contains(&name), "{name}");
        }
        fs::remove_file(&path).expect("it is there");
        assert!(refusal(&verify, without_cluster(&verify)).contains(&name), "{name}");
        fs::write(&path, whole).expect("written");
    }
    assert!(looked_at(&["verify", text(&folder), "--json"]).contains("\"rows\": 10"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_of_a_range_has_and_claims_that_range_alone() {
    let old = Cluster::start(ApiVersion::V1).await;
    old.put_raw(kilobytes("k", 30)).await;
    let (folder, next) = (old.backup_folder(), old.folder.path().join("next"));
    let notices = old.notices(&[
        "backup",
        "--to",
        text(&folder),
        "--from-key",
        "k00010",
        "--to-key",
        "k00020",
    ]);
    assert!(notices.contains("not in the backup: other keys, settings"), "{notices}");
    old.db.raw().delete_range(b"k00005", b"k00012").await.expect("deleted");
    let since = ["backup", "--to", text(&next), "--since", text(&folder)];
    assert!(old.refused(&[&since[..], &["--to-key", "z"]].concat()).contains("is of other keys"));
    old.must(&since);
    let new = Cluster::start(ApiVersion::V1).await;
    new.put_raw(kilobytes("z", 1)).await;
    let error = new.refused(&["restore", "--from", text(&next), "--to-key", "c"]);
    assert!(error.contains("covers none of these keys"), "{error}");
    new.must(&["restore", "--from", text(&next)]);
    assert_eq!(new.raw_rows("", "z").await, old.raw_rows("k00010", "k00020").await);
}

#[tokio::test(flavor = "multi_thread")]
async fn no_backup_goes_on_from_a_broken_chain() {
    let cluster = Cluster::start(ApiVersion::V1).await;
    cluster.put_raw(kilobytes("k", 10)).await;
    let all = cluster.backup_folder();
    let [first, second, third, fourth] = ["1", "2", "3", "4"].map(|name| all.join(name));
    cluster.must(&["backup", "--to", text(&first)]);
    cluster.must(&["backup", "--to", text(&second), "--since", text(&first)]);
    cluster.must(&["backup", "--to", text(&third), "--since", text(&second)]);
    let finished = || looked_at(&["list", text(&all)]).matches("finished").count();
    assert_eq!(finished(), 3);

    let file = row_files(&first).remove(0);
    fs::remove_file(first.join(&file)).expect("it is there");
    let error = cluster.refused(&["backup", "--to", text(&fourth), "--since", text(&third)]);
    assert!(error.contains(&format!("{file} is missing")), "{error}");
    assert_eq!(finished(), 0);
    fs::remove_dir_all(first).expect("it is there");
    assert_eq!(finished(), 0);
    assert!(cluster.refused(&["backup", "--to", "S3:/b/x"]).contains("is no folder"));
}
