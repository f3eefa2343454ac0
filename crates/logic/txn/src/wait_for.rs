//! One wait for a lock, as the parts that look for deadlocks tell it to each other.

use base::TimeStamp;
use bytes::Bytes;

/// One transaction waits for another at a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WaitFor {
    /// The waiting transaction.
    pub txn: TimeStamp,
    /// The transaction that holds the lock.
    pub holder: TimeStamp,
    /// The locked key, user form.
    pub key: Bytes,
    /// A label of the client, for diagnostics.
    pub resource_group_tag: Bytes,
    /// Since how many milliseconds; 0: just now.
    pub waited_ms: u64,
}

/// The number that stands for a key in reports and answers. Clients compute it too, to find a
/// deadlock's key among their own.
pub fn fingerprint(key: &[u8]) -> u64 {
    farmhash::fingerprint64(key)
}
