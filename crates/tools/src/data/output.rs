//! Where an export goes: a file that appears only when it is whole, or a stream.

use std::fs::{self, DirEntry, File, Permissions};
use std::io::{self, IsTerminal, Write};
use std::os::fd::AsFd;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use flate2::Compression;
use flate2::write::GzEncoder;
use tempfile::TempPath;

use super::lines::FAILED;

/// How the name of a file begins until the export is whole.
const BEGUN: &str = ".pontoon-export-";

enum Sink {
    Plain(File),
    Gzip(Box<GzEncoder<File>>),
}

/// An export that is being written.
pub(super) struct Output {
    sink: Sink,
    /// For a regular file: its name so far, which is removed on drop, and its final name.
    names: Option<(TempPath, PathBuf)>,
    is_within_line: bool,
}

/// Whether the path names an open stream, such as `/dev/stdout`, which is never replaced.
fn is_descriptor(path: &Path) -> bool {
    ["/dev/stdout", "/dev/stderr", "/dev/fd", "/proc"].iter().any(|start| path.starts_with(start))
}

/// Removes the files of exports that were killed. An export locks its file before it writes.
fn remove_abandoned(folder: &Path) -> io::Result<()> {
    fs::metadata(folder)?;
    let is_abandoned = |entry: &DirEntry| {
        entry.file_name().as_encoded_bytes().starts_with(BEGUN.as_bytes())
            && entry.metadata().is_ok_and(|about| about.is_file() && about.len() > 0)
            && File::open(entry.path()).is_ok_and(|file| file.try_lock().is_ok())
    };
    for entry in fs::read_dir(folder).into_iter().flatten().flatten().filter(is_abandoned) {
        // The file may be another user's.
        let _ = fs::remove_file(entry.path());
    }
    Ok(())
}

impl Output {
    /// Without a path, standard output.
    pub(super) fn open(path: Option<&Path>, is_packed: bool) -> io::Result<Self> {
        let (file, names) = match path.map(|path| (path, fs::metadata(path).ok())) {
            None => (io::stdout().as_fd().try_clone_to_owned()?.into(), None),
            Some((path, Some(about))) if !about.is_file() || is_descriptor(path) => {
                (File::options().append(true).open(path)?, None)
            }
            Some((path, about)) => {
                // A link keeps its target, and a file that is replaced its permissions. A new file
                // is as private as the data folder.
                let path = fs::canonicalize(path).or_else(|_| std::path::absolute(path))?;
                let mode = about.map_or(Permissions::from_mode(0o600), |it| it.permissions());
                let folder = path.parent().unwrap_or(&path);
                remove_abandoned(folder)?;
                let mut builder = tempfile::Builder::new();
                let begun = builder.prefix(BEGUN).permissions(mode).tempfile_in(folder);
                let (file, name) = begun?.into_parts();
                // Where files cannot be locked, no export takes them for abandoned either.
                let _ = file.lock();
                (file, Some((name, path)))
            }
        };
        let sink = match is_packed {
            true => Sink::Gzip(Box::new(GzEncoder::new(file, Compression::fast()))),
            false => Sink::Plain(file),
        };
        Ok(Self { sink, names, is_within_line: false })
    }

    /// Whether the export goes into a regular file, and not into a pipe or a device.
    pub(super) fn is_file(&self) -> bool {
        self.names.is_some()
    }

    pub(super) fn write(&mut self, text: &[u8]) -> io::Result<()> {
        self.is_within_line = !text.ends_with(b"\n");
        match &mut self.sink {
            Sink::Plain(file) => file.write_all(text),
            Sink::Gzip(packer) => packer.write_all(text),
        }
    }

    /// Ends a complete export.
    pub(super) fn finish(self) -> io::Result<()> {
        let file = match self.sink {
            Sink::Plain(file) => file,
            Sink::Gzip(packer) => packer.finish()?,
        };
        let Some((begun, path)) = self.names else { return Ok(()) };
        file.sync_all()?;
        Ok(begun.persist(path)?)
    }

    /// Ends an export that failed. A stream cannot be taken back, so its reader is told.
    pub(super) fn give_up(mut self) {
        // A person at a terminal reads the error itself.
        if !matches!(&self.sink, Sink::Plain(file) if file.is_terminal()) {
            let end: &[u8] = if self.is_within_line { b"\n" } else { b"" };
            // The stream may be the cause of the failure.
            let _ = self.write(&[end, FAILED].concat());
        }
    }
}
