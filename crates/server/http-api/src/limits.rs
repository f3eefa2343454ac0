//! The limits and timeouts that `docs/http-api.md` states.

use std::time::Duration;

/// Stores limit the encoded key, which has 9 bytes for 8, and 4 more for a keyspace.
pub(crate) const KEY_BYTES: usize = 7_000;
const _: () = assert!(((KEY_BYTES + 4) / 8 + 1) * 9 < base::limits::KEY_SIZE_MAX);

pub(crate) const VALUE_BYTES: usize = 4 << 20;
const _: () = assert!(VALUE_BYTES < base::limits::RAFT_ENTRY_SIZE_MAX);

/// A body has at most so many bytes ...
pub(crate) const BODY_BYTES: usize = 16 << 20;
/// ... and at most this part of the node's memory limit.
pub(crate) const MEMORY_PARTS: u64 = 16;
pub(crate) const BODY_TIMEOUT: Duration = Duration::from_secs(30);
/// The rest of a refused body is read for so long.
pub(crate) const DISCARD_TIMEOUT: Duration = Duration::from_secs(5);

pub(crate) const PAGE_ITEMS_DEFAULT: usize = 100;
pub(crate) const PAGE_BYTES: usize = 4 << 20;
/// The response to `/read`. It holds any page, even one that ends with a value of zeros.
pub(crate) const READ_BYTES: usize = 32 << 20;
const _: () = assert!(PAGE_BYTES + 6 * (KEY_BYTES + VALUE_BYTES) < READ_BYTES);
pub(crate) const VERSIONS: usize = 100;

/// The items of a page, and of each list in a request.
pub(crate) const ITEMS: usize = 10_000;
pub(crate) const READ_RANGES: usize = 100;
pub(crate) const COMMIT_RANGES: usize = 1_000;

pub(crate) const WATCHES: usize = 10_000;
/// A watch sends a checkpoint after so much silence.
pub(crate) const WATCH_HEARTBEAT: Duration = Duration::from_secs(10);
/// A watch ends if its client takes nothing for so long.
pub(crate) const WATCH_UNREAD: Duration = Duration::from_secs(10);

/// How long the node retries through elections, locks and conflicts.
pub(crate) const RETRY_TIMEOUT: Duration = Duration::from_secs(10);
/// The pause after a conflict doubles between these times.
pub(crate) const RETRY_FIRST: Duration = Duration::from_millis(2);
pub(crate) const RETRY_LONGEST: Duration = Duration::from_millis(200);
