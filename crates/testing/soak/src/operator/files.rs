//! The files of a node, and the ways in which a disk damages them.

use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use base::Prng;

/// A type of file in a data directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FileType {
    Sst,
    Blob,
    Wal,
    Manifest,
    RaftLog,
}

/// A way to damage a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Harm {
    FlippedBit,
    ZeroedTail,
    AppendedZeros,
    Cut,
}

impl FileType {
    pub const ALL: [Self; 5] = [Self::Sst, Self::Blob, Self::Wal, Self::Manifest, Self::RaftLog];

    /// The files of this type in the data directory, without the empty ones.
    pub fn files(self, data: &Path) -> io::Result<Vec<PathBuf>> {
        let (directory, prefix, suffix) = match self {
            Self::Sst => ("engine", "", ".sst"),
            Self::Blob => ("engine", "", ".blob"),
            Self::Wal => ("engine", "", ".log"),
            Self::Manifest => ("engine", "MANIFEST-", ""),
            Self::RaftLog => ("log", "", ".raftlog"),
        };
        let mut files = Vec::new();
        for entry in fs::read_dir(data.join(directory))? {
            let entry = entry?;
            let name = entry.file_name().to_string_lossy().into_owned();
            let has_bytes = entry.metadata().is_ok_and(|metadata| metadata.len() > 0);
            if name.starts_with(prefix) && name.ends_with(suffix) && has_bytes {
                files.push(entry.path());
            }
        }
        files.sort_unstable();
        Ok(files)
    }
}

impl Harm {
    pub const ALL: [Self; 4] = [Self::FlippedBit, Self::ZeroedTail, Self::AppendedZeros, Self::Cut];

    /// Damages the file in place, so that a process that has it open sees the damage. Returns the
    /// offset at which the damage begins, or `None` if the file holds only zeros.
    pub fn inflict(self, path: &Path, prng: &mut Prng) -> io::Result<Option<u64>> {
        let bytes = fs::read(path)?;
        // Logs are allocated ahead, and damage to their zeros would change nothing.
        let Some(last) = bytes.iter().rposition(|byte| *byte != 0) else { return Ok(None) };
        let used = last as u64 + 1;
        let length_max = [16, 4 << 10, 8 << 20][prng.below(3) as usize];
        let tail = 1 + prng.below(used.min(length_max));
        let file = File::options().write(true).append(self == Self::AppendedZeros).open(path)?;
        let at = match self {
            Self::FlippedBit => prng.below(used),
            Self::ZeroedTail | Self::Cut => used - tail,
            Self::AppendedZeros => bytes.len() as u64,
        };
        match self {
            Self::FlippedBit => {
                file.write_all_at(&[bytes[at as usize] ^ (1 << prng.below(8))], at)?;
            }
            Self::ZeroedTail => file.write_all_at(&vec![0; tail as usize], at)?,
            Self::AppendedZeros => (&file).write_all(&vec![0; length_max as usize])?,
            Self::Cut => file.set_len(at)?,
        }
        Ok(Some(at))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_harm_changes_a_file_from_the_offset_that_it_reports() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("000001.log");
        let whole = [[7; 100], [0; 100]].concat();
        for (seed, harm) in (0..).zip(Harm::ALL.repeat(5)) {
            fs::write(&path, &whole).unwrap();
            let at = harm.inflict(&path, &mut Prng::new(seed)).unwrap().unwrap() as usize;
            let damaged = fs::read(&path).unwrap();
            assert_eq!(damaged[..at], whole[..at], "{harm:?}");
            assert_ne!(damaged.get(at), whole.get(at), "{harm:?}");
            assert_eq!(at < 100, harm != Harm::AppendedZeros, "{harm:?} at {at}");
        }
    }
}
