//! A checker examines a single region. The first checker that proposes an operator decides.
//!
//! A new checker is a function and a line of [`check`].

pub(super) mod locations;
mod merges;
pub(super) mod offers;
pub(super) mod replicas;
pub(super) mod ruled;

use base::PeerChange;

use super::operator::Operator;
use super::order::{Planned, Step};
use super::view::View;
use crate::RegionInfo;
use crate::config::Checker;
use crate::config::schedulers::{LOCATION, MERGE, SPLIT};

/// While either of these checkers is paused, replicas must stay where they are.
pub(super) const MOVE_REPLICAS: &[Checker] = &[Checker::Replica, Checker::Rule];

/// The first order that a checker wants for the region. `runs` says whether none of the given
/// checkers is paused.
pub(super) fn check(
    view: &View<'_>,
    region: &RegionInfo,
    runs: impl Fn(&[Checker]) -> bool,
) -> Option<Planned> {
    if view.busy.contains(&region.id()) {
        return None;
    }
    let begin = |operator: Option<Operator>, by, checkers: &[Checker]| {
        Planned::operator(view.regions, region, operator.filter(|_| runs(checkers))?, by)
    };
    let repair = || replicas::mend(view, region).filter(|step| runs(checkers_of(step)));
    begin(ruled::split(view, region), SPLIT, &[Checker::Split])
        .or_else(|| Planned::step(region, repair()?))
        .or_else(|| begin(locations::better_location(view, region), LOCATION, MOVE_REPLICAS))
        .or_else(|| begin(merges::merge(view, region), MERGE, &[Checker::Merge]))
}

/// The checkers of PD that are responsible for a step of the replica checker.
fn checkers_of(step: &Step) -> &'static [Checker] {
    let Step::ChangePeers(changes) = step else { return MOVE_REPLICAS };
    match changes.first() {
        None => &[Checker::JointState],
        Some(PeerChange::AddVoter(_)) => &[Checker::Learner, Checker::Replica, Checker::Rule],
        Some(_) => MOVE_REPLICAS,
    }
}

/// The actions that checkers may want for a region, until the region or the
/// cluster-wide state changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Outlook {
    /// No action, as for most regions.
    Settled,
    /// A merge, when merges may begin.
    Small,
    /// Any action.
    Lacks,
}

pub(super) fn outlook(view: &View<'_>, region: &RegionInfo) -> Outlook {
    if !replicas::is_whole(view, region) || !locations::is_apart(view, region) {
        Outlook::Lacks
    } else if view.settings.merge_limit > 0 && merges::is_small(view, region) {
        Outlook::Small
    } else {
        Outlook::Settled
    }
}
