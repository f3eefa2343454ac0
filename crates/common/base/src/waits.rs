//! A thread that serves clients never waits for a file system: a dead mount would stop the node.
//!
//! Each function that touches files calls [`may_wait`] first, which `crates/testing/tidy` checks.
//! The tests' program then panics on the wrong thread, so every test of a real node keeps the rule.

use std::sync::OnceLock;

static GUARD: OnceLock<fn()> = OnceLock::new();

/// Sets the process's check, which panics on a thread that serves clients.
pub fn guard_waits(guard: fn()) {
    GUARD.get_or_init(|| guard);
}

/// Declares that the caller may wait for a file system. Costs nothing in a release build.
#[inline]
pub fn may_wait() {
    if cfg!(debug_assertions)
        && let Some(guard) = GUARD.get()
    {
        guard();
    }
}
