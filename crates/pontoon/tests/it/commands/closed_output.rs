//! A node whose output nobody reads: the terminal was closed, or `head` has seen enough.

use std::io::pipe;
use std::net::TcpListener;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process};

use crate::commands::node::PONTOON;
use crate::commands::pontoon;

/// A node is ready within this time, on a busy machine too.
const PATIENCE: Duration = Duration::from_secs(60);

/// The end of a pipe whose other end is closed.
fn unread() -> Stdio {
    let (reader, writer) = pipe().expect("a pipe can be made");
    drop(reader);
    writer.into()
}

#[test]
fn a_node_goes_on_when_its_output_is_closed() {
    for (stdout, stderr) in [(Stdio::null(), unread()), (unread(), Stdio::null())] {
        let folder = tempfile::tempdir().expect("a folder can be made");
        let port = TcpListener::bind("127.0.0.1:0").expect("a port is free");
        let address = port.local_addr().expect("it is bound").to_string();
        drop(port);
        let mut node = Command::new(PONTOON)
            .args(["start", "--listen", &address, "--data-dir"])
            .arg(folder.path())
            .stdout(stdout)
            .stderr(stderr)
            .spawn()
            .expect("the binary was built for this test");
        let began = Instant::now();
        while !pontoon(&["shell", "--addr", &address, "-e", "put a 1"]).status.success() {
            let ended = node.try_wait().expect("it is our child");
            assert_eq!(ended, None, "the node ended");
            assert!(began.elapsed() < PATIENCE, "nobody answers");
        }
        // It says that it stops, too.
        kill_process(Pid::from_child(&node), Signal::TERM).expect("it runs");
        let status = node.wait().expect("it is our child");
        assert!(status.success(), "{status}");
    }
}
