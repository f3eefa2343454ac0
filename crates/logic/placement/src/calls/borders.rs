//! Raw keys as borders of regions: whether the cluster may have them, and which it has.

use base::{Instant, RegionId, is_border};
use proto::pdpb;

use crate::header::OWN_CALLER;
use crate::{Health, HealthStatus, Placement};

const REMEDY: &str = "pontoon ctl mend-borders merges the regions at these borders";

/// Whether a client that is not ours has sent the request.
fn is_foreign(header: Option<&pdpb::RequestHeader>) -> bool {
    header.is_none_or(|header| header.caller_id != OWN_CALLER)
}

impl Placement {
    /// Notes that a client asks for timestamps.
    pub fn asked_for_timestamps(&mut self, header: Option<&pdpb::RequestHeader>) {
        self.cluster.transactions.gave_timestamps |= is_foreign(header);
    }

    /// Notes that a client looks for the region of a key.
    pub fn asked_for_key(
        &mut self,
        header: Option<&pdpb::RequestHeader>,
        key: &[u8],
        now: Instant,
    ) {
        if is_border(key)
            && is_foreign(header)
            && self.cluster.transactions.looked_up(now)
            && let Some(problem) = self.border_problem()
        {
            self.cluster.transactions.warned(now);
            tracing::warn!("{problem}, and such a client has come: {REMEDY}");
        }
    }

    /// Notes the stores' answer to the question whether they hold transactions.
    pub fn stores_hold_transactions(&mut self, are_held: bool) {
        self.cluster.transactions.are_held = are_held;
    }

    /// Whether the cluster is declared to be for transactions, or has a client of them.
    pub fn expects_transactions(&self, now: Instant) -> bool {
        self.settings().key_type == "txn" || self.cluster.transactions.has_client(now)
    }

    /// The regions that begin at a key which clients of transactions cannot read.
    pub fn raw_borders(&self) -> impl Iterator<Item = RegionId> {
        let is_raw = |start: &[u8]| !start.is_empty() && !is_border(start);
        self.regions.iter().filter(move |it| is_raw(&it.meta.start_key)).map(|it| it.id())
    }

    fn border_problem(&self) -> Option<String> {
        let mut regions = self.raw_borders();
        let (first, more) = (regions.next()?, regions.count());
        let which = match more {
            0 => format!("region {first} begins at a raw key"),
            _ => format!("region {first} and {more} more begin at raw keys"),
        };
        Some(format!("{which}, which TiKV's clients of transactions cannot read"))
    }

    /// Adds raw borders to the problems, if there are transactions.
    pub(super) fn judge_borders(&self, health: &mut Health, now: Instant) {
        let are_held = self.cluster.transactions.are_held && !self.settings().has_raw_keys();
        let matters = are_held || self.expects_transactions(now);
        let Some(problem) = matters.then(|| self.border_problem()).flatten() else { return };
        health.problems.push(problem);
        health.advice.push(REMEDY.to_owned());
        if health.status == HealthStatus::Healthy {
            health.status = HealthStatus::Degraded;
        }
    }
}
