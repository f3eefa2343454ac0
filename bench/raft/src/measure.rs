//! Processor time and allocations of one thread.
//!
//! The allocator of this program counts allocations, through the crate `allocation-counter`, unless
//! counting is switched off. Timed code runs with counting off.

use allocation_counter::AllocationInfo;
use rustix::time::{ClockId, clock_gettime};

/// Processor time of this thread so far in nanoseconds: a busy machine does not count.
fn processor_nanos() -> u64 {
    let time = clock_gettime(ClockId::ThreadCPUTime);
    let number = |part: i64| u64::try_from(part).expect("time since the thread began");
    number(time.tv_sec) * 1_000_000_000 + number(time.tv_nsec)
}

/// Nanoseconds of processor time that `work` takes.
pub fn time(work: impl FnOnce()) -> u64 {
    let mut nanos = 0;
    allocation_counter::opt_out(|| {
        let began = processor_nanos();
        work();
        nanos = processor_nanos() - began;
    });
    nanos
}

/// The allocations of `work`. A growing buffer is counted at each reallocation.
pub fn allocations(work: impl FnOnce()) -> AllocationInfo {
    allocation_counter::measure(work)
}

/// The middle one, or the upper of the two in the middle.
pub fn median(mut values: Vec<f64>) -> f64 {
    values.sort_by(f64::total_cmp);
    values[values.len() / 2]
}
