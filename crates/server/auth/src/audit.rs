//! The audit log: lines of JSON in the folder `audit` of the node that a client came to.
//!
//! Administrative acts and refusals have a file each, so a flood of refusals pushes out no act. A
//! line holds no password, no value, and no key but the bounds of a permission. No call waits for
//! the disk: a line that cannot be written goes to the node's log.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant, SystemTime};

use access::Denied;
use config::data_files::AUDIT;
use node::users::{AuditSink, Identity};
use runtime::clock::utc_time;
use serde_json::{Value, json};

use crate::authentication::BadLogin;

const ACTS: &str = "acts.jsonl";
const REFUSALS: &str = "refusals.jsonl";

/// A longer file becomes `NAME.old`, in place of the file before.
const FILE_BYTES_MAX: u64 = 16 << 20;

/// The page shows so much of the end of each file.
const SHOWN_BYTES: u64 = 256 << 10;

/// The lines of refusals for a connection in a second. The next line counts further refusals.
const REFUSALS_A_SECOND: u32 = 10;

/// Refusals that may wait for the disk.
const WAITING_MAX: usize = 10_000;

/// A longer text is cut: the name of a page comes from the caller.
const TEXT_BYTES_MAX: usize = 1_024;

pub(crate) struct Audit {
    folder: PathBuf,
    queue: Mutex<Queue>,
}

#[derive(Default)]
struct Queue {
    /// Each with the name of its file.
    lines: Vec<(&'static str, Value)>,
    /// A thread is writing, and looks here again before it ends.
    is_written: bool,
}

impl Audit {
    pub(crate) fn new(data_folder: &Path) -> Self {
        Self { folder: data_folder.join(AUDIT), queue: Mutex::default() }
    }

    /// The latest lines of both files, the oldest first.
    pub(crate) fn latest(&self) -> io::Result<Vec<Value>> {
        base::may_wait();
        let mut lines = Vec::new();
        for name in [ACTS, REFUSALS] {
            let mut file = match File::open(self.folder.join(name)) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
                file => file?,
            };
            file.seek(SeekFrom::Start(file.metadata()?.len().saturating_sub(SHOWN_BYTES)))?;
            let mut bytes = Vec::new();
            file.read_to_end(&mut bytes)?;
            // The first line may be cut, and so may a line from before a crash.
            let whole = |line| serde_json::from_slice(line).ok().filter(Value::is_object);
            lines.extend(bytes.split(|byte| *byte == b'\n').filter_map(whole));
        }
        lines.sort_by_key(|line| line["time_ms"].as_u64());
        Ok(lines)
    }

    fn record(self: &Arc<Self>, file: &'static str, line: Value) {
        // Without a runtime the node has stopped.
        let Ok(runtime) = tokio::runtime::Handle::try_current() else { return };
        let mut queue = self.queue();
        if file == REFUSALS && queue.lines.len() >= WAITING_MAX {
            return;
        }
        queue.lines.push((file, line));
        if !std::mem::replace(&mut queue.is_written, true) {
            let audit = self.clone();
            runtime.spawn_blocking(move || audit.write_all());
        }
    }

    fn write_all(&self) {
        loop {
            let mut queue = self.queue();
            let lines = std::mem::take(&mut queue.lines);
            if lines.is_empty() {
                queue.is_written = false;
                return;
            }
            drop(queue);
            for name in [ACTS, REFUSALS] {
                let own = lines.iter().filter(|(file, _)| *file == name);
                let text: String = own.map(|(_, line)| format!("{line}\n")).collect();
                if let Err(error) = self.append(name, &text) {
                    tracing::error!(%error, lines = text, "the audit log cannot be written");
                }
            }
        }
    }

    fn append(&self, name: &str, text: &str) -> io::Result<()> {
        base::may_wait();
        if text.is_empty() {
            return Ok(());
        }
        let path = self.folder.join(name);
        fs::create_dir_all(&self.folder)?;
        if fs::metadata(&path).is_ok_and(|file| file.len() > FILE_BYTES_MAX) {
            fs::rename(&path, path.with_added_extension("old"))?;
        }
        let mut file = OpenOptions::new().create(true).append(true).open(path)?;
        file.write_all(text.as_bytes())?;
        // Syncs for refusals would let a stranger slow down the raft log.
        if name == ACTS { file.sync_data() } else { Ok(()) }
    }

    fn queue(&self) -> MutexGuard<'_, Queue> {
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The audit log as one connection writes to it.
pub(crate) struct Trail {
    audit: Arc<Audit>,
    address: SocketAddr,
    pace: Mutex<Pace>,
}

#[derive(Default)]
struct Pace {
    /// The start of the present second, and the refusals with a line since then.
    second: Option<(Instant, u32)>,
    left_out: u64,
}

impl Trail {
    pub(crate) fn new(audit: Arc<Audit>, address: SocketAddr) -> Self {
        Self { audit, address, pace: Mutex::default() }
    }

    pub(crate) fn failed_login(&self, call: &str, bad: &BadLogin) {
        let (user, why) = match bad {
            BadLogin::Token => (None, "bad token"),
            BadLogin::Proof => (None, "bad proof of a node"),
            BadLogin::Password(user) | BadLogin::NoPassword(user) => (Some(user), "wrong password"),
        };
        self.refusal(user.map(String::as_str), call, || why.to_owned());
    }

    fn refusal(&self, user: Option<&str>, call: &str, why: impl FnOnce() -> String) {
        let mut pace = self.pace.lock().unwrap_or_else(PoisonError::into_inner);
        let present = pace.second.filter(|(since, _)| since.elapsed() < Duration::from_secs(1));
        let (since, lines) = present.unwrap_or((Instant::now(), 0));
        if lines == REFUSALS_A_SECOND {
            pace.left_out += 1;
            return;
        }
        pace.second = Some((since, lines + 1));
        let mut line = self.line(user, call, &format!("refused: {}", why()));
        if pace.left_out > 0 {
            line["refusals_left_out"] = std::mem::take(&mut pace.left_out).into();
        }
        self.audit.record(REFUSALS, line);
    }

    fn line(&self, user: Option<&str>, call: &str, outcome: &str) -> Value {
        let time_ms = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as u64;
        let cut = |text: &str| text[..text.floor_char_boundary(TEXT_BYTES_MAX)].to_owned();
        json!({
            "time": utc_time(time_ms),
            "time_ms": time_ms,
            "user": user.map(cut),
            "address": self.address,
            "call": cut(call),
            "outcome": outcome,
        })
    }
}

impl AuditSink for Trail {
    fn refused(&self, call: &str, denied: &Denied) {
        self.refusal(denied.user.as_deref(), call, || denied.summary());
    }

    fn acted(&self, identity: &Identity, act: &str, outcome: &str) {
        self.audit.record(ACTS, self.line(identity.name(), act, outcome));
    }
}

/// The last refusals of a connection have no next line to be counted in.
impl Drop for Trail {
    fn drop(&mut self) {
        let left_out = self.pace.get_mut().unwrap_or_else(PoisonError::into_inner).left_out;
        if left_out > 0 {
            let mut line = self.line(None, "the end of the connection", "closed");
            line["refusals_left_out"] = left_out.into();
            self.audit.record(REFUSALS, line);
        }
    }
}
