//! CPU profiles of this process, taken by a second process. This file has the limits of a profile's
//! duration and frequency.
//!
//! ```text
//!   the node                                       the sampler: the same program, started anew
//!   a timer on each thread's processor time
//!     └─ SIGURG stops that thread ───────────────▶ copies its registers and stack, resumes it
//!                                                  unwinds the copy, names the functions
//!   the answer ◀──────────────── standard output ─ pprof, a flame graph, or folded stacks
//! ```
//!
//! The node runs no signal handler and loads no table of symbols, so a profile cannot deadlock the
//! node, and its memory ends with the sampler. SIGURG is ignored unless a tracer looks on, and the
//! system resumes all threads when a tracer ends: a killed sampler leaves nothing behind.
//!
//! Layer `server`: it may use all lower layers. It uses no crate of its own layer.
//!
//! Where to start: [`take`] in the node, [`serve`] in the sampler.

mod formats;
#[cfg(all(target_os = "linux", any(target_arch = "x86_64", target_arch = "aarch64")))]
mod sampler;

use std::ops::RangeInclusive;
use std::process::ExitCode;
use std::sync::atomic::{AtomicBool, Ordering};

pub use self::formats::Format;

/// Lengths of a profile, in seconds. TiDB's dashboard asks for up to five minutes.
pub const SECONDS: RangeInclusive<u32> = 1..=300;

/// Samples in a second of one thread's processor time.
pub const FREQUENCIES: RangeInclusive<u32> = 1..=1_000;

/// The first argument of a program that is started as a sampler.
const SAMPLER_ARGUMENT: &str = "--sample-parent";

/// Whether the program acts as a sampler when it is started as one.
static HAS_SAMPLER: AtomicBool = AtomicBool::new(false);

/// A process has one tracer at most.
static IS_TAKING: AtomicBool = AtomicBool::new(false);

/// The wanted profile.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Request {
    /// Within [`SECONDS`].
    pub seconds: u32,
    /// Within [`FREQUENCIES`].
    pub frequency: u32,
    /// The form of the result.
    pub format: Format,
}

/// Why there is no profile.
#[derive(Debug, thiserror::Error)]
pub enum ProfileError {
    /// The caller may try again later. The first words are TiKV's.
    #[error("Already in CPU Profiling: a node takes one profile at a time")]
    Busy,
    /// The program does not call [`serve`], or the system has no sampler.
    #[error("profiles are taken by the program pontoon, on Linux with x86-64 or ARM64")]
    Unsupported,
    /// The system has refused a step.
    #[error("no profile: {0}")]
    Failed(String),
}

/// To be called first in `main`. If the process was started as a sampler, does that work and
/// returns the exit code. Otherwise lets the process [`take`] profiles of itself.
pub fn serve() -> Option<ExitCode> {
    if std::env::args_os().nth(1).is_none_or(|first| first != SAMPLER_ARGUMENT) {
        HAS_SAMPLER.store(true, Ordering::Relaxed);
        return None;
    }
    Some(sampler::run())
}

/// Takes a profile of this process, and blocks meanwhile. Gives up once `is_wanted` says no.
pub fn take(request: Request, is_wanted: &dyn Fn() -> bool) -> Result<Vec<u8>, ProfileError> {
    assert!(SECONDS.contains(&request.seconds) && FREQUENCIES.contains(&request.frequency));
    if !HAS_SAMPLER.load(Ordering::Relaxed) {
        return Err(ProfileError::Unsupported);
    }
    if IS_TAKING.swap(true, Ordering::Acquire) {
        return Err(ProfileError::Busy);
    }
    let taken = sampler::start(request, is_wanted);
    IS_TAKING.store(false, Ordering::Release);
    taken
}

#[cfg(not(all(target_os = "linux", any(target_arch = "x86_64", target_arch = "aarch64"))))]
mod sampler {
    use super::{ExitCode, ProfileError, Request};

    pub(super) fn run() -> ExitCode {
        ExitCode::FAILURE
    }

    pub(super) fn start(_: Request, _: &dyn Fn() -> bool) -> Result<Vec<u8>, ProfileError> {
        Err(ProfileError::Unsupported)
    }
}
