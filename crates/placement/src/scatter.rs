//! Scattering regions over stores, and asking what is being done to a region.
//!
//! New tables are cut in advance, and data that are about to be imported too: their regions lie
//! where the first of them was, still empty, and all at once have much to do. Clients that know ask
//! for them to be scattered, in groups. Of each group every store gets as many copies, and leads as
//! many, as the others.

use base::{Instant, RegionId};
use proto::pdpb;
use proto::pdpb::ErrorType;

use crate::goals::Goal;
use crate::scattered::Group;
use crate::schedule::site::Site;
use crate::schedule::view::View;
use crate::schedule::wish::{Act, SCATTER, Wish};
use crate::{Placement, PlacementError, RecordStatus, StoreInfo};

/// Operators that may run at once beside a scatter. Each look of the schedulers passes over them.
const GOALS_MAX: usize = 10_000;

impl Placement {
    /// Spreads regions over the stores, evenly within the group. Returns those that cannot move
    /// now, and why.
    pub fn scatter(
        &mut self,
        regions: &[RegionId],
        group: &str,
        now: Instant,
    ) -> Vec<(RegionId, String)> {
        let mut of_group = self.operators.scattered.take(group, now);
        let mut begun = Vec::new();
        let mut failed = Vec::new();
        let mut view = self.view(now);
        let room = GOALS_MAX.saturating_sub(self.operators.goals.len());
        for id in regions {
            if begun.len() >= room {
                failed.push((*id, format!("{GOALS_MAX} operators are running already")));
                continue;
            }
            match scattered(&view, &mut of_group, *id) {
                Ok(Some(goal)) => {
                    view.take(&Wish { region: *id, act: Act::Goal(goal.clone()) }, SCATTER);
                    begun.push((*id, goal));
                }
                Ok(None) => {}
                Err(why) => failed.push((*id, why)),
            }
        }
        assert!(begun.len() + failed.len() <= regions.len(), "one goal each");
        self.operators.scattered.0.insert(group.to_owned(), of_group);
        for (id, goal) in begun {
            let region = self.regions.get(id).expect("found above").clone();
            self.operators.begin(&region, goal, SCATTER, now);
        }
        failed
    }

    /// ScatterRegion, for a list of regions or (older form) for one.
    #[expect(deprecated, reason = "older clients still send the single id")]
    pub fn scatter_region(
        &mut self,
        request: &pdpb::ScatterRegionRequest,
    ) -> Result<pdpb::ScatterRegionResponse, PlacementError> {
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
        let failed = self.scatter(&ids, &request.group, self.operators.now);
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

    /// GetOperator: what is being done to a region, by hand or unasked, or what became of what was
    /// last wanted by hand.
    pub fn get_operator(
        &self,
        request: &pdpb::GetOperatorRequest,
    ) -> Result<pdpb::GetOperatorResponse, PlacementError> {
        self.check_bootstrapped(request.header.as_ref())?;
        let id = RegionId(request.region_id);
        let goal = self.goal(id);
        // Orders come and go on the way to a goal.
        let stands = goal.as_ref().is_some_and(|goal| goal.status == RecordStatus::Running);
        let order = self.operators.order(id).filter(|_| !stands);
        let (name, status) = match (order, goal) {
            (Some(order), _) => {
                assert_eq!(order.region_id, id, "operators are kept by region");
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
}

/// Where a region goes; `None`: it is well where it is. Fails, and says why, if it cannot move.
fn scattered(view: &View<'_>, group: &mut Group, id: RegionId) -> Result<Option<Goal>, String> {
    let region = view.regions.get(id).ok_or_else(|| format!("region {id} is not known"))?;
    let live = view.infos.values().filter(|store: &&StoreInfo| !store.is_tombstone()).count();
    if live <= view.wanted && region.meta.peers.len() <= live {
        // It is on all stores, or about to be.
        return Ok(None);
    }
    if view.busy.contains(&id) {
        return Err(format!("region {id} is on its way already"));
    }
    if view.movable(id).is_none() {
        return Err(format!("region {id} is not fully replicated"));
    }
    let site = Site::of(view, region);
    let learns = site.copies.iter().any(|copy| !copy.votes);
    // The copies of TiFlash and the like stay, and so do those beside them.
    let copies = if learns { site.copies.clone() } else { group.places(view, &site) };
    let leader = group.add(view, &site, &copies);
    let now = region.leader_store();
    let leads = leader.or(region.leader_store());
    let Some(leader) = leads else { return Err(format!("region {id} has no leader")) };
    if copies == site.copies {
        return Ok((now != Some(leader)).then_some(Goal::TransferLeader(leader)));
    }
    Ok(Some(Goal::Scatter(copies.iter().map(|copy| copy.store).collect(), leader)))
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
