//! Scheduling decisions for regions, computed from a single view. Pure code.
//!
//! ```text
//!   Placement ──> View: stores, regions, settings, ──> SCHEDULERS, one after the other ──> wishes
//!                 and what running orders will change          each a function
//! ```
//!
//! A scheduler looks either at a single region (for a missing replica or a better place) or at the
//! stores (for too many leaders or too much data). Only the first wish for a region counts. Each
//! wish is then added to the view, so schedulers never work against each other.
//!
//! | file | what |
//! | --- | --- |
//! | `view` | the value |
//! | `level` | when stores are even |
//! | `replicas`, `ruled` | copies that are missing, lost or too many; where rules ask for them |
//! | `site` | what a region's copies are worth |
//! | `place`, `places` | copies that are in one zone without need |
//! | `merges` | small neighbours |
//! | `leaders`, `space`, `heat` | balance |
//! | `obstacles` | what keeps balance from it, for people |
//!
//! A new scheduler is a function and a row of [`SCHEDULERS`].

pub(crate) mod heat;
pub(crate) mod leaders;
pub(crate) mod level;
pub(crate) mod merges;
pub(crate) mod obstacles;
pub(crate) mod places;
pub(crate) mod replicas;
pub(crate) mod ruled;
pub(crate) mod site;
pub(crate) mod space;
pub(crate) mod view;
pub(crate) mod wish;

use self::view::View;
use self::wish::{
    Act, BALANCE_HOT, BALANCE_LEADER, BALANCE_REGION, CUT, DRIVER, EVICT_LEADER, GRANT_LEADER,
    LOCATION, MERGE, REPLICA, Wish,
};
use crate::RegionInfo;
use crate::checkers::Checker;

/// A row of the table.
pub(crate) struct Scheduler {
    /// As PD spells it.
    pub(crate) name: &'static str,
    pub(crate) work: Work,
    /// The scheduler is idle while any of these checkers is paused.
    pub(crate) rests_with: &'static [Checker],
}

/// A scheduler's function, which examines either a region or the stores.
#[derive(Clone, Copy)]
pub(crate) enum Work {
    Region(fn(&View<'_>, &RegionInfo) -> Option<Act>),
    Stores(fn(&View<'_>) -> Vec<Wish>),
}

/// Pausing the replica checker means that replicas must stay where they are.
const MOVES_COPIES: &[Checker] = &[Checker::Replica, Checker::Rule];

/// The schedulers, in order of precedence.
pub(crate) const SCHEDULERS: &[Scheduler] = &[
    Scheduler { name: CUT, work: Work::Region(ruled::cut), rests_with: &[Checker::Split] },
    // Which checker stands for which of its steps is decided step by step.
    Scheduler { name: REPLICA, work: Work::Region(replicas::mend), rests_with: &[] },
    Scheduler {
        name: LOCATION,
        work: Work::Region(places::better_place),
        rests_with: MOVES_COPIES,
    },
    Scheduler { name: MERGE, work: Work::Region(merges::merge), rests_with: &[Checker::Merge] },
    Scheduler { name: EVICT_LEADER, work: Work::Stores(leaders::evict), rests_with: &[] },
    Scheduler { name: GRANT_LEADER, work: Work::Stores(leaders::grant), rests_with: &[] },
    Scheduler { name: DRIVER, work: Work::Stores(leaders::prefer), rests_with: &[] },
    Scheduler { name: BALANCE_HOT, work: Work::Stores(heat::balance), rests_with: MOVES_COPIES },
    Scheduler { name: BALANCE_LEADER, work: Work::Stores(leaders::balance), rests_with: &[] },
    Scheduler {
        name: BALANCE_REGION,
        work: Work::Stores(space::balance),
        rests_with: MOVES_COPIES,
    },
];

/// The actions that per-region schedulers may want for a region, until the region or the
/// cluster-wide state changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Outlook {
    /// No action, as for most regions.
    Settled,
    /// A merge, when merges may begin.
    Small,
    /// Any action.
    Lacks,
}

pub(crate) fn outlook(view: &View<'_>, region: &RegionInfo) -> Outlook {
    if !replicas::is_whole(view, region) || !places::is_apart(view, region) {
        Outlook::Lacks
    } else if view.settings.merge_limit > 0 && merges::is_small(view, region) {
        Outlook::Small
    } else {
        Outlook::Settled
    }
}

/// The first action that a scheduler wants for a region, with the scheduler's name.
pub(crate) fn look_at(
    view: &View<'_>,
    region: &RegionInfo,
    works: impl Fn(&Scheduler, &Act) -> bool,
) -> Option<(Act, &'static str)> {
    if view.busy.contains(&region.id()) {
        return None;
    }
    SCHEDULERS.iter().find_map(|scheduler| {
        let Work::Region(look) = scheduler.work else { return None };
        let act = look(view, region)?;
        works(scheduler, &act).then_some((act, scheduler.name))
    })
}

/// The wishes of the store-level schedulers, given the changes already recorded in the view.
pub(crate) fn look_at_stores(
    view: &mut View<'_>,
    works: impl Fn(&Scheduler) -> bool,
) -> Vec<(Wish, &'static str)> {
    let mut wishes = Vec::new();
    for scheduler in SCHEDULERS.iter().filter(|scheduler| works(scheduler)) {
        let Work::Stores(look) = scheduler.work else { continue };
        for wish in look(view) {
            assert!(!view.busy.contains(&wish.region), "two wishes for region {}", wish.region);
            view.take(&wish, scheduler.name);
            wishes.push((wish, scheduler.name));
        }
    }
    wishes
}
