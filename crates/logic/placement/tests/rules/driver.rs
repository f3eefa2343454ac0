//! Where the placement driver itself runs.

use base::StoreId;

use crate::model::{MIB, Model};

const SYSTEM: u64 = u64::MAX;

fn four() -> Model {
    let mut model = Model::new(1, 4);
    model.spread(40, 4, 96 * MIB);
    model.settle(600);
    model
}

fn leader(model: &Model) -> u64 {
    model.groups[&SYSTEM].leader.store_id
}

fn prefer(model: &mut Model, store: u64, priority: f64) {
    let change = [("driver-priority", priority)];
    model.host.write(|p| p.change_store(StoreId(store), &change)).unwrap();
}

#[test]
fn the_driver_runs_on_the_preferred_store_while_that_store_is_healthy() {
    let mut model = four();
    assert_eq!(leader(&model), 1);
    prefer(&mut model, 3, 5.0);
    // No member.
    prefer(&mut model, 4, 9.0);
    model.pass(30);
    assert_eq!(leader(&model), 3);
    model.silence(3);
    model.pass(60);
    assert_ne!(leader(&model), 3);
    model.wake(3);
    model.pass(60);
    assert_eq!(leader(&model), 3);
    model.stay_calm();
}

#[test]
fn a_member_leaves_if_another_store_can_take_its_place() {
    let mut model = four();
    let leave = |model: &mut Model, store| {
        let now = model.host.now;
        model.host.placement.leave_driver(StoreId(store), now)
    };
    let members = |model: &Model| {
        let peers = &model.groups[&SYSTEM].meta.peers;
        let mut stores: Vec<u64> = peers.iter().map(|peer| peer.store_id).collect();
        stores.sort_unstable();
        stores
    };
    assert!(leave(&mut model, 1).unwrap() && leave(&mut model, 1).unwrap());
    model.pass(60);
    assert_eq!(members(&model), [2, 3, 4]);
    assert!(!leave(&mut model, 1).unwrap(), "it is gone");
    model.silence(1);
    model.pass(30);
    let refusal = leave(&mut model, 2).unwrap_err().to_string();
    assert!(refusal.contains("store 2 stays a member"), "{refusal}");
}
