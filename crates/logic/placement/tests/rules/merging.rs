//! Small neighbours become one region, and only those.

use base::codec;
use proto::metapb;

use crate::model::Model;

/// Longer than the hour for which nothing is merged after a start.
const START: u64 = 3_700;

fn small(seed: u64, stores: u64) -> Model {
    let mut model = Model::new(seed, stores);
    model.set(&[("merge-schedule-limit", "8")]);
    model
}

fn user_regions(model: &Model) -> usize {
    model.groups.len() - 1
}

#[test]
fn regions_on_other_stores_are_brought_together() {
    let mut model = small(1, 5);
    model.spread(100, 5, 0);
    model.wait(START);
    model.settle(4_000);
    assert!(user_regions(&model) <= 3, "{} regions are left", user_regions(&model));
    model.stay_calm();
}

#[test]
fn a_single_node_merges_regions_that_lack_replicas() {
    let mut model = small(1, 1);
    model.fill((0..20).map(|_| vec![1]), 0);
    model.wait(START);
    model.settle(600);
    assert_eq!(user_regions(&model), 1);
}

#[test]
fn keyspaces_stay_apart() {
    let mut model = small(1, 3);
    model.spread(2, 3, 0);
    let border: bytes::Bytes = codec::encode_bytes(b"x\0\0\x07").into();
    let [first, second] = [1_000, 1_010].map(|id| model.groups[&id].meta.clone());
    let version = |meta: &metapb::Region| {
        let epoch = meta.region_epoch.unwrap();
        Some(metapb::RegionEpoch { version: epoch.version + 1, ..epoch })
    };
    let first = metapb::Region { end_key: border.clone(), region_epoch: version(&first), ..first };
    let second = metapb::Region { start_key: border, region_epoch: version(&second), ..second };
    [first, second].into_iter().for_each(|meta| model.insert(meta, 0));
    model.wait(START);
    model.settle(600);
    assert_eq!(model.steps.merges, 0);
}

#[test]
fn merges_can_be_paused_and_switched_off() {
    let mut model = small(1, 3);
    model.spread(20, 3, 0);
    model.set(&[("merge-schedule-limit", "0")]);
    model.wait(START);
    model.settle(600);
    assert_eq!(model.steps.merges, 0);
    model.set(&[("merge-schedule-limit", "8"), ("split-merge-interval", "10m")]);
    model.settle(600);
    assert_eq!(user_regions(&model), 1);
}
