//! A store that has missed many writes holds few of them in memory, and so does its leader.

use base::{Instant, RegionId};
use pontoon_store::{ApplyInput, ShardConfig, ShardInput};
use raft::Body;

use crate::common::{Cluster, Node, REGION};

const BOUND: usize = 16 << 10;
const VALUE: [u8; 1_000] = [7; 1_000];
const PUTS: u8 = 100;

/// Later entries may be in the leader's memory anyway.
const STORED: u64 = 40;

/// Eight regions, in each of which the third store has missed 100 kB.
fn behind(config: ShardConfig) -> (Cluster, Vec<RegionId>) {
    let mut cluster = Cluster::with(3, 3, config);
    cluster.leader();
    let mut regions: Vec<_> = (1..8).map(|at| RegionId(10 * at + 10)).collect();
    for (at, region) in (1..).zip(&regions) {
        cluster.split(REGION, &[at], region.0);
    }
    regions.push(REGION);
    cluster.ticks(5);
    cluster.stop(3, None);
    cluster.ticks(60);
    for (at, region) in (0..).zip(&regions) {
        (0..PUTS).for_each(|key| cluster.put(*region, &[at, key], &VALUE));
    }
    cluster.start(3);
    (cluster, regions)
}

fn unapplied_bytes(node: &Node) -> usize {
    let of_task = |input: &ApplyInput| match input {
        ApplyInput::Apply(task) => task.entries.iter().map(|entry| entry.data.len()).sum(),
        _ => 0,
    };
    node.apply_inbox.iter().map(of_task).sum()
}

/// Ticks without the third store's applier, and its log writer unless it `logs`.
/// Returns the most bytes that one turn read from the log
/// for that store.
fn stall(cluster: &mut Cluster, ticks: u32, logs: bool) -> usize {
    let mut most = 0;
    for turn in 0..ticks * 8 {
        if turn % 8 == 0 {
            cluster.now = cluster.now + ShardConfig::default().tick;
        }
        let now: Instant = cluster.now;
        for store in 1..=3 {
            let node = cluster.node(store);
            node.turn_shard(now);
            if store < 3 || logs {
                node.turn_log();
            }
            if store < 3 {
                node.turn_applier();
            }
            let (mut bytes, sent) = (0, std::mem::take(&mut node.sent));
            for message in sent {
                if let Body::Append { entries, .. } = &message.message.body {
                    let stored = entries.iter().filter(|entry| entry.index <= STORED);
                    bytes += stored.map(|entry| entry.data.len()).sum::<usize>();
                }
                cluster.node(message.to.store_id.0).inbox.push(ShardInput::Message(message));
            }
            most = most.max(bytes);
        }
    }
    most
}

fn check_caught_up(cluster: &mut Cluster, regions: &[RegionId]) {
    cluster.ticks(60);
    regions.iter().for_each(|region| drop(cluster.check_equal(*region)));
    assert!(cluster.node(3).get(&[7, PUTS - 1]).is_some());
}

#[test]
fn a_follower_hands_its_applier_no_more_than_the_bound() {
    let (mut cluster, regions) = behind(ShardConfig { backlog_bytes_max: BOUND, ..<_>::default() });
    stall(&mut cluster, 60, true);
    let log = cluster.node(3).machine.open_log_reader();
    assert!(regions.iter().all(|region| log.last_index(*region) > u64::from(PUTS)));
    let bytes = unapplied_bytes(cluster.node(3));
    assert!((BOUND..3 * BOUND).contains(&bytes), "{bytes}");
    check_caught_up(&mut cluster, &regions);
}

#[test]
fn a_follower_whose_log_stands_still_takes_no_more_than_the_bound() {
    let config = ShardConfig { backlog_bytes_max: BOUND, ..<_>::default() };
    // The leader feeds one region, and turns to the next when that one is stuck.
    let (mut cluster, regions) = behind(ShardConfig { catch_up_bytes_max: BOUND, ..config });
    stall(&mut cluster, 600, false);
    cluster.node(3).turn_log();
    let log = cluster.node(3).machine.open_log_reader();
    let fed = regions.iter().filter(|region| log.last_index(**region) > STORED / 2).count();
    assert!((1..=2).contains(&fed), "{fed}");
    check_caught_up(&mut cluster, &regions);
}

#[test]
fn a_leader_reads_no_more_than_the_bound_for_a_member_that_lags() {
    let config = ShardConfig { catch_up_bytes_max: BOUND, ..<_>::default() };
    let (mut cluster, regions) = behind(config);
    // One append may have all that a region lacks.
    let bytes = stall(&mut cluster, 60, true);
    assert!((1..2 * STORED as usize * VALUE.len()).contains(&bytes), "{bytes}");
    check_caught_up(&mut cluster, &regions);
}
