//! The global config: what its calls mean on etcd's keys, and what an older version wrote of it.

use bytes::{BufMut, Bytes};
use pontoon_placement::etcd::{EtcdReply, EtcdWrite, Watchers, Watches};
use pontoon_placement::{ConfigPath, PlacementError, config_changes, config_event, config_values};
use proto::etcdserverpb::watch_request::RequestUnion;
use proto::etcdserverpb::{WatchCreateRequest, WatchRequest};
use proto::pdpb;
use proto::pdpb::{ErrorType, EventType};

use crate::host::Host;

fn put(name: &str, payload: &'static str) -> pdpb::GlobalConfigItem {
    pdpb::GlobalConfigItem { name: name.into(), payload: payload.into(), ..Default::default() }
}

fn delete(name: &str) -> pdpb::GlobalConfigItem {
    let kind = EventType::Delete.into();
    pdpb::GlobalConfigItem { name: name.into(), kind, ..Default::default() }
}

/// Returns the revision.
fn store(host: &mut Host, path: &str, changes: Vec<pdpb::GlobalConfigItem>) -> i64 {
    let request = pdpb::StoreGlobalConfigRequest { changes, config_path: path.into() };
    match host.etcd(EtcdWrite::Txn(config_changes(&request).unwrap())).unwrap() {
        EtcdReply::Txn(response) => response.header.unwrap().revision,
        other => panic!("{other:?}"),
    }
}

fn load(host: &Host, path: &str, names: &[&str]) -> pdpb::LoadGlobalConfigResponse {
    let names = names.iter().map(|&name| name.to_owned()).collect();
    let request = pdpb::LoadGlobalConfigRequest { names, config_path: path.into() };
    config_values(&host.placement.etcd(), &request).unwrap()
}

/// All that changed under a path from a revision on.
fn watched(host: &Host, path: &str, start_revision: i64) -> Vec<pdpb::GlobalConfigItem> {
    let (key, range_end) = ConfigPath::new(path).unwrap().keys();
    let create =
        WatchCreateRequest { key, range_end, start_revision, prev_kv: true, ..Default::default() };
    let request_union = Some(RequestUnion::CreateRequest(create));
    let mut watches = Watches::default();
    let keys = host.placement.etcd();
    watches.take(&keys, &mut Watchers::default(), WatchRequest { request_union }, host.now);
    let answers = std::iter::from_fn(|| watches.next(&keys, host.now).unwrap());
    answers.flat_map(|answer| answer.events).filter_map(config_event).collect()
}

fn pairs(items: &[pdpb::GlobalConfigItem]) -> Vec<(&str, &str)> {
    items.iter().map(|i| (i.name.as_str(), std::str::from_utf8(&i.payload).unwrap())).collect()
}

#[test]
fn named_values_come_one_by_one_and_missing_ones_say_so() {
    let mut host = Host::new();
    store(&mut host, "", vec![put("a", "1"), put("b", "2")]);
    let response = load(&host, "", &["b", "c", "a"]);
    assert_eq!(pairs(&response.items), [("b", "2"), ("c", ""), ("a", "1")]);
    let error = response.items[1].error.clone().unwrap();
    assert_eq!(error.r#type(), ErrorType::GlobalConfigNotFound);
    assert!(response.items[0].error.is_none());
}

#[test]
fn without_names_all_under_the_path_come_with_full_names_and_the_revision() {
    let mut host = Host::new();
    store(&mut host, "", vec![put("a", "1")]);
    let below = "/global/config/below";
    store(&mut host, below, vec![put("x", "9"), put("y", "8")]);
    let revision = store(&mut host, below, vec![delete("y")]);
    host.restart();
    let response = load(&host, "/global/config", &[]);
    assert_eq!(
        pairs(&response.items),
        [("/global/config/a", "1"), ("/global/config/below/x", "9")]
    );
    assert_eq!(response.revision, revision);
    assert_eq!(pairs(&load(&host, below, &[]).items), [("/global/config/below/x", "9")]);
    assert!(load(&host, below, &["y"]).items[0].error.is_some());
    assert_eq!(host.get("/global/config/a").unwrap().value, "1", "it is a key of etcd");
}

#[test]
fn no_other_keys_of_etcd_are_reached() {
    for path in ["/", "/other", "/global/configs", "/tidb/server", "resource_group"] {
        let refused = ConfigPath::new(path).unwrap_err();
        assert!(matches!(refused, PlacementError::Invalid { .. }), "{path}: {refused}");
        assert!(refused.to_string().contains(path), "{refused}");
        let request =
            pdpb::StoreGlobalConfigRequest { config_path: path.into(), ..Default::default() };
        assert_eq!(config_changes(&request), Err(refused));
    }
    for path in ["", "/global/config", "/global/config/a", "resource_group/controller"] {
        ConfigPath::new(path).unwrap();
    }
}

#[test]
fn older_clients_put_text_into_another_field() {
    let mut host = Host::new();
    let item = pdpb::GlobalConfigItem { payload: "".into(), value: "old".into(), ..put("a", "") };
    store(&mut host, "", vec![item]);
    assert_eq!(pairs(&load(&host, "", &["a"]).items), [("a", "old")]);
}

#[test]
fn a_watcher_gets_every_change_and_the_deleted_values() {
    let mut host = Host::new();
    store(&mut host, "", vec![put("a", "1"), put("b", "1")]);
    let next = store(&mut host, "", vec![put("c", "1")]);
    host.put("/other/a", "1");
    store(&mut host, "", vec![put("a", "2"), delete("b")]);
    for _ in 0..2 {
        let changes = watched(&host, "", next);
        assert_eq!(
            pairs(&changes),
            [("/global/config/c", "1"), ("/global/config/a", "2"), ("/global/config/b", "1")]
        );
        assert_eq!(changes[2].kind(), EventType::Delete);
        host.restart();
    }
}

/// A row as the older version wrote it.
fn old_row(host: &mut Host, name: &str, revision: u64, value: Option<&str>) {
    let mut row = Vec::new();
    row.put_u64(revision);
    row.put_u8(u8::from(value.is_none()));
    row.extend_from_slice(value.unwrap_or_default().as_bytes());
    host.rows.insert(Bytes::from(format!("config/{name}")), row.into());
}

#[test]
fn config_rows_of_an_older_version_become_keys() {
    let mut host = Host::new();
    host.put("/global/config/b", "new");
    old_row(&mut host, "/global/config/a", 7, Some("1"));
    old_row(&mut host, "/global/config/gone", 9, None);
    old_row(&mut host, "/elsewhere/x", 8, Some("2"));
    host.restart();
    while host.placement.has_old_config() {
        host.write(|placement| Ok(placement.plan_config_move())).unwrap();
    }
    for _ in 0..2 {
        let values = load(&host, "", &[]);
        assert_eq!(pairs(&values.items), [("/global/config/a", "1"), ("/global/config/b", "new")]);
        assert_eq!(host.get("/elsewhere/x").unwrap().value, "2");
        // A watcher that saw revision 9 resumes from 10 and misses no event.
        assert_eq!(values.revision, 10);
        assert!(!host.rows.keys().any(|key| key.starts_with(b"config/")));
        host.restart();
    }
}
