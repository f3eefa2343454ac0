//! Resource groups: what is kept of them, and how their tokens are shared.

use std::time::Duration;

use base::{Instant, Prng};
use pontoon_placement::Placement;
use prost::Message;
use proto::resource_manager::token_bucket_request::{Request, RequestRu};
use proto::resource_manager::{
    Consumption, GroupMode, GroupRequestUnitSettings, RequestUnitItem, ResourceGroup, TokenBucket,
    TokenBucketRequest, TokenBucketsRequest, TokenLimitSettings,
};

use crate::host::Host;

const SECOND: Duration = Duration::from_secs(1);

fn group(name: &str, fill_rate: u64, burst_limit: i64) -> ResourceGroup {
    let settings = Some(TokenLimitSettings { fill_rate, burst_limit, max_tokens: 0.0 });
    let r_u = Some(TokenBucket { settings, tokens: 0.0 });
    ResourceGroup {
        name: name.to_owned(),
        mode: GroupMode::RuMode.into(),
        r_u_settings: Some(GroupRequestUnitSettings { r_u }),
        priority: 4,
        ..Default::default()
    }
}

fn limits(group: &ResourceGroup) -> (u64, i64) {
    let settings = group.r_u_settings.unwrap().r_u.unwrap().settings.unwrap();
    (settings.fill_rate, settings.burst_limit)
}

fn names(placement: &Placement) -> Vec<String> {
    placement.resource_groups(None, false).into_iter().map(|group| group.name).collect()
}

#[test]
fn an_unlimited_default_group_always_exists() {
    let mut host = Host::new();
    assert_eq!(names(&host.placement), ["default"]);
    let default = host.placement.resource_group(None, "default", false).unwrap();
    assert_eq!((default.mode(), default.priority), (GroupMode::RuMode, 8));
    assert_eq!(limits(&default), (2_147_483_647, -1));
    assert_eq!(host.placement.etcd().revision(), 1, "nobody wrote it down");

    let refused = host.write(|p| p.delete_resource_group(None, "default")).unwrap_err();
    assert!(refused.to_string().contains("cannot delete reserved group"), "{refused}");
    host.write(|p| p.modify_resource_group(group("default", 5, 5))).unwrap();
    host.restart();
    assert_eq!(limits(&host.placement.resource_group(None, "default", false).unwrap()), (5, 5));
    assert_eq!(names(&host.placement), ["default"]);
}

#[test]
fn groups_are_keys_that_clients_watch_and_another_leader_finds() {
    let mut host = Host::new();
    host.write(|p| p.add_resource_group(group("z", 10, -1))).unwrap();
    host.write(|p| p.add_resource_group(group("a", 10, 20))).unwrap();
    host.write(|p| p.modify_resource_group(group("a", 30, 30))).unwrap();
    host.put("resource_group/settings/b", "1");
    host.restart();
    assert_eq!(names(&host.placement), ["a", "default", "z"], "a key that holds no group is none");
    let key = host.get("resource_group/settings/a").unwrap();
    let stored = ResourceGroup::decode(key.value).unwrap();
    assert_eq!((stored.name.as_str(), limits(&stored)), ("a", (30, 30)));
    host.write(|p| p.delete_resource_group(None, "a")).unwrap();
    assert!(host.get("resource_group/settings/a").is_none());
    for refused in [
        host.write(|p| p.delete_resource_group(None, "a")),
        host.write(|p| p.modify_resource_group(group("a", 1, 1))),
    ] {
        let text = refused.unwrap_err().to_string();
        assert!(text.contains("the a resource group does not exist"), "{text}");
    }
}

#[test]
fn bad_groups_are_refused_with_the_reason() {
    let mut host = Host::new();
    let long = "n".repeat(33);
    for (bad, what) in [
        (group("", 1, 1), "the group name"),
        (group(&long, 1, 1), "the group name"),
        (group("a/b", 1, 1), "the group name"),
        (ResourceGroup { priority: 17, ..group("a", 1, 1) }, "the group priority"),
        (ResourceGroup { r_u_settings: None, ..group("a", 1, 1) }, "the number of resources"),
        (ResourceGroup { mode: 2, ..group("a", 1, 1) }, "the number of resources"),
    ] {
        let text = host.write(|p| p.add_resource_group(bad)).unwrap_err().to_string();
        assert!(text.contains("ErrInvalidGroup") && text.ends_with(what), "{text}");
    }
    assert!(host.rows.is_empty());
}

fn ask(client: u64, name: &str, value: f64) -> TokenBucketsRequest {
    let items = RequestRu { request_r_u: vec![RequestUnitItem { r#type: 0, value }] };
    let spent = Consumption { r_r_u: value, ..Default::default() };
    let request = TokenBucketRequest {
        resource_group_name: name.to_owned(),
        consumption_since_last_request: Some(spent),
        request: Some(Request::RuItems(items)),
        ..Default::default()
    };
    TokenBucketsRequest {
        requests: vec![request],
        target_request_period_ms: 1_000,
        client_unique_id: client,
    }
}

/// Tokens, and the ms over which they are spread.
fn acquire(host: &mut Host, client: u64, name: &str, needed: f64) -> (f64, i64) {
    let response = host.placement.acquire_tokens(&ask(client, name, needed), host.now);
    let granted = response.responses[0].granted_r_u_tokens[0];
    (granted.granted_tokens.unwrap().tokens, granted.trickle_time_ms)
}

#[test]
fn a_group_without_limit_gets_all_requested_tokens() {
    let mut host = Host::new();
    assert_eq!(acquire(&mut host, 1, "default", 1e12), (1e12, 0));
    assert_eq!(acquire(&mut host, 1, "default", f64::NAN), (0.0, 0));
    let unknown = host.placement.acquire_tokens(&ask(1, "unknown", 1.0), Instant::ZERO);
    assert!(unknown.responses.is_empty(), "who is in no group gets no answer");
    let stats = host.placement.resource_group(None, "default", true).unwrap().ru_stats.unwrap();
    assert_eq!(stats.r_r_u, 1e12, "what is no number does not count");
}

#[test]
fn a_full_bucket_gives_at_once_and_an_empty_one_over_time() {
    let mut host = Host::new();
    host.write(|p| p.add_resource_group(group("a", 100, 300))).unwrap();
    assert_eq!(acquire(&mut host, 1, "a", 250.0), (250.0, 0));
    // Fifty are there, and a hundred come in the second that the client plans for.
    assert_eq!(acquire(&mut host, 1, "a", 1_000.0), (150.0, 1_000));
    assert_eq!(acquire(&mut host, 1, "a", 1_000.0), (0.0, 1_000), "all of that is spent");
    host.pass(SECOND * 60);
    assert_eq!(acquire(&mut host, 1, "a", 290.0), (290.0, 0), "it fills up to its limit");
    assert_eq!(acquire(&mut host, 1, "a", 30.0).0, 30.0);
}

/// Greedy clients, each asking in a rhythm of its own.
#[test]
fn greedy_clients_share_the_fill_rate_at_any_request_frequency() {
    for seed in 0..20 {
        let mut host = Host::new();
        let mut rng = Prng::new(seed);
        host.write(|p| p.add_resource_group(group("a", 1_000, 1_000))).unwrap();
        let clients = 1 + rng.below(5);
        let rhythms: Vec<u64> = (0..clients).map(|_| 1 + rng.below(20)).collect();
        let mut granted = vec![0.0; rhythms.len()];
        let seconds = 200;
        for tick in 0..seconds * 20 {
            for (client, every) in rhythms.iter().enumerate() {
                if tick % every == 0 {
                    granted[client] += acquire(&mut host, client as u64, "a", 1e6).0;
                }
            }
            host.pass(SECOND / 20);
        }
        let all = granted.iter().sum::<f64>();
        let came = 1_000.0 * seconds as f64;
        assert!(all <= came * 1.03 && all >= came * 0.97, "seed {seed}: {all} of {came}");
        let fair = came / clients as f64;
        assert!(granted.iter().all(|one| (one / fair - 1.0).abs() < 0.1), "{seed}: {granted:?}");
    }
}
