//! The room that files of backups leave on a disk. A node may have its data there, and stops when
//! a write of its own fails.

use std::io;
use std::path::Path;
use std::sync::Arc;

use storage::disk::{Disk, Space};

/// The words by which this refusal is told from those that the command may not meet.
pub const NO_ROOM: &str = "no room for the backup";

/// Any disk keeps the reserve that a node has by default: so many bytes, or a tenth of a small
/// disk.
const RESERVE_BYTES: u64 = 256 << 20;
const RESERVE_PARTS: u64 = 10;

/// A store's own disk keeps so much more than its reserve: other files are written at the same
/// time, and clients' writes are to go on.
const MARGIN_BYTES: u64 = 16 << 20;

/// The bytes that a store keeps free on a device; `None` if the store has no data there.
pub type Reserve = Arc<dyn Fn(u64) -> Option<u64> + Send + Sync>;

/// Fails unless `bytes` more may be written into `folder`. `own` is that of the writing store.
pub(super) fn check(
    disk: &dyn Disk,
    folder: &Path,
    bytes: u64,
    own: Option<&Reserve>,
) -> io::Result<()> {
    // Some file systems tell no size.
    let Some(Space { device, capacity, available, .. }) = disk.space(folder) else { return Ok(()) };
    let of_store = own.and_then(|own| own(device)).map(|kept| kept + MARGIN_BYTES);
    let kept = of_store.unwrap_or(RESERVE_BYTES.min(capacity / RESERVE_PARTS));
    if available >= kept.saturating_add(bytes) {
        return Ok(());
    }
    let whose = if of_store.is_some() { "the store's data" } else { "other programs" };
    let text = format!("{NO_ROOM}: the last {} MiB of the disk are kept for {whose}", kept >> 20);
    Err(io::Error::new(io::ErrorKind::StorageFull, text))
}
