//! `ctl health` and `ctl may-stop`: verdicts for scripts, with their reasons for people.

use std::collections::BTreeSet;

use base::{RegionId, StoreId};
use serde_json::{Value, json};

use super::cluster::{Cluster, GRACE, list, name_of, number, text};
use super::show::{print, print_json};
use crate::CommandError;
use crate::outage::{NoReport, Report, decides_without};

/// Regions that are named where many are at risk.
const EXAMPLES_MAX: usize = 8;

/// A new placement driver is asked so often while leaders have yet to report.
const SETTLING_LOOKS: u32 = 60;

/// Prints the cluster's health. Fails unless the cluster is healthy.
pub(super) async fn health(cluster: &Cluster, json: bool) -> Result<(), CommandError> {
    let mut report = ask(cluster).await?;
    for _ in 0..SETTLING_LOOKS {
        if !report.is_settling() || cluster.time_left().is_zero() {
            break;
        }
        cluster.pause().await;
        report = cluster.health().await.unwrap_or(report);
    }
    match json {
        true => print_json(&report.0)?,
        false => print(&summary(&report))?,
    }
    match report.0["status"].as_str() {
        Some("healthy") => Ok(()),
        _ => Err(CommandError::new(format!("the cluster is {}", text(&report.0["status"])))),
    }
}

async fn ask(cluster: &Cluster) -> Result<Report, CommandError> {
    cluster.health_after(GRACE).await.map_err(|none| match none {
        NoReport::Older => CommandError::new(
            "this node or the placement driver runs an earlier release, which does not tell its \
             health: ctl stores and ctl may-stop work",
        ),
        NoReport::Refused(cause) | NoReport::Silent(cause) => CommandError::new(cause),
    })
}

fn summary(report: &Report) -> String {
    let page = &report.0;
    let stores = list(&page["stores"]).len();
    let there = stores - report.missing().len();
    let regions = &page["regions"];
    let mut lines = format!("{}: {there} of {stores} stores answer; ", text(&page["status"]));
    lines += &match report.has_driver() {
        true => format!(
            "regions: {}, unavailable: {}, under-replicated: {}\n",
            regions["count"], regions["unavailable"], regions["under_replicated"]
        ),
        false => format!("seen from {}, without a placement driver\n", text(&page["seen_from"])),
    };
    lines.extend(report.lines("problems").map(|problem| format!("- {problem}\n")));
    lines.extend(report.lines("advice").map(|advice| format!("advice: {advice}\n")));
    lines
}

/// The damaged and lost replicas, by store and region.
type Damaged = BTreeSet<(u64, u64)>;

/// The consequences of stopping a store now.
pub(super) struct Stop {
    store: u64,
    /// Regions that would have no majority of voters that answer and are up to date.
    at_risk: Vec<u64>,
    /// The other voters of these regions that do not count, each with the reason.
    causes: Vec<String>,
    /// Whether all regions have reported, so that no region at risk is unknown.
    is_certain: bool,
}

impl Stop {
    /// Uses only pages that earlier releases serve too: an upgrade begins with this question.
    pub(super) async fn judge(cluster: &mut Cluster, store: u64) -> Result<Self, CommandError> {
        cluster.get(&format!("/pd/api/v1/store/{store}")).await?;
        let mut is_certain = false;
        for _ in 0..SETTLING_LOOKS / 3 {
            is_certain = cluster.knows_all_regions().await?;
            if is_certain || cluster.time_left().is_zero() {
                break;
            }
            cluster.pause().await;
        }
        let (missing, damaged) = troubles(cluster).await?;
        let system = cluster.region(RegionId::SYSTEM.0).await?;
        let held = cluster.get(&format!("/pd/api/v1/regions/store/{store}")).await?;
        let regions = [&system].into_iter().chain(list(&held["regions"]));
        Ok(Self { is_certain, ..Self::of(store, regions, &missing, &damaged) })
    }

    fn of<'a>(
        store: u64,
        regions: impl Iterator<Item = &'a Value>,
        missing: &[(StoreId, String)],
        damaged: &Damaged,
    ) -> Self {
        let mut stop = Self { store, at_risk: Vec::new(), causes: Vec::new(), is_certain: true };
        let votes_here = |peer: &Value| peer["store_id"] == store && peer["role_name"] != "Learner";
        for region in regions.filter(|region| list(&region["peers"]).iter().any(votes_here)) {
            let unsound = unsound(region, missing, damaged);
            let without: Vec<_> =
                unsound.iter().map(|(id, _)| *id).chain([StoreId(store)]).collect();
            if decides_without(region, &without) {
                continue;
            }
            stop.at_risk.push(number(&region["id"]));
            let mut causes: Vec<String> =
                unsound.into_iter().filter(|(id, _)| id.0 != store).map(|(_, why)| why).collect();
            if !decides_without(region, &[StoreId(store)]) {
                causes.push("a region needs three voters to spare one".to_owned());
            }
            causes.retain(|cause| !stop.causes.contains(cause));
            stop.causes.extend(causes);
        }
        stop
    }

    /// Why the store must not stop now; `None` if a stop is safe.
    pub(super) fn objection(&self) -> Option<String> {
        let Self { store, at_risk, causes, is_certain } = self;
        if at_risk.is_empty() {
            let unknown = "not all regions have reported (ctl health tells more)";
            return (!is_certain).then(|| format!("store {store} must not stop now: {unknown}"));
        }
        let mut names: Vec<String> =
            at_risk.iter().take(EXAMPLES_MAX).map(|id| name_of(*id)).collect();
        if at_risk.len() > EXAMPLES_MAX {
            names.push(format!("and {} more", at_risk.len() - EXAMPLES_MAX));
        }
        Some(format!(
            "store {store} must not stop now: {} {} would have no majority; {}",
            if at_risk.len() == 1 { "region" } else { "regions" },
            names.join(", "),
            causes.join("; ")
        ))
    }
}

/// The stores whose replicas of the region could not serve now, each with the reason.
fn unsound(
    region: &Value,
    missing: &[(StoreId, String)],
    damaged: &Damaged,
) -> Vec<(StoreId, String)> {
    let silent = list(&region["down_peers"]).iter().map(|down| &down["peer"]);
    let weak: Vec<&Value> = silent.chain(list(&region["pending_peers"])).collect();
    let judge = |peer: &Value| {
        let id = StoreId(number(&peer["store_id"]));
        let lags = || (id, format!("replicas on store {id} have not caught up"));
        let is_weak = weak.iter().any(|weak| weak["id"] == peer["id"]);
        let is_damaged = damaged.contains(&(id.0, number(&region["id"])));
        let damage = is_damaged.then(|| (id, format!("replicas on store {id} are damaged")));
        let absence = missing.iter().find(|(store, _)| *store == id).cloned();
        absence.or(damage).or_else(|| is_weak.then(lags))
    };
    list(&region["peers"]).iter().filter_map(judge).collect()
}

/// The stores that do not answer now, each with a sentence that says so, and the damaged replicas.
/// Heartbeats alone would hide a store that died in the last 20 seconds.
async fn troubles(
    cluster: &mut Cluster,
) -> Result<(Vec<(StoreId, String)>, Damaged), CommandError> {
    let mut damaged = Damaged::new();
    let addresses = cluster.addresses().await?;
    let missing = match cluster.health().await {
        Ok(report) => {
            for repair in list(&report.0["repairs"]) {
                let store = number(&repair["store_id"]);
                damaged.extend(list(&repair["regions"]).iter().map(|id| (store, number(id))));
            }
            report.missing()
        }
        // An earlier release probes no stores.
        Err(_) => {
            let mut missing = Vec::new();
            for (id, address) in &addresses {
                if cluster.store_at(address).await != Some(*id) {
                    missing.push(StoreId(*id));
                }
            }
            missing
        }
    };
    let told = |id: StoreId| {
        let address = addresses.get(&id.0).map_or("-", String::as_str);
        (id, format!("store {id} at {address} is missing"))
    };
    Ok((missing.into_iter().map(told).collect(), damaged))
}

/// Fails unless every region keeps a majority without the store.
pub(super) async fn may_stop(
    cluster: &mut Cluster,
    store: u64,
    json: bool,
) -> Result<(), CommandError> {
    if let Ok(report) = cluster.health_after(GRACE).await
        && !report.has_driver()
    {
        return Err(CommandError::new(format!(
            "store {store} must not stop now: {}",
            report.line()
        )));
    }
    cluster.find_members().await?;
    let stop = Stop::judge(cluster, store).await?;
    let objection = stop.objection();
    if json {
        print_json(&json!({
            "store_id": store,
            "may_stop": objection.is_none(),
            "regions_at_risk": stop.at_risk,
            "reason": objection,
        }))?;
    } else if objection.is_none() {
        print(&format!("store {store} may stop: every region keeps a majority without it\n"))?;
    }
    objection.map_or(Ok(()), |objection| Err(CommandError::new(objection)))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `roles` has PD's number of the role for each of the stores 1, 2, ...
    fn region(roles: &[i32], behind: &[u64]) -> Value {
        let peer = |(store, role): (u64, &i32)| {
            let name = metapb_role(*role);
            json!({ "id": 10 + store, "store_id": store, "role": role, "role_name": name })
        };
        let peers: Vec<Value> = (1..).zip(roles).map(peer).collect();
        let pending: Vec<Value> = behind.iter().map(|store| json!({ "id": 10 + store })).collect();
        json!({ "id": 7, "peers": peers, "pending_peers": pending })
    }

    fn metapb_role(role: i32) -> &'static str {
        proto::metapb::PeerRole::try_from(role).unwrap().as_str_name()
    }

    #[test]
    fn the_damaged_store_may_stop_and_its_peers_may_not() {
        let objection = |store, damaged: (u64, u64)| {
            Stop::of(store, [&region(&[0, 0, 0], &[])].into_iter(), &[], &[damaged].into())
                .objection()
        };
        assert_eq!(objection(3, (3, 7)), None);
        assert_eq!(objection(1, (3, 8)), None, "the damage is in another region");
        let refusal = objection(1, (3, 7)).expect("one sound voter would be left");
        assert!(refusal.ends_with("replicas on store 3 are damaged"), "{refusal}");
    }

    #[test]
    fn a_stop_is_safe_if_sound_voters_keep_the_majority_of_each_region() {
        let objection = |region: Value, store, missing: &[u64]| {
            let missing = missing.iter().map(|id| (StoreId(*id), format!("{id} is missing")));
            let missing: Vec<_> = missing.collect();
            Stop::of(store, [&region].into_iter(), &missing, &Damaged::new()).objection()
        };
        assert_eq!(objection(region(&[0, 0, 0], &[]), 1, &[]), None);
        assert_eq!(objection(region(&[0, 0, 0], &[1]), 1, &[1]), None, "it is down already");
        assert_eq!(objection(region(&[0, 0, 0], &[]), 1, &[4]), None, "store 4 has no replica");
        assert_eq!(objection(region(&[0, 0, 0, 0, 0], &[]), 1, &[2]), None);
        assert_eq!(objection(region(&[0, 1], &[]), 2, &[]), None, "a learner has no vote");
        for (region, missing, cause) in [
            (region(&[0, 0, 0], &[]), &[2][..], "2 is missing"),
            (region(&[0, 0, 0], &[3]), &[], "replicas on store 3 have not caught up"),
            (region(&[0, 1, 1], &[]), &[], "three voters"),
            // The outgoing voters of a joint change are store 1 alone.
            (region(&[0, 2, 2], &[]), &[], "three voters"),
        ] {
            let objection = objection(region, 1, missing).expect(cause);
            assert!(
                objection.contains("region 7 would") && objection.contains(cause),
                "{objection}"
            );
        }
    }
}
