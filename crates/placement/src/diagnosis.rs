//! The status of a balancing scheduler, in PD's terms.

use base::Instant;

use crate::Placement;
use crate::schedule::wish::{BALANCE_LEADER, BALANCE_REGION};
use crate::schedule::{leaders, space};

/// The status of a scheduler.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Diagnosis {
    /// `disabled`, `paused`, `halted`, `scheduling`, `pending` or `normal`.
    pub status: &'static str,
    /// An explanation of the status; empty if there is no problem.
    pub summary: String,
}

impl Placement {
    /// The status of the leader or the data balancing scheduler; `None` for any other scheduler.
    pub fn diagnose(&self, scheduler: &str, now: Instant) -> Option<Diagnosis> {
        let is_leaders = scheduler == BALANCE_LEADER;
        if !is_leaders && scheduler != BALANCE_REGION {
            return None;
        }
        let said = |status, summary: &str| Some(Diagnosis { status, summary: summary.to_owned() });
        if self.operators.chosen.is_removed(scheduler) {
            return said("disabled", "it was removed");
        }
        if self.operators.pauses.pause_of(scheduler, now).is_some() {
            return said("paused", "");
        }
        if self.settings().halt {
            return said("halted", "halt-scheduling is true");
        }
        let running = self.operators.goals.iter().filter(|(_, goal)| goal.by == scheduler).count();
        if running > 0 {
            return said("scheduling", &format!("{running} region(s) on the way"));
        }
        let view = self.view(now);
        let levels = if is_leaders { leaders::levels(&view) } else { space::levels(&view, false) };
        let order = levels.high_first();
        let ends = order.first().zip(order.last());
        let Some((high, low)) = ends.filter(|(high, low)| levels.are_uneven(**high, **low)) else {
            return said("normal", "");
        };
        let what = if is_leaders { "leaders" } else { "data" };
        let text = format!("store {high} has more {what} than store {low}: ask why of these two");
        said("pending", &text)
    }
}
