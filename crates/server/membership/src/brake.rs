//! Stops a node that bootstrapped a cluster by mistake, and keeps it from starting again.
//!
//! The reason for the stop is kept in a file, because a service manager starts the node again. An
//! operator who wants the new cluster empties the file. `foreign_clusters` decides when to stop.

use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};

use config::Config;
use data_dir::FolderError;
use threads::OnFatal;

/// The file in the data folder.
const NOTE: &str = "other-cluster";
pub(crate) const NOTE_BEGINS: &str = "this node founded a new cluster";
const NOTE_BYTES_MAX: u64 = 16 << 10;

/// The means to stop a node that founded its cluster by mistake.
pub struct Brake {
    /// `None` for a node that never stops for another cluster: a port that the system chose was no
    /// part of an earlier command line.
    pub(crate) note: Option<PathBuf>,
    pub(crate) on_fatal: OnFatal,
}

impl Brake {
    /// Fails if the node in this folder has stopped for another cluster before.
    pub fn open(config: &Config, has_port: bool, on_fatal: &OnFatal) -> Result<Self, FolderError> {
        base::may_wait();
        let is_fixed = has_port && (config.listen.port() != 0 || config.advertise.is_some());
        let note = is_fixed.then(|| config.data_dir.join(NOTE));
        let cause = match note.as_deref().map(read_note) {
            Some(Ok(text)) if !text.is_empty() => io::Error::other(text),
            Some(Err(error)) if error.kind() != io::ErrorKind::NotFound => error,
            _ => return Ok(Self { note, on_fatal: on_fatal.clone() }),
        };
        Err(FolderError::Io { path: config.data_dir.clone(), cause })
    }
}

/// The reason in the file. A damaged file is removed, because an empty file would say that the
/// operator wants this cluster. The node then stops anew when the other cluster calls.
fn read_note(note: &Path) -> io::Result<String> {
    base::may_wait();
    let mut bytes = Vec::new();
    let read = std::fs::File::open(note)?.take(NOTE_BYTES_MAX).read_to_end(&mut bytes);
    let text = std::str::from_utf8(&bytes).ok().filter(|_| read.is_ok());
    let is_whole = |line: &&str| line.starts_with(NOTE_BEGINS) && !line.contains(char::is_control);
    let line = text.and_then(|text| text.trim_end_matches('\0').strip_suffix('\n'));
    match (text, line.filter(is_whole)) {
        (_, Some(line)) => Ok(line.to_owned()),
        (Some(text), None) if text.trim().is_empty() => Ok(String::new()),
        _ => {
            tracing::warn!(file = %note.display(), "a damaged file is removed");
            std::fs::remove_file(note).map(|()| String::new())
        }
    }
}

pub(crate) fn write_note(note: &Path, text: &str) -> std::io::Result<()> {
    base::may_wait();
    let mut file = std::fs::File::create(note)?;
    file.write_all(text.as_bytes()).and(file.sync_all())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_damaged_note_neither_stops_a_start_nor_counts_as_emptied() {
        let folder = tempfile::tempdir().unwrap();
        let note = folder.path().join(NOTE);
        let read = |bytes: &[u8]| {
            std::fs::write(&note, bytes).unwrap();
            (read_note(&note).unwrap(), note.exists())
        };
        let whole = format!("{NOTE_BEGINS}, but\n");
        assert_eq!(read(format!("{whole}\0\0").as_bytes()), (whole.trim().to_owned(), true));
        for emptied in [&b""[..], b"\n"] {
            assert_eq!(read(emptied), (String::new(), true));
        }
        for damaged in [&b"\0\0\0"[..], b"\xff\n", b"other words\n", NOTE_BEGINS.as_bytes()] {
            assert_eq!(read(damaged), (String::new(), false));
        }
    }
}
