//! Waiting for pessimistic locks: who stands in line for a key, and who waits for whom.
//!
//! ```text
//!   PessimisticLock ──Held──► LockWaits::enqueue ──edge──► Detector (one in the cluster)
//!                                  │                           │ cycle: the requester gets the
//!      lock released ──► released ─┤                           ▼ deadlock and leaves the line
//!      time passes   ──► expire  ──┤
//!                                  ▼
//!      woken: run again, or told of the conflict with the holder's commit
//! ```
//!
//! Both are plain structures: time is an argument, and what they decide is returned.
//!
//! The default and the maximum of the lock wait timeout are in `wire/requests.rs`.

mod deadlock;
mod line;

pub use deadlock::Detector;
pub use line::{LockWaits, WaitMode, Waiter, WaiterId, Woken, WokenWhy};

pub use crate::wait_for::{WaitFor, fingerprint};

#[cfg(test)]
mod tests;
