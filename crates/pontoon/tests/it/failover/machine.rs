//! Nodes whose files a test damages.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::Write;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;

use crate::failover::PATIENCE;
use crate::failover::cluster::PONTOON;

const MASTER_KEY: &str = "0123456789abcdef";

pub(super) async fn until(what: &str, mut is_so: impl FnMut() -> bool) {
    let (began, mut looks) = (Instant::now(), tokio::time::interval(Duration::from_millis(20)));
    while !is_so() {
        assert!(began.elapsed() < PATIENCE, "{what}");
        looks.tick().await;
    }
}

/// A node with its configuration, its data and the output of its last start.
pub(super) struct Machine {
    root: TempDir,
    pub(super) address: String,
    join: Option<String>,
    child: Option<Child>,
}

impl Machine {
    pub(super) fn new(is_encrypted: bool, settings: &str, join: Option<&Machine>) -> Self {
        let root = tempfile::tempdir().expect("a directory can be made");
        let key = root.path().join("key");
        fs::write(&key, MASTER_KEY.repeat(4) + "\n").expect("it can be written");
        let encryption = format!(
            "[security.encryption]\ndata-encryption-method = 'aes256-ctr'\n\
             master-key = {{ type = 'file', path = '{}' }}\n",
            key.display()
        );
        let config = [settings, if is_encrypted { &encryption } else { "" }].concat();
        fs::write(root.path().join("config"), config).expect("it can be written");
        let (address, join) = ("127.0.0.1:0".to_owned(), join.map(|it| it.address.clone()));
        Self { root, address, join, child: None }
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.root.path().join(name)
    }

    pub(super) fn text(&self, name: &str) -> String {
        String::from_utf8_lossy(&fs::read(self.path(name)).unwrap_or_default()).into_owned()
    }

    pub(super) fn spawn(&mut self, variables: &[(&str, &str)]) {
        let output = |name| File::create(self.path(name)).expect("it can be written");
        let mut command = Command::new(PONTOON);
        command.args(["start", "--cores", "2", "--listen", &self.address]);
        command.arg("--data-dir").arg(self.path("data")).arg("--config").arg(self.path("config"));
        command.args(self.join.iter().flat_map(|join| ["--join", join]));
        command.envs(variables.iter().copied()).stdin(Stdio::null());
        command.stdout(output("out")).stderr(output("log"));
        self.child = Some(command.spawn().expect("it was built for this test"));
    }

    pub(super) fn has_ended(&mut self) -> bool {
        self.child.as_mut().is_none_or(|it| it.try_wait().expect("it is our child").is_some())
    }

    /// Returns the id of the store.
    pub(super) async fn start(&mut self) -> String {
        self.spawn(&[]);
        until("the start ends", || self.text("out").ends_with('\n') || self.has_ended()).await;
        let line = self.text("out");
        let field = |name| line.split(' ').find_map(|word| word.strip_prefix(name));
        let fields = field("listen=").zip(field("store="));
        let (address, store) = fields.unwrap_or_else(|| panic!("{}", self.text("log")));
        self.address = address.to_owned();
        store.to_owned()
    }

    pub(super) async fn exit_code(&mut self) -> Option<i32> {
        until("the node ends", || self.has_ended()).await;
        self.child.take().expect("it was started").wait().expect("it is our child").code()
    }

    pub(super) async fn end_by(&mut self, signal: Signal) -> Option<i32> {
        let child = self.child.as_ref().expect("it was started");
        kill_process(Pid::from_child(child), signal).expect("it runs");
        self.exit_code().await
    }

    pub(super) async fn stop(&mut self) {
        assert_eq!(self.end_by(Signal::TERM).await, Some(0), "{}", self.text("log"));
    }

    /// The one line of a start that changes no file.
    pub(super) async fn refusal(&mut self, join_timeout: &str) -> String {
        let before = self.files();
        self.spawn(&[("PONTOON_JOIN_TIMEOUT_S", join_timeout)]);
        let (code, line) = (self.exit_code().await, self.text("log"));
        assert_eq!((code, line.lines().count()), (Some(1), 1), "{line}");
        assert!(self.files() == before && self.text("out").is_empty(), "{line}");
        line
    }

    /// All data but RocksDB's own log of messages.
    pub(super) fn files(&self) -> BTreeMap<PathBuf, Option<Vec<u8>>> {
        let (mut files, mut paths) = (BTreeMap::new(), vec![self.path("data")]);
        while let Some(path) = paths.pop() {
            paths.extend(fs::read_dir(&path).into_iter().flatten().flatten().map(|it| it.path()));
            if !path.to_string_lossy().contains("engine/LOG") {
                files.insert(path.clone(), fs::read(&path).ok());
            }
        }
        files
    }

    pub(super) fn engine_files(&self, part: &str) -> Vec<PathBuf> {
        let entries = fs::read_dir(self.path("data/engine")).expect("the node has run").flatten();
        let named = entries.filter(|it| it.file_name().to_string_lossy().contains(part));
        named.map(|entry| entry.path()).collect()
    }

    pub(super) fn damage_manifest(&self, offset: u64) {
        self.engine_files("MANIFEST-").iter().for_each(|path| flip(path, offset));
    }

    /// Runs a tool against the node; root's password is `root`. Returns all output after a success.
    pub(super) fn run(&self, user: &str, line: &[&str]) -> Option<String> {
        let mut command = Command::new(PONTOON);
        command.args(line).env("PONTOON_ADDR", &self.address);
        command.envs([("PONTOON_USER", user), ("PONTOON_PASSWORD", user)]);
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null());
        let mut child = command.spawn().expect("it was built for this test");
        // A command that needs no password may have ended already.
        let _ = writeln!(child.stdin.take().expect("a pipe"), "root");
        let output = child.wait_with_output().expect("it is our child");
        output.status.success().then(|| String::from_utf8_lossy(&output.stdout).into_owned())
    }

    /// A store that is being removed would count as a fourth store.
    pub(super) fn is_whole(&self, user: &str) -> bool {
        self.run(user, &["ctl", "health"]).is_some_and(|out| out.contains("3 of 3 stores"))
    }
}

impl Drop for Machine {
    fn drop(&mut self) {
        if let Some(child) = &mut self.child {
            // It may have ended by itself.
            let _ = child.kill();
            let _ = child.wait();
        }
        if std::thread::panicking() {
            eprintln!("the log of {}:\n{}", self.address, self.text("log"));
        }
    }
}

pub(super) fn flip(path: &Path, offset: u64) {
    let file = File::options().read(true).write(true).open(path).expect("the file is there");
    let mut byte = [0];
    file.read_exact_at(&mut byte, offset).expect("the file is long enough");
    file.write_all_at(&[byte[0] ^ 1], offset).expect("it can be written");
}

/// The nodes of a healthy cluster, and the ids of their stores. The first node has no `--join`.
pub(super) async fn three_nodes(is_encrypted: bool, settings: &str) -> ([Machine; 3], [String; 3]) {
    let mut first = Machine::new(is_encrypted, settings, None);
    let first_id = first.start().await;
    let [mut second, mut third] =
        [(); 2].map(|()| Machine::new(is_encrypted, settings, Some(&first)));
    let ids = [first_id, second.start().await, third.start().await];
    until("the cluster is whole", || first.is_whole("")).await;
    ([first, second, third], ids)
}
