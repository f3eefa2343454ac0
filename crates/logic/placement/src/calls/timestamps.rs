//! Calls for ids and timestamps.

use base::{Instant, TimeStamp};
use proto::pdpb;
use proto::pdpb::ErrorType;

use super::Answer;
use super::Plan;
use crate::rows::RowKey;
use crate::{Change, Placement, PlacementError, RowChanges, TsoWait};

impl Placement {
    /// AllocID: gives out `count` consecutive ids (0 means 1); the answer names the last of them.
    pub fn alloc_id(&self, request: &pdpb::AllocIdRequest) -> Plan<pdpb::AllocIdResponse> {
        self.check_cluster(request.header.as_ref())?;
        let count = request.count.max(1);
        let mut rows = RowChanges::default();
        let first = self.ids.plan(u64::from(count), &mut rows)?;
        let last = first + u64::from(count) - 1;
        assert!(!rows.is_empty() && last >= first, "ids leave only after they are saved");
        let reply = pdpb::AllocIdResponse {
            header: Some(self.header()),
            id: last,
            count: if count > 1 { count } else { 0 },
        };
        Ok(Change { rows, reply })
    }

    /// The current time in ms since 1970, given a node's steady clock `now` and its wall clock
    /// `wall_ms`. The time keeps advancing when the wall clock is set back, even across leader
    /// changes. Calls that compare times take this value.
    pub fn time_ms(&self, now: Instant, wall_ms: u64) -> u64 {
        self.time.at(now, wall_ms)
    }

    /// The same, for [`timestamps`](Self::timestamps): before each of its calls.
    pub fn follow_clocks(&mut self, now: Instant, wall_ms: u64) -> u64 {
        self.time.follow(now, wall_ms)
    }

    /// Takes `count` timestamps (not 0) at the time `time_ms` that [`follow_clocks`] tells, and
    /// returns the largest; with up to `BATCH_MAX` of them, the others have the same physical
    /// part and the logical parts right below. Nothing is taken when the answer is to wait.
    ///
    /// [`follow_clocks`]: Self::follow_clocks
    pub fn timestamps(&mut self, time_ms: u64, count: u32) -> Result<TimeStamp, TsoWait> {
        self.tso.take(time_ms, count)
    }

    /// Whether it is time to run [`plan_tso_window`](Self::plan_tso_window) as a write, beside the
    /// timestamps that are given out meanwhile. Says so once for each bound: if that write fails,
    /// [`TsoWait::Window`] asks for another.
    pub fn tso_runs_low(&mut self) -> bool {
        self.tso.runs_low()
    }

    /// Plans to raise the bound so that [`timestamps`](Self::timestamps) can go on with this batch;
    /// no rows if another batch has seen to it meanwhile. It is planned and committed like any
    /// other write, so that a bound never gives way to a lower one.
    pub fn plan_tso_window(&self, time_ms: u64, count: u32) -> Change<()> {
        let mut rows = RowChanges::default();
        if let Some(bound_ms) = self.tso.next_bound(time_ms, count) {
            assert!(bound_ms > self.tso.bound_ms(), "a bound gives way to a lower one");
            rows.put_u64(&RowKey::TsoBound, bound_ms);
        }
        Change { rows, reply: () }
    }

    /// GetExternalTimestamp: 0 if none was ever set.
    pub fn get_external_timestamp(
        &self,
        request: &pdpb::GetExternalTimestampRequest,
    ) -> Answer<pdpb::GetExternalTimestampResponse> {
        self.check_cluster(request.header.as_ref())?;
        let timestamp = self.external_timestamp.0;
        Ok(pdpb::GetExternalTimestampResponse { header: Some(self.header()), timestamp })
    }

    /// SetExternalTimestamp: never backwards, and not above `present`, a timestamp just taken.
    pub fn set_external_timestamp(
        &self,
        request: &pdpb::SetExternalTimestampRequest,
        present: TimeStamp,
    ) -> Plan<pdpb::SetExternalTimestampResponse> {
        self.check_cluster(request.header.as_ref())?;
        let invalid = |text| Err(PlacementError::refused_as(ErrorType::InvalidValue, text));
        let wanted = TimeStamp(request.timestamp);
        if wanted > present {
            return invalid("the external timestamp lies ahead of the present");
        }
        if wanted < self.external_timestamp {
            return invalid("the external timestamp cannot go back");
        }
        let mut rows = RowChanges::default();
        assert!(self.external_timestamp <= wanted && wanted <= present, "checked above");
        rows.put_u64(&RowKey::ExternalTimestamp, wanted.0);
        let reply = pdpb::SetExternalTimestampResponse { header: Some(self.header()) };
        Ok(Change { rows, reply })
    }
}
