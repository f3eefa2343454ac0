//! `get`, `put`, `delete` and `scan`, and how commands show keys.

use std::io::{BufRead, BufReader, Read, Seek, Write};
use std::process::{Command, Output, Stdio};

use tempfile::TempDir;

use crate::commands::node::{Node, PONTOON};

/// In its command lines, blanks separate arguments and an underscore stands for a blank.
struct Cluster {
    node: Node,
    _directory: TempDir,
}

impl Cluster {
    fn start(api_version: &str) -> Self {
        let directory = tempfile::tempdir().expect("a directory can be made");
        let node = Node::start(directory.path(), &["--api-version", api_version]);
        Self { node, _directory: directory }
    }

    fn command(&self, line: &str) -> Command {
        let mut command = Command::new(PONTOON);
        command.args(line.split(' ').map(|word| word.replace('_', " ")));
        command.env("PONTOON_ADDR", self.node.address());
        command
    }

    fn run(&self, line: &str, input: &[u8]) -> Output {
        let mut file = tempfile::tempfile().expect("a file can be made");
        file.write_all(input).and_then(|()| file.rewind()).expect("it can be written");
        self.command(line).stdin(file).output().expect("the binary starts")
    }

    /// The output of a command that must succeed.
    fn feed(&self, line: &str, input: &[u8]) -> Vec<u8> {
        let output = self.run(line, input);
        assert!(output.status.success(), "{line}: {}", String::from_utf8_lossy(&output.stderr));
        output.stdout
    }

    fn ok(&self, line: &str) -> String {
        String::from_utf8(self.feed(line, b"")).expect("text")
    }

    /// Checks the exit code and the end of standard error, and returns the output.
    fn says(&self, line: &str, code: i32, end: &str) -> String {
        let output = self.run(line, b"");
        let errors = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.code(), Some(code), "{line}: {errors}");
        assert!(errors.trim_end().ends_with(end), "{line}: {errors}");
        String::from_utf8(output.stdout).expect("text")
    }
}

#[test]
fn both_kinds_of_keys_are_read_and_written_in_every_api_version() {
    for version in ["1", "1ttl", "2"] {
        let cluster = Cluster::start(version);
        for kind in ["", " --raw"] {
            if version == "1ttl" && kind.is_empty() {
                cluster.says("put a 1", 1, "has only raw keys: add --raw");
                continue;
            }
            let ok = |line: &str| cluster.ok(&format!("{line}{kind}"));
            for line in [r#"put Zoë_B {"a":"\n"}"#, "put a -1", "put b ", "put --hex 63 ff0a"] {
                assert_eq!(ok(line), "ok\n");
            }
            assert_eq!(ok("get a") + &ok("get b") + &ok("get --hex 63"), "-1\n\nff0a\n");
            assert_eq!(ok("scan"), "Zoë B\t{\"a\":\"\\n\"}\na\t-1\nb\t\nc\t\"\\xff\\n\"\n");
            assert_eq!(ok("scan --from-key a --to-key c --reverse --keys-only"), "b\na\n");
            assert_eq!(ok("scan a --json"), "{\"key\":\"a\",\"value\":\"-1\"}\n");
            assert_eq!(ok("get a --json"), ok("scan a --json"));
            ok("delete Zoë_B a b c missing");
            assert_eq!(ok("scan"), "");
            assert_eq!(cluster.says(&format!("get a{kind}"), 2, "\"a\" is not found"), "");
        }
    }
}

#[test]
fn standard_input_is_stored_as_it_is_and_bad_input_writes_nothing() {
    let cluster = Cluster::start("2");
    let value = b"\xef\xbb\xbf\0\xff\r\n";
    cluster.feed("put a", value);
    cluster.says("put a", 1, "or pipe it in");
    cluster.says("put --hex 61 f", 1, "the value is not pairs of hex digits");
    cluster.says("put a 1 --ttl 5", 1, "transactional keys do not expire");
    cluster.says("delete a ", 1, "the key is empty");
    cluster.says("scan a --from-key b", 1, "--from-key and --to-key");
    assert_eq!(cluster.run("put a", &vec![0; 8 << 20]).status.code(), Some(1));
    assert_eq!(cluster.feed("get -n a", b""), value);
    cluster.ok("put a - --raw --ttl 1000");
    assert!(cluster.ok("shell -e ttl_a").ends_with(" s\n"));
}

#[test]
fn not_found_names_the_other_kind_of_key() {
    for version in ["1", "2"] {
        let cluster = Cluster::start(version);
        cluster.ok("put Zoë 1");
        cluster.ok("put r 1 --raw");
        cluster.says("get r", 2, "\"r\" is not found, but exists as a raw key: add --raw");
        cluster.says("get Zoë --raw", 2, "a transactional key: leave out --raw");
        cluster.says("get Zo --raw", 2, "is not found");
        cluster.says("delete r", 0, "still exists as a raw key: add --raw");
        assert_eq!(cluster.says("scan r", 0, "the range has a raw key: add --raw"), "");
        let hint = "\"Zoë\" exists as a transactional key: read it after `begin`";
        assert_eq!(cluster.says("shell -e get_Zoë", 0, hint), "(not found)\n");
        cluster.says("shell -e begin -e get_r", 0, "a raw key: read it outside of a transaction");
    }
}

#[test]
fn concurrent_puts_of_one_key_all_succeed() {
    let cluster = &Cluster::start("1");
    std::thread::scope(|scope| {
        for _ in 0..16 {
            scope.spawn(move || assert_eq!(cluster.ok("put hot 1"), "ok\n"));
        }
    });
    assert_eq!(cluster.ok("get hot"), "1\n");
}

#[test]
fn all_pages_of_a_scan_come_from_one_snapshot() {
    let cluster = Cluster::start("1");
    let rows: Vec<_> = (0..600).map(|at| format!("k{at:03}\t{}\n", "v".repeat(1000))).collect();
    let script = format!("begin\nput {}commit\n", rows.join("put "));
    cluster.feed("shell", script.as_bytes());
    let last = cluster.says("scan --reverse --limit 300", 0, "give a larger --limit");
    assert!(last.split_inclusive('\n').eq(rows[300..].iter().rev().map(String::as_str)));

    // The first page is larger than a pipe, so the scan waits there for its reader.
    let mut scan = cluster.command("scan").stdout(Stdio::piped()).spawn().expect("it starts");
    let mut reader = BufReader::new(scan.stdout.take().expect("a pipe"));
    let mut printed = String::new();
    reader.read_line(&mut printed).expect("a line");
    cluster.ok("delete k599");
    cluster.ok("put k598 new");
    reader.read_to_string(&mut printed).expect("the rest");
    assert!(scan.wait().expect("it ends").success() && printed == rows.concat());
}

#[test]
fn keys_of_a_keyspace_are_shown_as_written_in_tables_and_permission_errors() {
    let cluster = Cluster::start("2");
    cluster.ok("ctl keyspaces create shop");
    let located = cluster.ok("ctl --json locate Zoë --txn --keyspace shop");
    let region: serde_json::Value = serde_json::from_str(&located).expect("JSON");
    cluster.ok(&format!("ctl split {} \"Zoë\"_in_keyspace_1", region["id"]));
    for line in ["ctl regions", "shell -e regions"] {
        let table = cluster.ok(line);
        assert!(table.contains("[\"Zoë\" in keyspace 1, ") && !table.contains('\\'), "{table}");
    }
    for line in [
        "ctl users add root --role root",
        "ctl roles add app",
        "ctl roles grant app readwrite --keyspace shop --prefix app/",
        "ctl users add app --role app",
        "ctl auth enable",
    ] {
        cluster.feed(line, b"secret\n");
    }
    let app = |line: &str| format!("{line} --keyspace shop --user app:secret");
    cluster.ok(&app("put app/1 one"));
    assert_eq!(cluster.ok(&app("scan app/")), "app/1\tone\n");
    assert_eq!(cluster.ok("scan --user root:secret"), "", "the default keyspace is another");
    cluster.says(&app("get app/1 --raw"), 2, "leave out --raw");
    cluster.says(&app("put Zoë 1"), 1, "may not write the key \"Zoë\" in keyspace 1");
    cluster.says(&app("get Zoë --raw"), 1, "may not read the key \"Zoë\" in raw keyspace 1");
    let denied = "pontoon: permission denied: user \"app\" may not read all keys from \"ë\" in \
                  keyspace 1: give a prefix that the user may read";
    cluster.says(&app("scan --from-key ë"), 1, denied);
}
