//! A range deletion that was planned from a snapshot spares the values that came since.

use pontoon_store as store;

use base::codec;
use storage::engine::Cf;
use store::{RegionError, Writes};

use crate::common::Cluster;

/// How far the put has come when the deletion reaches the leader.
#[derive(Clone, Copy, Debug)]
enum Put {
    Queued,
    InLog,
    Applied,
}

#[test]
fn a_deletion_is_refused_if_a_value_of_a_transaction_came_into_its_range() {
    let value_of = |key: &[u8]| [&codec::encode_bytes(key)[..], &[0xff; 8]].concat();
    let keys = [(value_of(b"c"), true), (value_of(b"x"), false), (b"c".to_vec(), false)];
    for stage in [Put::Queued, Put::InLog, Put::Applied] {
        for (key, is_refused) in &keys {
            let mut cluster = Cluster::new(3);
            let (leader, now) = (cluster.leader(), cluster.now);
            let mut deletion = Writes::new();
            deletion.delete_range(Cf::Default, b"a", b"f");
            deletion.spare_values_after(cluster.nodes[leader].view().applied);
            let put = cluster.nodes[leader].put(key, b"value");
            match stage {
                Put::Queued => {}
                Put::InLog => cluster.nodes[leader].turn_shard(now),
                Put::Applied => cluster.deliver(),
            }
            let header = cluster.nodes[leader].header();
            let deleted = cluster.nodes[leader].propose(header, deletion);
            cluster.ticks(3);
            assert!(put.is_ok());
            match is_refused {
                true => assert!(matches!(deleted.error(), RegionError::StaleCommand(_))),
                false => assert!(deleted.is_ok(), "{stage:?}: {:?}", deleted.answer()),
            }
            assert_eq!(cluster.nodes[leader].get(key).is_some(), key != b"c", "{stage:?}");
        }
    }
}
