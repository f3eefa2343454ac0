//! A slice of the simulation of whole clusters that is short enough for every change.

use std::time::Duration;

use pontoon_sim::cluster::{Options, Totals, TraceFilter, run_caught};

/// Seeds in the usual test run: some seconds. `./x sim` runs more.
const SEEDS: u64 = 40;

/// Within so many each kind of fault has to happen, the rare ones too.
const SEEDS_MAX: u64 = 200;

#[test]
fn clusters_keep_their_promises() {
    let mut totals = Totals::default();
    for seed in 0..SEEDS_MAX {
        if seed >= SEEDS && totals.missing().is_empty() {
            break;
        }
        match run_caught(seed, &Options::default()) {
            Ok(report) => totals.add(&report.totals),
            Err(broken) => panic!("{broken}\nagain: ./x sim --seed {seed} --trace"),
        }
    }
    println!("{totals}");
    assert_eq!(totals.missing(), [], "the runs do not reach what they should");
    assert!(totals.ranges_deleted > 20, "{totals}");
    assert!(totals.snapshots > 50 && totals.destroyed > 20, "{totals}");
    assert_eq!(totals.tangled, 0, "histories that nobody can tell: {totals}");
}

/// The same with listeners: events give the state at each checkpoint, and so does a restore.
#[test]
fn watches_and_logs_keep_their_promises() {
    let options = Options { changes: true, ..Options::default() };
    let mut totals = Totals::default();
    for seed in 0..12 {
        match run_caught(seed, &options) {
            Ok(report) => totals.add(&report.totals),
            Err(broken) => panic!("{broken}\nagain: ./x sim --seed {seed} --changes --trace"),
        }
    }
    let counts = totals.backups;
    assert!(counts.changes_heard > 2_000 && counts.checkpoints_compared > 300, "{totals}");
    assert!(counts.watches_resumed > 20 && counts.ranges_deleted > 10, "{totals}");
    assert!(totals.merges > 5, "{totals}");
    let twice = [0, 0].map(|seed| run_caught(seed, &options).map(|report| report.hash).ok());
    assert_eq!(twice[0], twice[1], "a seed is one run");
}

/// The same with backups: each restore equals the model, and promised history stays.
#[test]
fn backups_keep_their_promises() {
    let options = Options { backups: true, ..Options::default() };
    let mut totals = Totals::default();
    for seed in 0..24 {
        match run_caught(seed, &options) {
            Ok(report) => totals.add(&report.totals),
            Err(broken) => panic!("{broken}\nagain: ./x sim --seed {seed} --backups --trace"),
        }
    }
    let counts = totals.backups;
    assert!(counts.incremental > 50 && counts.failed > 20 && counts.resumed > 0, "{totals}");
    assert!(counts.ranges_deleted > 10 && counts.imports > 10 && counts.old_reads > 10, "{totals}");
    assert!(counts.files > 10, "{totals}");
    assert!(counts.keys_certain > counts.keys_compared / 3, "the model says little: {totals}");
    assert!(totals.collected > 100 && totals.merges > 10, "{totals}");
    let twice = [0, 0].map(|seed| run_caught(seed, &options).map(|report| report.hash).ok());
    assert_eq!(twice[0], twice[1], "a seed is one history");
}

/// The same with transactional clients.
#[test]
fn transactions_keep_their_promises() {
    let options = Options { transactions: Some(true), ..Options::default() };
    let mut totals = Totals::default();
    for seed in 0..8 {
        match run_caught(seed, &options) {
            Ok(report) => totals.add(&report.totals),
            Err(broken) => panic!("{broken}\nagain: ./x sim --seed {seed} --transactions --trace"),
        }
    }
    println!("{totals}");
    assert!(totals.txns_committed > 1_000 && totals.sums > 100, "{totals}");
}

/// The same with etcd's clients.
#[test]
fn etcd_keeps_its_promises() {
    let options = Options::etcd();
    let run = |seed| {
        run_caught(seed, &options).unwrap_or_else(|broken| {
            panic!("{broken}\nagain: ./x sim --seed {seed} --etcd --no-transactions --clients 1")
        })
    };
    let reports: Vec<_> = (0..8).map(run).collect();
    let mut totals = Totals::default();
    reports.iter().for_each(|report| totals.add(&report.totals));
    let counts = totals.etcd;
    assert!(counts.revisions > 2_000 && counts.unanswered > 0, "{totals}");
    assert!(counts.follower_reads > 500 && counts.events > 5_000, "{totals}");
    assert!(counts.cancelled > 20 && counts.outlived > 4, "{totals}");
    assert!(counts.renewals > 100 && counts.expired > 20, "{totals}");
    assert_eq!(run(0), reports[0], "a seed is one history");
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
