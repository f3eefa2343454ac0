//! The node's side: starts the sampler, and has each thread signalled as it uses the processor.

use std::collections::BTreeMap;
use std::io::{self, Read, Write};
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};
use std::{fs, thread};

use nix::sys::signal::{SigEvent, SigevNotify};
use nix::sys::timer::{Expiration, Timer, TimerSetTimeFlags};
use nix::time::ClockId;
use nix::unistd::Pid;
use rustix::process::{PTracer, set_ptracer};

use super::{TICK, threads};
use crate::{ProfileError, Request, SAMPLER_ARGUMENT};

/// New threads get their timers so often.
const LOOK_INTERVAL: Duration = Duration::from_millis(50);

/// The sampler has so long, beyond the profile's own time, to read and to name the code.
const PATIENCE: Duration = Duration::from_secs(60);

/// Runs a sampler to its end, and returns its output.
pub(crate) fn start(
    request: Request,
    is_wanted: &dyn Fn() -> bool,
) -> Result<Vec<u8>, ProfileError> {
    let failed = |error: io::Error| ProfileError::Failed(error.to_string());
    // This path leads to the running program even after an upgrade has replaced its file. In its
    // own group the sampler is not stopped by a terminal while it holds a thread.
    let mut command = Command::new("/proc/self/exe");
    command.arg0("pontoon").arg(SAMPLER_ARGUMENT).args(request.arguments()).process_group(0);
    let sampler = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut sampler = sampler
        .spawn()
        .map_err(|error| ProfileError::Failed(format!("the sampler does not start: {error}")))?;
    let mut output = sampler.stdout.take().expect("piped");
    let profile = thread::scope(|scope| {
        let reader = thread::Builder::new().name("profile".to_owned()).spawn_scoped(scope, || {
            let mut profile = Vec::new();
            output.read_to_end(&mut profile).map(|_| profile)
        });
        let watched = watch(&mut sampler, request, &|| reader.is_ok() && is_wanted());
        // No effect on a sampler that has ended.
        let _ = sampler.kill();
        let profile = reader?.join().expect("reading does not panic");
        watched.and(profile)
    });
    let _ = set_ptracer(PTracer::None);
    let ended = sampler.wait_with_output().map_err(failed)?;
    match String::from_utf8_lossy(&ended.stderr).trim() {
        _ if ended.status.success() => profile.map_err(failed),
        "" => Err(failed(profile.err().unwrap_or_else(|| {
            io::Error::other(format!("the sampler has ended with {}", ended.status))
        }))),
        complaint => Err(ProfileError::Failed(complaint.to_owned())),
    }
}

/// Keeps a timer on each thread until the sampler ends.
fn watch(sampler: &mut Child, request: Request, is_wanted: &dyn Fn() -> bool) -> io::Result<()> {
    // Yama lets no child trace its parent without this leave. Without Yama the call fails.
    let _ = set_ptracer(PTracer::ProcessID(rustix::process::Pid::from_child(sampler)));
    sampler.stdin.take().expect("piped").write_all(b"\n")?;
    let deadline = Instant::now() + Duration::from_secs(request.seconds.into()) + PATIENCE;
    let mut timers: BTreeMap<Pid, Timer> = BTreeMap::new();
    while sampler.try_wait()?.is_none() {
        if !is_wanted() || Instant::now() > deadline {
            return Err(io::Error::other("the sampler was stopped before its end"));
        }
        let threads = threads(Pid::this())?;
        timers.retain(|thread, _| threads.contains(thread));
        for thread in threads {
            if !timers.contains_key(&thread) && is_traced(thread) {
                match timer(thread, request.period()) {
                    Ok(timer) => timers.insert(thread, timer),
                    // The thread has ended meanwhile.
                    Err(nix::Error::EINVAL | nix::Error::ESRCH) => continue,
                    Err(error) => return Err(io::Error::other(format!("no timer: {error}"))),
                };
            }
        }
        thread::sleep(LOOK_INTERVAL);
    }
    Ok(())
}

/// A timer must not begin before the tracing: recent kernels put a timer to rest for good once its
/// signal was ignored.
fn is_traced(thread: Pid) -> bool {
    let status = fs::read_to_string(format!("/proc/self/task/{thread}/status")).unwrap_or_default();
    status.lines().filter_map(|line| line.strip_prefix("TracerPid:")).any(|id| id.trim() != "0")
}

/// A timer that signals the thread after each `period` of the thread's processor time.
fn timer(thread: Pid, period: Duration) -> nix::Result<Timer> {
    // Linux's number for the clock of a thread, as `pthread_getcpuclockid` builds it.
    let clock = ClockId::from_raw((!thread.as_raw() << 3) | 6);
    let signal = SigevNotify::SigevThreadId { signal: TICK, thread_id: thread.into(), si_value: 0 };
    let mut timer = Timer::new(clock, SigEvent::new(signal))?;
    timer.set(Expiration::Interval(period.into()), TimerSetTimeFlags::empty())?;
    Ok(timer)
}
