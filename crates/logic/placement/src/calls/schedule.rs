//! Calls about scheduling: rounds, operators and explanations.

use std::sync::Arc;

use base::{Instant, KeyRange, RegionId, StoreId};
use proto::pdpb;
use proto::pdpb::ErrorType;

use super::{Answer, Plan};
use crate::backup::fill_of_mark;
use crate::config::MARKS;
use crate::schedule::{
    self, Diagnosis, Facts, Health, HealthStatus, Operator, OperatorCounts, Order, Planned,
    Progress, Reasons, Record, RecordStatus, Replication, Scheduling, View,
};
use crate::{Change, Placement, PlacementError, RegionInfo, RowChanges};

/// Regions that a hurry takes in at most.
const HURRY_MAX: usize = 10_000;

impl Placement {
    fn facts(&self) -> Facts<'_> {
        let Self { cluster, config, regions, rules, .. } = self;
        Facts { cluster, config, regions, rules }
    }

    fn scheduling(&mut self) -> (&mut Scheduling, Facts<'_>) {
        let Self { scheduling, cluster, config, regions, rules, .. } = self;
        (scheduling, Facts { cluster, config, regions, rules })
    }

    pub(super) fn view(&self, now: Instant) -> View<'_> {
        View::new(&self.scheduling, self.facts(), now)
    }

    /// First part of a scheduling round: the regions to examine.
    pub fn regions_to_check(&mut self, now: Instant) -> Vec<RegionId> {
        if self.config.expire(now) {
            self.refresh_rules();
        }
        let (scheduling, facts) = self.scheduling();
        scheduling.regions_to_check(facts, now)
    }

    /// Second part: what is to be done. The rows hold the ids of new peers; the orders may leave by
    /// way of [`start_orders`](Self::start_orders) once they are committed.
    pub fn plan_orders(&self, regions: &[RegionId], now: Instant) -> Plan<Vec<Planned>> {
        if !self.is_bootstrapped() {
            return Ok(Change { rows: RowChanges::default(), reply: Vec::new() });
        }
        self.scheduling.plan(self.facts(), &self.ids, regions, now, self.time.at(now, 0))
    }

    /// Third part: returns the orders to send now.
    pub fn start_orders(&mut self, planned: Vec<Planned>, now: Instant) -> Vec<Order> {
        let (scheduling, facts) = self.scheduling();
        scheduling.start_orders(facts, planned, now)
    }

    /// The orders whose effect has not shown yet, by region.
    pub fn orders(&self) -> impl Iterator<Item = &Order> {
        self.scheduling.controller().orders()
    }

    /// Looks at the regions of a range first.
    pub fn hurry(&mut self, range: &KeyRange) {
        self.scheduling.hurry(self.regions.overlapping(range).take(HURRY_MAX).map(|it| it.id()));
    }

    /// Whether the leaders of all regions have reported since this placement driver began, or had
    /// the time for it.
    pub fn has_heard_all(&self) -> bool {
        self.scheduling.knows_all()
    }

    /// Adds a manual operator, in the place of a scheduler's. Refused if the region or a needed
    /// store is unknown or does not serve, if the region has a manual operator already, or if the
    /// operator plainly cannot succeed.
    pub fn add_operator(&mut self, id: RegionId, operator: Operator, now: Instant) -> Answer<()> {
        self.require_bootstrap()?;
        let (scheduling, facts) = self.scheduling();
        scheduling.add(facts, id, operator, now)
    }

    /// Cancels the region's operator, and returns whether there was any. Orders that were sent may
    /// still take effect.
    pub fn cancel_operator(&mut self, id: RegionId) -> bool {
        self.scheduling.cancel(id)
    }

    /// The region's running operator, or else its last.
    pub fn operator(&self, id: RegionId) -> Option<Record> {
        self.scheduling.controller().record(id).cloned()
    }

    /// The running operators.
    pub fn operators(&self) -> impl Iterator<Item = Record> {
        self.scheduling.controller().current().cloned()
    }

    /// The operators that have ended, the latest last.
    pub fn operator_records(&self) -> impl Iterator<Item = &Record> {
        self.scheduling.controller().ended()
    }

    /// How many operators there were since this placement driver began.
    pub fn operator_counts(&self) -> &OperatorCounts {
        self.scheduling.controller().counts()
    }

    /// GetOperator: what is being done to a region, by hand or unasked, or what became of what was
    /// last wanted by hand.
    pub fn get_operator(
        &self,
        request: &pdpb::GetOperatorRequest,
    ) -> Answer<pdpb::GetOperatorResponse> {
        self.check_bootstrapped(request.header.as_ref())?;
        let id = RegionId(request.region_id);
        let operator = self.operator(id);
        // Orders come and go on the way to an operator.
        let stands =
            operator.as_ref().is_some_and(|operator| operator.status == RecordStatus::Running);
        let order = self.scheduling.controller().order(id).filter(|_| !stands);
        let (name, status) = match (order, operator) {
            (Some(order), _) => {
                assert_eq!(order.region_id, id, "orders are kept by region");
                (order.name(), pdpb::OperatorStatus::Running)
            }
            (None, Some(record)) => (record.goal.name(), status_to_proto(record.status)),
            (None, None) => {
                let text = format!("region {id} has no operator");
                return Err(PlacementError::refused_as(ErrorType::RegionNotFound, text));
            }
        };
        Ok(pdpb::GetOperatorResponse {
            header: Some(self.header()),
            region_id: id.0,
            desc: name.into(),
            status: status.into(),
            kind: "region".into(),
        })
    }

    /// Spreads regions over the stores, evenly within the group. Returns those that cannot move
    /// now, and why.
    pub fn scatter(
        &mut self,
        regions: &[RegionId],
        group: &str,
        now: Instant,
    ) -> Vec<(RegionId, String)> {
        let (scheduling, facts) = self.scheduling();
        scheduling.scatter(facts, regions, group, now)
    }

    /// ScatterRegion, for a list of regions or (older form) for one.
    #[expect(deprecated, reason = "older clients still send the single id")]
    pub fn scatter_region(
        &mut self,
        request: &pdpb::ScatterRegionRequest,
    ) -> Answer<pdpb::ScatterRegionResponse> {
        self.check_bootstrapped(request.header.as_ref())?;
        let header = Some(self.header());
        let one = request.region.as_ref().map_or(request.region_id, |region| region.id);
        let is_known = self.regions.get(RegionId(one)).is_some();
        if request.regions_id.is_empty() && request.region.is_none() && !is_known {
            let text = format!("region {one} is not known");
            return Err(PlacementError::refused_as(ErrorType::RegionNotFound, text));
        }
        let ids = match request.regions_id.is_empty() {
            true => vec![RegionId(one)],
            false => request.regions_id.iter().copied().map(RegionId).collect(),
        };
        let failed = self.scatter(&ids, &request.group, self.scheduling.now());
        for (id, why) in &failed {
            tracing::debug!(region = %id, why, "not scattered");
        }
        let done = ids.len() - failed.len();
        let finished_percentage = (done * 100 / ids.len()) as u64;
        assert!(finished_percentage <= 100, "more than all");
        let failed_regions_id = match request.regions_id.is_empty() {
            true => Vec::new(),
            false => failed.into_iter().map(|(id, _)| id.0).collect(),
        };
        Ok(pdpb::ScatterRegionResponse { header, finished_percentage, failed_regions_id })
    }

    /// A candidate for the next placement driver: the store of another voter that has caught up.
    pub fn driver_heir(&self) -> Option<StoreId> {
        schedule::driver_heir(&self.regions)
    }

    /// Moves the replica of the placement driver's rows from a store to another one. Returns
    /// whether there is one, as far as is known. Refused if no other store can take it.
    pub fn leave_driver(&mut self, from: StoreId, now: Instant) -> Answer<bool> {
        let (scheduling, facts) = self.scheduling();
        scheduling.leave_driver(facts, from, now)
    }

    /// The stores that are being removed, and how far that is.
    pub fn removals(&self) -> Vec<Progress> {
        self.scheduling.removals(&self.regions)
    }

    /// The state of the cluster, by heartbeats and the latest probes.
    pub fn health(&self, now: Instant) -> Health {
        let mut health = self.view(now).health();
        self.judge_borders(&mut health, now);
        if self.fill_mark().is_some() {
            health.problems.push("etcd-restore has begun and not ended: keys are missing".into());
            health.advice.push("run etcd-restore again, or `etcd-restore --give-up`".into());
            if health.status == HealthStatus::Healthy {
                health.status = HealthStatus::Degraded;
            }
        }
        // Only advice: the owner may have given up the restore, and nothing ends its mark then.
        if self.config.names(MARKS).any(|mark| fill_of_mark(mark).is_none()) {
            health.advice.push("a restore has begun and not ended: its command resumes it".into());
        }
        health
    }

    /// The regions that [`Self::health`] counts as troubled.
    pub fn troubled_regions(&self, now: Instant) -> crate::TroubledRegions {
        self.view(now).troubled_regions()
    }

    /// How the repairs of all damaged and lost replicas stand.
    pub fn repairs(&self, now: Instant) -> Vec<crate::Repair> {
        self.view(now).repairs()
    }

    /// Records the details with which a store has answered a probe.
    pub fn note_troubles(&mut self, id: StoreId, troubles: crate::StoreTroubles, now: Instant) {
        self.cluster.note_troubles(id, troubles, now);
    }

    /// How a region is, and what keeps it from being as it should.
    pub fn why_region(&self, id: RegionId, now: Instant) -> Answer<Reasons> {
        self.view(now).why_region(id)
    }

    /// How a store is, and what keeps it from having its share.
    pub fn why_store(&self, id: StoreId, now: Instant) -> Answer<Reasons> {
        self.view(now).why_store(id)
    }

    /// The status of the leader or the data balancing scheduler; `None` for any other scheduler.
    pub fn diagnose(&self, scheduler: &str, now: Instant) -> Option<Diagnosis> {
        self.view(now).diagnose(scheduler)
    }

    /// How far regions are from what is asked for them.
    pub fn replication(&self, regions: &[Arc<RegionInfo>]) -> Replication {
        self.view(self.scheduling.now()).replication(regions)
    }
}

/// The protocol has no word for what cannot be reached: it is given up, as if somebody had.
fn status_to_proto(status: RecordStatus) -> pdpb::OperatorStatus {
    match status {
        RecordStatus::Running => pdpb::OperatorStatus::Running,
        RecordStatus::Success => pdpb::OperatorStatus::Success,
        RecordStatus::Timeout => pdpb::OperatorStatus::Timeout,
        RecordStatus::Cancel | RecordStatus::Failed => pdpb::OperatorStatus::Cancel,
    }
}
