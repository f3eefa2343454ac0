//! Each rule of the core, broken on purpose, is found by the checks.

use std::time::Duration;

use pontoon_sim::Broken;
use pontoon_sim::cluster::{self, Mutation, Options};
use pontoon_sim::raft::{Rule, hunt};

/// How long the hunt for one rule may take.
const LIMIT: Duration = Duration::from_secs(60);

#[test]
fn every_broken_rule_is_found() {
    println!("| rule | seeds | seconds | what found it |");
    let mut missed = Vec::new();
    for rule in Rule::ALL {
        let hunt = hunt(rule, LIMIT);
        println!("{hunt}");
        if hunt.found.is_none() {
            missed.push(rule);
        }
    }
    assert_eq!(missed, [], "broken, and not found");
}

#[test]
fn a_file_that_is_dropped_before_its_marks_is_found() {
    let hunt = cluster::hunt(Mutation::Store(base::rule::Rule::MarkBeforeDrop), LIMIT);
    let is_found = |broken: &Broken| broken.what.contains("dropped behind durable marks");
    assert!(hunt.found.as_ref().is_some_and(is_found), "{hunt}");
}

#[test]
fn every_broken_rule_of_serializable_transactions_is_found() {
    for rule in base::rule::Rule::OF_SERIALIZABLE {
        let breaks = Some(Mutation::Serializable(*rule));
        let duration = Duration::from_secs(20);
        let options = Options { serializable: true, duration, breaks, ..Options::default() };
        let found = (0..10).find_map(|seed| cluster::run_caught(seed, &options).err());
        let is_stale = |broken: &Broken| broken.what.starts_with("serializability: StaleRead");
        assert!(found.as_ref().is_some_and(is_stale), "{rule:?}: {found:?}");
    }
}

#[test]
fn every_broken_rule_of_backups_is_found() {
    let of_backups = Mutation::all().into_iter().filter(|it| matches!(it, Mutation::Backup(_)));
    let hunts: Vec<_> = of_backups.map(|mutation| cluster::hunt(mutation, LIMIT)).collect();
    hunts.iter().for_each(|hunt| println!("{hunt}"));
    assert!(!hunts.is_empty() && hunts.iter().all(|hunt| hunt.found.is_some()));
}
