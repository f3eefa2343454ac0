//! Regions and space.

use base::StoreId;

use super::{Run, SIZE};
use crate::model::{GIB, MIB, Model, assert_even};

/// Longer than the hour for which nothing is merged after a start.
pub(super) const GROWN: u64 = 3_700;

pub(super) fn one_joins(run: &Run) -> Model {
    let regions = run.of(1_000);
    let mut model = Model::new(run.seed, 3);
    model.spread(regions, 3, SIZE);
    model.settle(60);
    assert_eq!((model.steps.leaders, model.steps.peers), (0, 0), "it was even");
    model.join(4, 1_024 * GIB, &[]);
    let took = model.settle(4_000);
    assert!(model.steps.peers as u64 <= regions * 79 / 100, "{:?}", model.steps);
    // 15 copies a minute are the limit.
    assert!(took <= regions * 75 / 100 * 4 + 120, "{took} s");
    model.is_even(regions * 3 / 4, regions / 4);
    model
}

pub(super) fn three_join(run: &Run) -> Model {
    let regions = run.of(1_000);
    let mut model = Model::new(run.seed, 3);
    model.spread(regions, 3, SIZE);
    (4..=6).for_each(|id| model.join(id, 1_024 * GIB, &[]));
    for _ in 0..regions / 20 {
        model.pass(30);
        let copies = &model.copies()[3..];
        let least = copies.iter().min().unwrap();
        let most = copies.iter().max().unwrap();
        assert!(most - least <= 2 + most / 5, "{copies:?}");
    }
    model.settle(4_000);
    assert!(model.steps.peers as u64 <= regions * 157 / 100, "{:?}", model.steps);
    model.is_even(regions / 2, regions / 6);
    model
}

pub(super) fn joins_and_leaves(run: &Run) -> Model {
    let regions = run.of(4_000);
    let mut model = Model::new(run.seed, 6);
    model.spread(regions, 6, SIZE);
    model.join(7, 1_024 * GIB, &[]);
    model.settle(10_000);
    let came = model.steps.peers as u64;
    assert!(came <= regions * 45 / 100, "{:?}", model.steps);
    model.checks.begin();
    model.host.write(|placement| placement.remove_store(StoreId(7), false)).unwrap();
    model.pass(120);
    let progress = model.host.placement.removals();
    assert!(progress[0].done > 0.0 && progress[0].left.is_some(), "{progress:?}");
    model.settle(10_000);
    assert_eq!(model.copies()[6], 0);
    assert!(model.steps.peers as u64 - came <= regions * 45 / 100, "{:?}", model.steps);
    let now = model.host.now;
    let buried = model.host.write(|placement| Ok(placement.bury_stores(now))).unwrap();
    assert_eq!(buried, [StoreId(7)]);
    model.silence(7);
    assert_even(&model.copies()[..6], regions / 2, 3);
    model.stay_calm();
    model
}

pub(super) fn unequal_disks(run: &Run) -> Model {
    let mut model = Model::new(run.seed, 3);
    for id in 1..=3 {
        model.disks.get_mut(&id).unwrap().capacity = run.of(300) * GIB;
    }
    (4..=5).for_each(|id| model.join(id, run.of(100) * GIB, &[]));
    // 70 % of all.
    model.spread(run.of(2_730), 3, SIZE);
    model.limit(60.0);
    for _ in 0..run.of(2_000) / 60 {
        model.pass(60);
        assert!(model.full()[3..].iter().all(|full| *full <= 85), "{:?}", model.full());
    }
    model.settle(10_000);
    assert!(model.full().iter().all(|full| (65..=75).contains(full)), "{:?}", model.full());
    model.stay_calm();
    model
}

/// Stores are compared by the share of their room that data fill. Equal shares leave store 5 with
/// 452 of its 602 GiB, so 1,600 replicas have to move. PD moves only 1,150, because its score lets
/// that disk stay 78 % full beside disks that are 61 % full.
pub(super) fn files_of_others(run: &Run) -> Model {
    let mut model = Model::new(run.seed, 5);
    for disk in model.disks.values_mut() {
        disk.capacity = run.of(1_024) * GIB;
    }
    // 60 % of each.
    model.spread(run.of(10_700), 5, SIZE);
    model.settle(600);
    let before = model.steps.peers as u64;
    model.disks.get_mut(&5).unwrap().other = run.of(300) * GIB;
    model.checks.begin();
    model.settle(20_000);
    assert!(model.full().iter().all(|full| *full <= 80), "{:?}", model.full());
    let moved = model.steps.peers as u64 - before;
    assert!(moved <= run.of(1_700), "{moved} copies");
    model.stay_calm();
    model
}

pub(super) fn tables_are_dropped(run: &Run) -> Model {
    let mut model = Model::new(run.seed, 5);
    for disk in model.disks.values_mut() {
        disk.capacity = run.of(1_000) * GIB / 10;
    }
    // 85 % of each.
    let regions = run.of(1_500);
    model.spread(regions, 5, SIZE);
    model.set(&[("merge-schedule-limit", "8")]);
    model.wait(GROWN);
    assert_eq!((model.steps.merges, model.steps.peers), (0, 0));
    for at in regions / 4..regions / 2 {
        model.empty(1_000 + 10 * at);
    }
    model.pass(60);
    assert!(model.steps.merges > 0, "no merge within a minute");
    model.settle(10_000);
    let dropped = (regions / 4) as usize;
    assert!(model.steps.merges >= dropped - 2, "{:?}, of {dropped}", model.steps);
    model.stay_calm();
    model
}

/// Stores tell how much of the disk a region takes, so that is what is compared.
pub(super) fn half_the_space(run: &Run) -> Model {
    let regions = run.of(2_000);
    let mut model = Model::new(run.seed, 4);
    for disk in model.disks.values_mut() {
        disk.capacity = run.of(200) * GIB;
    }
    // Stores 1 and 2 have a copy of all, and those of 3 compress well.
    model.fill((0..regions).map(|at| vec![1, 2, 3 + at % 2]), SIZE);
    for at in (0..regions).step_by(2) {
        model.resize(1_000 + 10 * at, SIZE / 2);
    }
    model.limit(60.0);
    model.settle(20_000);
    let full = model.full();
    let least = full.iter().min().unwrap();
    let most = full.iter().max().unwrap();
    assert!(most - least <= 5, "{full:?}");
    assert!(model.steps.peers as u64 <= regions * 3 / 5, "{:?}", model.steps);
    model.stay_calm();
    model
}

pub(super) fn empty_regions(run: &Run) -> Model {
    let full = run.of(3_000);
    let empty = run.of(10_000);
    let mut model = Model::new(run.seed, 5);
    let places = (0..full).map(|at| (0..3).map(|n| (at + n) % 5 + 1).collect());
    model.fill(places.chain((0..empty).map(|_| vec![1, 2, 3])), SIZE);
    for at in full..full + empty {
        model.resize(1_000 + 10 * at, 0);
    }
    model.settle(600);
    assert_eq!(model.steps.peers, 0, "the data were even");
    model.stay_calm();
    model
}

pub(super) fn large_regions(run: &Run) -> Model {
    // Never fewer: two large regions cannot be spread over four stores.
    let regions = 2_000;
    let mut model = Model::new(run.seed, 4);
    model.disks.values_mut().for_each(|disk| disk.capacity = 4_096 * GIB);
    model.spread(regions, 4, SIZE);
    for at in (0..regions).step_by(100) {
        model.resize(1_000 + 10 * at, 10 * GIB);
    }
    model.limit(60.0);
    model.settle(40_000);
    // Two stores have ten large regions more than the two others. Four moves from each would do.
    assert!(model.steps.peers <= 3 * 8, "{:?}", model.steps);
    let data: Vec<u64> = (1..=4).map(|id| model.data(id) / MIB).collect();
    let least = data.iter().min().unwrap();
    let most = data.iter().max().unwrap();
    assert!(most - least <= 11 * 1_024, "{data:?}");
    model.stay_calm();
    model
}
