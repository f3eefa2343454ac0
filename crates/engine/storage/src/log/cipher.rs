//! The encryption of a segment: rows and entries are hidden, the heads of records stay open.
//!
//! The log writes a place of a segment again after a failed write, and behind the cut of a
//! recovery. So the writer draws a new *branch* of the segment's key stream at both events, and
//! each record's head names its branch. A record without rows has nothing to hide, and branch 0.
//!
//! Invariant: no place of a branch is written twice. A file that is used again gets a new stream,
//! and only under the key that its old bytes have.

use std::num::NonZeroU32;
use std::sync::{Mutex, MutexGuard};

use encryption::{KeyStream, Seal};

use super::record::{self, HEAD_LEN, META_CRC};

/// The key stream of a segment.
pub(super) struct SegmentCipher {
    stream: KeyStream,
    /// The offsets at which the branch changes, ascending, each with the branch from there on.
    branches: Mutex<Vec<(u64, NonZeroU32)>>,
}

impl SegmentCipher {
    pub(super) fn new(stream: KeyStream) -> Self {
        Self { stream, branches: Mutex::default() }
    }

    pub(super) fn seal(&self) -> Seal {
        self.stream.seal()
    }

    fn branches(&self) -> MutexGuard<'_, Vec<(u64, NonZeroU32)>> {
        self.branches.lock().expect("nobody panics while holding the branches")
    }

    /// Encrypts a plain record that is about to be written at `offset`.
    pub(super) fn close_record(
        &self,
        record: &mut [u8],
        offset: u64,
        branch: NonZeroU32,
        seed: u32,
    ) {
        self.apply(record, offset, branch);
        record::set_branch(record, branch.get(), seed);
    }

    /// Makes a plain record of the record that was read at `offset`. Records come in their order.
    pub(super) fn open_record(&self, record: &mut [u8], offset: u64, seed: u32) {
        if let Some(branch) = NonZeroU32::new(record::branch(record)) {
            self.apply(record, offset, branch);
            record::set_branch(record, 0, seed);
        }
    }

    fn apply(&self, record: &mut [u8], offset: u64, branch: NonZeroU32) {
        let stream = self.stream.branch(branch.get());
        // An open checksum would confirm a guess of the content.
        stream.apply(offset + META_CRC.start as u64, &mut record[META_CRC]);
        stream.apply(offset + HEAD_LEN as u64, &mut record[HEAD_LEN..]);
        let mut branches = self.branches();
        // Records from here on were cut off.
        while branches.pop_if(|(start, _)| *start >= offset).is_some() {}
        if branches.last().is_none_or(|(_, last)| *last != branch) {
            branches.push((offset, branch));
        }
    }

    /// Decrypts the entries in the bytes that were read at `offset`. Heads between them turn to
    /// noise.
    pub(super) fn open_entries(&self, bytes: &mut [u8], offset: u64) {
        let branches = self.branches().clone();
        let mut rest = bytes;
        for (start, branch) in branches.into_iter().rev() {
            let before = start.saturating_sub(offset).min(rest.len() as u64);
            let part = rest.split_off_mut(before as usize..).expect("the place is inside");
            if !part.is_empty() {
                self.stream.branch(branch.get()).apply(offset + before, part);
            }
        }
    }
}
