//! Flags and settings from variables, and what a node tells its service manager.

use std::io::{BufRead, BufReader};
use std::os::unix::net::UnixDatagram;
use std::process::{Command, Output, Stdio};
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};

use crate::commands::node::{Node, PONTOON};
use crate::refusal::refusal;

fn run(variables: &[(&str, &str)], words: &[&str]) -> Output {
    let output = Command::new(PONTOON).envs(variables.iter().copied()).args(words).output();
    output.expect("it was built for this test")
}

fn printed(output: &Output) -> String {
    assert!(output.status.success(), "{output:?}");
    String::from_utf8_lossy(&output.stdout).into_owned()
}

#[test]
fn a_flag_overrides_a_variable_and_a_variable_the_file() {
    let file = tempfile::NamedTempFile::new().expect("a file can be made");
    std::fs::write(&file, "data-dir = 'file'\nadvertise = 'file:1'\njoin = 'file:2'")
        .expect("room");
    let variables = [
        ("PONTOON_DATA_DIR", "variable"),
        ("PONTOON_JOIN", "a:1, b:1"),
        ("PONTOON_BOOTSTRAP_EXPECT", "2"),
        ("PONTOON_PORT", "tcp://10.0.0.1:2379"),
    ];
    let path = file.path().to_str().expect("text");
    let shown =
        printed(&run(&variables, &["config", "check", "--strict", path, "--data-dir=flag"]));
    for line in ["data-dir   flag", "advertise  file:1", "join       a:1, b:1: these nodes found"] {
        assert!(shown.contains(line), "{shown}");
    }
}

#[test]
fn a_wrong_variable_is_named() {
    let file = tempfile::NamedTempFile::new().expect("a file can be made");
    let words = ["config", "check", file.path().to_str().expect("text")];
    for (variable, said) in [
        (("PONTOON_CORES", "0"), "PONTOON_CORES: invalid value"),
        (("PONTOON_ADVERTIZE", "a:1"), "did you mean PONTOON_ADVERTISE?"),
        (("PONTOON_GC_LIFE_TIME", "long"), "PONTOON_GC_LIFE_TIME: "),
        (("PONTOON_BOOTSTRAP_EXPECT", "3"), "3, but join names 0"),
        (("PONTOON_STATUS_LISTEN", "127.0.0.1:0"), "a fixed port"),
    ] {
        let error = refusal(&words, run(&[variable], &words));
        assert!(error.contains(said), "{error}");
    }
}

#[test]
fn tools_take_the_address_and_certificates_and_no_flag_of_a_node() {
    let folder = tempfile::tempdir().expect("a folder can be made");
    let node = Node::start(folder.path(), &[]);
    let at = ("PONTOON_ADDR", node.address());
    let put = ["shell", "-e", "put a 1"];
    assert_eq!(printed(&run(&[at, ("PONTOON_API_VERSION", "2")], &put)), "ok\n");
    assert!(printed(&run(&[at], &["ctl", "stores"])).contains(node.address()));
    printed(&run(&[("PONTOON_ADDR", "nonsense")], &["ctl", "stores", "--addr", node.address()]));
    for (name, warning) in [
        ("PONTOON_CACERT", "did you mean PONTOON_CA?"),
        ("PONTOON_TLS_CA", "TLS is set by PONTOON_CA"),
        ("PONTOON_KEYSPACE", "is not read: give --keyspace"),
        ("PONTOON_API_VERSION", ""),
    ] {
        let warned = String::from_utf8(run(&[at, (name, "2")], &put).stderr).expect("text");
        assert!(warned.contains(warning) && warned.is_empty() == warning.is_empty(), "{warned}");
    }
    for words in [&put[..], &["ctl", "health"], &["bench", "raw", "put", "--ops", "1"]] {
        let error = refusal(words, run(&[at, ("PONTOON_CA", "/none/ca.pem")], words));
        assert!(error.contains("/none/ca.pem"), "{error}");
    }
}

#[test]
fn a_service_manager_hears_that_the_node_is_ready_and_that_it_stops() {
    let folder = tempfile::tempdir().expect("a folder can be made");
    let path = folder.path().join("notify");
    let manager = UnixDatagram::bind(&path).expect("a socket can be made");
    manager.set_read_timeout(Some(Duration::from_secs(60))).expect("it is a time");
    let mut node = Command::new(PONTOON)
        .args(["start", "--until-stdin-closes", "--listen", "127.0.0.1:0", "--log-level", "warn"])
        .env("PONTOON_DATA_DIR", folder.path().join("data"))
        .env("NOTIFY_SOCKET", path)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .expect("it was built for this test");
    let hear = || {
        let mut state = [0; 64];
        let length = manager.recv(&mut state).expect("the node tells its state");
        String::from_utf8_lossy(&state[..length]).into_owned()
    };
    assert_eq!(hear(), "READY=1");
    let mut line = String::new();
    BufReader::new(node.stdout.take().expect("a pipe")).read_line(&mut line).expect("it is text");
    assert!(line.starts_with("ready "), "{line}");
    kill_process(Pid::from_child(&node), Signal::TERM).expect("it runs");
    assert_eq!(hear(), "STOPPING=1");
    assert!(node.wait().expect("it is our child").success());
}
