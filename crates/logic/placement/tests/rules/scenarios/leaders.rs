//! Leaders.

use base::StoreId;
use pontoon_placement::RuleRole;

use super::{Run, SIZE, rule};
use crate::balance::led;
use crate::leaving::evict;
use crate::model::{GIB, Model, assert_even};

pub(super) fn all_on_one(run: &Run) -> Model {
    let mut model = led(run.seed, [300, 0, 0], SIZE);
    model.settle(60);
    assert_even(&model.leaders(), 100, 5);
    assert!(model.steps.leaders <= 210 && model.steps.peers == 0, "{:?}", model.steps);
    model.stay_calm();
    model
}

pub(super) fn small_differences(run: &Run) -> Model {
    let mut model = led(run.seed, [104, 98, 98], SIZE);
    model.settle(60);
    assert_eq!(model.steps.leaders, 0);
    model.stay_calm();
    model
}

pub(super) fn by_weight(run: &Run) -> Model {
    let mut model = Model::new(run.seed, 4);
    model.spread(440, 4, SIZE);
    for (store, weight) in [(1, 0.5), (2, 0.9), (3, 1.0), (4, 2.0)] {
        let weight = [("leader-weight", weight)];
        model.host.write(|placement| placement.change_store(StoreId(store), &weight)).unwrap();
    }
    model.settle(600);
    for (leaders, share) in model.leaders().iter().zip([50, 90, 100, 200]) {
        assert!(leaders.abs_diff(share) <= 10, "{:?}", model.leaders());
    }
    assert!(model.steps.leaders <= 110 && model.steps.peers == 0, "{:?}", model.steps);
    model.stay_calm();
    model
}

pub(super) fn where_a_rule_wants_them(run: &Run) -> Model {
    let mut model = Model::new(run.seed, 0);
    for id in 1..=3 {
        model.join(id, 1_024 * GIB, &[("host", &format!("h{id}"))]);
    }
    model.rules(&[
        rule("leader", RuleRole::Leader, 1, "host", &["h1"]),
        rule("others", RuleRole::Follower, 2, "", &[]),
    ]);
    model.fill((0..300).map(|_| vec![1, 2, 3]), SIZE);
    model.settle(600);
    assert_eq!((model.steps.leaders, model.steps.peers), (0, 0));
    assert_eq!(model.leaders()[0], 300);
    model.stay_calm();
    model
}

pub(super) fn evicted(run: &Run) -> Model {
    let mut model = led(run.seed, [100, 0, 0], SIZE);
    // One follower of 25 regions lags, both of five.
    for at in 0..25 {
        model.lag(1_000 + 10 * at, 2 + at % 2);
    }
    for at in 0..5 {
        model.lag(1_000 + 10 * at, 3 - at % 2);
    }
    evict(&mut model, 1);
    model.settle(120);
    assert_eq!((model.leaders()[0], model.steps.leaders), (5, 95));
    model.catch_up();
    model.settle(120);
    assert_eq!((model.leaders()[0], model.steps.leaders), (0, 100));
    assert_eq!(model.steps.peers, 0);
    model
}
