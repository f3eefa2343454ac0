//! Compare and swap: write a key if it has the value that the client believes it has.
//!
//! Atomic only among commands that hold the key's latch ([`crate::latches`]) from before the view's
//! snapshot was taken until the mutation is applied: compare-and-swaps, and plain writes that ask
//! for it (`for_cas`).

use bytes::Bytes;
use storage::engine::Cf;

use super::{RawError, View, Writer};
use crate::Mutation;

/// A compare-and-swap request.
#[derive(Clone, Debug)]
pub struct CompareAndSwap {
    /// The family.
    pub cf: Cf,
    /// User form.
    pub key: Bytes,
    /// The expected value; `None`: no value. An expired value counts as absent.
    pub previous: Option<Bytes>,
    /// The new value; ignored if `delete` is set.
    pub value: Bytes,
    /// For how many seconds; 0 for ever.
    pub ttl_s: u64,
    /// The key goes away instead of getting `value`.
    pub delete: bool,
}

/// The outcome of the comparison.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Swapped {
    /// The key's previous value.
    pub previous: Option<Bytes>,
    /// The write to apply: present if and only if the comparison succeeded. The command succeeds
    /// once the write is applied.
    pub mutation: Option<Mutation>,
}

impl View<'_> {
    /// Compares the key's value and returns the write to apply.
    pub fn compare_and_swap(&self, request: CompareAndSwap) -> Result<Swapped, RawError> {
        let CompareAndSwap { cf, key, previous: expected, value, ttl_s, delete } = request;
        let writer = Writer { api: self.api, now_s: self.now_s };
        // Made before the comparison: a request that can never succeed is refused whatever the key
        // has.
        let mutation =
            if delete { writer.delete(cf, &key)? } else { writer.put(cf, &key, value, ttl_s)? };
        let previous = self.get(cf, &key)?;
        let mutation = (previous == expected).then_some(mutation);
        Ok(Swapped { previous, mutation })
    }
}
