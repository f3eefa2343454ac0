//! Load.

use super::Run;
use crate::leaving::evict;
use crate::model::{MIB, Model};

const SIZE: u64 = super::SIZE;

/// The busy regions: how many copies and leaders each store has of them.
fn of_busy(model: &Model, ids: &[u64]) -> Vec<(u64, u64)> {
    let count = |store: &u64| {
        let groups = || ids.iter().map(|id| &model.groups[id]);
        let has = groups().filter(|g| g.meta.peers.iter().any(|peer| peer.store_id == *store));
        (has.count() as u64, groups().filter(|g| g.leader.store_id == *store).count() as u64)
    };
    model.disks.keys().map(count).collect()
}

/// The most less the least.
fn difference(numbers: impl Iterator<Item = u64> + Clone) -> u64 {
    numbers.clone().max().unwrap() - numbers.min().unwrap()
}

pub(super) fn one_hot_region(run: &Run) -> Model {
    // Never fewer: among a hundred regions the parts of one change the number of leaders, too.
    let regions = 1_000;
    let mut model = Model::new(run.seed, 3);
    model.spread(regions, 3, SIZE);
    model.settle(60);
    for at in 0..regions {
        model.busy(1_000 + 10 * at, 7 * MIB / regions, 0);
    }
    model.busy(1_000, 200 * MIB, 0);
    // Its leader cuts it; the parts spread.
    model.wait(900);
    let sum: u64 = model.reads().values().sum();
    for (store, reads) in model.reads() {
        assert!((25..=45).contains(&(reads * 100 / sum)), "store {store}: {:?}", model.reads());
    }
    assert!(model.steps.leaders <= 6 && model.steps.peers == 0, "{:?}", model.steps);
    // A store halves every region that is read faster than its threshold, 40 MiB/s here. No part
    // may stay above it, so 200 MiB/s end as eight parts, whatever the schedulers do.
    assert_eq!(model.steps.splits, 7);
    model.stay_calm();
    model
}

/// Among idle regions, idle leaders also have to move the other way.
pub(super) fn hot_reads(run: &Run) -> Model {
    let mut crowded = Model::new(run.seed, 3);
    crowded.spread(300, 3, SIZE);
    spread_reads(crowded, 30, 16);
    let mut model = Model::new(run.seed, 3);
    model.fill((0..12).map(|_| vec![1, 2, 3]), SIZE);
    spread_reads(model, 10, 10)
}

/// Twelve regions, whose ids are `stride` apart, are read much.
fn spread_reads(mut model: Model, stride: u64, moves_max: usize) -> Model {
    let hot: Vec<u64> = (0..12).map(|at| 1_000 + stride * at).collect();
    assert!(hot.iter().all(|id| model.groups[id].leader.store_id == 1));
    hot.iter().for_each(|id| model.busy(*id, 10 * MIB, 0));
    model.wait(900);
    let leaders = of_busy(&model, &hot);
    assert!(leaders.iter().all(|(_, leaders)| (3..=5).contains(leaders)), "{leaders:?}");
    assert!(model.steps.leaders <= moves_max && model.steps.peers == 0, "{:?}", model.steps);
    model.stay_calm();
    model
}

/// Among idle regions, idle replicas and leaders also have to move the other way.
pub(super) fn hot_writes(run: &Run) -> Model {
    let mut crowded = Model::new(run.seed, 5);
    crowded.spread(500, 5, SIZE);
    crowded.settle(60);
    spread_writes(crowded, 50, 20);
    let mut model = Model::new(run.seed, 5);
    model.fill((0..5).map(|at| vec![1, 2 + at % 4, 2 + (at + 1) % 4]), SIZE);
    spread_writes(model, 10, 10)
}

/// Five regions, whose ids are `stride` apart, are written much.
fn spread_writes(mut model: Model, stride: u64, moves_max: usize) -> Model {
    let hot: Vec<u64> = (0..5).map(|at| 1_000 + stride * at).collect();
    assert!(hot.iter().all(|id| model.groups[id].leader.store_id == 1));
    hot.iter().for_each(|id| model.busy(*id, 0, 10 * MIB));
    model.wait(1_800);
    let busy = of_busy(&model, &hot);
    assert!(difference(busy.iter().map(|(copies, _)| *copies)) <= 2, "{busy:?}");
    assert!(difference(busy.iter().map(|(_, leaders)| *leaders)) <= 2, "{busy:?}");
    assert!(model.steps.leaders + model.steps.peers <= moves_max, "{:?}", model.steps);
    model.stay_calm();
    model
}

pub(super) fn noise(run: &Run) -> Model {
    let regions = run.of(1_000);
    let mut model = Model::new(run.seed, 4);
    model.spread(regions, 4, SIZE);
    model.settle(60);
    model.noise = 30;
    for at in 0..regions {
        model.busy(1_000 + 10 * at, MIB, MIB / 4);
    }
    model.wait(600);
    model.stay_calm();
    assert_eq!((model.steps.leaders, model.steps.peers), (0, 0));
    model
}

pub(super) fn idlest_is_evicted(run: &Run) -> Model {
    let mut model = Model::new(run.seed, 6);
    model.spread(600, 6, SIZE);
    model.settle(60);
    // Two led on each store but the last.
    let hot: Vec<u64> = (0..10).map(|at| 1_000 + 10 * (at % 5 + 6 * (at / 5))).collect();
    hot.iter().for_each(|id| model.busy(*id, 10 * MIB, 0));
    model.wait(600);
    let before = model.steps;
    evict(&mut model, 6);
    model.wait(1_200);
    let busy = of_busy(&model, &hot);
    assert_eq!(busy[5].1, 0);
    assert!(busy[..5].iter().all(|(_, leaders)| *leaders <= 3), "{busy:?}");
    assert_eq!(model.steps.peers, before.peers, "no copy moved in vain");
    // A hundred leaders left the store.
    assert!(model.steps.leaders - before.leaders <= 125, "{before:?} {:?}", model.steps);
    model.stay_calm();
    model
}
