//! Raw values whose time is over.

use crate::ApiVersion;

/// They are dropped so many seconds after their time, which a store tells by its own clock when it
/// is asked for one: if that is slower by less, nothing is missed.
pub(super) const MARGIN_S: u64 = 300;

/// Raw values whose time was over at a moment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Expired {
    /// The mode of the store.
    pub(super) api: ApiVersion,
    /// Seconds since 1970.
    pub(super) at_s: u64,
}

impl Expired {
    /// Whether a record of family `default` is one of them. `key` in engine form.
    pub(super) fn contain(&self, key: &[u8], value: &[u8]) -> bool {
        self.api.is_raw_data_key(key) && self.api.is_expired_raw_value(value, self.at_s)
    }

    /// Whether the record has a time to live.
    pub(super) fn will_contain(&self, key: &[u8], value: &[u8]) -> bool {
        Self { at_s: u64::MAX, ..*self }.contain(key, value)
    }
}

/// The current time, as told to a store.
#[derive(Clone, Copy, Debug)]
pub(super) struct Time {
    /// The mode of the store: one that has times to live.
    pub(super) api: ApiVersion,
    /// Seconds since 1970.
    pub(super) now_s: u64,
}

impl Time {
    /// The raw values that may be dropped now, or may have been dropped already.
    pub(super) fn garbage(&self) -> Expired {
        Expired { api: self.api, at_s: self.now_s.saturating_sub(MARGIN_S) }
    }
}
