//! The thread that holds the node's threads for a moment. It does nothing but copy, because a
//! thread of the node waits meanwhile.

use std::collections::BTreeSet;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::sync::mpsc::{self, Receiver, SyncSender};
use std::thread;

use framehop::UnwindRegsNative;
use nix::sys::ptrace::{self, Event, Options};
use nix::sys::signal::Signal;
use nix::sys::wait::{Id, WaitPidFlag, WaitStatus, waitid, waitpid};
use nix::unistd::Pid;

use super::{TICK, threads};

/// So much of a stack is copied. A deeper stack loses its outermost callers.
const STACK_BYTES_MAX: usize = 128 << 10;

/// On x86-64 the rules of unwinding may name values just below the stack pointer.
const RED_ZONE_BYTES: u64 = 128;

/// Samples that wait to be unwound. More are dropped.
const QUEUE_MAX: usize = 128;

/// A thread at one moment.
pub(super) struct Sample {
    pub(super) thread: Pid,
    pub(super) instruction: u64,
    pub(super) registers: UnwindRegsNative,
    /// The address of the first byte of `stack`.
    stack_start: u64,
    stack: Vec<u8>,
}

impl Sample {
    /// The word at this address of the stack.
    pub(super) fn word(&self, address: u64) -> Option<u64> {
        let at = usize::try_from(address.checked_sub(self.stack_start)?).ok()?;
        Some(u64::from_ne_bytes(*self.stack.get(at..)?.first_chunk()?))
    }
}

/// Traces all threads of the process, until this process ends. The channel closes if the tracing
/// fails; the system then resumes the threads.
pub(super) fn start(process: Pid) -> io::Result<Receiver<Sample>> {
    let (sender, samples) = mpsc::sync_channel(QUEUE_MAX);
    let (tell, attached) = mpsc::channel();
    // Only the thread that has attached may trace.
    thread::Builder::new().spawn(move || match attach(process) {
        Ok(memory) => {
            let _ = tell.send(Ok(()));
            while next_stop(&memory, &sender).is_ok() {}
        }
        Err(error) => drop(tell.send(Err(error))),
    })?;
    attached.recv().map_err(io::Error::other)??;
    Ok(samples)
}

/// Returns the memory of the process.
fn attach(process: Pid) -> io::Result<File> {
    let seize = |thread| ptrace::seize(thread, Options::PTRACE_O_TRACECLONE);
    seize(process).map_err(|error| {
        io::Error::other(format!(
            "the node may not trace itself ({error}): a debugger is attached, \
             kernel.yama.ptrace_scope is above 1, or a filter of system calls forbids ptrace"
        ))
    })?;
    // A traced thread passes the tracing on to new threads; the others may start some meanwhile.
    let mut seen = BTreeSet::from([process]);
    for _ in 0..2 {
        for thread in threads(process)?.into_iter().filter(|thread| seen.insert(*thread)) {
            // The thread may have ended, or be traced from its start.
            let _ = seize(thread);
        }
    }
    File::open(format!("/proc/{process}/mem"))
}

/// Waits until a thread stops, and resumes the thread.
fn next_stop(memory: &File, samples: &SyncSender<Sample>) -> nix::Result<()> {
    // With WNOWAIT a signal such as SIGTERM still reaches the node if the sampler ends right here.
    let flags = WaitPidFlag::WEXITED | WaitPidFlag::__WALL | WaitPidFlag::WNOWAIT;
    let resumed = match waitid(Id::All, flags)? {
        WaitStatus::PtraceEvent(thread, TICK, 0) => {
            let sample = copy(thread, memory);
            let resumed = ptrace::cont(thread, None);
            let _ = sample.map(|sample| samples.try_send(sample).is_ok());
            resumed
        }
        WaitStatus::PtraceEvent(thread, signal, 0) => ptrace::cont(thread, signal),
        // The node was told to stop, and stays stopped.
        WaitStatus::PtraceEvent(thread, signal, event)
            if event == Event::PTRACE_EVENT_STOP as i32 && signal != Signal::SIGTRAP =>
        {
            ptrace::detach(thread, None)
        }
        WaitStatus::PtraceEvent(thread, ..) => ptrace::cont(thread, None),
        ended => waitpid(ended.pid(), Some(WaitPidFlag::__WALL)).map(drop),
    };
    // A thread may be killed while it is stopped.
    resumed.or_else(|error| if error == nix::Error::ESRCH { Ok(()) } else { Err(error) })
}

fn copy(thread: Pid, memory: &File) -> Option<Sample> {
    let (instruction, registers) = registers(thread)?;
    let stack_start = registers.sp().checked_sub(RED_ZONE_BYTES)?;
    let mut stack = vec![0; STACK_BYTES_MAX];
    // The read ends where the mapped memory does.
    let length = memory.read_at(&mut stack, stack_start).unwrap_or(0);
    stack.truncate(length);
    Some(Sample { thread, instruction, registers, stack_start, stack })
}

#[cfg(target_arch = "x86_64")]
fn registers(thread: Pid) -> Option<(u64, UnwindRegsNative)> {
    let all = ptrace::getregs(thread).ok()?;
    Some((all.rip, UnwindRegsNative::new(all.rip, all.rsp, all.rbp)))
}

#[cfg(target_arch = "aarch64")]
fn registers(thread: Pid) -> Option<(u64, UnwindRegsNative)> {
    let all = ptrace::getregs(thread).ok()?;
    // The system's libraries may sign return addresses in the bits above these 48.
    let mask = framehop::aarch64::PtrAuthMask(u64::MAX >> 16);
    let [.., frame, link] = all.regs;
    Some((all.pc, UnwindRegsNative::new_with_ptr_auth_mask(mask, link, all.sp, frame)))
}
