//! A node in a process of its own, in a folder that goes away with it.

use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use rustix::process::{Pid, Signal, kill_process};

/// The binary under test.
pub(crate) const PONTOON: &str = env!("CARGO_BIN_EXE_pontoon");

/// A running node. Dropping it kills it.
pub(crate) struct Node {
    child: Child,
    address: String,
}

impl Node {
    /// Starts a node on the data in `folder`, at a free port, and waits until it says that it
    /// serves.
    pub(crate) fn start(folder: &Path, flags: &[&str]) -> Node {
        Self::start_with_log(folder, flags, Stdio::inherit())
    }

    /// Starts a node that writes its log to `log`.
    pub(crate) fn start_with_log(folder: &Path, flags: &[&str], log: Stdio) -> Node {
        Self::start_program(Path::new(PONTOON), folder, flags, log)
    }

    /// Starts a node of any version.
    pub(crate) fn start_program(program: &Path, folder: &Path, flags: &[&str], log: Stdio) -> Node {
        Self::start_by(Command::new(program), folder, flags, log)
    }

    /// Starts a node by a command that ends in the program.
    pub(crate) fn start_by(
        mut command: Command,
        folder: &Path,
        flags: &[&str],
        log: Stdio,
    ) -> Node {
        let mut child = command
            .args(["start", "--listen", "127.0.0.1:0", "--data-dir"])
            .arg(folder)
            .args(flags)
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(log)
            .spawn()
            .expect("the binary was built for this test");
        let stdout = child.stdout.take().expect("it is a pipe");
        let mut line = String::new();
        BufReader::new(stdout).read_line(&mut line).expect("the pipe can be read");
        let address = line.strip_prefix("ready listen=").and_then(|rest| rest.split(' ').next());
        let address = address.unwrap_or_else(|| panic!("the node did not start: {line:?}"));
        Node { child, address: address.to_owned() }
    }

    /// Where it listens.
    pub(crate) fn address(&self) -> &str {
        &self.address
    }

    /// Sends SIGTERM, and returns whether the node has ended well.
    pub(crate) fn stop(&mut self) -> bool {
        kill_process(Pid::from_child(&self.child), Signal::TERM).expect("it runs");
        self.child.wait().expect("it is our child").success()
    }

    /// The node's folder in `/proc`.
    pub(crate) fn process(&self) -> PathBuf {
        format!("/proc/{}", self.child.id()).into()
    }

    /// The processor time that the node has used, in steps of 10 ms.
    pub(crate) fn processor_ms(&self) -> u32 {
        let stat = std::fs::read_to_string(self.process().join("stat"));
        let stat = stat.expect("the node runs");
        // The 14th and 15th field, user and system. The second is a name, which may have spaces.
        let (_, fields) = stat.rsplit_once(") ").expect("the name is in brackets");
        let ticks = fields.split(' ').skip(11).take(2).map(str::parse::<u32>);
        10 * ticks.sum::<Result<u32, _>>().expect("numbers")
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        // It may have ended by itself.
        let _ = self.child.kill();
        self.child.wait().expect("it is our child");
    }
}
