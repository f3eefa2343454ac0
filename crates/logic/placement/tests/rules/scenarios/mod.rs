//! Situations in which a cluster has to look after itself: what happens, what must come of it, and
//! in how many steps.
//!
//! In short, with a tenth of the regions and one seed, they are among the tests of this crate.
//! `./x sim placement` plays them as large as they are described, then each with nine more seeds in
//! short, and prints a line for each. `./x sim placement 26` plays one of them with ten seeds in
//! full.

mod damage;
mod failures;
mod leaders;
mod load;
mod regions;
mod space;
mod zones;

use std::collections::VecDeque;
use std::io::Write;
use std::num::NonZero;
use std::ops::Range;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Mutex;
use std::time::Instant;

use pontoon_placement::{
    ConstraintOp, LabelConstraint, Placement, PlacementRule, RuleChange, RuleRole,
};

use crate::model::{MIB, Model, assert_even};

/// Most regions have this size.
pub(crate) const SIZE: u64 = 96 * MIB;

/// Seeds of each scenario in full.
const SEEDS: u64 = 10;

/// How large it is.
pub(crate) struct Run {
    pub(crate) seed: u64,
    full: bool,
}

impl Run {
    /// So many regions or steps in full, a tenth in short.
    pub(crate) fn of(&self, full: u64) -> u64 {
        if self.full { full } else { full.div_ceil(10) }
    }
}

/// Runs a scenario; the returned model has reached the requested state.
type Scenario = fn(&Run) -> Model;

/// With its number and name.
type Described = (u32, &'static str, Scenario);

const SCENARIOS: &[Described] = &[
    (1, "all leaders on one store", leaders::all_on_one),
    (2, "small differences of leaders stay", leaders::small_differences),
    (3, "leaders by weight", leaders::by_weight),
    (4, "a rule keeps leaders on one store", leaders::where_a_rule_wants_them),
    (5, "leaders leave a store as followers can lead", leaders::evicted),
    (6, "an empty store joins", space::one_joins),
    (7, "three empty stores join at once", space::three_join),
    (8, "a store joins, and is removed", space::joins_and_leaves),
    (9, "disks of unequal size", space::unequal_disks),
    (10, "files of others on a disk", space::files_of_others),
    (11, "tables are dropped in full stores", space::tables_are_dropped),
    (12, "data that take half the space", space::half_the_space),
    (13, "empty regions in three stores of five", space::empty_regions),
    (14, "some regions are very large", space::large_regions),
    (15, "location labels are set", zones::labels_are_set),
    (16, "a second zone joins", zones::second_zone),
    (17, "a second zone of one store joins", zones::zone_of_one_store),
    (18, "zones of unequal size", zones::unequal_zones),
    (19, "a store without labels joins", zones::no_labels),
    (20, "a zone is lost, with an isolation level", zones::lost_with_level),
    (21, "a zone is lost, without", zones::lost_without_level),
    (22, "rules for each of five places and a learner", zones::five_places),
    (23, "a rule asks for another copy, which leads", zones::one_more_leader),
    (24, "fewer copies while two stores are silent", zones::fewer_copies),
    (25, "TiFlash takes no voters", zones::tiflash),
    (26, "a table on three stores of five", zones::table_on_three),
    (27, "a store dies", failures::dies),
    (28, "a store comes back while it is replaced", failures::comes_back),
    (29, "a rolling restart", failures::rolling_restart),
    (30, "an upgrade breaks off", failures::broken_upgrade),
    (31, "a disk becomes slow", failures::slow_disk),
    (32, "several disks are slow, and all", failures::slow_disks),
    (33, "a store is removed, and one region cannot leave", failures::stuck_region),
    (34, "the placement driver moves while a store fills", failures::new_driver),
    (35, "one region is read more than all others", load::one_hot_region),
    (36, "hot reads on one store", load::hot_reads),
    (37, "hot writes on one store", load::hot_writes),
    (38, "traffic that goes up and down", load::noise),
    (39, "leaders leave the idlest store", load::idlest_is_evicted),
    (40, "small regions are merged", regions::small_ones),
    (41, "no merge that would be cut again", regions::too_large_together),
    (42, "borders of rules and labels", regions::borders),
    (43, "most regions are empty", regions::mostly_empty),
    (44, "new regions are scattered", regions::scattered),
    (45, "a table grows at its end", regions::growing_table),
    (46, "some of many regions lack a copy", regions::missing_copies),
];

#[test]
fn every_scenario_in_short() {
    let runs = SCENARIOS.iter().map(|scenario| (scenario, u64::from(scenario.0)));
    let failed = play(runs.collect(), false);
    assert!(failed.is_empty(), "scenarios and seeds that failed: {failed:?}");
}

/// `SCENARIO=26,29` plays some of them, `SEEDS=3` each with so many seeds in full, `SEEDS=3..5`
/// with these alone.
#[test]
#[ignore = "takes minutes: ./x sim placement"]
fn every_scenario_in_full() {
    let number = |text: &str| text.parse::<u64>().expect("a number");
    let some = std::env::var("SCENARIO").ok();
    let some: Option<Vec<u64>> = some.map(|text| text.split(',').map(number).collect());
    let seeds = std::env::var("SEEDS").ok();
    let seeds = seeds.as_deref().map(|text| text.split_once("..").ok_or_else(|| number(text)));
    let (in_full, in_short) = match seeds {
        Some(Ok((first, end))) => (number(first)..number(end), 0..0),
        Some(Err(count)) => (0..count, count..SEEDS),
        None if some.is_some() => (0..SEEDS, 0..0),
        None => (0..1, 1..SEEDS),
    };
    let asked = SCENARIOS
        .iter()
        .filter(|(number, ..)| some.as_ref().is_none_or(|some| some.contains(&u64::from(*number))));
    // All situations first, then all of them with another seed.
    let runs = |seeds: Range<u64>| {
        seeds.flat_map(|seed| asked.clone().map(move |scenario| (scenario, seed))).collect()
    };
    let failed = [play(runs(in_full), true), play(runs(in_short), false)].concat();
    assert!(failed.is_empty(), "scenarios and seeds that failed: {failed:?}");
}

/// Plays them all, also after one has failed, on all cores. Returns those that failed.
fn play(runs: Vec<(&Described, u64)>, full: bool) -> Vec<(u32, u64)> {
    let runs = Mutex::new(VecDeque::from(runs));
    let failed = Mutex::new(Vec::new());
    let work = || {
        loop {
            let next = runs.lock().unwrap().pop_front();
            let Some((described, seed)) = next else { return };
            if !play_one(described, &Run { seed, full }) {
                failed.lock().unwrap().push((described.0, seed));
            }
        }
    };
    std::thread::scope(|scope| {
        let cores = std::thread::available_parallelism().map_or(1, NonZero::get);
        (0..cores).for_each(|_| drop(scope.spawn(work)));
    });
    failed.into_inner().unwrap()
}

/// Prints a line on the scenario, and returns whether the scenario passed.
fn play_one(described: &Described, run: &Run) -> bool {
    let (number, name, scenario) = described;
    let began = Instant::now();
    let model = catch_unwind(AssertUnwindSafe(|| scenario(run)));
    let line = match &model {
        Ok(Model { steps, .. }) => format!(
            "leaders {:>6}  copies {:>6}  merges {:>6}",
            steps.leaders, steps.peers, steps.merges
        ),
        Err(_) => "FAILED".to_owned(),
    };
    let seed = run.seed;
    let seconds = began.elapsed().as_secs_f64();
    let size = if run.full { "in full " } else { "in short" };
    let line = format!("{number:>2} {name:<47} seed {seed} {size} {seconds:>5.1} s  {line}\n");
    std::io::stderr().write_all(line.as_bytes()).unwrap();
    model.is_ok()
}

/// Asks for copies on stores where one label has one of these values; on any without a label.
pub(crate) fn rule(
    id: &str,
    role: RuleRole,
    count: u32,
    key: &str,
    values: &[&str],
) -> PlacementRule {
    let constraint = LabelConstraint {
        key: key.to_owned(),
        op: ConstraintOp::In.into(),
        values: values.iter().map(|value| (*value).to_owned()).collect(),
    };
    PlacementRule {
        group: "test".to_owned(),
        id: id.to_owned(),
        role: role.into(),
        count,
        constraints: if key.is_empty() { Vec::new() } else { vec![constraint] },
        ..Default::default()
    }
}

impl Model {
    /// These rules, and no default one where they hold.
    pub(crate) fn rules(&mut self, rules: &[PlacementRule]) {
        self.checks.begin();
        let group = pontoon_placement::RuleGroup { id: "test".into(), index: 1, overrides: true };
        let puts = rules.iter().cloned().map(RuleChange::Put);
        let changes: Vec<_> = puts.chain([RuleChange::PutGroup(group)]).collect();
        self.host.write(|placement: &Placement| placement.change_rules(&changes)).unwrap();
    }

    /// Copies and leaders are even but for what chance would make, and stay where they are.
    #[track_caller]
    pub(crate) fn is_even(&mut self, copies: u64, leaders: u64) {
        assert_even(&self.copies(), copies, 0);
        assert_even(&self.leaders(), leaders, 0);
        self.explained(3);
        self.stay_calm();
    }
}
