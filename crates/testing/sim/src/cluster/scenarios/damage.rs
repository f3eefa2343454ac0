//! Stories of damaged files, and of their repair.

use std::time::Duration;

use base::{KeyRange, RegionId};
use storage::engine::{Cf, Engine, Removal};
use storage::keys;
use store::Condition;

use super::script::{Script, view_on};
use super::{Scenario, Told};
use crate::cluster::platform::{Slot, ms};
use crate::cluster::world::World;

const STORIES: [Told; 10] = [
    ("a_damaged_leader_hands_over_and_is_repaired", 3, damaged_leader),
    ("a_damaged_follower_is_repaired_under_its_peer_id", 3, damaged_follower),
    ("a_damaged_file_costs_only_the_regions_that_it_covers", 3, several_regions),
    ("a_repair_of_damage_goes_on_after_a_power_loss_at_each_step", 3, power_losses),
    ("two_damaged_replicas_are_repaired_in_turn", 3, two_replicas),
    ("a_damaged_sole_copy_is_kept", 3, sole_copy),
    ("a_region_splits_while_damage_is_repaired", 3, during_splits),
    ("regions_merge_while_damage_is_repaired", 3, during_merges),
    ("a_damaged_system_region_is_repaired", 3, system_region),
    ("a_damaged_file_that_cannot_be_removed_costs_its_store", 3, new_store),
];

/// The kinds of files that are repaired in place.
const IN_PLACE: [Removal; 2] = [Removal::Drop, Removal::Overwrite];

const KEYS: [&str; 6] = ["a", "b", "h", "i", "x", "y"];

/// The steps of a repair, in their order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Step {
    Unknown,
    Damaged,
    Lost,
    Dropped,
    Whole,
}

pub(super) fn all() -> Vec<Scenario> {
    super::told(&STORIES)
}

/// Writes the value under every key, and waits for every replica.
fn write(script: &mut Script, value: &str) {
    KEYS.iter().for_each(|key| script.put(key, value));
    script.well();
}

/// Damages a file that holds the keys from `start` to `end`, at `key`.
fn damage(script: &mut Script, slot: Slot, [start, key, end]: [&str; 3], removal: Removal) {
    let range = |start: &str, end: &str| {
        KeyRange::new(keys::data_key(start.as_bytes()), keys::data_key(end.as_bytes()))
    };
    let unreadable = range(key, &format!("{key}\0"));
    script.sim.world.damage_file(slot, Cf::Default, range(start, end), unreadable, removal);
}

/// How far the node is with the only damaged file of the region of `key`.
fn step(world: &World, slot: Slot, key: &str) -> Step {
    let is_there = !world.nodes[slot].machine.engine.damaged_files().is_empty();
    match (view_on(world, slot, key).map(|view| view.condition), is_there) {
        (Some(Condition::Damaged), true) => Step::Damaged,
        (Some(Condition::Lost), true) => Step::Lost,
        (_, true) => Step::Unknown,
        (Some(Condition::Sound), false) => Step::Whole,
        (_, false) => Step::Dropped,
    }
}

/// Has the node meet its damage, and returns within microseconds of the step.
fn repair_until(script: &mut Script, slot: Slot, key: &str, wanted: Step) {
    script.sim.world.read_files(slot);
    let limit = script.sim.world.now() + ms(30_000);
    while step(&script.sim.world, slot, key) < wanted {
        let now = script.sim.world.now();
        assert!(now < limit, "liveness: no repair gets to {wanted:?}");
        script.sim.run_until(now + Duration::from_micros(50));
    }
}

/// Waits for the end of a repair that nothing but the earlier reads sets off.
fn until_repaired(script: &mut Script) {
    script.until("a repair", |world| world.is_repaired().is_ok());
}

/// Reads key `b` until a read has met the node's damage, as clients read from followers too.
fn meet_damage(script: &mut Script, slot: Slot, value: &str) {
    for _ in 0..100 {
        assert_eq!(script.get("b").as_deref(), Some(value));
        let engine = &script.sim.world.nodes[slot].machine.engine;
        if !engine.damage().is_empty() || engine.damaged_files().is_empty() {
            return;
        }
    }
    panic!("no read comes to node {slot}");
}

/// Reads all keys from the replicas on this node.
fn read_on(script: &mut Script, slot: Slot, value: &str) {
    for key in KEYS {
        let peer = view_on(&script.sim.world, slot, key).expect("the node has all regions").peer;
        script.transfer(key, peer.id);
        assert_eq!(script.get(key).as_deref(), Some(value), "key {key} on node {slot}");
    }
}

fn damaged_leader(script: &mut Script) {
    for removal in IN_PLACE {
        let value = format!("{removal:?}");
        write(script, &value);
        let (slot, _) = script.leader("b");
        damage(script, slot, ["a", "b", "z"], removal);
        let began = script.sim.world.now();
        meet_damage(script, slot, &value);
        let took = script.sim.world.now().since(began);
        assert!(took <= ms(2_000), "a damaged key is read again within 2 s: {took:?}");
        until_repaired(script);
        read_on(script, slot, &value);
    }
}

fn damaged_follower(script: &mut Script) {
    for removal in IN_PLACE {
        write(script, "old");
        let (before, (slot, _)) = (script.leader("b").1, script.follower("b"));
        damage(script, slot, ["a", "b", "z"], removal);
        repair_until(script, slot, "b", Step::Lost);
        KEYS.iter().for_each(|key| script.put(key, "new"));
        until_repaired(script);
        let after = script.leader("b").1;
        assert_eq!((&after.region, after.term), (&before.region, before.term), "the group stays");
        read_on(script, slot, "new");
    }
}

fn several_regions(script: &mut Script) {
    script.split("g");
    script.split("p");
    write(script, "v");
    let (slot, _) = script.leader("b");
    let data =
        |script: &Script, key| view_on(&script.sim.world, slot, key).map(|view| view.generation);
    let before = ["b", "h", "x"].map(|key| data(script, key));
    damage(script, slot, ["b", "b", "i"], Removal::Drop);
    meet_damage(script, slot, "v");
    until_repaired(script);
    let after = ["b", "h", "x"].map(|key| data(script, key));
    let is_replaced = [0, 1, 2].map(|at| before[at] != after[at]);
    assert_eq!(is_replaced, [true, true, false], "only the covered regions take snapshots");
    read_on(script, slot, "v");
}

fn power_losses(script: &mut Script) {
    script.split("g");
    for wanted in [Step::Damaged, Step::Lost, Step::Dropped, Step::Whole] {
        write(script, "old");
        let (slot, _) = script.follower("b");
        damage(script, slot, ["a", "b", "z"], Removal::Drop);
        KEYS.iter().for_each(|key| script.put(key, "new"));
        repair_until(script, slot, "b", wanted);
        script.restart(slot, true);
        script.well();
        read_on(script, slot, "new");
    }
}

fn two_replicas(script: &mut Script) {
    script.split("g");
    for removal in IN_PLACE {
        let value = format!("{removal:?}");
        write(script, &value);
        let slots = [script.leader("b").0, script.follower("b").0];
        damage(script, slots[0], ["a", "b", "z"], removal);
        damage(script, slots[1], ["a", "x", "z"], Removal::Drop);
        script.sim.world.read_all_files();
        until_repaired(script);
        slots.into_iter().for_each(|slot| read_on(script, slot, &value));
    }
}

fn sole_copy(script: &mut Script) {
    write(script, "v");
    script.rule_members(true);
    let (slot, view) = script.leader("b");
    for peer in view.region.peers.iter().filter(|peer| peer.id != view.peer.id) {
        script.remove("b", peer.store_id);
    }
    let life = script.sim.world.nodes[slot].life;
    damage(script, slot, ["a", "b", "z"], Removal::Drop);
    assert!(!script.is_readable("b"), "the read of a damaged key fails");
    script.run(5_000);
    assert_eq!(step(&script.sim.world, slot, "b"), Step::Damaged, "a sole copy is kept");
    assert_eq!(script.get("a").as_deref(), Some("v"));
    script.put("x", "written beside the damage");
    assert_eq!(script.sim.world.nodes[slot].life, life, "the node stays up");
    // The errors were those of a loose cable.
    script.sim.world.nodes[slot].machine.engine.undo_damage();
    until_repaired(script);
    assert_eq!(script.get("b").as_deref(), Some("v"));
    script.rule_members(false);
}

fn during_splits(script: &mut Script) {
    for (wanted, border) in [(Step::Damaged, "y"), (Step::Lost, "x"), (Step::Dropped, "h")] {
        write(script, border);
        let ((led, view), (slot, _)) = (script.leader("b"), script.follower("b"));
        damage(script, slot, ["a", "b", "z"], Removal::Drop);
        repair_until(script, slot, "b", wanted);
        script.sim.world.ask_split(led, &view, vec![border.into()]);
        script.split(border);
        script.well();
        read_on(script, slot, border);
    }
}

fn during_merges(script: &mut Script) {
    // The file is of the source, and then of the target.
    for (source, target) in [("b", "x"), ("x", "b")] {
        for wanted in [Step::Unknown, Step::Damaged, Step::Lost] {
            let value = format!("{source} {wanted:?}");
            script.split("g");
            write(script, &value);
            let (slot, _) = script.follower("b");
            let region = script.leader(target).1.region.clone();
            damage(script, slot, ["a", "b", "c"], Removal::Drop);
            repair_until(script, slot, "b", wanted);
            script.ask_merge(source, &region);
            script.merge(source, target);
            script.well();
            read_on(script, slot, &value);
        }
    }
}

fn system_region(script: &mut Script) {
    write(script, "v");
    let (start, end) = keys::data_range(RegionId::SYSTEM, &KeyRange::all());
    let all = KeyRange::new(start, end);
    for removal in IN_PLACE {
        let (slot, _) = script.sim.world.leader_of(RegionId::SYSTEM).expect("all is well");
        let life = script.sim.world.nodes[slot].life;
        script.sim.world.damage_file(slot, Cf::Default, all.clone(), all.clone(), removal);
        script.sim.world.read_files(slot);
        until_repaired(script);
        script.time();
        script.well();
        assert_eq!(script.sim.world.nodes[slot].life, life, "the node stays up");
    }
}

fn new_store(script: &mut Script) {
    write(script, "v");
    let (slot, _) = script.leader("b");
    let store = script.store(slot);
    damage(script, slot, ["a", "b", "z"], Removal::Impossible);
    meet_damage(script, slot, "v");
    script.well();
    assert_ne!(script.store(slot), store, "the node has joined as a new store");
    read_on(script, slot, "v");
}
