//! Files that lie beside the log become a part of a region on all replicas, or on none.

use pontoon_store as store;

use crate::common::{Cluster, Machine, Node, REGION, Slot, cut, header_of};
use base::{Epoch, Prng, TimeStamp, codec};
use bytes::Bytes;
use storage::engine::{Cf, Engine};
use storage::keys;
use store::import::{ImportDir, ImportedFile};
use store::snapshot::SnapshotDir;
use store::{ImportRequest, RegionError, ShardInput};

const TS: u64 = 70;

fn encoded(key: &[u8]) -> Vec<u8> {
    codec::encode_bytes(key)
}

/// Makes a client's files on one store: records of `keys`, and a long value of the first.
fn make(
    machine: &Machine,
    folder: &SnapshotDir,
    epoch: Epoch,
    keys: &[&[u8]],
) -> [ImportedFile; 2] {
    let folder = ImportDir::new(folder);
    [Cf::Default, Cf::Write].map(|cf| {
        let path = folder.begin();
        let mut writer = machine.engine.sst_writer(cf, &path).expect("a table");
        let count = if cf == Cf::Default { 1 } else { keys.len() };
        for key in &keys[..count] {
            let place = [&encoded(key)[..], &(!TS).to_be_bytes()].concat();
            writer.put(&keys::data_key(&place), cf.name().as_bytes()).expect("in order");
        }
        let bytes = writer.finish().expect("finished");
        let end = |key: Option<&&[u8]>| Bytes::from(encoded(key.expect("some keys")));
        let first = end(keys.first());
        let last = end(keys.last());
        let id = [7; 16];
        let keys = count as u64;
        let file = ImportedFile { id, region: REGION, epoch, cf, first, last, keys, bytes };
        folder.keep(&path, &file, TimeStamp(TS)).expect("kept");
        file
    })
}

fn make_everywhere(cluster: &Cluster, epoch: Epoch, keys: &[&[u8]]) -> [ImportedFile; 2] {
    let make_there = |_, node: &Node| Some(make(&node.machine, &node.folder, epoch, keys));
    cluster.nodes.iter().fold(None, make_there).expect("some stores")
}

fn import(cluster: &mut Cluster, files: &[ImportedFile]) -> Slot {
    let at = cluster.leader();
    import_at(cluster, at, files)
}

/// Asks store `at` now.
fn import_at(cluster: &mut Cluster, at: usize, files: &[ImportedFile]) -> Slot {
    let slot = Slot::default();
    let view = cluster.view(at, REGION);
    let request = ImportRequest {
        header: header_of(&view),
        files: files.to_vec(),
        only_in_term: view.term,
        reply: slot.reply(),
    };
    cluster.nodes[at].inbox.push(ShardInput::Import(request));
    slot
}

/// Stores on which one of the files lies.
fn holders(cluster: &Cluster, files: &[ImportedFile]) -> usize {
    let has = |folder: &ImportDir| files.iter().any(|file| folder.has(file).expect("a look"));
    cluster.nodes.iter().filter(|node| has(&ImportDir::new(&node.folder))).count()
}

#[test]
fn files_come_in_on_all_replicas_and_are_gone_then() {
    let mut cluster = Cluster::new(3);
    cluster.put(REGION, &encoded(b"a"), b"older");
    let epoch = cluster.check_equal(REGION).epoch;
    let files = make_everywhere(&cluster, epoch, &[b"a", b"b", b"c"]);
    let slot = import(&mut cluster, &files);
    cluster.ticks(3);
    assert!(slot.is_ok(), "{:?}", slot.answer());
    assert_eq!(holders(&cluster, &files), 0);
    cluster.check_equal(REGION);
    for node in &cluster.nodes {
        let rows = node.contents(REGION, &base::KeyRange::all());
        assert_eq!(rows.len(), 5, "a value and three records beside the one row of before");
        assert_eq!(node.views.held_records().newest, TimeStamp(TS));
    }
}

/// One of its files came in, then the power went, and with it what the engine had not synced.
#[test]
fn an_entry_with_files_may_be_applied_again_after_a_crash() {
    let mut cluster = Cluster::new(3);
    let at = cluster.leader();
    let victim = (at + 1) % 3;
    let epoch = cluster.check_equal(REGION).epoch;
    let files = make_everywhere(&cluster, epoch, &[b"a", b"b"]);
    cluster.put(REGION, b"before", b"1");
    // The engine is as in the middle of the turn that applies the entry.
    let node = &cluster.nodes[victim];
    let path = ImportDir::new(&node.folder).begin();
    let mut writer = node.machine.engine.sst_writer(Cf::Default, &path).expect("a table");
    let place = [&encoded(b"a")[..], &(!TS).to_be_bytes()].concat();
    writer.put(&keys::data_key(&place), b"default").expect("in order");
    writer.finish().expect("finished");
    node.machine.engine.ingest(Cf::Default, &[path]).expect("taken in");
    let store = node.machine.store_id.0;
    cluster.stop(store, Some(&mut Prng::new(1)));
    let slot = import(&mut cluster, &files);
    cluster.ticks(3);
    assert!(slot.is_ok(), "{:?}", slot.answer());
    assert_eq!(holders(&cluster, &files), 1, "the one that is down");
    cluster.start(store);
    cluster.ticks(10);
    cluster.put(REGION, b"after", b"2");
    cluster.check_equal(REGION);
    assert_eq!(holders(&cluster, &files), 0);
}

#[test]
fn a_region_that_has_changed_takes_no_file() {
    let mut cluster = Cluster::new(3);
    let region = cluster.check_equal(REGION);
    let files = make_everywhere(&cluster, region.epoch, &[b"a", b"z"]);
    // The cut is proposed first, and nobody knows of it when the files are.
    let at = cluster.leader();
    let split = Slot::default();
    let request = store::SplitRequest {
        header: header_of(&cluster.view(at, REGION)),
        cuts: vec![cut(&region, &encoded(b"m"), 20)],
        reply: split.reply(),
    };
    cluster.nodes[at].inbox.push(ShardInput::Split(request));
    // One turn asks for the locks in memory, the next one proposes.
    let now = cluster.now;
    (0..2).for_each(|_| cluster.nodes[at].turn_shard(now));
    let slot = import_at(&mut cluster, at, &files);
    cluster.ticks(5);
    assert!(split.is_ok(), "{:?}", split.answer());
    assert!(matches!(slot.error(), RegionError::EpochNotMatch { .. }), "{:?}", slot.answer());
    assert_eq!(holders(&cluster, &files), 0, "they are of no use to anybody");
    let now = cluster.check_equal(REGION);
    let late = import(&mut cluster, &files);
    cluster.ticks(2);
    assert_eq!(late.error(), RegionError::EpochNotMatch { current: vec![now.clone()] });
    // One that is of this epoch, with a key of the neighbour.
    let files = make_everywhere(&cluster, now.epoch, &[b"a", b"z"]);
    let slot = import(&mut cluster, &files);
    cluster.ticks(2);
    assert!(matches!(slot.error(), RegionError::KeyNotInRegion { .. }), "{:?}", slot.answer());
}

/// Files that were looked for in an earlier term may be in already.
#[test]
fn an_import_of_another_term_is_refused() {
    let mut cluster = Cluster::new(1);
    let epoch = cluster.check_equal(REGION).epoch;
    let files = make_everywhere(&cluster, epoch, &[b"a"]);
    let slot = Slot::default();
    let view = cluster.view(0, REGION);
    let request = ImportRequest {
        header: header_of(&view),
        files: files.to_vec(),
        only_in_term: view.term - 1,
        reply: slot.reply(),
    };
    cluster.nodes[0].inbox.push(ShardInput::Import(request));
    cluster.ticks(2);
    assert_eq!(slot.error(), RegionError::StaleCommand(REGION));
    assert_eq!(holders(&cluster, &files), 1);
}
