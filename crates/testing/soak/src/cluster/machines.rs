//! The surroundings of the nodes: ports, certificates, and the program with its flags.

use std::fs::{self, File};
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use net::authority::{self, Authority, Holder};
use net::{Certificates, Dialer, Use};

use super::disk::{Disk, FileSystem};
use crate::journal::{Journal, Stuck};

/// Small regions and short times, so that splits, merges, snapshots and garbage collection happen
/// within minutes.
const CONFIG: &str = r#"
[storage]
api-version = "2"
[raft]
log-mib-max = 4
log-store-mib-max = 32
[coprocessor]
region-max-size = "6MiB"
region-split-size = "4MiB"
[raftstore]
split-region-check-tick-interval = "2s"
[gc]
poll-interval = "5s"
life-time = "1m"
"#;

/// The ports of a run. The first only marks the block as taken.
const PORTS: u16 = 10;

/// All nodes and clients show this certificate.
const HOLDER: &str = "soak";

/// The folder into which the authority writes.
const OFFICE: &str = "authority";

const CA: &str = "ca.pem";

/// The surroundings that all nodes of a run share.
pub struct Machines {
    program: PathBuf,
    pub folder: PathBuf,
    pub memory_mib: u64,
    pub disk_mib: u64,
    pub file_system: FileSystem,
    pub dialer: Dialer,
    pub journal: Journal,
    pub is_encrypted: bool,
    authority: Authority,
    block: (u16, TcpListener),
}

impl Machines {
    pub fn prepare(
        program: PathBuf,
        folder: &Path,
        memory_mib: u64,
        disk_mib: u64,
        journal: Journal,
    ) -> Result<Self, Stuck> {
        fs::write(folder.join("config.toml"), CONFIG)?;
        fs::create_dir(folder.join(OFFICE))?;
        let authority = Authority::create(&folder.join(OFFICE))?;
        install(folder, CA, "")?;
        install_certificate(&authority, folder)?;
        let certificates = Certificates::open(authority::files(folder, HOLDER), Use::Client)?;
        let dialer = Dialer::new(Some(certificates));
        let block = free_block().ok_or(Stuck("no block of ports is free".to_owned()))?;
        let file_system = match Disk::try_power_cut(folder) {
            Ok(()) => FileSystem::Ext4,
            Err(Stuck(why)) => {
                journal.note("power cuts are left out: they need root, loop devices and python3");
                journal.detail(why);
                FileSystem::Tmpfs
            }
        };
        let folder = folder.to_owned();
        Ok(Self {
            program,
            folder,
            memory_mib,
            disk_mib,
            file_system,
            dialer,
            journal,
            is_encrypted: false,
            authority,
            block,
        })
    }

    /// Nodes that start from now on encrypt their files.
    pub fn encrypt(&mut self) -> Result<(), Stuck> {
        self.is_encrypted = true;
        let config = CONFIG.to_owned() + &super::encryption::settings(&self.folder)?;
        Ok(fs::write(self.folder.join("config.toml"), config)?)
    }

    pub fn address(&self, machine: usize) -> String {
        assert!(machine + 1 < usize::from(PORTS), "machine {machine} has no port");
        format!("127.0.0.1:{}", usize::from(self.block.0) + 1 + machine)
    }

    /// A subcommand of the program with the flags of TLS. Its output is added to the file `log`.
    pub fn command(&self, subcommand: &str, log: &Path) -> Result<Command, Stuck> {
        let log = File::options().create(true).append(true).open(log)?;
        let files = authority::files(&self.folder, HOLDER);
        let (certificate, key) = files.own.expect("a holder has a certificate");
        let mut command = Command::new("setpriv");
        command.args(["--pdeathsig", "KILL"]).arg(&self.program).arg(subcommand);
        command.arg("--ca").arg(files.ca).arg("--cert").arg(certificate).arg("--key").arg(key);
        command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
        Ok(command)
    }

    /// Replaces the certificate and its key.
    pub fn renew_certificate(&self) -> Result<(), Stuck> {
        install_certificate(&self.authority, &self.folder)
    }

    /// The first step of a change of the authority: both authorities are trusted, and the new
    /// authority signs from now on.
    pub fn add_authority(&mut self) -> Result<(), Stuck> {
        let old = fs::read_to_string(self.folder.join(CA))?;
        self.authority = Authority::create(&self.folder.join(OFFICE))?;
        install(&self.folder, CA, &old)
    }

    /// The last step: only the new authority is trusted.
    pub fn drop_old_authority(&self) -> Result<(), Stuck> {
        install(&self.folder, CA, "")
    }
}

fn install_certificate(authority: &Authority, folder: &Path) -> Result<(), Stuck> {
    authority.sign(&Holder { name: HOLDER, hosts: &["127.0.0.1".to_owned()], expires: None })?;
    install(folder, &format!("{HOLDER}.key"), "")?;
    install(folder, &format!("{HOLDER}.pem"), "")
}

/// Replaces a file that is in use with `before` and the authority's file of that name.
fn install(folder: &Path, name: &str, before: &str) -> Result<(), Stuck> {
    let new = folder.join("new");
    fs::write(&new, before.to_owned() + &fs::read_to_string(folder.join(OFFICE).join(name))?)?;
    Ok(fs::rename(new, folder.join(name))?)
}

/// A node that is down must find its port free again. So the ports lie below those that the system
/// gives out by itself, and other runs keep off the block.
fn free_block() -> Option<(u16, TcpListener)> {
    let bind = |port| TcpListener::bind(("127.0.0.1", port)).ok();
    (14_000..15_000).step_by(PORTS.into()).find_map(|first| {
        let mark = bind(first)?;
        (first + 1..first + PORTS).all(|port| bind(port).is_some()).then_some((first, mark))
    })
}

/// Runs a command of the system.
pub fn succeed(command: &mut Command) -> Result<(), Stuck> {
    output_of(command).map(drop)
}

/// Runs the command, and returns the output.
pub(super) fn output_of(command: &mut Command) -> Result<String, Stuck> {
    let output = command.output().map_err(|error| Stuck(format!("{command:?}: {error}")))?;
    match output.status.success() {
        true => Ok(String::from_utf8_lossy(&output.stdout).into_owned()),
        false => Err(Stuck(format!("{command:?}: {}", String::from_utf8_lossy(&output.stderr)))),
    }
}
