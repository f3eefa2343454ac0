//! Schedulers: each compares the stores, and moves leaders or replicas between them.
//!
//! The operators of a scheduler are added to the view before the next scheduler runs, so schedulers
//! never work against each other. A new scheduler is a function and a row of [`SCHEDULERS`].

pub(super) mod hot_regions;
pub(super) mod leaders;
pub(super) mod regions;

use base::RegionId;

use super::checkers::MOVE_REPLICAS;
use super::operator::Operator;
use super::order::Planned;
use super::view::View;
use crate::config::Checker;
use crate::config::schedulers::{
    BALANCE_HOT, BALANCE_LEADER, BALANCE_REGION, DRIVER, EVICT_LEADER, GRANT_LEADER,
};

type Scheduler = fn(&View<'_>) -> Vec<(RegionId, Operator)>;

/// In order of precedence: PD's name, the function, and the checkers whose pause stops it too.
const SCHEDULERS: [(&str, Scheduler, &[Checker]); 6] = [
    (EVICT_LEADER, leaders::evict, &[]),
    (GRANT_LEADER, leaders::grant, &[]),
    (DRIVER, leaders::prefer, &[]),
    (BALANCE_HOT, hot_regions::balance, MOVE_REPLICAS),
    (BALANCE_LEADER, leaders::balance, &[]),
    (BALANCE_REGION, regions::balance, MOVE_REPLICAS),
];

/// The orders of all schedulers that run, given the changes already recorded in the view.
pub(super) fn schedule(view: &mut View<'_>) -> Vec<Planned> {
    let mut planned = Vec::new();
    for (name, scheduler, checkers) in SCHEDULERS {
        if !view.config.runs(name, view.now) || !view.config.checks(checkers, view.now) {
            continue;
        }
        for (id, operator) in scheduler(view) {
            assert!(!view.busy.contains(&id), "two operators for region {id}");
            view.take(id, &operator, name);
            let region = view.regions.known(id).expect("the view has taken the operator");
            planned.extend(Planned::operator(view.regions, region, operator, name));
        }
    }
    planned
}
