//! A node with a disk and a process, and the watch over memory and exits.

use std::path::PathBuf;
use std::process::Child;

use rustix::process::{Pid, Signal, kill_process};

use super::disk::Disk;
use super::machines::Machines;
use crate::journal::Stuck;

/// Resident memory may reach so many percent of `memory-limit`.
const MEMORY_PERCENT_MAX: u64 = 115;

/// A node, running or not. Dropping it kills the process and discards the disk.
pub struct Node {
    pub machine: usize,
    pub address: String,
    pub disk: Disk,
    /// The operator has given the process a reason to end.
    pub may_end: bool,
    /// Files that the operator has damaged on this disk.
    pub damages: u32,
    process: Option<Child>,
    /// A process is reported for its memory once.
    is_over_limit: bool,
    log: PathBuf,
    starts: usize,
}

impl Node {
    /// A node with an empty disk, not started yet.
    pub fn new(machines: &Machines, machine: usize) -> Result<Self, Stuck> {
        let path = machines.folder.join(format!("disk-{machine}"));
        Ok(Self {
            machine,
            address: machines.address(machine),
            disk: Disk::mount(path, machines.disk_mib, machines.file_system)?,
            may_end: false,
            damages: 0,
            process: None,
            is_over_limit: false,
            starts: 0,
            log: machines.folder.join(format!("node-{machine}.log")),
        })
    }

    pub fn data(&self) -> PathBuf {
        self.disk.path().join("data")
    }

    pub fn runs(&self) -> bool {
        self.process.is_some()
    }

    /// Starts the process. With an empty disk and no address in `join` the node founds a cluster.
    pub fn start(&mut self, machines: &Machines, join: &[String]) -> Result<(), Stuck> {
        assert!(!self.runs(), "node {} is started twice", self.machine);
        let mut command = machines.command("start", &self.log)?;
        command.args(["--listen", &self.address, "--data-dir"]).arg(self.data());
        command.arg("--config").arg(machines.folder.join("config.toml"));
        command.args(["--memory-limit", &format!("{}MiB", machines.memory_mib)]);
        // One, two and four shards in turn, on the same folder.
        self.starts += 1;
        command.args(["--cores", ["2", "4", "8"][(self.machine + self.starts) % 3]]);
        if !join.is_empty() {
            command.args(["--join", &join.join(",")]);
        }
        self.process = Some(command.spawn()?);
        (self.may_end, self.is_over_limit) = (false, false);
        Ok(())
    }

    pub fn signal(&self, signal: Signal) {
        if let Some(process) = &self.process {
            kill_process(Pid::from_child(process), signal).expect("a child stays until its wait");
        }
    }

    pub fn kill(&mut self) {
        self.signal(Signal::KILL);
        if let Some(mut process) = self.process.take() {
            process.wait().expect("the process is a child");
        }
    }

    /// Reports a process that has passed its memory limit, or has ended without a reason. A reason
    /// never excuses a panic or a signal.
    pub fn watch(&mut self, machines: &Machines) {
        let Some(process) = &mut self.process else { return };
        let Machines { journal, memory_mib, .. } = machines;
        let machine = self.machine;
        if let Some(peak_kib) = peak_kib(process.id()) {
            let mib = peak_kib / 1024;
            journal.saw_memory(mib);
            if peak_kib * 100 > memory_mib * 1024 * MEMORY_PERCENT_MAX && !self.is_over_limit {
                self.is_over_limit = true;
                journal.find("memory", format!("node {machine} took {mib} of {memory_mib} MiB"));
            }
        }
        let Some(status) = process.try_wait().expect("the process is a child") else { return };
        self.process = None;
        let log = std::fs::read(&self.log).unwrap_or_default();
        let log = String::from_utf8_lossy(&log);
        let last = log.lines().last().unwrap_or_default();
        let text = format!("node {machine} ended with {status}: {last}");
        if self.may_end && matches!(status.code(), Some(0 | 1)) {
            journal.detail(text);
        } else {
            journal.find("exit", text);
        }
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        self.kill();
    }
}

/// The most resident memory that the process ever had. The system keeps this figure, so no peak
/// slips between two looks.
fn peak_kib(pid: u32) -> Option<u64> {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:"))?;
    line.trim().strip_suffix(" kB")?.parse().ok()
}
