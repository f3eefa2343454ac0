//! Asks whether the cluster can do without a store.
//!
//! The placement driver's records only say which replicas to ask. A replica counts if it answers
//! now, with the region's recorded epoch, on a store without a damaged file. Silence never counts.
//!
//! The answer that decides is taken while the store is stopped, and a store that gets its consent
//! never serves again. So two damaged nodes that ask at once cannot count each other. A store that
//! still serves asks only to learn whether a stop is worth it.

use std::collections::BTreeMap;
use std::time::Duration;

use base::{RegionId, StoreId};
use futures_util::future::join_all;
use futures_util::{StreamExt, stream};
use net::Dialer;
use placement::decides_without;
use proto::metapb;
use serde_json::Value;
use store::StoreIdent;

use crate::bootstrap::{refusal, request};

/// A node serves `/status` from memory.
const STATUS_TIMEOUT: Duration = Duration::from_secs(2);

/// The page of health comes after a probe of all stores, and perhaps from another node.
const PAGE_TIMEOUT: Duration = Duration::from_secs(10);

/// Regions whose replicas are asked at a time.
const REGIONS_AT_ONCE: usize = 16;

/// Why a store must stay.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Objection {
    /// The other nodes may recover.
    Passing(String),
    /// Some data have no majority elsewhere, however healthy the other nodes are.
    Needed(String),
    /// An operator has removed the store, and no new store is wanted in its place.
    Removed,
}

/// The cluster can do without the store.
pub(super) struct Consent {
    /// A node that reaches the placement driver.
    member: String,
    /// The addresses of the other stores.
    pub(super) others: Vec<String>,
    is_buried: bool,
}

/// How far the store is on its way out.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Stage {
    Serving,
    Stopped,
    /// The store is stopped, and may have asked for its own removal before.
    Leaving,
}

pub(super) struct Asker<'a> {
    pub(super) dialer: &'a Dialer,
    pub(super) ident: StoreIdent,
}

fn list(value: &Value) -> &[Value] {
    value.as_array().map_or(&[][..], Vec::as_slice)
}

impl Asker<'_> {
    /// Those of `addresses` at which another store of the cluster answers, or why there is none.
    pub(super) async fn members(&self, addresses: &[String]) -> Result<Vec<String>, String> {
        let statuses = join_all(addresses.iter().map(|address| self.status(address))).await;
        let answers = addresses.iter().zip(&statuses).filter(|(_, status)| status.is_ok());
        let members: Vec<String> = answers.map(|(address, _)| address.clone()).collect();
        if members.is_empty() {
            let cause = statuses.into_iter().find_map(Result::err);
            return Err(cause.unwrap_or_else(|| "no address is known".to_owned()));
        }
        Ok(members)
    }

    pub(super) async fn ask(&self, at: &[String], stage: Stage) -> Result<Consent, Objection> {
        let (member, health) = self.health(at).await.map_err(Objection::Passing)?;
        let us = self.ident.store_id.0;
        let page = async |path: String| {
            self.page(&member, &format!("GET {path}")).await.map_err(Objection::Passing)
        };
        let (own, others): (Vec<&Value>, Vec<&Value>) =
            list(&health["stores"]).iter().partition(|store| store["id"] == us);
        let is_up = !own.is_empty()
            && page(format!("/pd/api/v1/store/{us}")).await?["store"]["state"]
                == i32::from(metapb::StoreState::Up);
        if !is_up && stage != Stage::Leaving {
            return Err(Objection::Removed);
        }
        if stage != Stage::Serving && own.iter().any(|store| !store["missing"].is_string()) {
            return Err(Objection::Passing(format!("store {us} answers at its address on record")));
        }
        let mut regions = vec![page(format!("/pd/api/v1/region/id/{}", RegionId::SYSTEM.0)).await?];
        regions.extend_from_slice(list(
            &page(format!("/pd/api/v1/regions/store/{us}")).await?["regions"],
        ));
        // Stores before replicas: a damaged file is dropped only after its replicas are lost.
        let sound = self.sound_stores(&others).await;
        judge_records(&health, &regions, self.ident.store_id, &sound)?;
        let checks: Vec<_> = regions.iter().map(|it| self.check(it, &sound, stage)).collect();
        let mut checks = stream::iter(checks).buffer_unordered(REGIONS_AT_ONCE);
        while let Some(checked) = checks.next().await {
            checked?;
        }
        let others = others.iter().filter_map(|it| Some(it["address"].as_str()?.to_owned()));
        Ok(Consent { member: member.clone(), others: others.collect(), is_buried: own.is_empty() })
    }

    /// Has the cluster replace the store's replicas at once, and free its address.
    pub(super) async fn remove(&self, consent: &Consent) -> Result<(), Objection> {
        if consent.is_buried {
            return Ok(());
        }
        let line = format!("DELETE /pd/api/v1/store/{}?force=true", self.ident.store_id);
        self.page(&consent.member, &line).await.map(drop).map_err(Objection::Passing)
    }

    /// A member that reaches the placement driver, and its page of health.
    async fn health(&self, addresses: &[String]) -> Result<(String, Value), String> {
        let members = self.members(addresses).await;
        let members = members.map_err(|cause| format!("no other node answers ({cause})"))?;
        let mut why = String::new();
        for member in members {
            why = match self.page(&member, "GET /cluster/health").await {
                Ok(health) if health["cluster_id"] != self.ident.cluster_id.0 => {
                    format!("{member} is of another cluster")
                }
                Ok(health) if health["has_placement_driver"] == true => {
                    return Ok((member, health));
                }
                Ok(_) => "the placement driver has no majority without it".to_owned(),
                Err(why) => why,
            };
        }
        Err(why)
    }

    /// The addresses of the stores that answer and know of no damaged file.
    async fn sound_stores(&self, stores: &[&Value]) -> BTreeMap<u64, String> {
        let asked: Vec<_> = stores.iter().map(|store| self.if_sound(store)).collect();
        join_all(asked).await.into_iter().flatten().collect()
    }

    async fn if_sound(&self, store: &Value) -> Option<(u64, String)> {
        let (id, address) = (store["id"].as_u64()?, store["address"].as_str()?);
        let status = self.status(address).await.ok()?;
        (status["store_id"] == id && status["damage"].is_null()).then(|| (id, address.to_owned()))
    }

    /// Asks the region's replicas on the `sound` stores.
    async fn check(
        &self,
        region: &Value,
        sound: &BTreeMap<u64, String>,
        stage: Stage,
    ) -> Result<(), Objection> {
        let line = format!("GET /region/{}", region["id"]);
        let mut counted = Vec::new();
        for peer in list(&region["peers"]) {
            let store = peer["store_id"].as_u64().unwrap_or_default();
            if let Some(address) = sound.get(&store)
                && let Ok(replica) = self.page(address, &line).await
                && counts(&replica, peer, region, (self.ident.store_id, stage))
            {
                counted.push(store);
            }
        }
        require_majority(region, |store| counted.contains(&store))
    }

    /// The status of another store of the cluster.
    async fn status(&self, address: &str) -> Result<Value, String> {
        match request(self.dialer, address, "GET /status", STATUS_TIMEOUT).await {
            Ok((_, status))
                if status["cluster_id"] == self.ident.cluster_id.0
                    && status["store_id"] != self.ident.store_id.0 =>
            {
                Ok(status)
            }
            Ok(_) => Err(format!("{address}: no other store of this cluster")),
            Err(cause) => Err(format!("{address}: {cause}")),
        }
    }

    async fn page(&self, address: &str, line: &str) -> Result<Value, String> {
        match request(self.dialer, address, line, PAGE_TIMEOUT).await {
            Ok((200, page)) => Ok(page),
            Ok((status, page)) => Err(format!("{address}: {}", refusal(status, &page))),
            Err(cause) => Err(format!("{address}: {cause}")),
        }
    }
}

/// The objections that need no question to a replica.
fn judge_records(
    health: &Value,
    regions: &[Value],
    us: StoreId,
    sound: &BTreeMap<u64, String>,
) -> Result<(), Objection> {
    if let Some(region) = regions.iter().find(|it| !has_majority(it, |store| store != us.0)) {
        let name = name(region);
        return Err(Objection::Needed(format!("{name} has no majority on other stores")));
    }
    for region in regions {
        let lags = |store| list(&region["pending_peers"]).iter().any(|it| it["store_id"] == store);
        require_majority(region, |store: u64| sound.contains_key(&store) && !lags(store))?;
    }
    // A range without a report may be a region that only this store has.
    if health["is_settling"] != false || health["status"] == "unavailable" {
        return Err(Objection::Passing("some regions are unavailable".to_owned()));
    }
    Ok(())
}

/// Whether the page of a replica confirms `peer` of the region's record. Once the store is stopped
/// another store must lead: its group has then applied what the stopped store may have decided.
fn counts(replica: &Value, peer: &Value, region: &Value, (us, stage): (StoreId, Stage)) -> bool {
    let leader = replica["leader"]["store_id"].as_u64();
    replica["peer"]["id"] == peer["id"]
        && replica["epoch"] == region["epoch"]
        && (replica["activity"] == "Serving" || replica["activity"] == "Merging")
        && replica["unreadable"].is_null()
        // Earlier releases tell no condition.
        && (replica["condition"].is_null() || replica["condition"] == "Sound")
        && leader.is_some_and(|leader| leader != us.0 || stage == Stage::Serving)
}

fn require_majority(region: &Value, counts: impl Fn(u64) -> bool) -> Result<(), Objection> {
    match has_majority(region, counts) {
        true => Ok(()),
        false => {
            Err(Objection::Passing(format!("{} has no healthy majority elsewhere", name(region))))
        }
    }
}

/// Whether the voters on the stores that count are a majority.
fn has_majority(region: &Value, counts: impl Fn(u64) -> bool) -> bool {
    let peer = |peer: &Value| {
        let role = i32::try_from(peer["role"].as_i64()?).ok()?;
        let (id, store_id) = (peer["id"].as_u64()?, peer["store_id"].as_u64()?);
        Some(metapb::Peer { id, store_id, role, ..Default::default() })
    };
    let peers: Option<Vec<_>> = list(&region["peers"]).iter().map(peer).collect();
    let region = metapb::Region { peers: peers.unwrap_or_default(), ..Default::default() };
    let stores = region.peers.iter().map(|peer| peer.store_id);
    let without: Vec<_> = stores.filter(|store| !counts(*store)).map(StoreId).collect();
    decides_without(&region, &without)
}

fn name(region: &Value) -> String {
    match region["id"] == RegionId::SYSTEM.0 {
        true => "the system region".to_owned(),
        false => format!("region {}", region["id"]),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// `roles` has PD's number of the role for each of the stores 1, 2, ...
    fn region(roles: &[i32], lagging: &[u64]) -> Value {
        let peer = |(at, role): (u64, &i32)| json!({ "id": 10 + at, "store_id": at, "role": role });
        let peers: Vec<Value> = (1..).zip(roles).map(peer).collect();
        let pending: Vec<Value> = lagging.iter().map(|it| json!({ "store_id": it })).collect();
        let epoch = json!({ "conf_ver": 3, "version": 5 });
        json!({ "id": 7, "epoch": epoch, "peers": peers, "pending_peers": pending })
    }

    #[test]
    fn a_store_may_go_only_if_sound_voters_elsewhere_are_a_majority() {
        let judge = |status: &str, region: Value, sound: &[u64]| {
            let health = json!({ "status": status, "is_settling": false });
            let sound = sound.iter().map(|id| (*id, String::new())).collect();
            judge_records(&health, &[region], StoreId(1), &sound)
        };
        assert_eq!(judge("degraded", region(&[0; 3], &[1]), &[2, 3]), Ok(()));
        assert_eq!(judge("degraded", region(&[0; 5], &[]), &[3, 4, 5]), Ok(()));
        for (status, region, sound) in [
            ("degraded", region(&[0; 3], &[]), &[3, 4][..]),
            ("degraded", region(&[0; 3], &[2]), &[2, 3]),
            ("degraded", region(&[0; 5], &[]), &[4, 5]),
            ("unavailable", region(&[0; 3], &[]), &[2, 3]),
        ] {
            assert!(matches!(judge(status, region, sound), Err(Objection::Passing(_))));
        }
        for roles in [&[0][..], &[0, 0], &[0, 1, 1], &[0, 2, 2], &[]] {
            let judged = judge("degraded", region(roles, &[]), &[2, 3]);
            assert!(matches!(judged, Err(Objection::Needed(_))), "{roles:?}");
        }
    }

    #[test]
    fn a_replica_counts_only_if_it_confirms_the_record() {
        let region = region(&[0; 3], &[]);
        let replica = json!({
            "peer": { "id": 12 },
            "epoch": region["epoch"],
            "activity": "Serving",
            "unreadable": null,
            "condition": "Sound",
            "leader": { "store_id": 3 },
        });
        let asked = |replica: &Value, stage| {
            counts(replica, &region["peers"][1], &region, (StoreId(1), stage))
        };
        assert!(asked(&replica, Stage::Stopped));
        for (field, value) in [
            ("/peer/id", json!(22)),
            ("/epoch/conf_ver", json!(4)),
            ("/activity", json!("Lost")),
            ("/unreadable", json!({})),
            ("/condition", json!("Damaged")),
            ("/leader", Value::Null),
            ("/leader/store_id", json!(1)),
        ] {
            let mut replica = replica.clone();
            *replica.pointer_mut(field).unwrap() = value;
            assert!(!asked(&replica, Stage::Stopped), "{field}");
            assert_eq!(asked(&replica, Stage::Serving), field == "/leader/store_id", "{field}");
        }
    }
}
