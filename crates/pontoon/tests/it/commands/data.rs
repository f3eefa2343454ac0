//! `pontoon import` and `pontoon export`, against a plain model and beside transactions.

use std::collections::BTreeMap;
use std::fs;
use std::io::{BufRead, BufReader, Read, Write};
use std::path::PathBuf;
use std::process::{Command, Output, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use base::{Prng, TimeStamp};
use bytes::Bytes;
use client::{ApiVersion, Db, Pair, TxnOptions};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::json;
use tempfile::TempDir;
use tools::remote::{self, GrpcLink, http};
use tools::shell::to_hex;

use crate::commands::node::{Node, PONTOON};
use crate::commands::pontoon;
use crate::refusal::refusal;

type Model = BTreeMap<Bytes, Bytes>;

struct Cluster {
    node: Node,
    db: Db<GrpcLink>,
    folder: TempDir,
}

impl Cluster {
    async fn start(version: ApiVersion) -> Self {
        let folder = tempfile::tempdir().expect("a folder can be made");
        let name = if version == ApiVersion::V2 { "2" } else { "1" };
        let node = Node::start(&folder.path().join("data"), &["--api-version", name]);
        let db = remote::connect(node.address(), version, 1).await.expect("it serves");
        Self { node, db, folder }
    }

    /// With small pages, so that a few rows make several runs, tables and regions.
    fn command(&self, line: &str) -> Command {
        let mut command = Command::new(PONTOON);
        command.args(line.split_whitespace()).current_dir(self.folder.path());
        command.args(["--addr", self.node.address()]);
        if !line.contains("--page-kib") {
            command.args(["--page-kib", "8"]);
        }
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        command
    }

    fn run(&self, line: &str, input: &str) -> Output {
        let mut child = self.command(line).spawn().expect("the binary is there");
        // A refusal may come before all is read.
        let _ = child.stdin.take().expect("a pipe").write_all(input.as_bytes());
        child.wait_with_output().expect("it is our child")
    }

    /// Standard output and standard error.
    fn must(&self, line: &str, input: &str) -> (String, String) {
        let output = self.run(line, input);
        let errors = String::from_utf8(output.stderr).expect("text");
        assert!(output.status.success(), "{line}: {errors}");
        (String::from_utf8(output.stdout).expect("text"), errors)
    }

    fn refused(&self, line: &str, input: &str) -> String {
        refusal(&[line], self.run(line, input))
    }

    fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    async fn new_keyspace(&self, name: &str) -> u32 {
        let (body, wait) = (json!({ "name": name }), Duration::from_secs(30));
        let path = "/pd/api/v2/keyspaces";
        let made = http::request(self.node.address(), "POST", path, Some(&body), wait).await;
        made.expect("it serves").body["id"].as_u64().expect("an id") as u32
    }

    /// The rows as a client reads them.
    async fn rows(&self, kind: &str, keyspace: u32) -> Model {
        let db = self.db.in_keyspace(keyspace);
        let pairs = match kind {
            "--txn" => db.snapshot().await.expect("a timestamp").scan(b"", b"", usize::MAX).await,
            _ => db.raw().scan(b"", b"", usize::MAX).await,
        };
        pairs.expect("read").into_iter().map(|Pair { key, value }| (key, value)).collect()
    }
}

/// Bytes that mean something to CSV, JSON, spreadsheets or the hex form.
fn awkward(prng: &mut Prng, pieces_max: u64) -> Vec<u8> {
    let pieces: Vec<&[u8]> = b"a/7/,/;/\t/\"/'/\n/\r/ /\\x/00/=/{/\0/\xff/\xc3\xbc/\xef\xbb\xbf"
        .split(|it| *it == b'/')
        .collect();
    let count = prng.below(pieces_max + 1);
    let choice = if prng.one_in(2) { 14 } else { pieces.len() as u64 };
    (0..count).flat_map(|_| pieces[prng.below(choice) as usize]).copied().collect()
}

/// An unsorted file in hex with repeated keys, and the rows that it stands for.
fn drawn(seed: u64) -> (String, Model) {
    let mut prng = Prng::new(seed);
    let (mut file, mut model) = ("key,value\n".to_owned(), Model::new());
    for _ in 0..1_200 {
        let key = [awkward(&mut prng, 4), vec![b'0' + prng.below(2) as u8]].concat();
        let pieces_max = if prng.one_in(3) { 600 } else { 2 };
        let value = awkward(&mut prng, pieces_max);
        file += &format!("{},{}\n", to_hex(&key), to_hex(&value));
        model.insert(key.into(), value.into());
    }
    (file, model)
}

#[tokio::test(flavor = "multi_thread")]
async fn any_bytes_survive_every_format_across_regions() {
    let cluster = Cluster::start(ApiVersion::V2).await;
    let models = [("--raw", drawn(1)), ("--txn", drawn(2))];
    for (kind, (file, model)) in &models {
        let (printed, notices) = cluster.must(&format!("import {kind} --bytes hex"), file);
        assert!(printed.starts_with(&format!("{} rows imported", model.len())), "{printed}");
        assert!(notices.contains(&format!("same key: {} rows", 1_200 - model.len())), "{notices}");
        assert!(cluster.rows(kind, 0).await == *model, "{kind}");
    }
    let regions = cluster.db.link().placement().regions(b"", usize::MAX).await.expect("listed");
    assert!(regions.len() > 5, "the imports have split regions: {}", regions.len());
    let ways = [
        ("a.csv", ""),
        ("a.tsv.gz", ""),
        ("a.jsonl", ""),
        ("a.csv --spreadsheet", ""),
        ("a.jsonl.gz", "--bytes base64"),
    ];
    for (number, (export, both)) in ways.into_iter().enumerate() {
        let keyspace = cluster.new_keyspace(&format!("copy{number}")).await;
        let file = export.split(' ').next().expect("a name");
        for (kind, (_, model)) in &models {
            cluster.must(&format!("export {export} {kind} {both}"), "");
            let copy = format!("--keyspace copy{number} --page-kib 64");
            cluster.must(&format!("import {file} {kind} {both} {copy}"), "");
            assert!(cluster.rows(kind, keyspace).await == *model, "{export} {kind} {both}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_import_overwrites_and_may_run_again() {
    for (kind, hint) in [("--raw", "leave --txn out"), ("--txn", "--txn exports those")] {
        let cluster = Cluster::start(ApiVersion::V1).await;
        let mut model = Model::new();
        for seed in [3, 4, 4] {
            let (file, rows) = drawn(seed);
            cluster.must(&format!("import {kind} --bytes hex"), &file);
            model.extend(rows);
            assert!(cluster.rows(kind, 0).await == model, "{kind} {seed}");
        }
        let other = if kind == "--raw" { "--txn" } else { "--raw" };
        let (printed, notices) = cluster.must(&format!("export {other}"), "");
        assert!(printed == "key,value\n" && notices.contains(hint), "{printed} {notices}");
        if kind == "--txn" {
            fs::write(cluster.path("old.csv"), "old").expect("it can be written");
            assert!(cluster.refused("export old.csv", "").contains(hint));
            assert_eq!(fs::read_to_string(cluster.path("old.csv")).expect("it stays"), "old");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn ranges_and_expiry_times_are_kept_and_a_bad_file_writes_nothing() {
    let cluster = Cluster::start(ApiVersion::V2).await;
    let large = "x".repeat(8 << 20);
    for (flags, file, cause) in [
        ("", "key,value\na,1\nb,\"2", "line 3: a quote is not closed"),
        ("", &format!("key,value\na,1\nb,{large}\n"), "line 3: the row has 8388613 bytes"),
        ("", &format!("key,value\n{},1\n", &large[..9_000]), "line 2: the key takes 9004 bytes"),
        ("--no-header", "a|b,1\n", "line 1: ',' or '|' may part the cells"),
        ("--expiry", "key,value,expires\na,1,3600\n", "line 2: '3600' is no expiry time"),
        ("--expiry", "key,value,expires\na,1,1900000000000\n", "is no expiry time"),
        ("--rows 2", "key,value\na,1\n", "the file has 1 row, and --rows says 2"),
        ("--temp-dir none --bytes hex", &drawn(1).0, "cannot sort in none"),
    ] {
        let error = cluster.refused(&format!("import {flags}"), file);
        assert!(error.contains(cause) && error.contains("nothing was written"), "{error}");
    }
    assert_eq!(cluster.must("export", "").0, "key,value\n");

    let file = "key,value,expires\n\\x,0,\na,1,\nb:1,\\xff,2100-01-01T00:00:00Z\nb:2,3,\nc,4,\n";
    cluster.must("import --expiry", file);
    assert_eq!(cluster.must("export --expiry", "").0, file);
    let (_, notices) =
        cluster.must("import --expiry", "key,value,expires\na,older,\na,old,1600000000\n");
    assert!(notices.contains("expired, and left out: 1 row"), "{notices}");
    assert!(notices.contains("replaced by a later row of the same key: 1 row"), "{notices}");
    assert_eq!(cluster.must("export --expiry", "").0, file);
    let (printed, notices) = cluster.must("export --prefix b: --to-key b:2", "");
    assert!(printed == "key,value\nb:1,\\xff\n" && notices.contains("--expiry"), "{notices}");
    cluster.must("import --txn --from-key b:2", file);
    assert_eq!(cluster.must("export --txn --format tsv", "").0, "key\tvalue\nb:2\t3\nc\t4\n");

    fs::write(cluster.path("old.csv"), "old").expect("it can be written");
    let error = cluster.refused("export old.csv --bytes text --from-key a", "");
    assert!(error.contains("\"b:1\" is no text") && error.contains("no file was"), "{error}");
    assert_eq!(fs::read_to_string(cluster.path("old.csv")).expect("it stays"), "old");
    let cut = String::from_utf8(cluster.run("export --bytes text", "").stdout).expect("text");
    assert!(cluster.refused("import", &cut).contains("has failed"), "{cut}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_disabled_keyspace_is_refused_and_a_failed_export_leaves_nothing_that_misleads() {
    let cluster = Cluster::start(ApiVersion::V2).await;
    cluster.new_keyspace("shop").await;
    cluster.must("import --keyspace shop --no-header --separator ,", "a|b,1\n");
    assert_eq!(cluster.must("export --keyspace shop", "").0, "key,value\na|b,1\n");
    let disable = ["ctl", "--addr", cluster.node.address(), "keyspaces", "disable", "shop"];
    assert!(pontoon(&disable).status.success());
    for line in ["import --keyspace shop", "export --keyspace shop a.csv"] {
        assert!(cluster.refused(line, "key,value\n").contains("is DISABLED"), "{line}");
    }
    let stream = String::from_utf8(cluster.run("export --keyspace shop", "").stdout).expect("text");
    assert!(cluster.refused("import --no-header", &stream).contains("has failed"), "{stream}");
    assert!(cluster.refused("export a.xlsx", "").contains("cannot write .xlsx"));

    let [killed, running] = [".pontoon-export-a", ".pontoon-export-b"].map(|it| cluster.path(it));
    for path in [&killed, &running] {
        fs::write(path, "key,value\n").expect("it can be written");
    }
    let held = fs::File::open(&running).expect("it is there");
    held.lock().expect("it is free");
    cluster.must("export a.csv", "");
    assert!(!killed.exists() && running.exists());
}

const KEYS: u64 = 600;

fn numbered(value: &str) -> String {
    let row = |number| format!("k{number:04},{value}{}\n", ".".repeat(90));
    "key,value\n".to_owned() + &(0..KEYS).map(row).collect::<String>()
}

/// Reads keys and changes some until it is told to stop. Returns each value that a transaction
/// relied on, with a timestamp at which that must have been the key's value.
async fn transact(db: Db<GrpcLink>, stop: Arc<AtomicBool>) -> Vec<(String, TimeStamp, Bytes)> {
    let (mut prng, mut seen) = (Prng::new(5), Vec::new());
    while !stop.load(Ordering::Relaxed) {
        // The keys of the second half stay free for tables.
        let key = format!("k{:04}", prng.below(KEYS / 2));
        let options = if prng.one_in(2) {
            TxnOptions::optimistic()
        } else {
            TxnOptions::optimistic().two_phases()
        };
        let mut txn = db.begin(options).await.expect("begun");
        let value = txn.get(key.as_bytes()).await.expect("read").expect("there");
        seen.push((key.clone(), txn.start_ts(), value.clone()));
        if prng.one_in(3) {
            txn.put(key.as_bytes(), [&value[..], b"+"].concat()).await.expect("buffered");
            match txn.commit().await {
                Ok(at) => seen.push((key, TimeStamp(at.expect("it wrote").0 - 1), value)),
                Err(error) => assert!(error.may_be_run_again(), "{error}"),
            }
        }
    }
    seen
}

#[tokio::test(flavor = "multi_thread")]
async fn transactions_keep_their_isolation_beside_an_import() {
    let cluster = Cluster::start(ApiVersion::V1).await;
    cluster.must("import --txn", &numbered("0"));
    let stop = Arc::new(AtomicBool::new(false));
    let beside = tokio::spawn(transact(cluster.db.clone(), stop.clone()));
    for round in 1..=5 {
        cluster.must("import --txn", &numbered(&round.to_string()));
    }
    // A slow commit anywhere in the region makes an import write by transactions.
    let came_in_a_table = async || {
        let newest = cluster.db.versions(b"k0500").await.expect("read").writes.remove(0);
        newest.start_ts == newest.commit_ts
    };
    for _ in 0..20 {
        if came_in_a_table().await {
            break;
        }
        cluster.must("import --txn", &numbered("5"));
    }
    stop.store(true, Ordering::Relaxed);
    let seen = beside.await.expect("it ends");
    assert!(!seen.is_empty());
    for (key, ts, value) in seen {
        let found = cluster.db.snapshot_at(ts).get(key.as_bytes()).await.expect("read");
        assert_eq!(found, Some(value), "{key} at {ts}");
    }
    let rows = cluster.rows("--txn", 0).await;
    assert!(rows.len() as u64 == KEYS && rows.values().all(|value| value.starts_with(b"5")));
    assert!(came_in_a_table().await, "the row came in a table");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_slow_export_has_the_rows_of_one_moment() {
    let cluster = Cluster::start(ApiVersion::V1).await;
    // More than a pipe and the pages under way hold.
    let old = numbered(&"old".repeat(150));
    cluster.must("import --txn", &old);
    let mut export = cluster.command("export --txn").spawn().expect("the binary is there");
    let mut lines = BufReader::new(export.stdout.take().expect("a pipe")).lines();
    let mut exported: Vec<_> = lines.by_ref().take(2).collect();
    cluster.must("import --txn", &numbered("new"));
    let held = || pontoon(&["ctl", "--addr", cluster.node.address(), "safe-points"]).stdout;
    let is_held = || String::from_utf8_lossy(&held()).contains("export-");
    assert!(is_held(), "collection waits for the export");
    exported.extend(lines);
    assert!(exported.into_iter().map(|line| line.expect("text")).eq(old.lines()));
    assert!(export.wait().expect("it is our child").success() && !is_held());
}

#[tokio::test(flavor = "multi_thread")]
async fn an_export_that_is_interrupted_at_a_full_pipe_still_ends_with_its_failure() {
    let cluster = Cluster::start(ApiVersion::V1).await;
    cluster.must("import --page-kib 4096", &numbered(&"long".repeat(300)));
    // Each page is larger than the pipe. Of one page all rows are read when the signal comes.
    for line in ["export --page-kib 4096", "export --page-kib 128"] {
        let mut export = cluster.command(line).spawn().expect("the binary is there");
        let mut output = export.stdout.take().expect("a pipe");
        let mut stream = vec![0; 100];
        output.read_exact(&mut stream).expect("the rows have begun");
        kill_process(Pid::from_child(&export), Signal::TERM).expect("it runs");
        let mut errors = BufReader::new(export.stderr.take().expect("a pipe")).lines();
        let told = errors.next().expect("a line").expect("text");
        assert!(told.contains("waiting for the reader"), "{told}");
        output.read_to_end(&mut stream).expect("the pipe ends");
        assert_eq!(export.wait().expect("it is our child").code(), Some(1));
        let error = cluster.refused("import", str::from_utf8(&stream).expect("text"));
        assert!(error.contains("the export that wrote this file has failed"), "{error}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_export_names_the_keys_that_it_leaves_out() {
    let cluster = Cluster::start(ApiVersion::V2).await;
    cluster.new_keyspace("shop").await;
    let left_out = |line: &str| {
        let (_, notices) = cluster.must(line, "");
        Vec::from_iter(notices.lines().filter_map(|it| {
            Some(it.split_once("not exported: ")?.1.split(':').next()?.to_owned())
        }))
    };
    cluster.must("import - --keyspace shop", "key,value\na,1\n");
    assert_eq!(left_out("export --keyspace shop"), [""; 0]);
    cluster.must("import - --keyspace shop --txn", "key,value\nb,2\n");
    assert_eq!(left_out("export --keyspace shop"), ["keys of transactions"]);
    assert_eq!(left_out("export --keyspace shop --txn"), ["raw keys"]);
    cluster.must("import -", "key,value\nc,3\n");
    assert_eq!(left_out("export"), ["keys in other keyspaces than DEFAULT"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_table_becomes_documents_under_transactional_keys() {
    let cluster = Cluster::start(ApiVersion::V2).await;
    let (import, table) = ("import --key user:{id}", "id;name\r\n007;Zoë\r\n");
    let many: String = (0..2_000).map(|id| format!("{id};\n")).collect();
    let error = cluster.refused(import, &format!("{table}{many}19;\n007;\n"));
    assert!(error.contains("line 2003: duplicate key 'user:19', first in line 22"), "{error}");
    let (_, warning) = cluster.must(&format!("{import} --prefix other"), table);
    assert!(warning.contains("every row is filtered out"), "{warning}");
    assert_eq!(cluster.rows("--txn", 0).await, Model::new());

    let documents = Model::from([("user:007".into(), r#"{"id":"007","name":"Zoë"}"#.into())]);
    cluster.must(import, table);
    assert_eq!(cluster.rows("--txn", 0).await, documents);
    assert_eq!(cluster.rows("--raw", 0).await, Model::new());
    cluster.must(&format!("{import} --raw"), table);
    assert_eq!(cluster.rows("--raw", 0).await, documents);
}
