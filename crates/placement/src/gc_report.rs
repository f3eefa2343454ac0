//! How far old versions are collected, and what keeps more of them from going, for people.

use std::time::Duration;

use base::TimeStamp;

use crate::Placement;
use crate::gc::signs::Collector;
use crate::gc_state::NULL_KEYSPACE;

/// How garbage collection stands.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GcReport {
    /// Versions that were overwritten before it are gone, or will be soon.
    pub safe_point: TimeStamp,
    /// How long versions stay, if the placement driver collects them by itself.
    pub life_time: Option<Duration>,
    /// The blocker of the safe point; `None` if only the life time holds the safe point back.
    pub held_by: Option<String>,
}

impl Placement {
    /// How garbage collection stands.
    pub fn gc_report(&self, time_ms: u64) -> GcReport {
        let safe_point = TimeStamp(self.gc.safe_points(NULL_KEYSPACE).gc);
        let life_time = self.collecting_behind().map(Duration::from_millis);
        let kept_ms = life_time.map_or(0, |time| time.as_millis() as u64);
        let wanted = TimeStamp::compose(time_ms.saturating_sub(kept_ms), 0);
        let blocker = match self.gc_blocker(NULL_KEYSPACE, time_ms) {
            Ok(blocker) => blocker
                .filter(|blocker| TimeStamp(blocker.ts()) < wanted)
                .map(|blocker| blocker.describe(time_ms)),
            // The safe point stays until a user mends the key.
            Err(error) => Some(error.to_string()),
        };
        let held_by = blocker.or_else(|| self.why_no_gc_rounds());
        assert!(life_time.is_some() || held_by.is_some(), "somebody moves it, or nobody is to");
        GcReport { safe_point, life_time, held_by }
    }

    /// Why the placement driver begins no rounds; `None` if it does.
    pub fn why_no_gc_rounds(&self) -> Option<String> {
        if self.collecting_behind().is_some() {
            return None;
        }
        let way_back = "if it is gone for good: pontoon ctl set gc-collector self";
        Some(match (self.collector(), self.paused_store()) {
            (Some(Collector::Tidb), _) => format!("TiDB, which moves it itself ({way_back})"),
            (Some(Collector::Client), _) => format!("a client, which moves it itself ({way_back})"),
            (None, Some(store)) => format!("store {store}, whose gc.ratio-threshold is negative"),
            (None, None) => "the setting gc.life-time: all versions are kept".to_owned(),
        })
    }
}
