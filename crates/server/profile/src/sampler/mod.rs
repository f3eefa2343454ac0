//! Both sides of a profile on Linux: `node` starts the sampler and runs the timers; in the sampler,
//! `tracer` copies stacks, and `code` unwinds and names them.

mod code;
mod node;
mod tracer;

use std::collections::BTreeMap;
use std::io::{self, Read, Write};
use std::process::ExitCode;
use std::time::{Duration, Instant, SystemTime};
use std::{env, fs};

use nix::sys::signal::Signal;
use nix::unistd::Pid;

use self::code::Code;
pub(super) use self::node::start;
use crate::formats::{Profile, Weight};
use crate::{FREQUENCIES, Format, Request};

/// The signal of the timers. A process ignores it by default.
const TICK: Signal = Signal::SIGURG;

impl Request {
    fn arguments(self) -> [String; 3] {
        [self.seconds.to_string(), self.frequency.to_string(), self.format.name().to_owned()]
    }

    fn of_arguments(mut arguments: impl Iterator<Item = String>) -> Option<Self> {
        let seconds = arguments.next()?.parse().ok()?;
        let frequency = arguments.next()?.parse().ok().filter(|it| FREQUENCIES.contains(it))?;
        Some(Self { seconds, frequency, format: Format::named(&arguments.next()?)? })
    }

    fn period(self) -> Duration {
        Duration::from_secs(1) / self.frequency
    }
}

/// The sampler's `main`: the profile goes to standard output, a failure to standard error.
pub(super) fn run() -> ExitCode {
    let arguments = env::args_os().skip(2).filter_map(|argument| argument.into_string().ok());
    let request = Request::of_arguments(arguments);
    let request = request.ok_or_else(|| io::Error::other("only a node starts its sampler"));
    let written = request.and_then(|request| {
        let mut output = io::stdout();
        output.write_all(&sample(request)?.encode(request.format))?;
        output.flush()
    });
    let Err(error) = written else { return ExitCode::SUCCESS };
    // The node may have ended.
    let _ = write!(io::stderr(), "{error}");
    ExitCode::FAILURE
}

fn sample(request: Request) -> io::Result<Profile> {
    // The node writes a byte once it has allowed the tracing.
    io::stdin().read_exact(&mut [0])?;
    let node = nix::unistd::getppid();
    let mut code = Code::of(node)?;
    let samples = tracer::start(node)?;
    let mut clocks = ThreadClocks::start(node, request.period());
    let (began, duration) = (SystemTime::now(), Duration::from_secs(request.seconds.into()));
    let end = Instant::now() + duration;
    let mut stacks: BTreeMap<(String, Vec<u64>), Weight> = BTreeMap::new();
    while let Some(left) = end.checked_duration_since(Instant::now())
        && let Ok(sample) = samples.recv_timeout(left)
    {
        let name = fs::read_to_string(format!("/proc/{node}/task/{}/comm", sample.thread));
        let name = name.as_deref().map_or("ended thread", str::trim_end).to_owned();
        *stacks.entry((name, code.unwind(&sample))).or_default() += clocks.weigh(sample.thread);
    }
    if Instant::now() < end {
        return Err(io::Error::other("the tracing has ended early"));
    }
    drop(samples);
    let mut profile = Profile { began, duration, period: request.period(), stacks: [].into() };
    for ((thread, addresses), weight) in stacks {
        let functions = addresses.iter().rev().map(|address| code.name(*address));
        *profile.stacks.entry([thread].into_iter().chain(functions).collect()).or_default() +=
            weight;
    }
    Ok(profile)
}

/// The threads of a process.
fn threads(process: Pid) -> io::Result<Vec<Pid>> {
    let entries = fs::read_dir(format!("/proc/{process}/task"))?.flatten();
    let ids = entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok());
    Ok(ids.map(Pid::from_raw).collect())
}

/// The processor time of each thread at its last sample. A sample stands for the time since then:
/// the system fires timers only at its own ticks, and a full queue drops samples.
struct ThreadClocks {
    process: Pid,
    period: Duration,
    last_ns: BTreeMap<Pid, u64>,
}

impl ThreadClocks {
    fn start(process: Pid, period: Duration) -> Self {
        let mut clocks = Self { process, period, last_ns: BTreeMap::new() };
        for thread in threads(process).unwrap_or_default() {
            clocks.weigh(thread);
        }
        clocks
    }

    fn weigh(&mut self, thread: Pid) -> Weight {
        let text = fs::read_to_string(format!("/proc/{}/task/{thread}/schedstat", self.process));
        let ran = text.ok().and_then(|text| text.split(' ').next()?.parse::<u64>().ok());
        let ns = match ran {
            Some(ran) => ran.saturating_sub(self.last_ns.insert(thread, ran).unwrap_or(0)),
            None => self.period.as_nanos() as u64,
        };
        Weight { samples: 1, ns }
    }
}
