//! Confirms the leaders of a store for a round, at the cost of one small call to each other store.
//!
//! A store that is asked with the timestamp 0 answers with a *standing*, a number that changes
//! whenever the store might judge a claim differently. While that number stays, so do the store's
//! earlier answers, and no claim is sent. An earlier release answers 0, and gets all claims.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use base::rule::{Rule, keep};
use base::{RegionId, StoreId, Term};
use futures_util::stream::{FuturesUnordered, StreamExt};
use kv::safe_ts::{check_leaders, claim_to_proto};
use node::PlacementLink;
use proto::kvrpcpb::{CheckLeaderRequest, CheckLeaderResponse};
use store::OpenClaim;

use crate::ChangeFeed;

/// A store must answer within this time.
const ANSWER_TIMEOUT: Duration = Duration::from_millis(500);

/// The term and the version under which each region is led here.
pub(crate) type Led = BTreeMap<RegionId, (Term, u64)>;

/// The regions on whose claims a store agrees.
struct Agreement {
    standing: u64,
    regions: BTreeSet<u64>,
}

/// The claims of this store, and the answers of the other stores.
#[derive(Default)]
pub(crate) struct Leaders {
    /// This store's turnovers when the claims were made.
    turnovers: Option<u64>,
    claims: Arc<Vec<OpenClaim>>,
    others: BTreeSet<StoreId>,
    agreements: BTreeMap<StoreId, Agreement>,
    /// The regions that a set of stores confirms.
    confirmed: BTreeMap<BTreeSet<StoreId>, Arc<Led>>,
    /// Stores that gave no answer the last time, for which a round does not wait.
    silent: BTreeSet<StoreId>,
}

impl Leaders {
    /// The regions that were led here at some moment of this call.
    pub(crate) async fn confirm(&mut self, link: &PlacementLink) -> Arc<Led> {
        self.claim(link).await;
        let claims = self.claims.clone();
        let known = |store| self.agreements.get(&store).map(|it| it.standing).filter(|it| *it > 0);
        let mut asking = FuturesUnordered::new();
        // A first answer is waited for, or else the slowest store would get all claims each time.
        let mut awaited = BTreeSet::new();
        for store in self.others.iter().copied() {
            let (known, is_silent) = (known(store), self.silent.contains(&store));
            awaited.extend((known.is_none() && !is_silent).then_some(store));
            let (claims, known) = (&claims, known.or(is_silent.then_some(u64::MAX)));
            asking.push(async move { (store, ask(link, store, claims, known).await) });
        }
        let mut answered = BTreeSet::new();
        loop {
            let led = self.confirmed_by(&answered);
            if led.len() == claims.len() && awaited.is_empty() {
                return led;
            }
            let Some((store, answer)) = asking.next().await else { return led };
            awaited.remove(&store);
            let Some(agreement) = answer else {
                self.silent.insert(store);
                continue;
            };
            self.silent.remove(&store);
            answered.insert(store);
            if let Some(agreement) = agreement {
                self.agreements.insert(store, agreement);
                self.confirmed.clear();
            }
        }
    }

    /// Makes the claims anew if anything has changed here.
    async fn claim(&mut self, link: &PlacementLink) {
        let store = link.host().store().clone();
        let turnovers = Some(store.views().turnovers());
        if self.turnovers == turnovers {
            return;
        }
        let claim = move || store.views().claims(&*store.engine().snapshot()).ok();
        let claims = link.host().runtime().block(claim).await.flatten();
        *self = Self {
            turnovers: turnovers.filter(|_| claims.is_some()),
            others: claims.iter().flatten().flat_map(|claim| &claim.stores).copied().collect(),
            claims: Arc::new(claims.unwrap_or_default()),
            silent: std::mem::take(&mut self.silent),
            ..Self::default()
        };
    }

    fn confirmed_by(&mut self, stores: &BTreeSet<StoreId>) -> Arc<Led> {
        if let Some(led) = self.confirmed.get(stores) {
            return led.clone();
        }
        let has_quorum = |open: &&OpenClaim| {
            let id = open.claim.region_id.0;
            let agrees = |store: &StoreId| self.agreements[store].regions.contains(&id);
            let by = open.stores.iter().filter(|it| stores.contains(it)).copied().filter(agrees);
            open.has_quorum(&by.collect()) || !keep(Rule::ResolveAsLeader)
        };
        let led = self.claims.iter().filter(has_quorum).map(|open| open.claim);
        let led = Arc::new(led.map(|it| (it.region_id, (it.term, it.epoch.version))).collect());
        // Subscribers tell by the pointer that nothing has changed.
        let led = self.confirmed.values().find(|known| **known == led).cloned().unwrap_or(led);
        // Answers come in any order, so many stores make many sets.
        if self.confirmed.len() > 4 * (self.others.len() + 1) {
            self.confirmed.clear();
        }
        self.confirmed.insert(stores.clone(), led.clone());
        led
    }
}

/// `None`: no answer. `Some(None)`: the store has the `known` standing still.
async fn ask(
    link: &PlacementLink,
    store: StoreId,
    claims: &[OpenClaim],
    known: Option<u64>,
) -> Option<Option<Agreement>> {
    let call = |regions| {
        link.network().check_leaders(store, CheckLeaderRequest { regions, ts: 0 }, ANSWER_TIMEOUT)
    };
    if known.is_some() && known == Some(call(Vec::new()).await?.ts) {
        return Some(None);
    }
    let theirs = claims.iter().filter(|open| open.stores.contains(&store));
    let answer = call(theirs.map(|open| claim_to_proto(&open.claim)).collect()).await?;
    Some(Some(Agreement { standing: answer.ts, regions: answer.regions.into_iter().collect() }))
}

impl ChangeFeed {
    /// The answer to another store's claims.
    pub(crate) fn answer_claims(&self, request: &CheckLeaderRequest) -> CheckLeaderResponse {
        let views = self.store().views();
        // Before the claims are judged: a change in between makes the standing an old one.
        let standing = self.0.life.wrapping_add(views.turnovers());
        let answer = check_leaders(views, request);
        CheckLeaderResponse { ts: if request.ts == 0 { standing } else { request.ts }, ..answer }
    }
}
