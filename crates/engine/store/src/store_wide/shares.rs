//! A bound in bytes that all replicas of a store share, whichever shard they are on.
//!
//! Up to the bound a replica may have half of it. From there to twice the bound a replica that has
//! nothing may take one piece, so that a few busy replicas hold up no quiet one.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

struct Whole {
    bytes_max: usize,
    used: AtomicUsize,
}

/// A replica's part of the bound. Given back on drop.
pub(crate) struct Share {
    whole: Arc<Whole>,
    own: usize,
}

impl Share {
    /// The first share of a new bound.
    pub(crate) fn of(bytes_max: usize) -> Self {
        assert!(bytes_max > 1, "no replica would get a byte");
        Self { whole: Arc::new(Whole { bytes_max, used: AtomicUsize::new(0) }), own: 0 }
    }

    /// An empty share of the same bound.
    pub(crate) fn another(&self) -> Self {
        Self { whole: self.whole.clone(), own: 0 }
    }

    pub(crate) fn own(&self) -> usize {
        self.own
    }

    /// Notes the bytes that the replica has now.
    pub(crate) fn set(&mut self, bytes: usize) {
        let before = std::mem::replace(&mut self.own, bytes);
        if bytes != before {
            self.whole.used.fetch_add(bytes.wrapping_sub(before), Ordering::Relaxed);
        }
    }

    /// The replica may take another piece while it has fewer bytes than this.
    pub(crate) fn room(&self) -> usize {
        let Whole { bytes_max, used } = &*self.whole;
        match used.load(Ordering::Relaxed) / bytes_max {
            0 => bytes_max / 2,
            1 => 1,
            _ => 0,
        }
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        self.set(0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_room_shrinks_as_others_take_bytes_and_comes_back_with_their_end() {
        let quiet = Share::of(100);
        let mut busy = quiet.another();
        for (bytes, room) in [(99, 50), (200, 0), (100, 1)] {
            busy.set(bytes);
            assert_eq!(quiet.room(), room, "beside {bytes}");
        }
        drop(busy);
        assert_eq!(quiet.room(), 50);
    }
}
