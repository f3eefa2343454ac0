//! A slice of the simulation of whole clusters that is short enough for every change.
//!
//! Any change in the order of events redraws each seed. So no test asks what a certain seed did:
//! a test goes on with further seeds until the runs have reached the cases that it is about.

use std::time::Duration;

use pontoon_sim::cluster::{Fault, Options, Totals, TraceFilter, run_caught};

/// Within so many seeds each case has to be reached, the rare ones too.
const SEEDS_MAX: u64 = 300;

/// Runs at least `seeds`, and more until `is_enough`. `flags` spell the options for `./x sim`.
fn explore(options: &Options, flags: &str, seeds: u64, is_enough: fn(&Totals) -> bool) -> Totals {
    let mut totals = Totals::default();
    for seed in 0..SEEDS_MAX {
        match run_caught(seed, options) {
            Ok(report) => totals.add(&report.totals),
            Err(broken) => panic!("{broken}\nagain: ./x sim --seed {seed} --trace {flags}"),
        }
        if seed + 1 >= seeds && is_enough(&totals) {
            println!("{} seeds: {totals}", seed + 1);
            return totals;
        }
    }
    panic!("the runs do not reach what they should: {totals}\nnever: {:?}", totals.missing());
}

fn assert_one_history(options: &Options) {
    assert_eq!(run_caught(0, options), run_caught(0, options), "a seed is one history");
}

#[test]
fn clusters_keep_their_promises() {
    let totals = explore(&Options::default(), "", 40, |totals| {
        totals.missing().is_empty()
            && totals.ranges_deleted > 20
            && totals.snapshots > 50
            && totals.destroyed > 20
    });
    assert_eq!(totals.tangled, 0, "histories that nobody can tell: {totals}");
}

/// Crashes lose all that the engines have not flushed.
#[test]
fn clusters_keep_their_promises_without_the_engines_logs() {
    let options = Options { unlogged: Some(true), ..Options::default() };
    explore(&options, "--unlogged", 12, |it| it.syncs_put_off > 1_000 && it.snapshots > 20);
    assert_one_history(&options);
}

/// Little else fails, so that most of a run is damage and its repair.
#[test]
fn damaged_files_are_repaired() {
    let faults = [Fault::FileDamage, Fault::PowerLossMidTurn].into();
    let options = Options { faults, ..Options::default() };
    let flags = "--faults power-loss-mid-turn,file-damage";
    explore(&options, flags, 4, |totals| totals.files_removed > 10 && totals.merges > 0);
}

/// The same with listeners: events give the state at each checkpoint, and so does a restore.
#[test]
fn watches_and_logs_keep_their_promises() {
    let options = Options { changes: true, ..Options::default() };
    explore(&options, "--changes", 12, |totals| {
        let counts = totals.backups;
        counts.changes_heard > 2_000
            && counts.checkpoints_compared > 300
            && counts.watches_resumed > 20
            && counts.ranges_deleted > 10
            && totals.merges > 5
    });
    assert_one_history(&options);
    // A replica is removed while its listener has changes without their values.
    assert_eq!(run_caught(171, &options).err(), None);
}

/// The same with backups: each restore equals the model, and promised history stays.
#[test]
fn backups_keep_their_promises() {
    let options = Options { backups: true, ..Options::default() };
    explore(&options, "--backups", 24, |totals| {
        let counts = totals.backups;
        let kinds = [counts.ranges_deleted, counts.imports, counts.old_reads, counts.files];
        kinds.iter().all(|count| *count > 10)
            && counts.incremental > 50
            && counts.failed > 20
            && counts.resumed > 0
            && counts.keys_certain > counts.keys_compared / 3
            && totals.collected > 100
            && totals.merges > 10
    });
    assert_one_history(&options);
}

/// The same with transactional clients.
#[test]
fn transactions_keep_their_promises() {
    let options = Options { transactions: Some(true), ..Options::default() };
    explore(&options, "--transactions", 8, |it| it.txns_committed > 1_000 && it.sums > 100);
}

/// The same with serializable clients, whose commits are cut off and repeated.
#[test]
fn serializable_transactions_keep_their_promises() {
    let duration = Duration::from_secs(20);
    let options = Options { serializable: true, duration, ..Options::default() };
    explore(&options, "--serializable --seconds 20", 4, |totals| {
        let counts = totals.serializable;
        let kinds = [counts.with_keys, counts.with_ranges, counts.with_later_id, counts.repeated];
        kinds.iter().all(|count| *count > 100) && totals.clients_killed > 10 && totals.merges > 5
    });
    assert_one_history(&options);
}

/// The same with etcd's clients.
#[test]
fn etcd_keeps_its_promises() {
    let options = Options::etcd();
    explore(&options, "--etcd --no-transactions --clients 1", 8, |totals| {
        let counts = totals.etcd;
        counts.revisions > 2_000
            && counts.unanswered > 0
            && counts.follower_reads > 500
            && counts.events > 5_000
            && counts.cancelled > 20
            && counts.outlived > 4
            && counts.renewals > 100
            && counts.expired > 20
    });
    assert_one_history(&options);
}

/// The same seed gives the same run, and another seed another.
#[test]
fn runs_repeat() {
    for seed in [3, 11] {
        let run = || run_caught(seed, &Options::default()).map(|report| report.hash);
        assert_eq!(run(), run(), "seed {seed}");
    }
    let hash = |seed| run_caught(seed, &Options::default()).map(|report| report.hash);
    assert_ne!(hash(1), hash(2));
}

/// Tracing does not change a run: the hash identifies the run.
#[test]
fn a_run_is_the_same_when_it_is_traced() {
    let options = |trace| Options {
        duration: Duration::from_secs(10),
        transactions: Some(true),
        trace,
        ..Options::default()
    };
    let few = TraceFilter { kinds: vec!["start".to_owned()], ..TraceFilter::default() };
    assert_eq!(run_caught(5, &options(None)), run_caught(5, &options(Some(few))));
}
