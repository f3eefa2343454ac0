//! Reads of single keys.

use bytes::Bytes;
use storage::{engine::Cf, keys};

use super::{Damaged, Pair, RawError, View};

/// Keys of a batch that are read before the size of the answer is checked. The engine gains little
/// from more.
const KEYS_TOGETHER: usize = 16;

impl View<'_> {
    /// The value of `key`, if it has one.
    pub fn get(&self, cf: Cf, key: &Bytes) -> Result<Option<Bytes>, RawError> {
        let (key, stored) = self.stored(cf, key)?;
        self.api.live_raw_value(stored, self.now_s).map_err(|Damaged| RawError::Damaged { key })
    }

    /// Those of `keys` that have a value, in the order asked for. At most `together` values are
    /// read before the room for them is asked for.
    pub fn batch_get(
        &self,
        cf: Cf,
        keys: &[Bytes],
        together: usize,
    ) -> Result<Vec<Pair>, RawError> {
        let region_keys = keys.iter().map(|key| self.region_key(key));
        let region_keys = region_keys.collect::<Result<Vec<Bytes>, RawError>>()?;
        let data_key = |key: &Bytes| keys::region_data_key(self.region.id, key);
        let data_keys: Vec<Vec<u8>> = region_keys.iter().map(data_key).collect();
        let borrowed: Vec<&[u8]> = data_keys.iter().map(Vec::as_slice).collect();
        let mut pairs = Vec::with_capacity(keys.len());
        let mut asked = keys.iter().zip(region_keys);
        let mut bytes = 0;
        for part in borrowed.chunks(together.min(KEYS_TOGETHER)) {
            if (self.interrupted)() {
                return Err(RawError::Interrupted);
            }
            let stored = self.snapshot.multi_get(cf, part)?;
            assert_eq!(stored.len(), part.len(), "one answer for each key");
            for (stored, (key, region_key)) in stored.into_iter().zip(&mut asked) {
                bytes += stored.as_ref().map_or(0, Bytes::len);
                let value = self.api.live_raw_value(stored, self.now_s);
                let value = value.map_err(|Damaged| RawError::Damaged { key: region_key })?;
                pairs.extend(value.map(|value| Pair { key: key.clone(), value }));
            }
            (self.room)(bytes)?;
        }
        Ok(pairs)
    }

    /// How many seconds `key` has left to live, 0 for no end; `None` if it has no value.
    pub fn key_ttl(&self, cf: Cf, key: &Bytes) -> Result<Option<u64>, RawError> {
        let (key, stored) = self.stored(cf, key)?;
        let Some(stored) = stored else { return Ok(None) };
        let found = self.api.decode_raw_value(stored);
        let found = found.map_err(|Damaged| RawError::Damaged { key })?;
        if found.is_expired(self.now_s) {
            return Ok(None);
        }
        Ok(Some(found.expiry_s.saturating_sub(self.now_s)))
    }

    /// The region form of a user's key that is to be read.
    fn region_key(&self, key: &Bytes) -> Result<Bytes, RawError> {
        self.api.check_raw_key(key)?;
        let key = self.api.region_key(key);
        if !self.region.range.contains(&key) {
            return Err(RawError::KeyNotInRegion { key });
        }
        Ok(key)
    }

    /// The region form of `key` and what is stored there.
    fn stored(&self, cf: Cf, key: &Bytes) -> Result<(Bytes, Option<Bytes>), RawError> {
        let key = self.region_key(key)?;
        let stored = self.snapshot.get(cf, &keys::region_data_key(self.region.id, &key))?;
        Ok((key, stored))
    }
}
