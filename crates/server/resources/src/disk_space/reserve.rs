//! How the last free space of a disk is divided. The warning about an adjusted
//! `storage.reserve-mib` is in `mod.rs`.
//!
//! ```text
//!   free space ─┬─ writes ──── below: writes that add data, imports and snapshots are refused
//!               ├─ deletions ─ below: most deletions and other leaders' data are refused, and
//!               │              RocksDB begins no compaction
//!               ├─ floor ───── below: no file is rewritten, no old version is swept
//!               0              the rest is for the raft log and the ends of transactions
//! ```
//!
//! Each kind of work stops while the work that undoes it still has room.

use store::DiskSpace;

/// Two segments of the raft log.
const FLOOR_BYTES: u64 = 16 << 20;

/// A disk that was short has room again only with one part in so many of the reserve to spare.
/// Otherwise every single write would change the state.
const SPARE_PARTS: u64 = 64;

/// The three bounds, in bytes of free space.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Reserve {
    pub(super) writes: u64,
    pub(super) deletions: u64,
    pub(super) floor: u64,
}

impl Reserve {
    /// Keeps `wanted` bytes, but no more than a tenth of the disk, and no less than four write
    /// buffers and twice the floor. A flushed file is as large as a write buffer.
    pub(super) fn of(capacity: u64, wanted: u64, write_buffer: u64) -> Self {
        let floor = FLOOR_BYTES.min(capacity / 8);
        let writes = wanted.min(capacity / 10).max(4 * write_buffer).max(2 * floor);
        Self { writes, deletions: floor + (writes - floor) / 3, floor }
    }

    /// The state of a disk that has `free` bytes, and had the state `before`.
    pub(super) fn room(&self, free: u64, before: DiskSpace) -> DiskSpace {
        let spare = |is_below| if is_below { self.writes / SPARE_PARTS } else { 0 };
        let writes = self.writes + spare(before != DiskSpace::Enough);
        DiskSpace::of(free, writes, self.deletions + spare(before == DiskSpace::None))
    }

    /// The room for a rewrite. Below the floor, half of the rest lets a dead file go.
    pub(super) fn for_rewrites(&self, free: u64) -> u64 {
        free.saturating_sub(self.floor).max(free.min(self.floor) / 2)
    }

    /// The room for a merge, which leaves the room of deletions alone as far as possible.
    pub(super) fn for_merges(&self, free: u64) -> u64 {
        let least = (self.deletions - self.floor).min(free.saturating_sub(self.floor));
        free.saturating_sub(self.deletions).max(least)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    #[test]
    fn a_flushed_file_can_be_rewritten_when_deletions_have_taken_all_their_room() {
        for (capacity, buffer, writes) in [(128, 2, 32), (600, 32, 128), (6_144, 32, 256)] {
            let reserve = Reserve::of(capacity * MIB, 256 * MIB, buffer * MIB);
            assert_eq!(reserve.writes, writes * MIB);
            assert!(reserve.for_rewrites(reserve.deletions) > buffer * MIB, "{reserve:?}");
            assert_eq!(reserve.for_merges(reserve.floor), 0);
        }
    }

    #[test]
    fn a_short_disk_has_room_again_only_with_some_to_spare() {
        let reserve = Reserve::of(6_144 * MIB, 256 * MIB, 32 * MIB);
        assert_eq!(reserve.room(257 * MIB, DiskSpace::Enough), DiskSpace::Enough);
        assert_eq!(reserve.room(255 * MIB, DiskSpace::Enough), DiskSpace::Short);
        assert_eq!(reserve.room(257 * MIB, DiskSpace::Short), DiskSpace::Short);
        assert_eq!(reserve.room(261 * MIB, DiskSpace::Short), DiskSpace::Enough);
        assert_eq!(reserve.room(95 * MIB, DiskSpace::Short), DiskSpace::None);
        assert_eq!(reserve.room(97 * MIB, DiskSpace::None), DiskSpace::None);
    }
}
