//! The surroundings of the nodes: ports, disks, certificates, and the program with its flags.

use std::fs::{self, File};
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use net::authority::{self, Authority, Holder};
use net::{Certificates, Dialer, Use};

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
        let folder = folder.to_owned();
        Ok(Self {
            program,
            folder,
            memory_mib,
            disk_mib,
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

/// A file system in memory, until it is dropped.
pub struct Disk(PathBuf);

impl Disk {
    pub fn mount(path: PathBuf, mib: u64) -> Result<Self, Stuck> {
        fs::create_dir_all(&path)?;
        let size = format!("size={mib}m");
        succeed(Command::new("mount").args(["-t", "tmpfs", "-o", &size, "soak"]).arg(&path))?;
        Ok(Self(path))
    }

    pub fn path(&self) -> &Path {
        &self.0
    }

    /// Takes all room but `left_bytes`, as another program on the machine might.
    pub fn fill(&self, left_bytes: u64) -> Result<(), Stuck> {
        let ballast = File::create(self.0.join("ballast"))?;
        // The node writes meanwhile, so room that was free may be gone: the next turn takes less.
        for _ in 0..10 {
            let space = rustix::fs::statvfs(&self.0)?;
            let excess = (space.f_bavail * space.f_frsize).saturating_sub(left_bytes);
            let flags = rustix::fs::FallocateFlags::empty();
            if excess == 0 || rustix::fs::fallocate(&ballast, flags, 0, excess).is_ok() {
                break;
            }
        }
        Ok(())
    }

    pub fn free(&self) -> Result<(), Stuck> {
        Ok(fs::remove_file(self.0.join("ballast"))?)
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        // At the latest the mount ends with the namespace.
        let _ = succeed(Command::new("umount").arg("--lazy").arg(&self.0));
    }
}

/// Runs a command of the system.
pub fn succeed(command: &mut Command) -> Result<(), Stuck> {
    let output = command.output().map_err(|error| Stuck(format!("{command:?}: {error}")))?;
    let errors = String::from_utf8_lossy(&output.stderr);
    if output.status.success() { Ok(()) } else { Err(Stuck(format!("{command:?}: {errors}"))) }
}
