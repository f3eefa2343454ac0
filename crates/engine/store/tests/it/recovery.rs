//! Recovery from the disk at a start, and the state left by a failing engine.

use pontoon_store as store;

use std::path::Path;

use crate::common::{Machine, REGION, Slot, region_on};
use base::{Instant, KeyRange, RegionId};
use prost::Message;
use storage::disk::Disk;
use storage::engine::{Cf, Engine, WriteBatch};
use storage::keys;
use store::{RecoverError, ShardConfig, ShardInput, SplitRequest};

fn founded() -> Machine {
    let machine = Machine::new(1);
    machine.found(&region_on(&[1]));
    machine
}

fn record(machine: &Machine) -> proto::raft_serverpb::RegionLocalState {
    let data = machine.engine.get(Cf::Raft, &keys::region_state_key(REGION));
    proto::raft_serverpb::RegionLocalState::decode(data.expect("readable").expect("there"))
        .expect("sound")
}

#[test]
fn a_record_of_an_unknown_state_is_refused_and_nothing_changes() {
    for unknown in [proto::raft_serverpb::PeerState::Unavailable as i32 + 1, 99] {
        let machine = founded();
        let mut state = record(&machine);
        state.state = unknown;
        let mut batch = WriteBatch::new();
        batch.put(Cf::Raft, &keys::region_state_key(REGION), &state.encode_to_vec());
        machine.engine.write(&batch).expect("it works");
        let before = machine.engine.progress();
        let log = machine.open_log();
        let error = store::recover(&machine.engine, &log.reader(), machine.store_id);
        let error = error.expect_err("nobody knows what to do with it");
        assert!(matches!(error, RecoverError::State(_)), "{error}");
        let text = error.to_string();
        assert!(text.contains("state of region 2") && text.contains("unknown"), "{text}");
        assert_eq!(machine.engine.progress(), before);
        assert_eq!(record(&machine), state);
    }
}

/// Once the log is open all its entries may be unreadable: a start does not look at them.
#[test]
fn a_start_reads_states_and_no_entries() {
    let machine = founded();
    let mut node = machine.start(ShardConfig::default());
    node.settle(Instant(1));
    for i in 0..100u8 {
        node.put(&[i], &[i; 1000]);
        node.settle(Instant(2 + u64::from(i)));
    }
    drop(node);
    machine.kill();
    let log = machine.open_log();
    let reader = log.reader();
    for file in machine.disk.list(Path::new("log")).expect("a folder") {
        let path = Path::new("log").join(file);
        let size = machine.disk.contents(&path).expect("there").len() as u64;
        machine.disk.erase(&path, 0, size);
    }
    let last = reader.last_index(REGION);
    assert!(reader.entries(REGION, 7, last + 1, u64::MAX).is_err(), "nothing is left of them");
    let found = store::recover(&machine.engine, &reader, machine.store_id).expect("it starts");
    let [start] = &found.starts[..] else { panic!("{found:?}") };
    assert_eq!((start.region.id, start.apply.applied), (REGION, last));
}

/// A removed replica's data go, then its keys are free, and only then its applier deletes the apply
/// state. Another applier may be faster with the state of a region that takes those keys.
#[test]
fn a_removed_replica_whose_keys_are_taken_again_has_no_data_to_delete() {
    let machine = founded();
    let mut node = machine.start(ShardConfig::default());
    node.settle(Instant(1));
    node.put(b"x", b"stays");
    node.settle(Instant(2));
    machine.engine.sync().expect("it works");
    drop(node);
    machine.kill();

    let (gone, mut state) = (RegionId(30), record(&machine));
    state.state = proto::raft_serverpb::PeerState::Tombstone.into();
    let region = state.region.as_mut().expect("a region");
    (region.id, region.start_key) = (gone.0, "m".into());
    let get = |cf, key: &[u8]| machine.engine.get(cf, key).expect("readable");
    let applied = get(Cf::Raft, &keys::apply_state_key(REGION)).expect("there");
    let mut batch = WriteBatch::new();
    batch.put(Cf::Raft, &keys::region_state_key(gone), &state.encode_to_vec());
    batch.put(Cf::Raft, &keys::apply_state_key(gone), &applied);
    machine.engine.write(&batch).expect("it works");

    machine.start(ShardConfig::default()).settle(Instant(1));
    assert_eq!(get(Cf::Default, &keys::data_key(b"x")).as_deref(), Some(&b"stays"[..]));
    assert_eq!(get(Cf::Raft, &keys::apply_state_key(gone)), None);
}

/// The engine fails when a split is applied: nobody is told of it or answered, the region on the
/// disk is what it was, the store says why it stops. Started anew it splits, whether what failed
/// had come to the disk or not.
#[test]
fn a_split_that_cannot_be_written_has_not_happened() {
    for came_to_the_disk in [false, true] {
        let machine = founded();
        let mut node = machine.start(ShardConfig::default());
        node.settle(Instant(1));
        let slot = Slot::default();
        let cuts = vec![crate::common::cut(&node.view().region, b"j", 20)];
        let request = SplitRequest { header: node.header(), cuts, reply: slot.reply() };
        node.inbox.push(ShardInput::Split(request));
        node.turn_shard(Instant(2));
        node.turn_log();
        node.turn_shard(Instant(3));
        assert_eq!(node.apply_inbox.len(), 1, "it is committed");

        machine.engine.fail_after(0);
        let before = (record(&machine), node.inbox.len());
        node.turn_applier();
        let fatal = node.fatal.take().expect("it cannot go on");
        assert!(fatal.starts_with("the engine failed: cannot write to"), "{fatal}");
        assert_eq!((record(&machine), node.inbox.len()), before, "nobody is told");
        if !came_to_the_disk {
            machine.engine.repair();
        }

        drop(node);
        machine.kill();
        assert!(!slot.is_ok());
        let mut node = machine.start(ShardConfig::default());
        node.settle(Instant(1));
        assert_eq!(node.view().region.range, KeyRange::new("j", ""));
        let part = node.views.get(RegionId(20)).expect("the split is there");
        assert_eq!(part.region.range, KeyRange::new("", "j"));
    }
}
