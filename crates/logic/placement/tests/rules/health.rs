//! The verdict on a cluster, and the explanations where a region has no majority.

use base::{ClusterId, RegionId, StoreId};
use pontoon_placement::{Health, HealthStatus, Operator, Probe};

use crate::model::{MIB, Model};

const FIRST: RegionId = RegionId(1_000);

/// Six stores. The first region lies on stores 4 to 6, apart from the placement driver.
fn six() -> Model {
    let mut model = Model::new(1, 6);
    model.set(&[("region-schedule-limit", "0")]);
    model.fill([vec![4, 5, 6], vec![1, 2, 3], vec![1, 2, 4]].into_iter(), 96 * MIB);
    model.settle(600);
    model
}

fn probe(model: &mut Model, store: u64, probe: Probe) {
    model.host.placement.probed(StoreId(store), probe, model.host.now);
}

fn refused() -> Probe {
    Probe::Fails("Connection refused".to_owned())
}

fn health(model: &Model) -> Health {
    model.host.placement.health(model.host.now)
}

#[track_caller]
fn assert_has(lines: &[String], wanted: &str) {
    assert!(lines.iter().any(|line| line.contains(wanted)), "{wanted}: {lines:?}");
}

#[test]
fn a_region_without_a_majority_is_named_although_its_last_report_is_good() {
    let mut model = six();
    assert_eq!(health(&model).status, HealthStatus::Healthy, "{:?}", health(&model));
    probe(&mut model, 5, refused());
    let degraded = health(&model);
    assert_eq!((degraded.status, degraded.regions.under_replicated), (HealthStatus::Degraded, 1));
    probe(&mut model, 6, refused());
    let down = health(&model);
    assert_eq!((down.status, down.regions.unavailable), (HealthStatus::Unavailable, 1));
    assert_has(&down.problems, "region 1000 has no majority");
    assert_has(&down.advice, "pontoon ctl recover 5 6");

    let now = model.host.now;
    let why = model.host.placement.why_region(FIRST, now).unwrap();
    assert_has(&why.reasons, "no majority without stores 5, 6");
    assert!(why.reasons.iter().all(|line| !line.contains("soon will")), "{why:?}");
    model.host.placement.add_operator(FIRST, Operator::AddPeer(StoreId(1)), now).unwrap();
    model.host.placement.regions_to_check(now);
    let details: Vec<String> = model.host.placement.operators().map(|goal| goal.detail).collect();
    assert_has(&details, "no majority without stores 5, 6");
}

#[test]
fn heartbeats_decide_without_probes_and_end_a_bad_probe() {
    let mut model = six();
    probe(&mut model, 5, refused());
    model.pass(15);
    assert_eq!(health(&model).status, HealthStatus::Healthy);
    model.silence(5);
    model.pass(30);
    assert_has(&health(&model).problems, "no heartbeat for");
}

#[test]
fn another_cluster_at_an_address_is_remembered_after_its_node_has_stopped() {
    let mut model = six();
    probe(&mut model, 5, Probe::Stranger(ClusterId(77)));
    probe(&mut model, 5, refused());
    let why = model.host.placement.why_store(StoreId(5), model.host.now).unwrap();
    assert_has(&why.reasons, "another cluster, 77,");
    assert_has(&why.reasons, "remove-store 5 --destroyed");
}

#[test]
fn a_small_cluster_is_healthy_unless_a_disk_is_full() {
    for stores in [1, 2] {
        let mut model = Model::new(1, stores);
        model.fill([vec![1]].into_iter(), MIB);
        model.settle(600);
        assert_eq!(health(&model).status, HealthStatus::Healthy, "{:?}", health(&model));
        assert_has(&health(&model).advice, "3 replicas need 3 stores");
        probe(&mut model, 1, Probe::DiskFull);
        assert_eq!(health(&model).status, HealthStatus::Degraded);
        assert_has(&health(&model).problems, "its disk is full");
    }
}

#[test]
fn the_call_of_another_cluster_is_a_problem_while_it_lasts() {
    let mut model = six();
    model.host.placement.claimed("cluster 9 has a store here", "other:2379", model.host.now);
    assert_eq!(health(&model).status, HealthStatus::Degraded);
    assert_has(&health(&model).problems, "pontoon ctl --addr other:2379 health");
    model.wait(31);
    assert_eq!(health(&model).status, HealthStatus::Healthy);
}
