//! Encryption at rest, as an operator switches it on, changes its keys, and switches it off.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use axum::Json;
use axum::http::{HeaderMap, StatusCode};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::commands::live::hang_up;
use crate::commands::node::Node;
use crate::commands::settings::{ask, folder, get, start_with_log, write};
use crate::commands::{pontoon, shell};
use crate::refusal::refusal;

const SECRET: &str = "only-for-the-owner";

/// A folder with two master keys, `a` and `b`, a configuration and a node's data.
struct Machine(TempDir);

impl Machine {
    fn new() -> Self {
        let machine = Self(folder());
        write(machine.path(), "a", &format!("{}\n", "0123456789abcdef".repeat(4)));
        write(machine.path(), "b", &format!("\u{feff}{}\r\n", "FEDCBA9876543210".repeat(4)));
        machine
    }

    fn path(&self) -> &Path {
        self.0.path()
    }

    fn key(&self, name: &str) -> String {
        format!("{{ type = 'file', path = '{}' }}", self.path().join(name).display())
    }

    fn settings(&self, method: &str, key: &str) -> String {
        format!("data-encryption-method = '{method}'\nmaster-key = {}\n", self.key(key))
    }

    fn configure(&self, settings: &str) -> String {
        write(self.path(), "pontoon.toml", &format!("[security.encryption]\n{settings}"))
    }

    fn start(&self, settings: &str, flags: &[&str]) -> Node {
        start_with_log(self.path(), &[&["--config", &self.configure(settings)], flags].concat()).0
    }

    /// The line of a start that fails, and changes no file.
    fn refusal(&self, settings: &str) -> String {
        let (config, data) = (self.configure(settings), self.path().join("data"));
        let before = (data.exists(), self.files());
        let place = data.to_str().expect("text");
        let args = ["start", "--listen", "127.0.0.1:0", "--config", &config, "--data-dir", place];
        let line = refusal(&args, pontoon(&args));
        assert!((data.exists(), self.files()) == before, "{line}");
        line
    }

    /// Of the last start.
    fn log(&self) -> String {
        fs::read_to_string(self.path().join("log")).expect("it is text")
    }

    fn files(&self) -> BTreeMap<PathBuf, Vec<u8>> {
        let (mut files, mut paths) = (BTreeMap::new(), vec![self.path().join("data")]);
        while let Some(path) = paths.pop() {
            paths.extend(fs::read_dir(&path).into_iter().flatten().flatten().map(|it| it.path()));
            files.extend(fs::read(&path).ok().map(|bytes| (path, bytes)));
        }
        files
    }

    /// Transactions keep a key in groups of eight bytes.
    fn files_with_the_secret(&self) -> Vec<PathBuf> {
        let shows = |bytes: &[u8]| String::from_utf8_lossy(bytes).contains(&SECRET[..8]);
        self.files().into_iter().filter(|(_, bytes)| shows(bytes)).map(|(path, _)| path).collect()
    }
}

fn ctl(node: &Node, args: &[&str]) -> String {
    let output = pontoon(&[&["ctl", "--addr", node.address()], args].concat());
    assert!(output.status.success(), "{args:?}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).expect("it prints text")
}

fn report(node: &Node, action: &[&str]) -> Value {
    let printed = ctl(node, &[&["--json", "encryption"], action].concat());
    serde_json::from_str::<Value>(&printed).expect("it prints JSON")[0].take()
}

fn put(node: &Node, number: u32) {
    assert_eq!(shell(node, &[], &[&format!("put {SECRET}{number} {SECRET}")]), "ok\n");
}

fn count(node: &Node) -> usize {
    shell(node, &[], &["scan \"\" \"\" 10000"]).lines().filter(|it| it.contains(SECRET)).count()
}

fn import(node: &Node, machine: &Machine) {
    let rows: String =
        (1_000..3_000).map(|number| format!("{SECRET}{number},{SECRET}\n")).collect();
    let file = write(machine.path(), "rows.csv", &format!("key,value\n{rows}"));
    let output = pontoon(&["import", "--addr", node.address(), &file]);
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}

#[test]
fn a_folder_is_switched_on_and_gets_new_keys_and_is_switched_off() {
    let machine = Machine::new();
    let node = machine.start("", &[]);
    put(&node, 1);
    import(&node, &machine);
    assert_eq!(report(&node, &[])["method"], "plaintext");
    drop(node);
    assert_ne!(machine.files_with_the_secret(), [] as [PathBuf; 0]);

    let node = machine.start(&machine.settings("aes256-ctr", "a"), &[]);
    let switched = report(&node, &[]);
    assert_ne!(switched["plain_bytes"], 0, "{switched}");
    assert_eq!(report(&node, &["rewrite"])["plain_bytes"], 0);
    assert_eq!(machine.files_with_the_secret(), [] as [PathBuf; 0]);
    put(&node, 2);
    // The first rewrite brings this value into a blob file, and the second out of it.
    assert_eq!(shell(&node, &[], &[&format!("put {SECRET} {}", SECRET.repeat(4_000))]), "ok\n");
    for _ in 0..2 {
        assert_ne!(report(&node, &["rotate"])["old_key_bytes"], 0);
        assert_eq!(report(&node, &["rewrite"])["old_key_bytes"], 0);
    }
    assert!(machine.files().keys().any(|path| path.extension() == Some("blob".as_ref())));
    assert!(ctl(&node, &["encryption"]).contains("aes256-ctr"));
    let metrics = ask(&node, "GET /metrics HTTP/1.1\r\nHost: node", "");
    assert!(metrics.contains("\ntikv_encryption_data_key_storage_total 3"), "{metrics}");

    machine.configure(&machine.settings("sm4-ctr", "b"));
    assert!(hang_up(&node, machine.path(), "read again").contains("need_restart=0"));
    let shown = get(&node, "/config");
    assert_eq!(shown["security"]["encryption"]["data-encryption-method"], "sm4-ctr");
    put(&node, 3);
    drop(node);
    assert!(machine.refusal(&machine.settings("sm4-ctr", "a")).contains("is wrong"));

    let previous = format!("previous-master-key = {}", machine.key("b"));
    drop(machine.start(&(machine.settings("sm4-ctr", "a") + &previous), &[]));
    assert_eq!(machine.log().matches("under the new master key").count(), 1);
    let node = machine.start(&machine.settings("plaintext", "a"), &[]);
    assert_eq!(report(&node, &["rewrite"])["old_key_bytes"], 0);
    drop(node);
    assert_eq!(count(&machine.start("", &[])), 2_004);
    let marker = fs::read_to_string(machine.path().join("data/PONTOON")).expect("it is text");
    assert_eq!(marker, "pontoon data format 1\n");
}

#[test]
fn a_start_names_the_fault_of_its_keys_and_writes_nothing() {
    let machine = Machine::new();
    write(machine.path(), "short", "0123456789abcdef");
    let on = |key| machine.settings("aes128-ctr", key);
    assert!(machine.refusal(&on("gone")).contains("gone) is missing"));
    let line = machine.refusal(&on("short"));
    assert!(line.contains("not 64 hex digits") && !line.contains("0123"), "{line}");
    let line = machine.refusal(&format!("master-key = '{}'", "0123456789abcdef".repeat(4)));
    assert!(line.contains(r#"{ type = "file""#) && !line.contains("0123"), "{line}");
    put(&machine.start(&on("a"), &[]), 1);

    assert!(machine.refusal(&on("b")).contains("b) is wrong"));
    assert!(machine.refusal("").contains("master-key] is not set"));
    let previous = format!("previous-master-key = {}", machine.key("gone"));
    assert!(machine.refusal(&(on("b") + &previous)).contains("previous master key (file"));
    let path = machine.path().join("data/KEYS");
    let keys = fs::read(&path).expect("there is a key file");
    fs::write(&path, &keys[..keys.len() - 1]).expect("it can be written");
    assert!(machine.refusal(&on("a")).contains("key file is damaged"));
    fs::remove_file(&path).expect("it is there");
    assert!(machine.refusal(&on("a")).contains("KEYS is missing"));
    fs::write(&path, keys).expect("it can be written");
    assert_eq!(count(&machine.start(&on("a"), &[])), 1);
}

#[test]
fn an_old_key_file_stops_the_start_before_a_key_is_added() {
    let machine = Machine::new();
    let (path, later) = (machine.path().join("data/KEYS"), machine.settings("aes256-ctr", "a"));
    let node = machine.start(&machine.settings("aes128-ctr", "a"), &[]);
    put(&node, 1);
    let old = fs::read(&path).expect("there is a key file");
    machine.configure(&later);
    hang_up(&node, machine.path(), "read again");
    put(&node, 2);
    drop(node);
    let new = fs::read(&path).expect("there is a key file");
    fs::write(&path, old).expect("it can be written");
    assert!(machine.refusal(&later).contains("KEYS is too old or another node's"));
    let is_manifest = |path: &&PathBuf| path.to_string_lossy().contains("MANIFEST");
    let files = machine.files();
    let mut damaged = files[files.keys().find(is_manifest).expect("there is a manifest")].clone();
    damaged[20] ^= 1;
    let obsolete = machine.path().join("data/snap/damaged");
    fs::write(&obsolete, damaged).expect("it can be written");
    assert!(machine.refusal(&later).contains("KEYS is too old"), "a damaged header hides nothing");
    fs::remove_file(obsolete).expect("it is there");
    fs::write(&path, new).expect("it can be written");
    assert_eq!(count(&machine.start(&later, &[])), 2);
}

#[test]
fn a_plain_store_and_the_file_of_a_broken_import_are_named() {
    let (machine, plain) = (Machine::new(), Machine::new());
    let settings = machine.settings("aes256-ctr", "a");
    let checked = pontoon(&["config", "check", &machine.configure(&settings)]).stdout;
    assert!(
        String::from_utf8_lossy(&checked).contains("\nencryption aes256-ctr, master key: file")
    );
    let node = machine.start(&settings, &[]);
    put(&node, 1);
    let region = get(&node, "/pd/api/v1/regions")["regions"][0].take();
    let (id, epoch) = (region["id"].to_string(), &region["epoch"]);
    let name = format!("import-{id}-{}-{}-0-0-default.sst", epoch["conf_ver"], epoch["version"]);
    write(&machine.path().join("data/snap"), &name, &SECRET.repeat(10));
    let said = |words: &[&str]| {
        let output = pontoon(&[&["ctl", "--addr", node.address()], words].concat());
        String::from_utf8_lossy(&output.stderr).into_owned()
    };
    let stuck = said(&["--timeout", "2", "encryption", "rewrite"]);
    assert!(stuck.contains(&format!("`ctl split {id} KEY`")), "{stuck}");
    ctl(&node, &["split", &id, "m"]);
    assert_eq!(report(&node, &["rewrite"])["plain_bytes"], 0);

    assert_eq!(said(&["encryption"]), "");
    let _joined = plain.start("", &["--join", node.address()]);
    assert!(said(&["encryption"]).contains("do not encrypt, and others do"));
}

#[test]
fn a_lost_master_key_and_a_missing_method_are_told_in_time() {
    let machine = Machine::new();
    let without_method = machine.configure(&format!("master-key = {}", machine.key("a")));
    let checked = pontoon(&["config", "check", "--strict", &without_method]);
    let said = String::from_utf8_lossy(&[checked.stdout, checked.stderr].concat()).into_owned();
    assert!(!checked.status.success() && said.contains("new files are plain"), "{said}");

    let node = machine.start(&machine.settings("aes128-ctr", "a"), &[]);
    assert_eq!(report(&node, &[])["master_key_fault"], Value::Null);
    write(machine.path(), "a", &"f".repeat(64));
    let looked = pontoon(&["ctl", "--addr", node.address(), "encryption"]);
    let said = String::from_utf8_lossy(&looked.stderr);
    assert!(!looked.status.success() && said.contains("the next start would fail"), "{said}");
}

#[test]
fn splits_and_snapshots_and_imports_and_kills_leave_nothing_in_the_open() {
    let machines = [Machine::new(), Machine::new(), Machine::new()];
    let on = |at: usize| machines[at].settings("aes192-ctr", ["a", "b"][at % 2]);
    let often = on(0) + "data-key-rotation-period = '1s'";
    let node = machines[0].start(&often, &[]);
    import(&node, &machines[0]);
    put(&node, 1);
    let region = get(&node, "/pd/api/v1/regions")["regions"][0]["id"].to_string();
    ctl(&node, &["split", &region, &format!("{SECRET}2000")]);
    drop(node);

    let node = machines[0].start(&often, &[]);
    let first_key = report(&node, &[])["data_key"].clone();
    let others = [1, 2].map(|at| machines[at].start(&on(at), &["--join", node.address()]));
    let has_all = |region: &Value| {
        let peers = region["peers"].as_array().expect("a list");
        let pending = region["pending_peers"].as_array().map_or(0, Vec::len);
        peers.iter().filter(|peer| peer["role_name"] == "Voter").count() == 3 && pending == 0
    };
    let deadline = Instant::now() + Duration::from_secs(120);
    while !get(&node, "/pd/api/v1/regions")["regions"]
        .as_array()
        .expect("a list")
        .iter()
        .all(has_all)
        || report(&node, &[])["data_key"] == first_key
    {
        assert!(Instant::now() < deadline, "{}", get(&node, "/pd/api/v1/regions"));
        put(&node, 2);
    }
    put(&node, 2);
    ctl(&node, &["check"]);
    let backup = machines[0].path().join("backup");
    let backup = backup.to_str().expect("text");
    ctl(&node, &["backup", "--to", backup]);
    drop((node, others));
    for machine in &machines {
        assert_eq!(machine.files_with_the_secret(), [] as [PathBuf; 0]);
    }

    let plain = Machine::new();
    let node = plain.start("", &[]);
    ctl(&node, &["restore", "--from", backup]);
    assert_eq!(count(&node), 2_002);
}

/// Wraps a key by the name of the key of the KMS. 44 letters of base64 are 32 bytes.
///
/// The key `mute` refuses the ciphertexts of others as moto does, and `alias/NAME` is the key NAME.
async fn kms(headers: HeaderMap, body: String) -> (StatusCode, Json<Value>) {
    let request: Value = serde_json::from_str(&body).expect("it is JSON");
    let signature = headers["authorization"].to_str().expect("text");
    assert!(signature.contains("=id/") && signature.contains("/moon-1/kms/"), "{signature}");
    let name = request["KeyId"].as_str().or(request["CiphertextBlob"].as_str()).expect("text");
    let name = name.trim_start_matches("alias/");
    let refused = |kind| (StatusCode::BAD_REQUEST, Json(json!({ "__type": kind })));
    let is_decrypt = headers["x-amz-target"] == "TrentService.Decrypt";
    let is_of_another = is_decrypt && request["CiphertextBlob"] != name;
    match name {
        "deny" => refused("AccessDeniedException"),
        "mute" if is_of_another => refused("AccessDeniedException"),
        _ if is_of_another => refused("IncorrectKeyException"),
        _ => {
            let key = format!("{name}{}=", "A".repeat(39));
            (StatusCode::OK, Json(json!({ "Plaintext": key, "CiphertextBlob": name })))
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_kms_keeps_the_master_key() {
    let port = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("a port is free");
    let endpoint = format!("http://{}", port.local_addr().expect("it is bound"));
    let routes = axum::Router::new().route("/", axum::routing::post(kms));
    tokio::spawn(axum::serve(port, routes).into_future());
    let key = |name: &str, endpoint: &str| {
        let aws = "aws = { access-key = 'id', secret-access-key = 'hush' }";
        let place = format!("region = 'moon-1', endpoint = '{endpoint}'");
        format!("{{ type = 'kms', key-id = '{name}', {place}, {aws} }}\n")
    };
    let on = |key: String| format!("data-encryption-method = 'aes256-ctr'\nmaster-key = {key}");
    let machine = Machine::new();
    let away = on(key("east", "http://127.0.0.1:1"));
    assert!(machine.refusal(&away).contains("is unreachable: cannot reach 127.0.0.1:1"));
    assert!(machine.refusal(&on(key("deny", &endpoint))).contains("AccessDeniedException"));

    let node = machine.start(&on(key("east", &endpoint)), &[]);
    put(&node, 1);
    assert!(!get(&node, "/config").to_string().contains("hush"));
    machine.configure(&on(key("west", &endpoint)));
    hang_up(&node, machine.path(), "read again");
    drop(node);
    assert!(machine.refusal(&on(key("east", &endpoint))).contains("(KMS key east) is wrong"));

    let previous = |name| format!("previous-master-key = {}", key(name, &endpoint));
    let line = machine.refusal(&(on(key("deny", &endpoint)) + &previous("east")));
    assert!(line.contains("(KMS key deny) cannot be used"), "{line}");
    drop(machine.start(&(on(key("mute", &endpoint)) + &previous("west")), &[]));
    // The alias stands for another key than the key file is under.
    drop(machine.start(&on(key("alias/east", &endpoint)), &[]));
    assert!(machine.log().contains("under the new master key"));

    drop(machine.start(&(machine.settings("aes256-ctr", "a") + &previous("east")), &[]));
    assert_eq!(count(&machine.start(&machine.settings("aes256-ctr", "a"), &[])), 1);
}
