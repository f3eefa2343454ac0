//! Standard error as the log writes to it. A pipe that is not read, or a file on a dead mount,
//! costs lines of the log and stops no thread of the node.

use std::io::{self, Write};
use std::mem::take;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// Lines beyond so many waiting bytes are dropped and counted.
const WAITING_BYTES_MAX: usize = 1 << 20;

/// While the output keeps up, a line is written before its thread goes on, so a crash loses none.
const LINE_WAIT: Duration = Duration::from_millis(20);

/// The end of a start, and of the process, waits so long for the lines before it.
const DRAIN_WAIT: Duration = Duration::from_secs(1);

#[derive(Default)]
struct State {
    waiting: Vec<u8>,
    /// The output has not taken all lines yet.
    is_busy: bool,
    dropped: u64,
}

/// A write holds a whole line.
#[derive(Default)]
pub(super) struct Output {
    state: Mutex<State>,
    changed: Condvar,
}

impl Output {
    /// Starts the thread that writes to `sink`.
    pub(super) fn to(sink: impl Write + Send + 'static) -> io::Result<Arc<Self>> {
        let output = Arc::new(Self::default());
        let own = output.clone();
        std::thread::Builder::new().name("stderr".to_owned()).spawn(move || own.pass_on(sink))?;
        Ok(output)
    }

    /// Gives the output a moment for the lines that wait.
    pub(super) fn drain(&self) {
        drop(self.changed.wait_timeout_while(self.state(), DRAIN_WAIT, |state| state.is_busy));
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn pass_on(&self, mut sink: impl Write) {
        loop {
            let state = self.changed.wait_while(self.state(), |state| !state.is_busy);
            let mut state = state.unwrap_or_else(PoisonError::into_inner);
            let (lines, dropped) = (take(&mut state.waiting), take(&mut state.dropped));
            drop(state);
            // A line that cannot be written is lost.
            let _ = sink.write_all(&lines);
            if dropped > 0 {
                tracing::warn!(dropped, "lines of the log are lost: standard error took none");
            }
            let mut state = self.state();
            state.is_busy = !state.waiting.is_empty();
            self.changed.notify_all();
        }
    }
}

impl Write for &Output {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let mut state = self.state();
        if state.waiting.len() >= WAITING_BYTES_MAX {
            state.dropped += 1;
            return Ok(line.len());
        }
        state.waiting.extend_from_slice(line);
        if !std::mem::replace(&mut state.is_busy, true) {
            self.changed.notify_all();
            drop(self.changed.wait_timeout_while(state, LINE_WAIT, |state| state.is_busy));
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead, BufReader};

    use super::*;

    #[test]
    fn a_pipe_that_is_not_read_loses_the_newest_lines_and_stops_no_writer() {
        let (reader, writer) = io::pipe().unwrap();
        let output = Output::to(writer).unwrap();
        let line = |number: usize| format!("{number:01023}\n");
        (0..4_096).for_each(|number| (&*output).write_all(line(number).as_bytes()).unwrap());
        assert!(output.state().dropped > 1_000);
        assert!(output.state().waiting.len() <= WAITING_BYTES_MAX);
        let lines = BufReader::new(reader).lines().map(|line| line.unwrap() + "\n");
        assert!(lines.take(1_024).eq((0..1_024).map(line)));
    }
}
