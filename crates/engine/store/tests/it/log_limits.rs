//! How large a region's log may become, and how much may wait to be applied.

use pontoon_store as store;

use std::io::ErrorKind;
use std::sync::Arc;
use std::time::Duration;

use crate::common::{Cluster, Machine, Node, REGION, TICK, header_of, learner, region_on};
use base::{Entry, EntryKind, Epoch, Instant, Region, RegionId};
use bytes::Bytes;
use prost::Message;
use proto::raft_cmdpb;
use storage::engine::{Cf, Engine};
use storage::log::LogBatch;
use store::{
    Applier, ApplyInput, ApplyOutbox, ApplyState, ApplyTask, DiskSpace, LogOutbox, LogWriter,
    RegionError, ShardConfig, ShardInput, Writes,
};

fn running(config: ShardConfig) -> Node {
    let machine = Machine::new(1);
    machine.found(&region_on(&[1]));
    let mut node = machine.start(config);
    node.settle(Instant(1));
    node
}

/// A few large writes: a region forgets them by their bytes, long before there are many of them.
#[test]
fn a_log_shrinks_by_its_bytes() {
    let config = ShardConfig { log_bytes_max: 64 << 10, ..ShardConfig::default() };
    let mut cluster = Cluster::with(3, 3, config);
    cluster.leader();
    for i in 0..20u8 {
        cluster.put(REGION, &[i], &vec![i; 16 << 10]);
        cluster.ticks(2);
    }
    cluster.ticks(5);
    for node in &cluster.nodes {
        let log = node.machine.open_log_reader();
        let first = log.first_index(REGION);
        let last = log.last_index(REGION);
        assert!(first > 6 && last - first < 12, "{first}..={last} on {}", node.machine.store_id);
    }
    assert_eq!(cluster.snapshots, [], "nobody lacked what went");
}

/// A new leader that counted every byte since its start would forget the log at once.
#[test]
fn a_leader_that_was_away_for_a_moment_needs_no_snapshot() {
    let config = ShardConfig { log_bytes_max: 64 << 10, ..ShardConfig::default() };
    let mut cluster = Cluster::with(3, 3, config);
    let first = cluster.leader() as u64 + 1;
    for i in 0..20u8 {
        cluster.put(REGION, &[i], &vec![i; 16 << 10]);
        cluster.ticks(2);
    }
    cluster.stop(first, None);
    cluster.ticks(100);
    cluster.put(REGION, b"k", b"v");
    cluster.ticks(20);
    cluster.start(first);
    cluster.ticks(50);
    cluster.check_equal(REGION);
    assert_eq!(cluster.snapshots, []);
}

/// Runs the stores for a tick without finishing any long job. The `stalled` store applies nothing.
fn turn_without_jobs(cluster: &mut Cluster, stalled: Option<usize>) {
    for _ in 0..8 {
        for (at, node) in cluster.nodes.iter_mut().enumerate() {
            node.turn_shard(cluster.now);
            node.turn_log();
            if stalled != Some(at) {
                node.turn_applier();
            }
            cluster.wire.extend(node.sent.drain(..));
            cluster.credits.extend(node.credits.drain(..));
        }
        let messages = std::mem::take(&mut cluster.wire);
        messages.into_iter().for_each(|message| cluster.carry(message, false));
        let credits = std::mem::take(&mut cluster.credits);
        credits.into_iter().for_each(|credit| cluster.carry_credit(credit, false));
    }
}

/// Twice as much is written as the log should hold until a snapshot is installed.
#[test]
fn a_new_replica_catches_up_while_much_is_written() {
    let config = ShardConfig { log_entries_max: 10, ..ShardConfig::default() };
    let mut cluster = Cluster::with(2, 1, config);
    cluster.leader();
    cluster.try_change(REGION, &[learner(202, 2)]);
    for i in 0..120u8 {
        cluster.now = cluster.now + TICK;
        for _ in 0..3 {
            drop(cluster.node(1).put(b"k", &[i]));
        }
        turn_without_jobs(&mut cluster, None);
        if i % 10 == 9 {
            cluster.nodes.iter_mut().for_each(Node::run_job);
        }
    }
    assert_eq!(cluster.snapshots.len(), 1, "it needs what the log forgot, again and again");
    cluster.ticks(5);
    cluster.check_equal(REGION);
}

#[test]
fn a_stalled_follower_of_the_system_region_holds_little_and_needs_no_snapshot() {
    const SYSTEM: RegionId = RegionId::SYSTEM;
    let config = ShardConfig { log_bytes_max: 4 << 20, ..ShardConfig::default() };
    let mut cluster = Cluster::around(&Region { id: SYSTEM, ..region_on(&[1, 2, 3]) }, 3, config);
    let leader = cluster.leader_of(SYSTEM);
    let stalled = (leader + 1) % 3;
    for i in 0..40u8 {
        cluster.now = cluster.now + TICK;
        let mut writes = Writes::new();
        writes.put(Cf::Default, &[i], &vec![i; 1 << 20]);
        let header = header_of(&cluster.view(leader, SYSTEM));
        let put = cluster.nodes[leader].propose(header, writes);
        turn_without_jobs(&mut cluster, Some(stalled));
        assert!(put.is_ok(), "the other two are a majority");
    }
    let last = cluster.nodes[stalled].machine.open_log_reader().last_index(SYSTEM);
    let waiting = last - cluster.view(stalled, SYSTEM).applied;
    assert!((16..=20).contains(&waiting), "{waiting} entries of 1 MiB wait");
    cluster.ticks(20);
    cluster.check_equal(SYSTEM);
    assert_eq!(cluster.snapshots, []);
}

/// The entry with which a leader lets the log forget.
fn compact(at: u64, index: u64) -> Entry {
    let epoch = Epoch { conf_ver: 1, version: 1 };
    let compact_log = raft_cmdpb::CompactLogRequest {
        compact_index: index,
        compact_term: 6,
        ..Default::default()
    };
    let command = raft_cmdpb::RaftCmdRequest {
        header: Some(raft_cmdpb::RaftRequestHeader {
            region_epoch: Some(proto::epoch_to_proto(epoch)),
            ..Default::default()
        }),
        admin_request: Some(raft_cmdpb::AdminRequest {
            cmd_type: raft_cmdpb::AdminCmdType::CompactLog as i32,
            compact_log: Some(compact_log),
            ..Default::default()
        }),
        ..Default::default()
    };
    let data = command.encode_to_vec().into();
    Entry { index: at, term: 6, kind: EntryKind::Normal, data }
}

/// A leader of before asks for less than the one of now did, later: where the log begins stays.
#[test]
fn an_older_or_repeated_compaction_changes_nothing() {
    let machine = Machine::new(1);
    machine.found(&region_on(&[1]));
    let mut applier = Applier::new(Arc::new(machine.engine.clone()));
    let create = ApplyInput::Create {
        region: Arc::new(region_on(&[1])),
        state: ApplyState::initial(),
        term: 5,
        peer: region_on(&[1]).peers[0].id,
        merge: None,
        absorbed: Arc::default(),
    };
    let entries = vec![compact(6, 5), compact(7, 6), compact(8, 7), compact(9, 6), compact(10, 7)];
    let began: Vec<_> = entries
        .into_iter()
        .map(|entry| {
            let task = ApplyTask { region_id: REGION, entries: vec![entry], waiting: Vec::new() };
            ApplyInput::Apply(task)
        })
        .collect();
    let mut out = ApplyOutbox::default();
    applier.turn(&mut vec![create], &mut out);
    let mut truncated = Vec::new();
    for task in began {
        let mut out = ApplyOutbox::default();
        applier.turn(&mut vec![task], &mut out);
        assert!(out.fatal.is_none());
        truncated.push(out.applied[0].truncated.0);
    }
    assert_eq!(truncated, [5, 6, 7, 7, 7]);
}

/// While the engine cannot keep up writes are refused as busy, reads by the lease are not; what
/// was taken is applied and answered in the end.
#[test]
fn writes_are_refused_while_too_much_waits_to_be_applied() {
    let mut node = running(ShardConfig::default());
    let mut slots = Vec::new();
    let mut now = Instant(2);
    let refused = loop {
        let mut writes = Writes::new();
        writes.put(Cf::Default, &[slots.len() as u8], &vec![0; 4 << 20]);
        let header = node.header();
        let slot = node.propose(header, writes);
        for _ in 0..2 {
            now = now + TICK;
            node.turn_shard(now);
            node.turn_log();
        }
        if slot.answer().is_some() {
            break slot;
        }
        slots.push(slot);
        assert!(slots.len() < 100, "nothing is ever refused");
    };
    assert!(matches!(refused.error(), RegionError::ServerIsBusy { .. }), "{:?}", refused.error());
    assert!(slots.len() >= 16, "64 MiB may wait, these were {} of 4", slots.len());
    assert!(node.view().has_lease(now), "it goes on to serve");
    node.settle(now);
    assert!(slots.iter().all(|slot| slot.is_ok()));
    let put = node.put(b"k", b"v");
    node.settle(now + TICK);
    assert!(put.is_ok());
}

/// The log's idle writes are optional, so a full disk is no reason to stop.
#[test]
fn an_idle_log_needs_no_room() {
    let machine = Machine::new(1);
    machine.found(&region_on(&[1]));
    let mut log = machine.open_log();
    let mut batch = LogBatch::new();
    batch.put_state(REGION, Bytes::from_static(b"state"));
    log.write(&batch).expect("written");
    log.sync().expect("synced");
    let mut writer = LogWriter::new(log);
    for (kind, stops) in [(ErrorKind::StorageFull, false), (ErrorKind::Other, true)] {
        machine.disk.fail_next_write(0, kind);
        let mut out = LogOutbox::default();
        writer.idle(&mut out);
        assert_eq!(out.fatal.is_some(), stops, "{kind:?}");
    }
}

/// A store with a log that is due for a cut, and an engine that has not flushed since its own log
/// went off. A flush comes with the hundredth write.
fn waiting_for_a_flush(config: ShardConfig) -> (Node, Instant) {
    let mut node = running(ShardConfig { log_entries_max: 10, ..config });
    node.machine.engine.sync().expect("it syncs");
    node.machine.engine.skip_log(100);
    let now = put_with_ticks(&mut node, Instant(1), 30);
    (node, now)
}

fn put_with_ticks(node: &mut Node, mut now: Instant, puts: u8) -> Instant {
    for i in 0..puts {
        now = now + TICK;
        node.put(&[i], &[i; 100]);
        node.settle(now);
    }
    now
}

fn is_cut(node: &Node) -> bool {
    node.machine.open_log_reader().first_index(REGION) > 6
}

#[test]
fn a_cut_waits_for_the_flush_that_further_writes_bring() {
    let (mut node, now) = waiting_for_a_flush(ShardConfig::default());
    assert!(!is_cut(&node));
    let now = put_with_ticks(&mut node, now, 90);
    let (last, durable) = node.machine.engine.progress();
    assert!(is_cut(&node) && durable < last, "{durable} of {last} writes");

    let (machine, rows) = (node.machine.clone(), node.contents(REGION, &base::KeyRange::all()));
    drop(node);
    machine.kill();
    let mut node = machine.start(ShardConfig::default());
    assert_ne!(node.contents(REGION, &base::KeyRange::all()), rows, "the engine has lost writes");
    node.settle(now + TICK);
    assert_eq!(node.contents(REGION, &base::KeyRange::all()), rows);
}

#[test]
fn a_cut_gets_a_flush_of_its_own_when_it_is_overdue_or_the_room_is_needed() {
    let (mut node, now) = waiting_for_a_flush(ShardConfig::default());
    node.settle(now + Duration::from_secs(25));
    assert!(!is_cut(&node));
    node.settle(now + Duration::from_secs(30));
    assert!(is_cut(&node), "overdue");

    let (mut node, now) = waiting_for_a_flush(ShardConfig::default());
    node.inbox.push(ShardInput::DiskSpace(DiskSpace::Short));
    node.settle(now + TICK);
    assert!(is_cut(&node), "the disk is short");

    let small_budget = ShardConfig { log_store_bytes_max: 2 << 10, ..ShardConfig::default() };
    assert!(is_cut(&waiting_for_a_flush(small_budget).0), "the logs exceed their budget");
}
