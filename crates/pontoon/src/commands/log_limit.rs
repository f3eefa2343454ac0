//! Limits the lines of each place in the code, so that no client's loop can flood the log.

use std::collections::HashMap;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use tracing::callsite::Identifier;
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::Layer;
use tracing_subscriber::layer::Context;

/// A place may log so many warnings or errors in each period, or so many other lines. Debug lines
/// have no limit.
const PERIOD: Duration = Duration::from_secs(10);
const WARNINGS_MAX: u64 = 20;
const INFOS_MAX: u64 = 200;

/// The lines of one place in the current period.
struct Count {
    since: Instant,
    lines: u64,
}

#[derive(Debug, PartialEq, Eq)]
enum Verdict {
    /// With the number of the lines that were left out before.
    Passes(u64),
    FirstLeftOut,
    LeftOut,
}

impl Count {
    fn judge(&mut self, now: Instant, most: u64) -> Verdict {
        let mut left_out = 0;
        if now.duration_since(self.since) >= PERIOD {
            left_out = self.lines.saturating_sub(most);
            *self = Self { since: now, lines: 0 };
        }
        self.lines += 1;
        match self.lines.saturating_sub(most) {
            0 => Verdict::Passes(left_out),
            1 => Verdict::FirstLeftOut,
            _ => Verdict::LeftOut,
        }
    }
}

/// Drops the lines that exceed the limit, and says so.
#[derive(Default)]
pub(super) struct Limit(Mutex<HashMap<Identifier, Count>>);

impl<S: Subscriber> Layer<S> for Limit {
    fn event_enabled(&self, event: &Event<'_>, _: Context<'_, S>) -> bool {
        let about = event.metadata();
        let most = match *about.level() {
            _ if about.target() == module_path!() => return true,
            Level::ERROR | Level::WARN => WARNINGS_MAX,
            Level::INFO => INFOS_MAX,
            _ => return true,
        };
        let (now, mut counts) =
            (Instant::now(), self.0.lock().unwrap_or_else(PoisonError::into_inner));
        let count = counts.entry(about.callsite()).or_insert(Count { since: now, lines: 0 });
        let verdict = count.judge(now, most);
        drop(counts);
        let of = about.target();
        match verdict {
            Verdict::FirstLeftOut => tracing::warn!(of, "repeated lines are left out for a while"),
            Verdict::Passes(lines @ 1..) => {
                tracing::warn!(of, lines, "repeated lines were left out")
            }
            _ => {}
        }
        matches!(verdict, Verdict::Passes(_))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_line_of_the_next_period_tells_what_was_left_out() {
        let since = Instant::now();
        let mut count = Count { since, lines: 0 };
        let verdicts = [0, 1, 2, 9, 10, 11].map(|s| count.judge(since + Duration::from_secs(s), 2));
        let (passes, first) = (Verdict::Passes, Verdict::FirstLeftOut);
        assert_eq!(verdicts, [passes(0), passes(0), first, Verdict::LeftOut, passes(2), passes(0)]);
    }
}
