//! When the placement driver moves the safe point by itself, and up to where.

use std::collections::BTreeMap;
use std::time::Duration;

use base::{StoreId, TimeStamp};
use pontoon_placement::{GC_LIFE_TIME_LABEL, GC_PAUSED_LABEL, GcRound, LifeTime};
use prost::Message;
use proto::{metapb, pdpb};

use crate::host::{Host, header, store};

const SECOND: Duration = Duration::from_secs(1);
const MINUTE: Duration = Duration::from_secs(60);
const HOUR: Duration = Duration::from_secs(3_600);
const DAY: Duration = Duration::from_secs(86_400);

/// The time so long ago, as a timestamp.
fn ago(host: &Host, time: Duration) -> TimeStamp {
    TimeStamp::compose(host.time_ms() - time.as_millis() as u64, 0)
}

fn due(host: &Host) -> Option<GcRound> {
    host.placement.due_gc_round(host.time_ms()).unwrap()
}

fn finish(host: &mut Host, round: &GcRound) -> Option<TimeStamp> {
    let time_ms = host.time_ms();
    host.write(|p| p.finish_gc_round(round, time_ms)).unwrap()
}

/// Both safe points of the cluster.
fn safe_points(host: &Host) -> (TimeStamp, TimeStamp) {
    let request = pdpb::GetGcStateRequest { header: header(), ..Default::default() };
    let state = host.placement.get_gc_state(&request, host.time_ms()).unwrap().gc_state.unwrap();
    (TimeStamp(state.txn_safe_point), TimeStamp(state.gc_safe_point))
}

/// A store's node was started with this in its configuration.
fn start(host: &mut Host, id: u64, life_time: &str) {
    let key = GC_LIFE_TIME_LABEL.to_owned();
    let value = life_time.to_owned();
    let labels = vec![metapb::StoreLabel { key, value }];
    host.put_store(metapb::Store { labels, ..store(id) }).unwrap();
}

/// As an earlier release left it.
fn old_cluster() -> Host {
    let mut host = Host::bootstrapped();
    host.rows.remove(&b"gc/rounds"[..]).unwrap();
    host.restart();
    host
}

fn move_safe_point(host: &mut Host, safe_point: TimeStamp) {
    let request = pdpb::UpdateGcSafePointRequest { header: header(), safe_point: safe_point.0 };
    let time_ms = host.time_ms();
    host.write(|p| p.update_gc_safe_point(&request, time_ms)).unwrap();
}

fn hold(host: &mut Host, at: TimeStamp) {
    let request = pdpb::SetGcBarrierRequest {
        header: header(),
        barrier_id: "backup".into(),
        barrier_ts: at.0,
        ttl_seconds: i64::MAX,
        ..Default::default()
    };
    let time_ms = host.time_ms();
    host.write(|p| p.set_gc_barrier(&request, time_ms)).unwrap();
}

#[test]
fn versions_of_a_new_cluster_go_after_an_hour_in_steps_of_ten_minutes() {
    let mut host = Host::bootstrapped();
    assert_eq!(host.placement.gc_life_time(), Some(LifeTime::After(HOUR)));
    host.pass(HOUR + 10 * MINUTE - SECOND);
    assert_eq!(due(&host), None);
    host.pass(SECOND);
    let round = due(&host).unwrap();
    assert_eq!(round, GcRound { safe_point: ago(&host, HOUR), spared: vec![] });
    assert_eq!(safe_points(&host).1.0, 0, "nothing moves before the locks are gone");
    host.pass(5 * SECOND);
    assert_eq!(finish(&mut host, &round), Some(round.safe_point));
    assert_eq!(safe_points(&host), (round.safe_point, round.safe_point));
    let saved = host.get("/tidb/store/gcworker/saved_safe_point").unwrap();
    assert_eq!(saved.value, round.safe_point.0.to_string());
    host.restart();
    assert_eq!(due(&host), None);
    host.pass(10 * MINUTE);
    assert_eq!(due(&host).unwrap().safe_point, ago(&host, HOUR));
}

#[test]
fn a_short_life_time_has_short_steps() {
    let mut host = Host::bootstrapped();
    start(&mut host, 1, "60000ms");
    host.pass(69 * SECOND);
    assert_eq!(due(&host), None);
    host.pass(SECOND);
    assert_eq!(due(&host).unwrap().safe_point, ago(&host, MINUTE));
}

#[test]
fn the_longest_life_time_of_all_stores_counts() {
    let mut host = Host::bootstrapped();
    start(&mut host, 2, "");
    assert_eq!(host.placement.gc_life_time(), Some(LifeTime::After(HOUR)));
    start(&mut host, 1, &LifeTime::After(MINUTE).to_string());
    assert_eq!(host.placement.gc_life_time(), Some(LifeTime::After(MINUTE)));
    start(&mut host, 2, &LifeTime::After(DAY).to_string());
    assert_eq!(host.placement.gc_life_time(), Some(LifeTime::After(DAY)));
    for nothing_goes in [LifeTime::Forever.to_string(), "what later versions say".into()] {
        start(&mut host, 1, &nothing_goes);
        host.restart();
        assert_eq!(host.placement.gc_life_time(), Some(LifeTime::Forever));
        host.pass(10 * DAY);
        assert_eq!(due(&host), None);
    }
}

fn set(host: &mut Host, name: &str, value: &str) -> Result<(), String> {
    host.write(|p| p.change_settings(&[(name, value)])).map_err(|error| error.to_string())
}

#[test]
fn only_an_explicit_act_shortens_the_life_time() {
    let mut host = Host::bootstrapped();
    let life_time = |host: &Host| host.placement.gc_life_time().unwrap();
    start(&mut host, 1, "3600000ms");
    start(&mut host, 2, "never");
    start(&mut host, 2, "");
    assert_eq!(life_time(&host), LifeTime::Forever, "a start without the file");
    let removal = BTreeMap::from([(GC_LIFE_TIME_LABEL.to_owned(), String::new())]);
    assert!(host.write(|p| p.set_labels(StoreId(2), &removal, false)).is_err());
    host.write(|p| p.set_labels(StoreId(2), &BTreeMap::new(), true)).unwrap();
    assert_eq!(life_time(&host), LifeTime::Forever, "labels that are replaced");

    let mut removed = host.placement.store(StoreId(2)).unwrap().meta.clone();
    removed.set_state(metapb::StoreState::Tombstone);
    removed.set_node_state(metapb::NodeState::Removed);
    host.rows.insert(b"store/\0\0\0\0\0\0\0\x02"[..].into(), removed.encode_to_vec().into());
    host.restart();
    start(&mut host, 1, "3600000ms");
    assert_eq!(life_time(&host), LifeTime::Forever, "the store is removed, and another restarts");
    start(&mut host, 1, "60000ms");
    assert_eq!(life_time(&host), LifeTime::After(MINUTE), "a shorter setting");

    set(&mut host, "gc-life-time", "1d").unwrap();
    start(&mut host, 1, "60000ms");
    host.restart();
    assert_eq!(life_time(&host), LifeTime::After(DAY));
    set(&mut host, "gc-life-time", "1s").unwrap();
    assert_eq!(life_time(&host), LifeTime::After(SECOND));
    assert!(set(&mut host, "gc-life-time", "0s").unwrap_err().contains("1s to 3650d"));
}

#[test]
fn no_round_begins_while_a_store_has_collection_switched_off() {
    let mut host = Host::bootstrapped();
    host.pass(2 * HOUR);
    for (value, is_due) in [("true", false), ("", true)] {
        let labels = vec![metapb::StoreLabel { key: GC_PAUSED_LABEL.into(), value: value.into() }];
        host.put_store(metapb::Store { labels, ..store(1) }).unwrap();
        assert_eq!(due(&host).is_some(), is_due);
    }
}

#[test]
fn a_cluster_of_an_earlier_release_keeps_everything_until_a_node_says_otherwise() {
    let mut host = old_cluster();
    host.pass(30 * DAY);
    assert_eq!((host.placement.gc_life_time(), due(&host)), (None, None));
    start(&mut host, 1, "3600000ms");
    let round = due(&host).unwrap();
    assert_eq!(finish(&mut host, &round), Some(ago(&host, HOUR)));
    host.pass(HOUR);
    assert!(due(&host).is_some(), "the rounds' own safe point is no sign of a client");
}

/// No round begins, however long the collector stays away, until an operator says so.
fn assert_left_alone_until_told(host: &mut Host, collector: &str) {
    host.restart();
    host.pass(400 * DAY);
    assert_eq!(due(host), None);
    let why = host.placement.gc_report(host.time_ms()).held_by.unwrap();
    assert!(why.starts_with(collector) && why.contains("gc-collector self"), "{why}");
    set(host, "gc-collector", "self").unwrap();
    host.restart();
    let round = due(host).unwrap();
    assert_eq!(finish(host, &round), Some(ago(host, HOUR)));
}

#[test]
fn a_client_that_moved_the_safe_point_is_remembered() {
    for mut host in [Host::bootstrapped(), old_cluster()] {
        start(&mut host, 1, "3600000ms");
        host.pass(10 * HOUR);
        let present = ago(&host, Duration::ZERO);
        move_safe_point(&mut host, present);
        assert_left_alone_until_told(&mut host, "a client");
        // The client comes back, with a safe point that has been passed.
        let old = ago(&host, 5 * HOUR);
        move_safe_point(&mut host, old);
        assert_left_alone_until_told(&mut host, "a client");
    }
}

/// As backups ask where the safe point is.
#[test]
fn a_client_that_asks_for_the_safe_point_does_not_move_it() {
    let mut host = Host::bootstrapped();
    host.pass(2 * HOUR);
    move_safe_point(&mut host, TimeStamp(0));
    assert!(due(&host).is_some());
}

#[test]
fn a_client_that_writes_the_safe_point_among_etcds_keys_is_left_alone() {
    let mut host = Host::bootstrapped();
    host.pass(2 * HOUR);
    let present = ago(&host, Duration::ZERO).0.to_string();
    host.put("/tidb/store/gcworker/saved_safe_point", &present);
    host.delete("/tidb/store/gcworker/saved_safe_point", "");
    assert_left_alone_until_told(&mut host, "a client");
}

#[test]
fn nothing_goes_by_itself_once_a_tidb_server_was_registered() {
    let mut host = Host::bootstrapped();
    host.pass(2 * HOUR);
    let round = due(&host).unwrap();
    host.put("/tidb/server/minstartts/a", "0");
    assert_eq!(due(&host), None);
    assert_eq!(finish(&mut host, &round), None, "it came during the round");
    assert_eq!(safe_points(&host).0.0, 0);
    host.pass(30 * DAY);
    assert_eq!(due(&host), None);
    assert!(set(&mut host, "gc-collector", "self").unwrap_err().contains("is registered"));
    host.delete("/tidb/server/minstartts/a", "");
    assert_left_alone_until_told(&mut host, "TiDB");
    // A server that stops within half a minute has never told its oldest transaction.
    host.put("/tidb/server/info/a", "{}");
    host.delete("/tidb/server/info/a", "");
    assert_left_alone_until_told(&mut host, "TiDB");
}

#[test]
fn a_tidb_that_stopped_before_an_upgrade_is_known_by_its_schema() {
    let mut host = Host::bootstrapped();
    host.put("/tidb/ddl/global_schema_version", "7");
    assert_left_alone_until_told(&mut host, "TiDB");
}

#[test]
fn a_round_goes_up_to_the_lowest_barrier() {
    let mut host = Host::bootstrapped();
    host.pass(5 * HOUR);
    let barrier = ago(&host, 3 * HOUR);
    hold(&mut host, barrier);
    let round = due(&host).unwrap();
    assert_eq!(round.safe_point, barrier);
    assert_eq!(finish(&mut host, &round), Some(barrier));
    host.pass(DAY);
    assert_eq!(due(&host), None);
}

#[test]
fn a_barrier_that_comes_during_a_round_holds() {
    let mut host = Host::bootstrapped();
    host.pass(5 * HOUR);
    let round = due(&host).unwrap();
    let barrier = ago(&host, 2 * HOUR);
    hold(&mut host, barrier);
    assert_eq!(finish(&mut host, &round), Some(barrier));
    assert_eq!(safe_points(&host), (barrier, barrier));
}

#[test]
fn keyspaces_with_safe_points_of_their_own_are_spared() {
    let mut host = Host::bootstrapped();
    let own = BTreeMap::from([("gc_management_type".to_owned(), "keyspace_level".to_owned())]);
    let time_ms = host.time_ms();
    host.write(|p| p.create_keyspace("shared", &BTreeMap::new(), time_ms)).unwrap();
    host.write(|p| p.create_keyspace("own", &own, time_ms)).unwrap();
    host.pass(2 * HOUR);
    let round = due(&host).unwrap();
    assert_eq!(round.spared, [2]);
    finish(&mut host, &round);
    let request = pdpb::GetAllKeyspacesGcStatesRequest { header: header(), ..Default::default() };
    let all = host.placement.get_all_keyspaces_gc_states(&request, host.time_ms()).unwrap();
    let own = all.gc_states.iter().find(|state| state.is_keyspace_level_gc).unwrap();
    assert_eq!((own.txn_safe_point, own.gc_safe_point), (0, 0));
}

/// UpdateServiceSafePointV2. Returns the lowest safe point of all services.
fn serve(host: &mut Host, keyspace: u32, service: &'static str, at: TimeStamp, ttl: i64) -> u64 {
    use pdpb::update_service_safe_point_v2_request::Keyspace;
    let request = pdpb::UpdateServiceSafePointV2Request {
        header: header(),
        // Older clients leave the id 0 out.
        keyspace: (keyspace > 0).then_some(Keyspace::KeyspaceId(keyspace)),
        service_id: service.into(),
        safe_point: at.0,
        ttl,
    };
    let time_ms = host.time_ms();
    host.write(|p| p.update_service_safe_point_v2(&request, time_ms)).unwrap().min_safe_point
}

/// UpdateGCSafePointV2.
fn collect(host: &mut Host, keyspace: u32, at: TimeStamp) -> u64 {
    let keyspace = Some(pdpb::update_gc_safe_point_v2_request::Keyspace::KeyspaceId(keyspace));
    let request = pdpb::UpdateGcSafePointV2Request { header: header(), keyspace, safe_point: at.0 };
    let time_ms = host.time_ms();
    host.write(|p| p.update_gc_safe_point_v2(&request, time_ms)).unwrap().new_safe_point
}

/// GetAllGCSafePointV2, by id; GetGCSafePointV2 must agree.
fn safe_points_v2(host: &Host) -> Vec<u64> {
    let request = pdpb::GetAllGcSafePointV2Request { header: header() };
    let all = host.placement.get_all_gc_safe_point_v2(&request, host.time_ms()).unwrap();
    let all: Vec<u64> = all.gc_safe_points.iter().map(|one| one.gc_safe_point).collect();
    for (id, safe_point) in (0..).zip(&all) {
        let keyspace = Some(pdpb::get_gc_safe_point_v2_request::Keyspace::KeyspaceId(id));
        let request = pdpb::GetGcSafePointV2Request { header: header(), keyspace };
        let one = host.placement.get_gc_safe_point_v2(&request, host.time_ms()).unwrap();
        assert_eq!(one.safe_point, *safe_point, "keyspace {id}");
    }
    all
}

/// A day old, with the keyspaces 0 and 1, which share their safe points, and 2, which has its own.
fn with_keyspaces() -> Host {
    let mut host = Host::bootstrapped();
    let own = BTreeMap::from([("gc_management_type".to_owned(), "keyspace_level".to_owned())]);
    let time_ms = host.time_ms();
    host.write(|p| p.create_keyspace("shared", &BTreeMap::new(), time_ms)).unwrap();
    host.write(|p| p.create_keyspace("own", &own, time_ms)).unwrap();
    host.pass(DAY);
    host
}

fn round(host: &mut Host) -> Option<TimeStamp> {
    due(host).and_then(|round| finish(host, &round))
}

#[test]
fn a_service_of_any_keyspace_holds_rounds_back() {
    let mut host = with_keyspaces();
    let (early, late) = (ago(&host, 9 * HOUR), ago(&host, 5 * HOUR));
    serve(&mut host, 0, "cdc", early, 600);
    serve(&mut host, 1, "cdc", late, 600);
    host.restart();
    assert_eq!(round(&mut host), Some(early), "one name in two keyspaces is two services");
    assert_eq!(serve(&mut host, 0, "cdc", early, 0), early.0);
    assert_eq!(round(&mut host), Some(late));
    assert_eq!(serve(&mut host, 1, "br", early, 600), late.0, "it comes too late, and hears so");
    assert_eq!(safe_points_v2(&host), [late.0, late.0, 0]);
    host.pass(11 * MINUTE);
    assert_eq!(round(&mut host), Some(ago(&host, HOUR)), "the service has expired");
}

#[test]
fn the_collector_of_a_keyspace_holds_rounds_back_and_collects_for_no_other() {
    let mut host = with_keyspaces();
    let [early, middle, late] = [9, 7, 5].map(|hours| ago(&host, hours * HOUR));
    assert_eq!(collect(&mut host, 1, early), early.0);
    assert_eq!(safe_points_v2(&host), [0, early.0, 0]);
    assert_eq!(round(&mut host), Some(early));
    serve(&mut host, 1, "cdc", middle, 600);
    assert_eq!(serve(&mut host, 1, "gc_worker", late, i64::MAX), middle.0);
    assert_eq!(collect(&mut host, 1, early), middle.0, "a safe point never goes back");
    host.pass(DAY);
    assert_eq!(round(&mut host), Some(middle));
    assert_eq!(round(&mut host), None);

    serve(&mut host, 2, "cdc", early, 600);
    assert_eq!(collect(&mut host, 2, late), early.0);
    serve(&mut host, 2, "cdc", early, 0);
    assert_eq!(collect(&mut host, 2, late), late.0);
    assert_eq!(safe_points_v2(&host), [middle.0, middle.0, late.0]);
}
