//! Explains why a store does not have its share. Samples regions as balancing does, and finds the
//! reason why each region does not move.

use std::collections::BTreeMap;

use base::StoreId;

use crate::RegionInfo;
use crate::schedule::controller::Record;
use crate::schedule::level::Levels;
use crate::schedule::operator::Operator;
use crate::schedule::schedulers::leaders::is_well;
use crate::schedule::schedulers::regions;
use crate::schedule::site::Site;
use crate::schedule::view::View;

/// Regions that are looked at.
const LOOKS: usize = 256;

/// Whether a region can move, or else the reason why not.
type Verdict = Result<(), &'static str>;

/// The verdicts for a store that has more or less than its share.
struct Looked {
    all: usize,
    free: usize,
    kept: BTreeMap<&'static str, usize>,
}

impl Looked {
    fn at(verdicts: impl Iterator<Item = Verdict>) -> Self {
        let mut looked = Self { all: 0, free: 0, kept: BTreeMap::new() };
        for verdict in verdicts {
            looked.all += 1;
            match verdict {
                Ok(()) => looked.free += 1,
                Err(why) => *looked.kept.entry(why).or_default() += 1,
            }
        }
        looked
    }

    /// The most frequent reason, if nothing can move at all.
    fn tell(&self, what: &str) -> Option<String> {
        if self.free > 0 {
            return None;
        }
        let Some((why, count)) = self.kept.iter().max_by_key(|(_, count)| **count) else {
            return Some(format!("there are no {what} that could move"));
        };
        let Self { all, .. } = self;
        Some(format!("of {all} {what} that could move {count} {why}"))
    }
}

/// Why no data move from store `from` to store `to`. `None` if a region can move.
pub(super) fn of_data(
    view: &View<'_>,
    levels: &Levels,
    from: StoreId,
    to: StoreId,
) -> Option<String> {
    let unit = regions::piece(view);
    let regions = view.regions.by_store().regions(from, 0).take(LOOKS);
    let verdicts = regions.filter_map(|id| view.regions.get(id)).map(|region| {
        common(view, region)?;
        let site = Site::of(view, region);
        let size = view.size(region) as f64 / unit;
        if !view.is_worth_moving(region) {
            Err("are empty")
        } else if region.peers().iter().any(|peer| peer.store_id == to) {
            Err("have a replica there already")
        } else if !site.may_move(from, to) {
            Err("would lie closer together, or where rules do not want them")
        } else if !levels.allow(from, to, size) {
            Err("are so large that the other store would have too much")
        } else if view.overheats(from, to, region.work_on(from)) {
            Err("have so much traffic that the other store would be busier")
        } else {
            Ok(())
        }
    });
    Looked::at(verdicts).tell("regions")
}

/// The same for leaders.
pub(super) fn of_leaders(
    view: &View<'_>,
    levels: &Levels,
    from: StoreId,
    to: StoreId,
) -> Option<String> {
    let regions = view.regions.by_store().led(from, 0).take(LOOKS);
    let verdicts = regions.filter_map(|id| view.regions.get(id)).map(|region| {
        common(view, region)?;
        let peer = region.meta.peers.iter().find(|peer| peer.store_id == to.0);
        let Some(peer) = peer else { return Err("have no replica there that could lead") };
        if !is_well(region, peer) {
            Err("have a replica there that lags or has no vote")
        } else if !Site::of(view, region).may_lead(to) {
            Err("are led where a rule wants it")
        } else if view.overheats(from, to, region.load.leading()) {
            Err("have so much traffic that the other store would be busier")
        } else if !levels.allow(from, to, 1.0) {
            Err("would leave the first store with less than the other")
        } else {
            Ok(())
        }
    });
    Looked::at(verdicts).tell("leaders")
}

fn common(view: &View<'_>, region: &RegionInfo) -> Verdict {
    let id = region.id();
    if view.busy.contains(&id) {
        Err("are on their way")
    } else if view.recent.resting.contains_key(&id) {
        Err("are left alone for a while: a move has failed, or somebody moved them by hand")
    } else if view.is_pinned(region) {
        Err("are kept where they are by the label schedule=deny")
    } else if view.cluster.damage_in(region).is_some() {
        Err("have a damaged replica")
    } else if view.movable(id).is_none() {
        Err("lack a replica, or have one that lags")
    } else {
        Ok(())
    }
}

/// How many operators of the scheduler bring something to the store, or take something from there.
pub(super) fn moves(view: &View<'_>, scheduler: &str, store: StoreId) -> usize {
    let concerns = |record: &&Record| match record.goal {
        Operator::TransferPeer(from, to) | Operator::TransferLearner(from, to) => {
            from == store || to == store
        }
        Operator::TransferLeader(to) => {
            let leader = view.regions.get(record.region_id).and_then(|it| it.leader_store());
            to == store || leader == Some(store)
        }
        _ => false,
    };
    view.controller.current().filter(|record| record.by == scheduler).filter(concerns).count()
}
