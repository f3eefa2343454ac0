//! Stores that stop, and stores that are to lead nothing.

use base::StoreId;

use crate::model::{MIB, Model, assert_even};

const SIZE: u64 = 96 * MIB;
pub(crate) const EVICT: &str = "evict-leader-scheduler";

pub(crate) fn evict(model: &mut Model, store: u64) {
    let time_ms = model.host.time_ms();
    let added =
        |p: &pontoon_placement::Placement| p.add_scheduler(EVICT, Some(StoreId(store)), time_ms);
    assert!(model.host.write(added).unwrap());
}

/// A node that says that it stops leads nothing from then on.
#[test]
fn a_store_that_is_about_to_stop_gets_no_leaders() {
    let mut model = Model::new(1, 3);
    model.spread(90, 3, SIZE);
    model.settle(600);
    model.disks.get_mut(&2).unwrap().stopping = true;
    model.report_stores();
    model.until(20, |model| model.leaders()[1] == 0);
    model.silence(2);
    model.pass(30);
    model.wake(2);
    model.settle(120);
    assert_even(&model.leaders(), 30, 10);
    assert_eq!(model.steps.peers, 0);
}

#[test]
fn a_store_being_removed_explains_its_remaining_replicas() {
    let mut model = Model::new(3, 4);
    model.spread(40, 4, SIZE);
    model.settle(600);
    model.silence(3);
    model.pass(30);
    model.host.write(|placement| placement.remove_store(StoreId(4), false)).unwrap();
    model.pass(120);
    assert!(model.copies()[3] > 0, "nobody else can take a copy of some regions");
    let why = model.host.placement.why_store(StoreId(4), model.host.now).unwrap();
    assert!(why.reasons[0].contains("is being removed"), "{why:?}");
    assert!(why.reasons[1].contains("store 3 is silent"), "{why:?}");
    model.wake(3);
    model.settle(4_000);
    assert_eq!(model.copies()[3], 0);
}

#[test]
fn a_missing_store_being_removed_does_not_point_to_its_own_explanation() {
    let mut model = Model::new(3, 4);
    model.spread(40, 4, SIZE);
    model.settle(600);
    (3..=4).for_each(|store| model.silence(store));
    model.pass(30);
    model.host.write(|placement| placement.remove_store(StoreId(4), true)).unwrap();
    model.pass(120);
    let why = model.host.placement.why_store(StoreId(4), model.host.now).unwrap();
    assert!(why.reasons.iter().any(|it| it.contains("is being removed")), "{why:?}");
    assert!(!why.reasons.iter().any(|it| it.contains("ctl why 4")), "{why:?}");
}
