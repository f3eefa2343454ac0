//! Merges, cuts, scattering, size.

use std::fmt::{self, Write};
use std::time::Duration;

use base::RegionId;
use bytes::Bytes;
use pontoon_placement::{
    LabelRange, LabelRule, PlacementRule, RegionLabel, RuleChange, RuleRole, Settings,
};

use super::space::GROWN;
use super::{Run, SIZE, rule};
use crate::model::{EMPTY, GIB, MIB, Model, assert_even};

/// The size of the regions that a split produces.
const CUT_SIZE: u64 = 256 * MIB;

/// In the scenarios of merges, a region above this size would be split again.
const MERGED_MAX: u64 = 144 * MIB;

fn user_regions(model: &Model) -> u64 {
    model.groups.len() as u64 - 1
}

/// A cluster that has run for more than an hour.
fn grown(run: &Run, stores: u64, places: impl Iterator<Item = Vec<u64>>, size: u64) -> Model {
    let mut model = Model::new(run.seed, stores);
    model.host.placement.configure(Settings { region_bytes: MERGED_MAX, ..Settings::default() });
    model.fill(places, size);
    model.wait(GROWN);
    model.set(&[("merge-schedule-limit", "8")]);
    model
}

pub(super) fn small_ones(run: &Run) -> Model {
    let regions = run.of(1_000);
    let mut model = grown(run, 3, (0..regions).map(|_| vec![1, 2, 3]), 10 * MIB);
    model.settle(4_000);
    assert!(user_regions(&model) <= regions * 19 / 100, "{} are left", user_regions(&model));
    assert!(model.sizes.values().all(|size| *size <= MERGED_MAX));
    // Each merge removes a region. Merging goes on while a region is small, down to about 115.
    assert!(model.steps.merges as u64 <= run.of(890), "{:?}", model.steps);
    model.stay_calm();
    model
}

pub(super) fn too_large_together(run: &Run) -> Model {
    let mut model = grown(run, 3, (0..2).map(|_| vec![1, 2, 3]), 140 * MIB);
    model.resize(1_000, 10 * MIB);
    model.settle(600);
    assert_eq!(model.steps.merges, 0);
    model
}

pub(super) fn borders(run: &Run) -> Model {
    let mut model = grown(run, 3, (0..4).map(|_| vec![1, 2, 3]), SIZE);
    let key = |at: u64| Bytes::from(format!("{at:07}"));
    // A rule begins at the first border, a label at the second, the last region stays apart.
    let other = rule("other", RuleRole::Voter, 3, "", &[]);
    model.rules(&[PlacementRule { start: key(1), end: key(2), ..other }]);
    let label = |id: &str, at: u64, key_value: (&str, &str)| LabelRule {
        id: id.to_owned(),
        labels: vec![RegionLabel {
            key: key_value.0.to_owned(),
            value: key_value.1.to_owned(),
            ..Default::default()
        }],
        ranges: vec![LabelRange {
            start: key(at),
            end: if at < 3 { key(at + 1) } else { Bytes::new() },
        }],
        ..Default::default()
    };
    let labels = [label("b", 2, ("table", "t")), label("c", 3, ("merge_option", "deny"))];
    model.host.write(|placement| placement.change_label_rules(&labels, &[], 0)).unwrap();
    (0..4).for_each(|at| model.resize(1_000 + 10 * at, EMPTY));
    model.settle(600);
    assert_eq!(model.steps.merges, 0, "there are borders between them");
    let gone = [RuleChange::Remove("test".to_owned(), "other".to_owned())];
    model.host.write(|placement| placement.change_rules(&gone)).unwrap();
    model.until(20, |model| model.steps.merges == 1);
    let gone = ["b".to_owned(), "c".to_owned()];
    model.host.write(|placement| placement.change_label_rules(&[], &gone, 0)).unwrap();
    model.until(20, |model| model.steps.merges == 3);
    model.stay_calm();
    model
}

pub(super) fn mostly_empty(run: &Run) -> Model {
    let regions = run.of(100_000);
    let mut model = Model::new(run.seed, 10);
    model.spread(regions, 10, 8 * MIB);
    model.wait(GROWN);
    // Whole tables were dropped: six of ten.
    let dropped = |at: u64| at % (regions / 100) >= regions / 100 * 4 / 10;
    (0..regions).filter(|at| dropped(*at)).for_each(|at| model.empty(1_000 + 10 * at));
    // The others are as large as regions are.
    model.set(&[("merge-schedule-limit", "8"), ("max-merge-region-size", "1")]);
    model.pass(run.of(3_600));
    let left = user_regions(&model);
    assert!(left <= regions * 41 / 100, "{left} are left of {regions}, {:?}", model.steps);
    model
}

pub(super) fn scattered(run: &Run) -> Model {
    let regions = run.of(1_200);
    let stores = run.of(60);
    let mut model = Model::new(run.seed, stores);
    model.fill((0..regions).map(|_| vec![1, 2, 3]), 0);
    // Nothing else moves.
    model.set(&[("region-schedule-limit", "0"), ("leader-schedule-limit", "0")]);
    model.pass(20);
    let ids: Vec<RegionId> = (0..regions).map(|at| RegionId(1_000 + 10 * at)).collect();
    let now = model.host.now;
    assert_eq!(model.host.placement.scatter(&ids, "table", now), []);
    model.pass(60);
    let copies = regions * 3 / stores;
    let leaders = regions / stores;
    assert!(model.copies().iter().all(|n| n.abs_diff(copies) <= 2), "{:?}", model.copies());
    assert!(model.leaders().iter().all(|n| n.abs_diff(leaders) <= 2), "{:?}", model.leaders());
    model.stay_calm();
    model
}

pub(super) fn growing_table(run: &Run) -> Model {
    let tables = 10;
    let of_table = run.of(1_000);
    let mut model = Model::new(run.seed, 10);
    model.disks.values_mut().for_each(|disk| disk.capacity = 16_384 * GIB);
    model.spread(tables * of_table, 10, CUT_SIZE);
    model.settle(600);
    let mut last = model.groups.keys().copied().filter(|id| *id != u64::MAX).max().unwrap();
    let first_key = model.groups[&last].meta.start_key.clone();
    // 32 MiB a second come at the end of the last table: a region in eight seconds.
    for at in 0..run.of(1_800) / 8 {
        model.pass(8);
        let key = [&first_key[..], format!("x{at:06}").as_bytes()].concat();
        last = model.grow(last, key.into(), CUT_SIZE);
        let copies = model.copies();
        let all: u64 = copies.iter().sum();
        let share = |n: &u64| *n as f64 * 100.0 / all as f64;
        assert!(copies.iter().all(|n| (9.0..=11.0).contains(&share(n))), "{copies:?}");
    }
    model.settle(10_000);
    assert_even(&model.copies(), model.copies().iter().sum::<u64>() / 10, 3);
    model
}

pub(super) fn missing_copies(run: &Run) -> Model {
    let regions = run.of(100_000);
    let missing = run.of(500);
    let mut model = Model::new(run.seed, 20);
    model.spread(regions, 20, MIB / 2);
    model.wait(600);
    for at in 0..missing {
        // On all stores.
        let at = at * (regions / missing) + at % 20;
        let mut meta = model.groups[&(1_000 + 10 * at)].meta.clone();
        meta.peers.pop();
        meta.region_epoch.as_mut().unwrap().conf_ver += 1;
        model.insert(meta, MIB / 2);
    }
    let deadline = model.host.now + Duration::from_secs(20);
    while (model.steps.peers as u64) < missing {
        assert!(model.host.now < deadline, "{:?}", model.steps);
        let began = thread_time();
        model.look(Duration::from_millis(50));
        let took = thread_time() - began;
        // The short form also runs without optimisation.
        assert!(!run.full || took < Duration::from_millis(100), "a round took {took:?}");
    }
    model.settle(600);
    assert_eq!(model.copies().iter().sum::<u64>(), 3 * regions);
    model.stay_calm();
    // The heat map is full after an hour of reports.
    let live = |model: &mut Model, hours: u64| {
        for _ in 0..hours {
            model.report_all();
            model.wait(3_600);
        }
        state_size(model)
    };
    let before = live(&mut model, 2);
    let after = live(&mut model, run.of(24));
    assert!(after <= before + before / 100, "the state grew from {before} to {after}");
    model
}

/// The processor time that this thread has used.
fn thread_time() -> Duration {
    let stat = std::fs::read_to_string("/proc/thread-self/schedstat").unwrap();
    Duration::from_nanos(stat.split(' ').next().unwrap().parse().unwrap())
}

/// The length of the placement driver's debug text, which shows all of its state. The memory of the
/// process would include the scenarios on other threads.
fn state_size(model: &Model) -> usize {
    struct Length(usize);
    impl Write for Length {
        fn write_str(&mut self, text: &str) -> fmt::Result {
            self.0 += text.len();
            Ok(())
        }
    }
    let mut length = Length(0);
    write!(length, "{:?}", model.host.placement).unwrap();
    length.0
}
