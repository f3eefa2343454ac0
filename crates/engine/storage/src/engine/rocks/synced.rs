//! The lengths up to which the WALs and the MANIFEST were synced, as `shim` records them after each
//! sync. A record may be old or missing, but never says too much.
//!
//! The file has slots of three little-endian numbers: the file's number, its length, and the
//! complement of their exclusive or.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;

/// RocksDB leaves this name alone, and every release knows that it holds no data.
const NAME: &str = "CURRENT.synced";

const SLOT_BYTES: usize = 24;

/// The synced lengths by the numbers of the files. Erases records above `newest_file`: a power loss
/// has taken such a file's name, and RocksDB will use its number again.
pub(super) fn lengths(dir: &Path, newest_file: u64) -> io::Result<BTreeMap<u64, u64>> {
    let path = dir.join(NAME);
    // Without the records less damage is recognised, which is no reason not to start.
    let bytes = std::fs::read(&path).unwrap_or_default();
    let mut lengths = BTreeMap::new();
    for (slot, record) in bytes.chunks_exact(SLOT_BYTES).enumerate() {
        let word = |at: usize| u64::from_le_bytes(record[at..at + 8].try_into().expect("eight"));
        let (number, length) = (word(0), word(8));
        if word(16) != !(number ^ length) {
            continue;
        }
        if number <= newest_file {
            lengths.insert(number, length);
        } else {
            let file = File::options().write(true).open(&path)?;
            file.write_all_at(&[0; SLOT_BYTES], (slot * SLOT_BYTES) as u64)?;
            file.sync_data()?;
        }
    }
    Ok(lengths)
}
