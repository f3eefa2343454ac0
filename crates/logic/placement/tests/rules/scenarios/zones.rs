//! Zones, labels, rules.

use std::time::Duration;

use base::{RegionId, StoreId};
use bytes::Bytes;
use pontoon_placement::{PlacementRule, RuleChange, RuleRole};
use proto::metapb;

use super::{Run, SIZE, rule};
use crate::model::{GIB, Model, assert_even};

const DOWN: Duration = Duration::from_secs(31 * 60);

/// Stores in these zones, from store 1 on; every one is a host of its own.
fn zoned(seed: u64, zones: &[&str]) -> Model {
    let mut model = Model::new(seed, 0);
    (1..).zip(zones).for_each(|(id, zone)| join(&mut model, id, zone));
    model.limit(6_000.0);
    model
}

fn join(model: &mut Model, id: u64, zone: &str) {
    model.join(id, 1_024 * GIB, &[("zone", zone), ("host", &format!("h{id}"))]);
}

/// Of how many regions the copies are in so many zones, by that number.
fn spread(model: &Model, zones: &[&str]) -> [u64; 4] {
    let mut counts = [0; 4];
    for group in model.groups.values().filter(|group| group.meta.id != u64::MAX) {
        let peers = group.meta.peers.iter();
        let mut of: Vec<_> = peers.map(|peer| zones[peer.store_id as usize - 1]).collect();
        of.sort_unstable();
        of.dedup();
        counts[of.len()] += 1;
    }
    counts
}

pub(super) fn labels_are_set(run: &Run) -> Model {
    let zones = ["a", "a", "b", "b", "c", "c"];
    let regions = run.of(900);
    let mut model = zoned(run.seed, &zones);
    // Two copies of each region in one zone.
    let places = [[1, 2, 3], [3, 4, 5], [5, 6, 1], [2, 1, 6], [4, 3, 2], [6, 5, 4]];
    model.fill((0..regions).map(|at| places[at as usize % 6].to_vec()), SIZE);
    model.settle(60);
    assert_eq!(model.steps.peers, 0, "no labels, no zones");
    model.keep_apart(&["zone", "host"]);
    model.settle(4_000);
    assert_eq!(spread(&model, &zones), [0, 0, 0, regions]);
    assert_even(&model.copies(), regions / 2, 5);
    assert!(model.steps.peers as u64 <= run.of(950), "{:?}", model.steps);
    model.stay_calm();
    model
}

pub(super) fn second_zone(run: &Run) -> Model {
    let zones = ["a", "a", "a", "a", "a", "b", "b", "b"];
    let regions = run.of(1_000);
    let mut model = zoned(run.seed, &zones[..5]);
    model.spread(regions, 5, SIZE);
    model.keep_apart(&["zone", "host"]);
    model.settle(600);
    assert_eq!(model.steps.peers, 0);
    (6..=8).for_each(|id| join(&mut model, id, "b"));
    model.keep_apart(&["zone", "host"]);
    model.settle(4_000);
    assert_eq!(spread(&model, &zones), [0, 0, regions, 0]);
    assert_even(&model.copies(), regions * 3 / 8, 5);
    assert!(model.steps.peers as u64 <= regions * 5 / 4, "{:?}", model.steps);
    model.stay_calm();
    model
}

pub(super) fn zone_of_one_store(run: &Run) -> Model {
    let zones = ["a", "a", "a", "a", "a", "b"];
    let regions = run.of(1_000);
    let mut model = zoned(run.seed, &zones[..5]);
    model.spread(regions, 5, SIZE);
    model.settle(600);
    join(&mut model, 6, "b");
    model.keep_apart(&["zone", "host"]);
    model.settle(4_000);
    let copies = model.copies();
    assert_eq!(copies[5], regions, "one of each, though that is uneven");
    let why = model.host.placement.why_store(StoreId(6), model.host.now).unwrap();
    assert!(why.reasons.iter().any(|why| why.contains("would lie closer together")), "{why:?}");
    assert_even(&copies[..5], regions * 2 / 5, 5);
    assert!(model.steps.peers as u64 <= run.of(1_050), "{:?}", model.steps);
    model.stay_calm();
    model
}

pub(super) fn unequal_zones(run: &Run) -> Model {
    let zones = ["a", "a", "b", "b", "c"];
    let mut model = zoned(run.seed, &zones);
    // Neighbours in a ring.
    model.fill((0..200).map(|at| (0..3).map(|n| (at + n) % 5 + 1).collect()), SIZE);
    model.keep_apart(&["zone", "host"]);
    model.settle(4_000);
    let copies = model.copies();
    assert_eq!((copies[4], spread(&model, &zones)), (200, [0, 0, 0, 200]));
    assert_even(&copies[..4], 100, 8);
    assert!(model.steps.peers <= 180, "{:?}", model.steps);
    model.stay_calm();
    model
}

pub(super) fn no_labels(run: &Run) -> Model {
    let mut model = zoned(run.seed, &["a", "b", "c"]);
    model.spread(200, 3, SIZE);
    model.join(4, 1_024 * GIB, &[]);
    model.keep_apart(&["zone", "host"]);
    model.settle(600);
    assert_eq!((model.steps.peers, model.copies()[3]), (0, 0));
    let why = model.host.placement.why_store(StoreId(4), model.host.now).unwrap();
    assert!(why.reasons.iter().any(|why| why.contains("lacks some of the labels")), "{why:?}");
    model.stay_calm();
    model
}

/// Three zones of two stores; the third is lost for a while.
fn lost_zone(run: &Run, level: &str) -> (Model, u64) {
    let zones = ["a", "a", "b", "b", "c", "c"];
    let regions = run.of(900);
    let mut model = zoned(run.seed, &zones);
    model.keep_apart(&["zone", "host"]);
    model.set(&[("isolation-level", level)]);
    let places = [[1, 3, 5], [4, 6, 2], [5, 1, 4], [2, 3, 6]];
    model.fill((0..regions).map(|at| places[at as usize % 4].to_vec()), SIZE);
    model.settle(600);
    let before = model.steps.peers;
    (5..=6).for_each(|id| model.silence(id));
    model.pass(20);
    model.host.pass(DOWN);
    model.settle(4_000);
    let zones_now = spread(&model, &zones);
    let made = (model.steps.peers - before) as u64;
    let why = model.host.placement.why_region(RegionId(1_000), model.host.now).unwrap();
    if level.is_empty() {
        assert!((regions..=regions * 105 / 100).contains(&made), "{made} copies of {regions}");
        assert_eq!(zones_now, [0, 0, regions, 0]);
    } else {
        assert_eq!(made, 0, "rather none than two in a zone");
        assert!(why.reasons.iter().any(|why| why.contains("shares its zone")), "{why:?}");
    }
    (5..=6).for_each(|id| model.wake(id));
    model.settle(4_000);
    assert_eq!(spread(&model, &zones), [0, 0, 0, regions]);
    model.explained(3);
    model.stay_calm();
    (model, made)
}

pub(super) fn lost_with_level(run: &Run) -> Model {
    lost_zone(run, "zone").0
}

pub(super) fn lost_without_level(run: &Run) -> Model {
    let (model, made) = lost_zone(run, "");
    assert!(model.steps.peers as u64 <= 2 * made, "{:?}", model.steps);
    model
}

pub(super) fn five_places(run: &Run) -> Model {
    let mut model = Model::new(run.seed, 0);
    let places = ["a", "a", "a", "a", "b", "c", "d", "e", "x"];
    (1..).zip(places).for_each(|(id, place)| model.join(id, 1_024 * GIB, &[("place", place)]));
    let voter = |place: &&str| rule(place, RuleRole::Voter, 1, "place", &[*place]);
    let mut rules: Vec<PlacementRule> = ["a", "b", "c", "d", "e"].iter().map(voter).collect();
    rules.push(rule("x", RuleRole::Learner, 1, "place", &["x"]));
    model.rules(&rules);
    let regions = run.of(1_000).min(300);
    model.fill((0..regions).map(|at| vec![at % 4 + 1, 5, 6, 7, 8, 9]), SIZE);
    model.learn_on(9);
    model.settle(600);
    assert_eq!(model.steps.peers, 0);
    assert_eq!(model.copies(), [[regions / 4; 4].to_vec(), vec![regions; 5]].concat());
    assert_even(&model.leaders()[4..8], model.leaders()[4], 20);
    model.stay_calm();
    model
}

pub(super) fn one_more_leader(run: &Run) -> Model {
    let mut model = Model::new(run.seed, 0);
    for id in 1..=6 {
        model.join(id, 1_024 * GIB, &[("half", if id <= 3 { "a" } else { "b" })]);
    }
    model.spread(300, 6, SIZE);
    model.settle(600);
    assert_eq!(model.steps.peers, 0);
    model.limit(6_000.0);
    let leader = PlacementRule {
        group: "pd".to_owned(),
        ..rule("leader", RuleRole::Leader, 1, "half", &["a"])
    };
    let change = [RuleChange::Put(leader)];
    model.host.write(|placement| placement.change_rules(&change)).unwrap();
    model.checks.begin();
    model.settle(4_000);
    assert_even(&model.leaders()[..3], 100, 6);
    assert_eq!(model.leaders()[3..], [0; 3]);
    assert!(model.steps.peers == 300, "{:?}", model.steps);
    assert!(model.steps.leaders <= 250, "{:?}", model.steps);
    model.explained(4);
    assert_eq!(model.copies().iter().sum::<u64>(), 1_200);
    model.stay_calm();
    model
}

pub(super) fn fewer_copies(run: &Run) -> Model {
    let mut model = Model::new(run.seed, 5);
    model.set(&[("max-replicas", "5")]);
    model.fill((0..200).map(|at| (0..5).map(|n| (at + n) % 5 + 1).collect()), SIZE);
    model.settle(600);
    (4..=5).for_each(|id| model.silence(id));
    model.pass(30);
    model.set(&[("max-replicas", "3")]);
    model.settle(600);
    assert_eq!(model.copies(), [200, 200, 200, 0, 0], "those that were there stay");
    assert_eq!((model.steps.removals, model.steps.peers), (400, 0));
    model
}

pub(super) fn tiflash(run: &Run) -> Model {
    let mut model = Model::new(run.seed, 3);
    model.join(4, 1_024 * GIB, &[("engine", "tiflash")]);
    let learner = rule("learner", RuleRole::Learner, 1, "engine", &["tiflash"]);
    let learner = RuleChange::Put(PlacementRule { group: "tiflash".to_owned(), ..learner });
    model.host.write(|placement| placement.change_rules(&[learner])).unwrap();
    model.spread(100, 3, SIZE);
    model.settle(600);
    assert_eq!((model.copies()[3], model.steps.peers), (100, 100), "one learner of each");
    model.silence(3);
    model.host.pass(DOWN);
    model.settle(600);
    assert_eq!((model.leaders()[3], model.steps.peers), (0, 100));
    let why = model.host.placement.why_region(RegionId(1_000), model.host.now).unwrap();
    assert!(why.reasons.iter().any(|why| why == "it lacks a replica: voter"), "{why:?}");
    assert!(why.reasons.iter().any(|why| why == "there is no other store"), "{why:?}");
    model.join(5, 1_024 * GIB, &[]);
    model.settle(4_000);
    assert_eq!(model.copies(), [100, 100, 0, 100, 100]);
    assert_eq!(model.steps.peers, 200, "one a region");
    let votes = |group: &metapb::Region| {
        group.peers.iter().any(|p| p.store_id == 4 && p.role() != metapb::PeerRole::Learner)
    };
    assert!(!model.groups.values().any(|group| votes(&group.meta)));
    model.stay_calm();
    model
}

pub(super) fn table_on_three(run: &Run) -> Model {
    let regions = run.of(1_000);
    let mut model = Model::new(run.seed, 0);
    for id in 1..=5 {
        model.join(id, 1_024 * GIB, &[("disk", if id <= 3 { "ssd" } else { "hdd" })]);
    }
    model.spread(regions, 5, SIZE);
    model.settle(600);
    model.limit(6_000.0);
    // The table begins and ends within regions.
    let key = |at: u64| Bytes::from(format!("{at:07}5"));
    let start = key(regions / 5);
    let end = key(2 * regions / 5);
    let table = rule("table", RuleRole::Voter, 3, "disk", &["ssd"]);
    model.rules(&[PlacementRule { start: start.clone(), end: end.clone(), ..table }]);
    model.settle(10_000);
    assert_eq!(model.steps.splits, 2);
    let mut of_table = [0_u64; 5];
    for group in model.groups.values().filter(|g| g.meta.id != u64::MAX) {
        let inside = group.meta.start_key >= start && group.meta.start_key < end;
        assert!(!inside || group.meta.end_key <= end, "it lies across the border");
        let peers = group.meta.peers.iter().filter(|_| inside);
        peers.for_each(|peer| of_table[peer.store_id as usize - 1] += 1);
    }
    assert_eq!(of_table, [regions / 5 + 1, regions / 5 + 1, regions / 5 + 1, 0, 0]);
    assert_even(&model.copies(), regions * 3 / 5, 5);
    // Two fifths of the table's copies move in, as many others out.
    assert!(model.steps.peers as u64 <= run.of(480 * 12 / 10), "{:?}", model.steps);
    model.stay_calm();
    model
}
