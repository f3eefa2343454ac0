//! After any damage to a file of a killed node, the start ends: in service, where no answer is
//! wrong, or with one line that names the file and the remedy.

use std::fs::{self, File};
use std::io::{BufRead, BufReader};
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::process::{Command, Stdio};

use super::server::{PONTOON, contents};
use crate::commands::node::Node;
use crate::commands::pontoon;
use crate::refusal::refusal;

/// The key that was written last, and so lies in the logs alone.
const LAST: &str = "the-last-value";

type Damage = (&'static str, fn(&File, u64) -> std::io::Result<()>);

const DAMAGES: [Damage; 4] = [
    ("zeros appended", |file, length| file.set_len(length + (1 << 20))),
    ("a zeroed tail", |file, length| file.set_len(length * 3 / 4).and(file.set_len(length))),
    ("a torn tail", |file, length| file.set_len(length * 3 / 4)),
    ("a flipped bit", |file, length| {
        // Files of the raft log are much longer than their records.
        let (mut byte, at) = ([0], (length / 2).min(2_000));
        file.read_exact_at(&mut byte, at).and(file.write_all_at(&[byte[0] ^ 4], at))
    }),
];

fn shell(address: &str, lines: &[&str]) -> (bool, String) {
    let lines = lines.iter().flat_map(|line| ["-e", line]);
    let output = pontoon(&Vec::from_iter(["shell", "--addr", address].into_iter().chain(lines)));
    let printed = [output.stdout, output.stderr].concat();
    (output.status.success(), String::from_utf8_lossy(&printed).into_owned())
}

/// Leaves SST files, a blob file, and writes that only the logs have. Returns all rows.
fn fill(data: &Path, config: &str) -> String {
    let mut node = Node::start(data, &["--config", config]);
    let load = ["bench", "raw", "load", "--keys", "30", "--value-size", "40000", "--batch", "1"];
    assert!(pontoon(&[&load[..], &["--addr", node.address()]].concat()).status.success());
    assert!(node.stop());
    let node = Node::start(data, &["--config", config]);
    assert!(shell(node.address(), &[&format!("put last {LAST}")]).0);
    let (is_read, rows) = shell(node.address(), &["scan \"\" \"\" 100"]);
    assert!(is_read && rows.contains(LAST));
    rows
}

/// The rows or the error of a node that starts, or the line of one that does not.
fn start(data: &Path, config: &str) -> Result<(bool, String), String> {
    let args = ["start", "--listen", "127.0.0.1:0", "--log-level", "off", "--config", config];
    let mut command = Command::new(PONTOON);
    command.args(args).arg("--data-dir").arg(data).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().expect("the binary was built for this test");
    let mut line = String::new();
    let stdout = child.stdout.take().expect("it is a pipe");
    BufReader::new(stdout).read_line(&mut line).expect("the pipe can be read");
    let Some(rest) = line.strip_prefix("ready listen=127.0.0.1:") else {
        return Err(refusal(&args, child.wait_with_output().expect("it is our child")));
    };
    let port = rest.split(' ').next().expect("a port follows");
    let read = shell(&format!("127.0.0.1:{port}"), &["scan \"\" \"\" 100"]);
    child.kill().and(child.wait()).expect("it is our child");
    Ok(read)
}

fn damage_each_file(encryption: &str) {
    let root = tempfile::tempdir().expect("a directory can be made");
    let (data, key, config) = ["data", "key", "config"].map(|name| root.path().join(name)).into();
    fs::write(&key, "0123456789abcdef".repeat(4) + "\n").expect("it can be written");
    let encryption = encryption.replace("KEY", &key.to_string_lossy());
    fs::write(&config, format!("[storage]\nwrite-buffer-mib = 1\n{encryption}")).expect("written");
    let config = config.to_str().expect("text");
    let (rows, files) = (fill(&data, config), contents(&data));
    for kind in ["sst", "blob", "log", "raftlog"] {
        assert!(files.keys().any(|path| path.extension() == Some(kind.as_ref())), "no {kind}");
    }
    let cases = files.iter().flat_map(|file| DAMAGES.map(|damage| (file, damage)));
    for ((path, bytes), (what, damage)) in cases.filter(|((_, bytes), _)| !bytes.is_empty()) {
        fs::remove_dir_all(&data).expect("it can be removed");
        for (path, bytes) in &files {
            let parent = path.parent().expect("it lies in the directory");
            fs::create_dir_all(parent).and(fs::write(path, bytes)).expect("it can be written");
        }
        let file = File::options().read(true).write(true).open(path).expect("it is there");
        damage(&file, bytes.len() as u64).expect("it can be written");
        let name = path.file_name().expect("a file").to_string_lossy();
        match start(&data, config) {
            Ok((true, found)) => assert!(found == rows, "{what} in {name}: other rows"),
            Ok((false, error)) => assert!(error.contains(&*name), "{what} in {name}: {error}"),
            Err(line) => {
                let has_remedy =
                    ["backup", "a copy", "start again"].iter().any(|it| line.contains(it));
                assert!(line.contains(&*name) && has_remedy, "{what} in {name}: {line}");
                let may_refuse = what != "zeros appended" || name.ends_with(".sst");
                assert!(may_refuse, "{what} in {name}: {line}");
            }
        }
    }
}

#[test]
fn a_start_ends_after_damage_to_any_plain_file() {
    damage_each_file("");
}

#[test]
fn a_start_ends_after_damage_to_any_encrypted_file() {
    damage_each_file(
        "[security.encryption]\ndata-encryption-method = 'aes256-ctr'\n\
         master-key = { type = 'file', path = 'KEY' }\n",
    );
}

#[test]
fn a_node_without_its_engine_or_its_raft_log_does_not_start_empty() {
    for lost in ["engine", "log"] {
        let root = tempfile::tempdir().expect("a directory can be made");
        let (data, config) = (root.path().join("data"), root.path().join("config"));
        fs::write(&config, "").expect("it can be written");
        let config = config.to_str().expect("text");
        fill(&data, config);
        fs::remove_dir_all(data.join(lost)).expect("it can be removed");
        let line = start(&data, config).expect_err("the start is refused");
        assert!(line.contains(&format!("{}: ", data.join(lost).display())), "{line}");
    }
}
