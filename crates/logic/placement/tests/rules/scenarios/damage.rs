//! Damaged replicas, and disks that keep failing.

use base::{RegionId, StoreId};
use pontoon_placement::{HealthStatus, Operator, Probe, RepairState, StoreTroubles};

use crate::model::{MIB, Model};

const SIZE: u64 = 96 * MIB;
const FIRST: u64 = 1_000;
const SECOND: u64 = 1_010;

fn cluster(stores: u64, places: &[&[u64]], size: u64) -> Model {
    let mut model = Model::new(1, stores);
    model.fill(places.iter().map(|stores| stores.to_vec()), size);
    model
}

fn damage(model: &mut Model, store: u64, regions: &[u64]) {
    model.disks.get_mut(&store).unwrap().damaged = regions.to_vec();
    model.report_stores();
}

fn fail_disk(model: &mut Model, store: u64) {
    model.checks.begin();
    model.disks.get_mut(&store).unwrap().failing = true;
    model.report_stores();
}

fn tell(model: &mut Model, store: u64, fill: impl FnOnce(&mut StoreTroubles)) {
    let mut troubles = StoreTroubles::default();
    fill(&mut troubles);
    model.host.placement.note_troubles(StoreId(store), troubles, model.host.now);
}

fn stores(model: &Model, region: u64) -> Vec<u64> {
    let mut stores: Vec<u64> =
        model.groups[&region].meta.peers.iter().map(|p| p.store_id).collect();
    stores.sort_unstable();
    stores
}

#[track_caller]
fn assert_repair(model: &Model, (store, region): (u64, u64), state: RepairState, words: &str) {
    let repairs = model.host.placement.repairs(model.host.now);
    let mut of_store = repairs.iter().filter(|it| it.store == StoreId(store));
    let repair = of_store.find(|it| it.regions.contains(&RegionId(region))).unwrap();
    assert!(repair.state == state && repair.text.contains(words), "{repair:?}");
    let why = model.host.placement.why_region(RegionId(region), model.host.now).unwrap();
    assert!(why.reasons.iter().any(|line| line.contains(&repair.text)), "{why:?}");
}

#[track_caller]
fn assert_problem(model: &Model, words: &str) {
    let health = model.host.placement.health(model.host.now);
    assert_eq!(health.status, HealthStatus::Degraded, "{health:?}");
    assert!(health.problems.iter().any(|line| line.contains(words)), "{words}: {health:?}");
}

#[test]
fn a_region_with_a_damaged_replica_is_neither_balanced_nor_given_a_replacement() {
    let mut model = cluster(4, &[&[1, 2, 3][..]; 24], SIZE);
    let all: Vec<u64> = (0..24).rev().map(|at| FIRST + 10 * at).collect();
    damage(&mut model, 3, &all);
    model.pass(300);
    assert_eq!((model.steps.leaders, model.steps.peers), (0, 0));
    assert_eq!(model.host.placement.health(model.host.now).regions.under_replicated, 24);
    damage(&mut model, 3, &[]);
    model.settle(2_000);
    assert!(model.copies()[3] > 0 && model.leaders()[2] > 0, "{:?}", model.loads());
}

#[test]
fn a_region_with_a_damaged_replica_is_not_merged() {
    let mut model = cluster(3, &[&[1, 2, 3][..]; 2], MIB);
    model.set(&[("merge-schedule-limit", "8"), ("split-merge-interval", "1s")]);
    damage(&mut model, 3, &[SECOND]);
    model.pass(120);
    assert_eq!(model.steps.merges, 0);
    damage(&mut model, 3, &[]);
    model.until(120, |model| model.steps.merges == 1);
}

#[test]
fn a_damaged_replica_is_never_made_the_leader() {
    let mut model = cluster(3, &[&[1, 2, 3]], SIZE);
    damage(&mut model, 2, &[FIRST]);
    crate::leaving::evict(&mut model, 1);
    model.until(60, |model| model.groups[&FIRST].leader.store_id != 1);
    assert_eq!(model.groups[&FIRST].leader.store_id, 3);
    let by_hand = Operator::TransferLeader(StoreId(2));
    model.host.placement.add_operator(RegionId(FIRST), by_hand, model.host.now).unwrap();
    model.pass(20);
    assert_eq!(model.groups[&FIRST].leader.store_id, 3);
    damage(&mut model, 2, &[]);
    model.until(20, |model| model.groups[&FIRST].leader.store_id == 2);
}

#[test]
fn an_operator_that_waits_for_a_destroyed_store_ends_and_the_region_is_mended() {
    let mut model = cluster(4, &[&[1, 2, 3]], SIZE);
    damage(&mut model, 2, &[FIRST]);
    model.pass(20);
    let by_hand = Operator::TransferLeader(StoreId(2));
    model.host.placement.add_operator(RegionId(FIRST), by_hand, model.host.now).unwrap();
    model.pass(5);
    model.checks.begin();
    model.host.write(|placement| placement.remove_store(StoreId(2), true)).unwrap();
    model.until(60, |model| stores(model, FIRST) == [1, 3, 4]);
}

#[test]
fn no_sound_replica_goes_in_favour_of_a_damaged_replica() {
    for damaged in 2..=4 {
        let mut model = cluster(4, &[&[1, 2, 3, 4]], SIZE);
        damage(&mut model, damaged, &[FIRST]);
        model.until(60, |model| stores(model, FIRST).len() == 3);
        assert!(!stores(&model, FIRST).contains(&damaged));
    }
    let mut model = cluster(4, &[&[1, 2, 3]], SIZE);
    damage(&mut model, 2, &[FIRST]);
    model.host.write(|placement| placement.remove_store(StoreId(3), false)).unwrap();
    model.pass(120);
    assert_eq!(stores(&model, FIRST), [1, 2, 3, 4]);
    damage(&mut model, 2, &[]);
    model.until(60, |model| stores(model, FIRST) == [1, 2, 4]);
}

#[test]
fn a_failing_disk_is_drained_as_far_as_other_stores_take_its_replicas() {
    let mut model = Model::new(1, 3);
    model.spread(12, 3, SIZE);
    model.settle(600);
    damage(&mut model, 2, &[FIRST]);
    fail_disk(&mut model, 2);
    model.settle(600);
    assert_eq!((model.leaders()[1], model.copies()[1]), (0, 12));
    assert_problem(&model, "store 2 has a failing disk");
    assert_repair(&model, (2, FIRST), RepairState::NeedsNewStore, "no other store can take it");
    model.join(4, 1 << 40, &[]);
    model.settle(2_000);
    assert_eq!(model.copies(), [12, 0, 12, 12]);
    let back = Operator::AddPeer(StoreId(2));
    let refused = model.host.placement.add_operator(RegionId(FIRST), back, model.host.now);
    assert_eq!(refused.unwrap_err().to_string(), "store 2 has a failing disk");
}

#[test]
fn the_second_copy_stays_on_a_failing_disk_while_there_is_no_third_store() {
    let mut model = cluster(2, &[&[1]], SIZE);
    model.settle(600);
    fail_disk(&mut model, 2);
    model.pass(120);
    assert_eq!(stores(&model, FIRST), [1, 2]);
}

#[test]
fn a_repair_says_what_it_waits_for() {
    let mut model = cluster(3, &[&[1, 2, 3], &[2, 1, 3]], SIZE);
    damage(&mut model, 2, &[FIRST, SECOND]);
    model.pass(5);
    assert_repair(&model, (2, FIRST), RepairState::UnderWay, "under way");
    assert_repair(&model, (2, SECOND), RepairState::Waits, "a sound replica to lead");
    tell(&mut model, 2, |troubles| {
        troubles.files.push("000007.sst: bad block".to_owned());
        troubles.covered.push([FIRST, SECOND].map(RegionId).into());
    });
    assert_problem(&model, "store 2 has a damaged file: 000007.sst");
    assert_repair(&model, (2, FIRST), RepairState::Waits, "region 1010, which the same file");
    tell(&mut model, 2, |troubles| troubles.needs_new_store = true);
    assert_repair(&model, (2, FIRST), RepairState::NeedsNewStore, "cannot be removed");

    tell(&mut model, 2, |troubles| troubles.lost.extend([RegionId(FIRST)]));
    damage(&mut model, 3, &[FIRST]);
    assert_repair(&model, (3, FIRST), RepairState::Waits, "that of the replica on store 2");
    damage(&mut model, 1, &[FIRST]);
    assert_repair(&model, (3, FIRST), RepairState::Impossible, "all replicas are damaged");

    damage(&mut model, 1, &[]);
    damage(&mut model, 2, &[]);
    model.host.placement.probed(StoreId(2), Probe::Fails("refused".into()), model.host.now);
    assert_repair(&model, (3, FIRST), RepairState::Waits, "a majority of voters");
}

#[test]
fn the_only_copy_cannot_be_repaired() {
    let mut model = cluster(1, &[&[1]], SIZE);
    model.settle(600);
    damage(&mut model, 1, &[FIRST]);
    assert_repair(&model, (1, FIRST), RepairState::Impossible, "the only copy");
    assert!(!model.host.placement.repairs(model.host.now)[0].has_sound_copy);
    assert_problem(&model, "store 1 has a damaged replica of region 1000");
}

#[test]
fn a_job_that_keeps_failing_degrades_the_cluster_until_it_succeeds() {
    let mut model = cluster(3, &[&[1, 2, 3]], SIZE);
    model.settle(600);
    tell(&mut model, 2, |troubles| troubles.jobs.push("flush, since noon: EIO".to_owned()));
    assert_problem(&model, "a background job of store 2 keeps failing: flush");
    tell(&mut model, 2, |_| {});
    assert_eq!(model.host.placement.health(model.host.now).status, HealthStatus::Healthy);
}
