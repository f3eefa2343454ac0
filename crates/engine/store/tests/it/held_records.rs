//! A store's bound on the transaction records that it holds. A new leader relies on the bound.

use pontoon_store as store;

use crate::common::{Cluster, REGION, voter};
use base::{HeldRecords, TimeStamp, codec};
use storage::engine::Cf;
use store::{ShardConfig, Writes};

fn commit(cluster: &mut Cluster, key: &[u8], ts: u64) {
    let mut writes = Writes::new();
    let place = [&codec::encode_bytes(key)[..], &(!ts).to_be_bytes()].concat();
    writes.put(Cf::Write, &place, b"record");
    cluster.write(REGION, &writes);
}

fn held(newest: u64, undated: u64) -> HeldRecords {
    HeldRecords { newest: TimeStamp(newest), undated }
}

#[test]
fn every_replica_knows_how_new_the_records_are() {
    let mut cluster = Cluster::with(4, 3, ShardConfig::default());
    commit(&mut cluster, b"a", 70);
    commit(&mut cluster, b"b", 50);
    // A raw key may lie there too, and has no timestamp.
    let mut raw = Writes::new();
    raw.put(Cf::Write, b"1234567\0\0\0\0\0\0\0\0", b"raw");
    cluster.write(REGION, &raw);
    cluster.split(REGION, b"m", 20);
    cluster.ticks(6);
    for node in &cluster.nodes[..3] {
        assert_eq!(node.views.held_records(), held(70, 0), "{}", node.machine.store_id);
    }
    // Records applied by an earlier process may be newer than any that this process applies.
    cluster.stop(1, None);
    cluster.start(1);
    cluster.ticks(3);
    assert_eq!(cluster.nodes[0].views.held_records().undated, 2, "two regions");
    // So may the records in a snapshot.
    assert_eq!(cluster.nodes[3].views.held_records(), held(0, 0));
    cluster.change(REGION, &[voter(204, 4)]);
    cluster.check_equal(REGION);
    assert_eq!(cluster.nodes[3].views.held_records().undated, 1);
}
