//! Keys that have a meaning for garbage collection: TiDB and older clients know them.

use std::collections::BTreeMap;

use pontoon_placement::PlacementError;
use proto::pdpb::{self, keyspace_scope};

use crate::host::{Host, header};

const NULL: u32 = u32::MAX;
const SAVED: &str = "/tidb/store/gcworker/saved_safe_point";

fn advance(host: &mut Host, keyspace: u32, target: u64) -> Result<(u64, String), PlacementError> {
    let scope = keyspace_scope::Keyspace::KeyspaceId(keyspace);
    let request = pdpb::AdvanceTxnSafePointRequest {
        header: header(),
        keyspace_scope: Some(pdpb::KeyspaceScope { keyspace: Some(scope) }),
        target,
    };
    let time_ms = host.time_ms();
    let response = host.write(|p| p.advance_txn_safe_point(&request, time_ms))?;
    Ok((response.new_txn_safe_point, response.blocker_description))
}

fn saved(host: &Host, key: &str) -> Option<String> {
    host.get(key).map(|kv| String::from_utf8(kv.value.to_vec()).unwrap())
}

/// A keyspace with safe points of its own; its id.
fn own_keyspace(host: &mut Host) -> u32 {
    let own = BTreeMap::from([("gc_management_type".to_owned(), "keyspace_level".to_owned())]);
    let time_ms = host.time_ms();
    host.write(|p| p.create_keyspace("own", &own, time_ms)).unwrap();
    1
}

#[test]
fn safe_points_stop_at_the_oldest_transaction_that_tidb_tells() {
    let mut host = Host::bootstrapped();
    host.put("/tidb/server/minstartts/second", "90");
    host.put("/tidb/server/minstartts/first", "70");
    host.put("/tidb/server/minstartts/new", "0");
    host.put("/tidb/server/minstarttsX", "10");
    host.restart();
    let (reached, why) = advance(&mut host, NULL, 100).unwrap();
    assert_eq!(reached, 70);
    assert!(why.contains("\"first\"") && why.contains("70"), "{why}");

    // The older calls go no further.
    let request = pdpb::UpdateGcSafePointRequest { header: header(), safe_point: 100 };
    let time_ms = host.time_ms();
    let updated = host.write(|p| p.update_gc_safe_point(&request, time_ms)).unwrap();
    assert_eq!(updated.new_safe_point, 70);
    let request = pdpb::UpdateServiceGcSafePointRequest {
        header: header(),
        service_id: "gc_worker".into(),
        ttl: i64::MAX,
        safe_point: 100,
    };
    let told = host.write(|p| p.update_service_gc_safe_point(&request, time_ms)).unwrap();
    assert_eq!(String::from_utf8(told.service_id.to_vec()).unwrap(), "tidb_min_start_ts_first");
    assert_eq!((told.ttl, told.min_safe_point), (i64::MAX, 70));

    // One that began below the safe point cannot be saved any more, and moves nothing back.
    host.put("/tidb/server/minstartts/first", "60");
    assert_eq!(advance(&mut host, NULL, 100).unwrap().0, 70);
    host.delete("/tidb/server/minstartts/first", "");
    assert_eq!(advance(&mut host, NULL, 100).unwrap().0, 90);
}

#[test]
fn a_keyspace_of_its_own_has_keys_of_its_own() {
    let mut host = Host::bootstrapped();
    let own = own_keyspace(&mut host);
    host.put("/keyspaces/tidb/1/tidb/server/minstartts/a", "30");
    host.put("/tidb/server/minstartts/a", "50");
    assert_eq!(advance(&mut host, own, 100).unwrap().0, 30);
    assert_eq!(advance(&mut host, NULL, 100).unwrap().0, 50);
    assert_eq!(
        saved(&host, "/keyspaces/tidb/1/tidb/store/gcworker/saved_safe_point").unwrap(),
        "30"
    );
    assert_eq!(saved(&host, SAVED).unwrap(), "50");
}

#[test]
fn a_start_that_is_no_number_is_refused_by_name() {
    let mut host = Host::bootstrapped();
    host.put("/tidb/server/minstartts/a", "soon");
    let error = advance(&mut host, NULL, 100).unwrap_err().to_string();
    assert!(error.contains("/tidb/server/minstartts/a") && error.contains("\"soon\""), "{error}");
    assert_eq!(saved(&host, SAVED), None, "nothing has moved");
}

#[test]
fn older_clients_read_the_txn_safe_point_under_its_key() {
    let mut host = Host::bootstrapped();
    advance(&mut host, NULL, 100).unwrap();
    assert_eq!(saved(&host, SAVED).unwrap(), "100");
    let revision = host.placement.etcd().revision();
    advance(&mut host, NULL, 100).unwrap();
    assert_eq!(host.placement.etcd().revision(), revision, "nothing new is no write");
    host.restart();
    assert_eq!(saved(&host, SAVED).unwrap(), "100");

    // A client that collects garbage by itself may be ahead.
    host.put(SAVED, "300");
    advance(&mut host, NULL, 200).unwrap();
    assert_eq!(saved(&host, SAVED).unwrap(), "300");

    // As in PD, the older call that moves the GC safe point writes no key.
    let request = pdpb::UpdateGcSafePointRequest { header: header(), safe_point: 400 };
    let time_ms = host.time_ms();
    host.write(|p| p.update_gc_safe_point(&request, time_ms)).unwrap();
    assert_eq!(saved(&host, SAVED).unwrap(), "300");
}
