//! Fingerprints and sizes: what shows that two members hold the same.

use crate::draft::Draft;
use crate::store::event::Event;
use crate::{EtcdError, EtcdKeys, EtcdSize};

/// FNV-1a, 64 bits.
const FNV_START: u64 = 0xcbf2_9ce4_8422_2325;
const FNV_PRIME: u64 = 0x0000_0100_0000_01b3;

impl EtcdKeys {
    /// How much there is.
    pub fn size(&self) -> EtcdSize {
        self.store.size()
    }

    /// The revision below which history is given up; 0 if none is.
    pub fn compacted(&self) -> i64 {
        self.store.compacted
    }

    /// A fingerprint of all keys as of a revision (0 or less: now), the same on every node and in
    /// every release.
    pub fn hash(&self, revision: i64) -> Result<u32, EtcdError> {
        let revision = Draft::new(self).checked_revision(revision)?;
        let mut hash = FNV_START;
        let mut add = |bytes: &[u8]| {
            for byte in
                u64::try_from(bytes.len()).unwrap_or(u64::MAX).to_be_bytes().iter().chain(bytes)
            {
                hash = (hash ^ u64::from(*byte)).wrapping_mul(FNV_PRIME);
            }
        };
        for (key, history) in self.store.keys.from(&[][..]) {
            let Some(put) = history.at(revision, &self.store.events).and_then(Event::live) else {
                continue;
            };
            let kv = self.state_after(put)?;
            add(key);
            add(&kv.value);
            for number in [kv.create_revision, kv.mod_revision, kv.version, kv.lease] {
                add(&number.to_be_bytes());
            }
        }
        Ok((hash >> 32) as u32 ^ hash as u32)
    }
}
