//! The node under test: a process with a memory limit and an empty environment.

use std::fs::File;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use tonic::transport::{Channel, Endpoint};

const MEMORY_LIMIT_MIB: u64 = 256;

/// Resident memory may reach so many percent of the limit.
const MEMORY_PERCENT_MAX: u64 = 115;

/// The time for a start or an answer, long enough for a busy machine.
pub const PATIENCE: Duration = Duration::from_secs(60);

/// A running node. It is killed when this is dropped.
pub struct Node {
    child: Child,
    folder: tempfile::TempDir,
    api_version: &'static str,
    pub address: String,
}

impl Node {
    pub async fn start(api_version: &'static str) -> Self {
        let folder = tempfile::tempdir().expect("a folder can be made");
        let child = spawn(&folder, api_version);
        let mut node = Self { child, folder, api_version, address: String::new() };
        node.ready().await.expect("a new node starts");
        node
    }

    pub async fn connect(&self) -> Channel {
        let endpoint = Endpoint::from_shared(format!("http://{}", self.address)).expect("a URL");
        endpoint.connect().await.expect("the node serves")
    }

    /// Kills the node, and starts it on the data that the requests have left.
    pub async fn restart(&mut self) -> Result<(), String> {
        self.kill();
        self.child = spawn(&self.folder, self.api_version);
        self.ready().await
    }

    async fn ready(&mut self) -> Result<(), String> {
        let began = Instant::now();
        let mut looks = tokio::time::interval(Duration::from_millis(10));
        while began.elapsed() < PATIENCE {
            looks.tick().await;
            self.check()?;
            let said = self.read("out");
            let port =
                said.strip_prefix("ready listen=127.0.0.1:").and_then(|it| it.split_once(' '));
            if let Some((port, _)) = port {
                self.address = format!("127.0.0.1:{}", port.parse::<u16>().expect("a port"));
                return Ok(());
            }
        }
        Err("the node does not get ready".to_owned())
    }

    /// Whether the process runs, and has always been within its memory.
    pub fn check(&mut self) -> Result<(), String> {
        if let Some(status) = self.child.try_wait().expect("it is our child") {
            let log = self.read("log");
            let cause =
                log.find("panicked at").map_or(log.lines().last().unwrap_or(""), |at| &log[at..]);
            let cause: Vec<&str> = cause.lines().take(2).collect();
            return Err(format!("the node ended with {status}: {:.400}", cause.join(" ")));
        }
        let status = std::fs::read_to_string(format!("/proc/{}/status", self.child.id()));
        let status = status.unwrap_or_default();
        let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:")?.strip_suffix(" kB"));
        let peak_mib = peak.map_or(0, |kib| kib.trim().parse::<u64>().expect("a number") / 1024);
        if peak_mib * 100 > MEMORY_LIMIT_MIB * MEMORY_PERCENT_MAX {
            return Err(format!("the node took {peak_mib} of {MEMORY_LIMIT_MIB} MiB"));
        }
        Ok(())
    }

    /// The last lines of the log.
    pub fn last_words(&self) -> String {
        let log = self.read("log");
        let lines: Vec<String> = log.lines().map(|line| format!("{line:.300}")).collect();
        lines[lines.len().saturating_sub(40)..].join("\n")
    }

    /// Waits until so many files of imports are begun and not finished.
    pub async fn until_unfinished_imports(&mut self, wanted: usize) {
        let began = Instant::now();
        let mut looks = tokio::time::interval(Duration::from_millis(10));
        loop {
            self.check().expect("the node lives");
            let files = std::fs::read_dir(self.folder.path().join("data/snap")).expect("a folder");
            let names = files.map(|file| file.expect("a file").file_name());
            let count = names.filter(|name| name.to_string_lossy().ends_with(".sst.part")).count();
            if count == wanted {
                return;
            }
            assert!(began.elapsed() < PATIENCE, "{count} unfinished files, not {wanted}");
            looks.tick().await;
        }
    }

    fn read(&self, name: &str) -> String {
        let bytes = std::fs::read(self.folder.path().join(name)).expect("the file was made");
        String::from_utf8_lossy(&bytes).into_owned()
    }

    fn kill(&mut self) {
        // The process may have ended by itself.
        let _ = self.child.kill();
        self.child.wait().expect("it is our child");
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        self.kill();
    }
}

fn spawn(folder: &tempfile::TempDir, api_version: &str) -> Child {
    // Cargo puts the programs of a workspace side by side, and builds them before any test runs.
    let built = Path::new(env!("CARGO_BIN_EXE_pontoon-soak")).with_file_name("pontoon");
    let program = std::env::var_os("PONTOON").unwrap_or(built.into());
    let file = |name| File::create(folder.path().join(name)).expect("a file can be made");
    Command::new(program)
        .args(["start", "--listen", "127.0.0.1:0", "--log-level", "warn", "--data-dir", "data"])
        .args(["--api-version", api_version, "--memory-limit", &format!("{MEMORY_LIMIT_MIB}MiB")])
        .current_dir(folder.path())
        // No credentials and no proxy of the machine reach the node.
        .env_clear()
        .env("RUST_BACKTRACE", "1")
        .stdin(Stdio::null())
        .stdout(file("out"))
        .stderr(file("log"))
        .spawn()
        .expect("the program can be run")
}
