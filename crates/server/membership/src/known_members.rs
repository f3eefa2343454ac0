//! Where the members were last, and after them other nodes, in a file: whom a restarted node asks
//! when it holds no replica of the system region.
//!
//! The file is a hint. One that cannot be read counts as empty, and one that cannot be written is
//! written at the next change.

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use config::is_host_and_port;

/// More are not kept: one of them that is still there is enough.
const ADDRESSES_MAX: usize = 32;

/// A damaged file may have grown to any size.
const BYTES_MAX: u64 = 64 << 10;

/// Addresses, `host:port`. Cheap to clone.
#[derive(Clone)]
pub struct KnownMembers(Arc<Shared>);

struct Shared {
    /// `None` if the addresses are not persisted.
    file: Option<PathBuf>,
    addresses: Mutex<Vec<String>>,
    /// From the configuration: asked too, and never written.
    join: Vec<String>,
}

impl KnownMembers {
    /// Loads the addresses from the file, and keeps the configured `join` addresses beside them.
    pub fn open(file: Option<PathBuf>, join: &[String]) -> Self {
        base::may_wait();
        let read = |file: &PathBuf| {
            let mut bytes = Vec::new();
            let read = File::open(file).and_then(|it| it.take(BYTES_MAX).read_to_end(&mut bytes));
            if let Some(error) = read.err().filter(|it| it.kind() != io::ErrorKind::NotFound) {
                tracing::warn!(file = %file.display(), %error, "known members not read");
            }
            String::from_utf8_lossy(&bytes).into_owned()
        };
        let text = file.as_ref().map_or_else(String::new, read);
        let is_address =
            |line: &&str| line.bytes().all(|it| it.is_ascii_graphic()) && is_host_and_port(line);
        let addresses = text.lines().map(|line| line.trim_end_matches('\0')).filter(is_address);
        let addresses = addresses.take(ADDRESSES_MAX).map(str::to_owned).collect();
        Self(Arc::new(Shared { file, addresses: Mutex::new(addresses), join: join.to_vec() }))
    }

    /// All of them, the latest heard first.
    pub fn addresses(&self) -> Vec<String> {
        let mut addresses = self.lock().clone();
        for address in &self.0.join {
            if !addresses.contains(address) {
                addresses.push(address.clone());
            }
        }
        addresses
    }

    /// Takes down the members as they are now, durably.
    pub fn remember(&self, mut addresses: Vec<String>) {
        addresses.truncate(ADDRESSES_MAX);
        if addresses.is_empty() || *self.lock() == addresses {
            return;
        }
        let text = addresses.join("\n") + "\n";
        match self.write(&text) {
            Ok(()) => *self.lock() = addresses,
            Err(error) => tracing::warn!(file = ?self.0.file, %error, "members not remembered"),
        }
    }

    /// Like [`remember`](Self::remember), but the addresses that are known stay.
    pub fn add(&self, mut addresses: Vec<String>) {
        let known = self.lock().clone();
        addresses.retain(|address| !known.contains(address));
        self.remember([addresses, known].concat());
    }

    fn write(&self, text: &str) -> io::Result<()> {
        base::may_wait();
        let Some(path) = &self.0.file else { return Ok(()) };
        let new = path.with_extension("new");
        let mut file = File::create(&new)?;
        file.write_all(text.as_bytes())?;
        file.sync_all()?;
        fs::rename(&new, path)?;
        let folder = path.parent().expect("it lies in the data folder");
        File::open(folder)?.sync_all()
    }

    fn lock(&self) -> MutexGuard<'_, Vec<String>> {
        self.0.addresses.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn added_addresses_replace_no_known_address() {
        let folder = tempfile::tempdir().unwrap();
        let open = || KnownMembers::open(Some(folder.path().join("members")), &[]);
        open().remember(vec!["a:1".to_owned(), "b:1".to_owned()]);
        open().add(vec!["b:1".to_owned(), "c:1".to_owned()]);
        assert_eq!(open().addresses(), ["c:1", "a:1", "b:1"]);
    }

    #[test]
    fn damaged_lines_are_skipped() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("members");
        fs::write(&file, b"a:1\n\xffb:1\n\0\0:1\nc\nd:1\n\0\0\0").unwrap();
        assert_eq!(KnownMembers::open(Some(file), &[]).addresses(), ["a:1", "d:1"]);
    }
}
