//! Failures, removals, upgrades.

use std::time::Duration;

use base::StoreId;
use proto::metapb;

use super::{Run, SIZE};
use crate::host::{peer, region};
use crate::leaving::{EVICT, evict};
use crate::model::{GIB, MIB, Model, assert_even};

/// A little longer than it takes until a silent store counts as lost.
const DOWN: Duration = Duration::from_secs(30 * 60);

fn six(run: &Run, full: u64) -> (Model, u64) {
    let regions = run.of(full);
    let mut model = Model::new(run.seed, 6);
    model.mix(regions, 6, SIZE);
    model.settle(600);
    assert_eq!(model.steps.peers, 0);
    (model, regions)
}

pub(super) fn dies(run: &Run) -> Model {
    let (mut model, regions) = six(run, 3_000);
    model.silence(1);
    model.pass(30);
    assert_eq!(model.steps.peers, 0, "it may come back");
    model.host.pass(DOWN);
    let took = model.settle(4_000);
    assert_even(&model.copies()[1..], regions * 3 / 5, 5);
    assert!(model.steps.peers as u64 <= run.of(1_550), "{:?}", model.steps);
    // A store receives a copy in 2.4 s: five of them work at once.
    assert!(took <= 60 + regions / 2 * 24 / 10 / 4, "{took} s");
    model.explained(3);
    model.stay_calm();
    model
}

pub(super) fn comes_back(run: &Run) -> Model {
    let (mut model, regions) = six(run, 3_000);
    model.silence(1);
    model.pass(10);
    model.host.pass(DOWN);
    model.until(4_000, |model| model.steps.peers as u64 >= regions / 4);
    model.wake(1);
    model.settle(10_000);
    assert_even(&model.copies(), regions / 2, 5);
    assert!(model.steps.peers as u64 <= run.of(1_600), "{:?}", model.steps);
    model.explained(3);
    model.stay_calm();
    model
}

pub(super) fn rolling_restart(run: &Run) -> Model {
    let (mut model, regions) = six(run, 6_000);
    for id in 1..=6 {
        evict(&mut model, id);
        model.until(180, |model| model.leaders()[id as usize - 1] == 0);
        model.silence(id);
        model.pass(60);
        model.wake(id);
        model.host.write(|placement| placement.remove_scheduler(EVICT)).unwrap();
        model.settle(300);
    }
    assert_even(&model.leaders(), regions / 6, 6);
    assert_eq!(model.steps.peers, 0);
    assert!(model.steps.leaders as u64 <= run.of(12_500), "{:?}", model.steps);
    model.stay_calm();
    model
}

pub(super) fn broken_upgrade(run: &Run) -> Model {
    let (mut model, regions) = six(run, 600);
    evict(&mut model, 3);
    model.settle(600);
    assert_eq!(model.leaders()[2], 0);
    let why = model.host.placement.why_store(StoreId(3), model.host.now).unwrap();
    assert!(why.reasons[0].contains("evict-leader-scheduler is set for it"), "{why:?}");
    model.silence(3);
    model.pass(30);
    model.wake(3);
    // Stores tell their start in seconds of the clock.
    model.disks.get_mut(&3).unwrap().started = u32::try_from(model.host.time_ms() / 1_000).unwrap();
    model.report_stores();
    model.pass(550);
    assert_eq!(model.leaders()[2], 0);
    model.pass(120);
    assert_even(&model.leaders(), regions / 6, 10);
    model.stay_calm();
    model
}

pub(super) fn slow_disk(run: &Run) -> Model {
    let (mut model, regions) = six(run, 6_000);
    model.disks.get_mut(&2).unwrap().slow_score = 100;
    model.until(120, |model| model.leaders()[1] == 0);
    let why = model.host.placement.why_store(StoreId(2), model.host.now).unwrap();
    assert!(why.reasons[0].contains("its disk is slow"), "{why:?}");
    model.wait(480);
    model.disks.get_mut(&2).unwrap().slow_score = 1;
    model.wait(560);
    assert_eq!(model.leaders()[1], 0, "it was not well for long enough");
    model.pass(60);
    model.settle(600);
    assert_even(&model.leaders(), regions / 6, 6);
    assert!(model.steps.leaders as u64 <= run.of(2_100), "{:?}", model.steps);
    assert_eq!(model.steps.peers, 0);
    model.stay_calm();
    model
}

pub(super) fn slow_disks(run: &Run) -> Model {
    let (mut model, _) = six(run, 600);
    model.disks.values_mut().for_each(|disk| disk.slow_score = 100);
    model.wait(600);
    assert_eq!(model.steps.leaders, 0, "it is the load");
    for (id, disk) in &mut model.disks {
        disk.slow_score = if [2, 5].contains(id) { 100 } else { 1 };
    }
    model.until(120, |model| model.leaders()[1] + model.leaders()[4] == 0);
    assert_eq!(model.steps.peers, 0);
    model.stay_calm();
    model
}

pub(super) fn stuck_region(run: &Run) -> Model {
    let regions = run.of(1_000);
    let mut model = Model::new(run.seed, 4);
    (5..=6).for_each(|id| model.join(id, 1_024 * GIB, &[]));
    model.spread(regions, 4, SIZE);
    let last = 1_000 + 10 * (regions - 1);
    let mut stuck = metapb::Region { peers: Vec::new(), ..model.groups[&last].meta.clone() };
    stuck.peers = (4..=6).map(|store| peer(last + store, store)).collect();
    assert_eq!(stuck.end_key, region(2, "", "", 1).end_key, "the last one");
    model.insert(stuck, SIZE);
    model.set(&[("region-schedule-limit", "0")]);
    model.pass(20);
    (5..=6).for_each(|id| model.silence(id));
    model.host.pass(DOWN);
    model.pass(10);
    model.set(&[("region-schedule-limit", "2048")]);
    model.host.write(|placement| placement.remove_store(StoreId(4), false)).unwrap();
    model.settle(10_000);
    assert_eq!(model.copies()[3], 1, "one cannot leave");
    let why = model.host.placement.why_store(StoreId(4), model.host.now).unwrap();
    assert!(why.reasons[1].contains(&format!("region {last} is still here")), "{why:?}");
    let progress = model.host.placement.removals();
    assert!((0.9..1.0).contains(&progress[0].done), "{progress:?}");
    assert!(model.steps.peers as u64 <= run.of(750), "{:?}", model.steps);
    model
}

pub(super) fn new_driver(run: &Run) -> Model {
    let regions = run.of(100_000);
    let mut model = Model::new(run.seed, 4);
    model.spread(regions, 4, 2 * MIB);
    model.limit(1_000.0);
    model.join(5, 1_024 * GIB, &[]);
    model.until(40_000, |model| model.copies()[4] >= regions * 3 / 10);
    model.restart();
    model.pass(20);
    let before = model.steps.peers;
    model.pass(40);
    assert!(model.steps.peers > before, "it goes on within a minute");
    model.settle(40_000);
    assert_even(&model.copies(), regions * 3 / 5, 2);
    assert!(model.steps.peers as u64 <= regions * 63 / 100, "{:?}", model.steps);
    model.stay_calm();
    model
}
