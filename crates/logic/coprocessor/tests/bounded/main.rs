//! The memory of one request stays below 32 MiB: over large tables, and with damaged plans, rows
//! and index entries, which must not cause a panic either.
//!
//! ```text
//! ./x test -p pontoon-coprocessor --test bounded -- --nocapture     prints the peaks
//! SEEDS=1000 ./x test -p pontoon-coprocessor --test bounded damaged more mutations of each case
//! ```
//!
//! The peak is that of the process, so these tests are a program of their own and take turns.

#![cfg(target_os = "linux")]

mod damaged;
#[allow(dead_code)] // Only `hex` is needed here.
#[path = "../recorded/decode.rs"]
mod decode;
mod large;
#[path = "../random/mutate.rs"]
mod mutate;
#[path = "../recorded/pairs.rs"]
mod pairs;

use std::sync::{Mutex, MutexGuard, PoisonError};

use jiff::tz::TimeZone;
use pontoon_coprocessor::Surroundings;

const MIB_MAX: f64 = 32.0;

fn surroundings() -> Surroundings {
    Surroundings { clock: || 0, zone: TimeZone::UTC, seed: 1 }
}

/// Measures how far the resident memory rises above its size at the start. Memory that the
/// allocator keeps from earlier requests counts too, so a peak is an upper bound.
struct Meter {
    start_kib: u64,
    _turn: MutexGuard<'static, ()>,
}

impl Meter {
    /// Waits until no other test runs.
    fn take_turn() -> Self {
        static TURN: Mutex<()> = Mutex::new(());
        let turn = TURN.lock().unwrap_or_else(PoisonError::into_inner);
        Self { start_kib: status_kib("VmRSS:"), _turn: turn }
    }

    /// Leaves the test's own data, which are loaded by now, out of the peaks.
    fn set_zero(&mut self) {
        self.start_kib = status_kib("VmRSS:");
    }

    fn peak_mib(&self, work: impl FnOnce()) -> f64 {
        std::fs::write("/proc/self/clear_refs", "5").expect("Linux resets the peak");
        work();
        status_kib("VmHWM:").saturating_sub(self.start_kib) as f64 / 1024.0
    }
}

fn status_kib(name: &str) -> u64 {
    let status = std::fs::read_to_string("/proc/self/status").expect("Linux has the file");
    let line = status.lines().find_map(|line| line.strip_prefix(name)).expect("a known field");
    line.trim().trim_end_matches(" kB").parse().expect("a number")
}
