//! A cluster that speaks TLS, from one command, and the tools with and without its certificates.

use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};

use net::CertificateFiles;
use net::authority::{Authority, Holder};
use rustix::process::{Pid, Signal, kill_process};

use crate::commands::node::{Node, PONTOON};
use crate::commands::pontoon;
use crate::refusal::refusal;

#[test]
fn one_command_runs_a_cluster_with_tls_and_says_how_to_connect() {
    let folder = tempfile::tempdir().expect("a folder can be made");
    let mut cluster = Command::new(PONTOON)
        .args(["dev", "--tls", "--nodes", "1", "--listen", "127.0.0.1:0", "--data-dir"])
        .arg(folder.path())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("the binary was built for this test");
    let stdout = cluster.stdout.take().expect("it is a pipe");
    let mut line = String::new();
    BufReader::new(stdout).read_line(&mut line).expect("the pipe can be read");
    assert!(line.starts_with("ready nodes=1 listen=127.0.0.1:"), "{line:?}");
    let stderr = cluster.stderr.take().expect("it is a pipe");
    let mut hint = String::new();
    BufReader::new(stderr).read_line(&mut hint).expect("the pipe can be read");
    let (_, command) = hint.trim().split_once("pontoon shell ").expect("it says how to connect");
    let flags: Vec<_> = command.split(' ').collect();

    let run = |words: &[&str], flags: &[&str]| {
        let output = pontoon(&[words, flags].concat());
        let text = |bytes| String::from_utf8(bytes).expect("it prints text");
        (output.status.success(), text(output.stdout), text(output.stderr))
    };
    let (_, printed, error) = run(&["shell", "-e", "put a 1", "-e", "get a"], &flags);
    assert_eq!(printed, "ok\n\"1\"\n", "{error}");
    let (done, printed, error) = run(&["ctl", "stores"], &flags);
    assert!(done && printed.contains(flags[1]), "{printed}{error}");
    let bench = ["bench", "raw", "put", "--ops", "100", "--clients", "4"];
    let (done, _, error) = run(&bench, &flags);
    assert!(done, "{error}");

    // The first two flags are the address.
    let plain = &flags[..2];
    let without = &flags[..4];
    for command in [&["shell", "-e", "get a"][..], &["ctl", "stores"], &["ctl", "health"]] {
        let (done, _, error) = run(command, plain);
        assert!(!done && error.contains("this port speaks TLS"), "{error}");
        assert_eq!(error.lines().count(), 1, "{error}");
        let (done, _, error) = run(command, without);
        assert!(!done && error.contains("CertificateRequired"), "{error}");
    }
    kill_process(Pid::from_child(&cluster), Signal::TERM).expect("it runs");
    assert!(cluster.wait().expect("it is our child").success());
}

/// `--ca`, `--cert` and `--key`.
fn flags(files: &CertificateFiles) -> Vec<&str> {
    let own = files.own.iter().flat_map(|(cert, key)| [("--cert", cert), ("--key", key)]);
    let all = own.chain([("--ca", &files.ca)]);
    all.flat_map(|(flag, path)| [flag, path.to_str().expect("text")]).collect()
}

#[test]
fn a_refused_client_certificate_is_one_line_with_the_reason() {
    let folder = tempfile::tempdir().expect("a folder can be made");
    let hosts = ["127.0.0.1".to_owned()];
    let sign = |authority: &Authority, name, expires| {
        authority.sign(&Holder { name, hosts: &hosts, expires }).expect("the files are written")
    };
    let authority = Authority::create(folder.path()).expect("the file is written");
    let own = sign(&authority, "node", None);
    let config = folder.path().join("config.toml");
    std::fs::write(&config, "[security]\ncert-allowed-cn = [\"node\"]\n").expect("written");
    let start = [&flags(&own)[..], &["--config", config.to_str().expect("text")]].concat();
    let node = Node::start(&folder.path().join("data"), &start);

    let elsewhere = tempfile::tempdir().expect("a folder can be made");
    let stranger = Authority::create(elsewhere.path()).expect("the file is written");
    let foreign = sign(&stranger, "node", None).own;
    for (files, why) in [
        (CertificateFiles { own: None, ..own.clone() }, "requires a client certificate"),
        (CertificateFiles { own: foreign, ..own.clone() }, "signed by another authority"),
        (sign(&authority, "guest", None), "refuses the name in the client certificate"),
        (sign(&authority, "old", Some((2020, 1, 1))), "old.pem: the certificate has expired"),
        // This certificate ends before it begins.
        (sign(&authority, "never", Some((1971, 1, 1))), "never.pem: the certificate has expired"),
    ] {
        for command in [&["shell", "-e", "get a"][..], &["ctl", "stores"], &["ctl", "health"]] {
            let args = [command, &["--addr", node.address()], &flags(&files)].concat();
            let error = refusal(&args, pontoon(&args));
            assert!(error.contains(why) && !error.contains("not done within"), "{args:?}: {error}");
        }
    }
}

#[test]
fn a_running_dev_cluster_accepts_a_new_certificate_of_any_user() {
    let folder = tempfile::tempdir().expect("a folder can be made");
    let (tls, table) = (folder.path().join("tls"), folder.path().join("users.csv"));
    std::fs::create_dir(&tls).expect("the folder is there");
    std::fs::write(&table, "id\n1\n").expect("the folder is there");
    // As an earlier release left the directory: without the key of its CA.
    let holder = Holder { name: "node", hosts: &["127.0.0.1".to_owned()], expires: None };
    let own = Authority::create(&tls).and_then(|it| it.sign(&holder)).expect("written");
    let node = Node::start(&folder.path().join("node-1"), &flags(&own));
    let must = |line: String, key: Option<&str>| {
        let mut command = Command::new(PONTOON);
        command.args(line.split_whitespace()).env("PONTOON_ADDR", node.address());
        let output = command.envs(key.map(|key| ("PONTOON_KEY", key))).output().expect("it runs");
        assert!(output.status.success(), "{line}: {}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8(output.stdout).expect("it prints text")
    };
    let issue = format!("dev --tls --no-start --data-dir {} --user", folder.path().display());
    let [root, team] = ["root", "../ca"].map(|user| must(format!("{issue} {user}"), None));
    must(format!("ctl users add root --role root --no-password {}", flags(&own).join(" ")), None);
    for line in ["auth enable", "users add ../ca --no-password --role pontoon:restore"] {
        must(format!("ctl {line} {root}"), None);
    }

    // `--key` has both of its meanings, with the file in a flag and then in the environment.
    let import = format!("import {} --key user:{{id}}", table.display());
    let (certificates, key) = team.trim().split_once(" --key ").expect("the last flag");
    assert!(must(format!("{import} {team}"), None).starts_with("1 row imported"));
    assert!(must(format!("{import} {certificates}"), Some(key)).starts_with("1 row imported"));
}
