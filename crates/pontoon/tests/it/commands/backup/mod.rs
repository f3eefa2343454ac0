//! Backups: taken while others write, and restored into empty nodes.

mod bucket;
mod continuous;
mod locks;
mod mounts;
mod placement;
mod places;
mod state;
mod tiny_files;
mod watch;
mod whole;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use base::TimeStamp;
use client::{ApiVersion, Db, Pair, TxnOptions};
use proto::kvrpcpb::Context;
use proto::tikvpb::tikv_client::TikvClient;
use tempfile::TempDir;
use tonic::transport::Channel;
use tools::remote::{self, GrpcLink};

use crate::commands::node::{Node, PONTOON};
use crate::commands::pontoon;
use crate::refusal::refusal;

/// A transaction moves money between these, and none is lost.
const ACCOUNTS: u64 = 40;
const MONEY: u64 = 100;

struct Cluster {
    node: Node,
    db: Db<GrpcLink>,
    folder: TempDir,
}

impl Cluster {
    async fn start(version: ApiVersion) -> Self {
        Self::start_with(version, "").await
    }

    /// `more` is added to the configuration.
    async fn start_with(version: ApiVersion, more: &str) -> Self {
        let folder = tempfile::tempdir().expect("a folder can be made");
        let settings = match version {
            ApiVersion::V1 => "api-version = 1",
            ApiVersion::V1Ttl => "api-version = 1\nenable-ttl = true",
            ApiVersion::V2 => "api-version = 2\nenable-ttl = true",
        };
        let config = folder.path().join("config.toml");
        fs::write(&config, format!("[storage]\n{settings}\n{more}")).expect("it can be written");
        let config = config.to_str().expect("text");
        let node = Node::start(&folder.path().join("data"), &["--config", config]);
        let db = remote::connect(node.address(), version, 1).await.expect("it serves");
        Self { node, db, folder }
    }

    /// A place for a backup that goes away with the cluster.
    fn backup_folder(&self) -> PathBuf {
        self.folder.path().join("backup")
    }

    fn ctl(&self, args: &[&str]) -> Output {
        pontoon(&[&["ctl", "--addr", self.node.address()], args].concat())
    }

    fn must(&self, args: &[&str]) -> String {
        let output = self.ctl(args);
        let errors = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "ctl {args:?}: {errors}");
        String::from_utf8(output.stdout).expect("it prints text")
    }

    /// The standard error of a command that succeeds.
    fn notices(&self, args: &[&str]) -> String {
        let output = self.ctl(args);
        let errors = String::from_utf8(output.stderr).expect("it prints text");
        assert!(output.status.success(), "ctl {args:?}: {errors}");
        errors
    }

    /// A command that runs beside the test.
    fn begin(&self, args: &[&str]) -> Child {
        let mut command = Command::new(PONTOON);
        command.args(["ctl", "--addr", self.node.address()]).args(args);
        command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("the binary is there")
    }

    /// The context for the cluster's first region, and a client of its store.
    async fn first_region(&self) -> (Option<Context>, TikvClient<Channel>) {
        let found = self.db.link().placement().region_holding(b"").await.expect("a region");
        let (region_id, region_epoch) = (found.region.id, found.region.region_epoch);
        let context = Context { region_id, region_epoch, peer: found.leader, ..Default::default() };
        (Some(context), TikvClient::connect(self.url()).await.expect("it serves"))
    }

    fn url(&self) -> String {
        format!("http://{}", self.node.address())
    }

    /// The one line of an error.
    fn refused(&self, args: &[&str]) -> String {
        refusal(args, self.ctl(args))
    }

    fn backup(&self) -> PathBuf {
        let folder = self.backup_folder();
        self.must(&["backup", "--to", text(&folder)]);
        folder
    }

    /// Cuts the key space, so that there is more than one reader.
    async fn cut(&self, keys: &[&str]) {
        let border = |key: &&str| base::codec::encode_bytes(key.as_bytes()).into();
        let borders: Vec<bytes::Bytes> = keys.iter().map(border).collect();
        self.db.link().placement().split(&borders).await.expect("cut");
    }

    async fn put_txn(&self, pairs: impl Iterator<Item = (String, String)>) {
        let mut txn = self.db.begin(TxnOptions::default()).await.expect("begun");
        for (key, value) in pairs {
            txn.put(key.as_bytes(), value).await.expect("buffered");
        }
        txn.commit().await.expect("committed");
    }

    async fn put_raw(&self, pairs: impl Iterator<Item = (String, String)>) {
        let pair = |(key, value): (String, String)| Pair { key: key.into(), value: value.into() };
        self.db.raw().batch_put(&pairs.map(pair).collect::<Vec<_>>()).await.expect("put");
    }

    async fn txn_rows(&self, ts: Option<TimeStamp>) -> Vec<Pair> {
        let ts = ts.unwrap_or(self.db.timestamp().await.expect("one"));
        self.db.snapshot_at(ts).scan(b"", b"", usize::MAX).await.expect("read")
    }

    async fn raw_rows(&self, start: &str, end: &str) -> Vec<Pair> {
        let raw = self.db.raw();
        raw.scan(start.as_bytes(), end.as_bytes(), usize::MAX).await.expect("read")
    }
}

fn text(path: &Path) -> &str {
    path.to_str().expect("text")
}

/// The names in a folder, in order.
fn names(folder: &Path) -> Vec<String> {
    let entries = fs::read_dir(folder).into_iter().flatten().flatten();
    let mut names: Vec<_> =
        entries.map(|it| it.file_name().to_string_lossy().into_owned()).collect();
    names.sort();
    names
}

fn row_files(folder: &Path) -> Vec<String> {
    names(folder).into_iter().filter(|name| name.ends_with(".rows")).collect()
}

/// Rows of 1,000 bytes.
fn kilobytes(prefix: &str, count: usize) -> impl Iterator<Item = (String, String)> {
    (0..count).map(move |i| (format!("{prefix}{i:05}"), format!("{i:010}").repeat(100)))
}

async fn until(what: &str, mut holds: impl AsyncFnMut() -> bool) {
    let began = Instant::now();
    let mut tick = tokio::time::interval(Duration::from_millis(10));
    while !holds().await {
        assert!(began.elapsed() < Duration::from_secs(60), "not in time: {what}");
        tick.tick().await;
    }
}

fn account(number: u64) -> String {
    format!("account:{number:03}")
}

/// Moves money until it is told to stop.
async fn transfers(db: Db<GrpcLink>, stop: Arc<AtomicBool>) -> u64 {
    let mut done = 0;
    while !stop.load(Ordering::Relaxed) {
        let from = account(done % ACCOUNTS);
        let to = account((done * 7 + 3) % ACCOUNTS);
        let mut txn = db.begin(TxnOptions::default()).await.expect("begun");
        for (key, change) in [(from, -1), (to, 1)] {
            let value = txn.get(key.as_bytes()).await.expect("read").expect("there");
            let value: i64 = std::str::from_utf8(&value).expect("text").parse().expect("a number");
            txn.put(key.as_bytes(), (value + change).to_string()).await.expect("buffered");
        }
        txn.commit().await.expect("nobody else writes");
        done += 1;
    }
    done
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_under_writes_is_the_state_of_one_moment() {
    let old = Cluster::start(ApiVersion::V1).await;
    old.cut(&["account:013", "account:026", "long", "raw:5"]).await;
    old.put_txn((0..ACCOUNTS).map(|i| (account(i), MONEY.to_string()))).await;
    old.put_txn((0..300).map(|i| (format!("long:{i:04}"), format!("{i} ").repeat(200)))).await;
    // With API V1 raw keys lie among the values of transactions.
    old.put_raw((0..3_000).map(|i| (format!("raw:{i:04}"), format!("value {i}")))).await;
    let stop = Arc::new(AtomicBool::new(false));
    let writer = tokio::spawn(transfers(old.db.clone(), stop.clone()));

    let folder = old.backup();
    stop.store(true, Ordering::Relaxed);
    assert!(writer.await.expect("it ends") > 0, "nothing was written meanwhile");

    let new = Cluster::start(ApiVersion::V1).await;
    let printed = new.must(&["restore", "--from", text(&folder)]);
    assert!(printed.contains(&format!("{} rows", ACCOUNTS + 300 + 3_000)), "{printed}");
    let head = fs::read_to_string(folder.join("manifest.jsonl")).expect("it is text");
    let head: serde_json::Value =
        serde_json::from_str(head.lines().next().expect("a line")).expect("JSON");
    let ts = TimeStamp(head["timestamp"].as_u64().expect("a number"));
    let rows = new.txn_rows(None).await;
    assert_eq!(rows, old.txn_rows(Some(ts)).await);
    let money = rows.iter().take(ACCOUNTS as usize).map(|pair| {
        std::str::from_utf8(&pair.value).expect("text").parse::<u64>().expect("a number")
    });
    assert_eq!(money.sum::<u64>(), ACCOUNTS * MONEY, "half a transaction was restored");
    let raw = new.raw_rows("raw:", "raw;").await;
    assert_eq!((raw.len(), raw), (3_000, old.raw_rows("raw:", "raw;").await));
    // The restored cluster works on.
    new.put_txn([(account(0), "7".to_owned())].into_iter()).await;
    assert_eq!(new.txn_rows(None).await[0].value, "7");
}

#[tokio::test(flavor = "multi_thread")]
async fn values_that_expire_keep_their_time_in_all_modes() {
    for version in [ApiVersion::V1Ttl, ApiVersion::V2] {
        let old = Cluster::start(version).await;
        old.put_raw((0..100).map(|i| (format!("k{i:03}"), i.to_string()))).await;
        old.db.raw().put(b"k050", "for an hour", 3_600).await.expect("put");
        if version == ApiVersion::V2 {
            old.put_txn([("k".to_owned(), "of a transaction".to_owned())].into_iter()).await;
        }
        let folder = old.backup();
        let new = Cluster::start(version).await;
        new.must(&["restore", "--from", text(&folder)]);
        assert_eq!(new.raw_rows("", "").await, old.raw_rows("", "").await);
        let ttl = async |key: &[u8]| new.db.raw().ttl(key).await.expect("read").expect("there");
        assert_eq!(ttl(b"k049").await, 0, "for ever");
        assert!((3_000..=3_600).contains(&ttl(b"k050").await));
        if version == ApiVersion::V2 {
            assert_eq!(new.txn_rows(None).await, old.txn_rows(None).await);
            let other = Cluster::start(ApiVersion::V1).await;
            let error = other.refused(&["restore", "--from", text(&folder)]);
            assert!(error.contains("API version 2, the cluster serves 1"), "{error}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_impossible_restore_is_refused_in_one_line() {
    let old = Cluster::start(ApiVersion::V1).await;
    old.put_raw((0..200).map(|i| (format!("k{i:03}"), i.to_string()))).await;
    let folder = old.backup();
    let from = ["restore", "--from", text(&folder)];
    let manifest = folder.join("manifest.jsonl");
    let error = old.refused(&["backup", "--to", text(&folder)]);
    assert!(error.contains("holds a backup already"), "{error}");
    let error = old.refused(&from);
    assert!(error.contains("the cluster has data there, such as the key \"k000\""), "{error}");
    let error = old.refused(&["backup", "--to", "s4://x"]);
    assert!(error.contains("\"s4://x\" is no folder"), "{error}");

    let new = Cluster::start(ApiVersion::V1).await;
    let [file] = &row_files(&folder)[..] else { panic!("one region, one file") };
    let name = folder.join(file);
    let whole = fs::read(&name).expect("it is there");
    let mut damaged = whole.clone();
    damaged[whole.len() / 2] ^= 1;
    fs::write(&name, damaged).expect("it can be written");
    let error = new.refused(&from);
    assert!(error.contains(&format!("{file}: its checksum differs")), "{error}");
    fs::remove_file(&name).expect("it is there");
    assert!(new.refused(&from).contains(&format!("{file}: it is missing")));
    fs::write(&name, whole).expect("it can be written");
    let list = fs::read(&manifest).expect("it is there");
    fs::write(&manifest, &list[..list.len() - 9]).expect("it can be written");
    assert!(new.refused(&from).contains("it is damaged or was cut off"));
    fs::remove_file(&manifest).expect("it is there");
    assert!(new.refused(&from).contains("is no whole backup"));
    fs::write(&manifest, list).expect("it can be written");
    assert!(new.raw_rows("", "").await.is_empty(), "refused, and written all the same");

    // A part of it, beside data of others.
    new.put_raw([("k500".to_owned(), "new".to_owned())].into_iter()).await;
    assert!(new.refused(&from).contains("such as the key \"k500\""));
    new.must(&[&from[..], &["--from-key", "k010", "--to-key", "k020"]].concat());
    let keys: Vec<_> = new.raw_rows("", "").await.into_iter().map(|pair| pair.key).collect();
    assert_eq!((keys.len(), &keys[0][..], &keys[9][..]), (11, &b"k010"[..], &b"k019"[..]));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_incremental_backup_holds_only_the_changes_and_restores() {
    let old = Cluster::start(ApiVersion::V1).await;
    old.cut(&["long", "raw:1"]).await;
    old.put_txn((0..400).map(|i| (format!("long:{i:04}"), format!("{i} ").repeat(200)))).await;
    old.put_raw((0..2_000).map(|i| (format!("raw:{i:04}"), i.to_string()))).await;
    let folder = old.backup();
    let second = folder.with_file_name("second");
    let third = folder.with_file_name("third");

    old.put_txn([("long:0007".to_owned(), "short now".to_owned())].into_iter()).await;
    let mut txn = old.db.begin(TxnOptions::default()).await.expect("begun");
    txn.delete(b"long:0008").await.expect("buffered");
    txn.commit().await.expect("committed");
    old.db.raw().delete(b"raw:1500").await.expect("deleted");
    old.put_raw([("raw:new".to_owned(), "1".to_owned())].into_iter()).await;
    let printed = old.must(&["backup", "--since", text(&folder), "--to", text(&second)]);
    assert!(printed.contains(&format!("changed since {}, of 20", text(&folder))), "{printed}");
    assert!(printed.contains("UTC: 4, files: 2, as of"), "{printed}");
    old.db.raw().delete(b"raw:new").await.expect("deleted");
    old.must(&["backup", "--since", text(&second), "--to", text(&third)]);
    let printed = old.must(&[
        "backup",
        "--since",
        text(&third),
        "--to",
        text(&folder.with_file_name("idle")),
    ]);
    assert!(printed.contains("UTC: 0, files: 0, as of"), "{printed}");

    let new = Cluster::start(ApiVersion::V1).await;
    let moved = folder.with_file_name("moved");
    fs::rename(&folder, &moved).expect("it is there");
    let error = new.refused(&["restore", "--from", text(&third)]);
    assert!(error.contains("second has only what changed since an earlier backup"), "{error}");
    new.must(&["restore", "--from", text(&third), "--from", text(&moved)]);
    assert_eq!(new.txn_rows(None).await, old.txn_rows(None).await);
    let raw = new.raw_rows("raw:", "raw;").await;
    assert_eq!((raw.len(), raw), (1_999, old.raw_rows("raw:", "raw;").await));
    let next = folder.with_file_name("next");
    let error = new.refused(&["backup", "--since", text(&moved), "--to", text(&next)]);
    assert!(error.contains("take a whole backup, without --since"), "{error}");
    assert!(!next.exists(), "refused, and something written all the same");
}

fn start(args: &[&str]) -> Child {
    let mut command = Command::new(PONTOON);
    command.args(args).stdout(Stdio::null()).spawn().expect("the binary was built for this test")
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_that_was_broken_off_goes_on() {
    let old = Cluster::start(ApiVersion::V1).await;
    let letters: Vec<String> = ('a'..='p').map(String::from).collect();
    old.cut(&letters.iter().map(String::as_str).collect::<Vec<_>>()).await;
    for letter in &letters {
        let row = |i| (format!("{letter}{i:03}"), format!("{letter}{i}").repeat(300));
        old.put_txn((0..500).map(row)).await;
    }
    let folder = old.backup();

    let new = Cluster::start(ApiVersion::V1).await;
    let args = ["ctl", "--addr", new.node.address(), "restore", "--from", text(&folder)];
    // There are 8 MB.
    let mut first = start(&[&args[..], &["--limit", "1"]].concat());
    let began = Instant::now();
    while new.txn_rows(None).await.len() < 3_000 {
        assert!(began.elapsed() < Duration::from_secs(60), "nothing is restored");
    }
    first.kill().expect("it runs");
    assert!(!first.wait().expect("it is our child").success(), "it was done before it was ended");
    assert!(new.txn_rows(None).await.len() < 8_000);

    let printed = new.must(&["restore", "--from", text(&folder)]);
    assert!(printed.contains("files that are in already: "), "{printed}");
    assert_eq!(new.txn_rows(None).await, old.txn_rows(None).await);
    assert!(new.refused(&args[3..]).contains("the cluster has data there"), "a third run");
}
