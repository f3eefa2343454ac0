//! The members as this node sees them: the nodes with a replica of the system region, and the one
//! that leads it.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use base::{KeyRange, RegionId, StoreId};
use config::is_host_and_port;
use net::{Dialer, host_and_port};
use node::COMPATIBLE_VERSION;
use node::pd::host::rows;
use placement::{Member, Members, STORE_ROWS, known_stores};
use proto::{metapb, pdpb};
use storage::engine::Engine;
use store::{RegionView, RegionViews};

use crate::remote_pd::{Remote, addresses_of, cluster_of};
use crate::{Brake, KnownMembers};

/// So long a client may wait for a leader. Less than members wait for each other.
const LEADER_WAIT: Duration = Duration::from_millis(700);

/// After so long without a leader the group may have gone on without the replica here, which is
/// told late or never: then others are asked, too. Longer than any election.
const LEFT_AFTER: Duration = Duration::from_secs(5);

/// A member without a leader waits so long for the opinion of other nodes. Questions to nodes that
/// stand still queue up, and tools must still hear this node's own list.
const OTHERS_WAIT: Duration = Duration::from_secs(1);

/// Interval at which a waiting call checks for a leader.
const LEADER_LOOK_INTERVAL: Duration = Duration::from_millis(10);

/// The leader's address is looked up again after so long. That reads the rows of all stores.
const ADDRESS_LIFE: Duration = Duration::from_millis(100);

/// The node's view of the cluster's members. Cheap to clone.
#[derive(Clone)]
pub struct LocalMembers(Arc<Shared>);

struct Shared {
    engine: Arc<dyn Engine>,
    views: Arc<RegionViews>,
    remote: Remote,
    /// Where this node is reached, `host:port`.
    advertise: String,
    /// Since when no leader is known, as far as anybody asked.
    leaderless: Mutex<Option<Instant>>,
    last_leader: Mutex<Option<LastLeader>>,
    brake: Brake,
}

/// The other node that was found to lead, its `host:port`, and the time of the finding.
struct LastLeader {
    store: StoreId,
    address: String,
    found: Instant,
}

impl LocalMembers {
    /// `advertise` is where this node is reached, `host:port`.
    pub fn new(
        engine: &Arc<dyn Engine>,
        views: &Arc<RegionViews>,
        remote: &Remote,
        advertise: &str,
        brake: Brake,
    ) -> Self {
        let engine = engine.clone();
        let views = views.clone();
        let remote = remote.clone();
        let advertise = advertise.to_owned();
        let (leaderless, last_leader) = Default::default();
        Self(Arc::new(Shared { engine, views, remote, advertise, leaderless, last_leader, brake }))
    }

    /// How this node opens connections to others.
    pub fn dialer(&self) -> &Dialer {
        self.0.remote.dialer()
    }

    /// Where this node is reached, `host:port`.
    pub fn advertise(&self) -> &str {
        &self.0.advertise
    }

    /// Stops the node if it belongs among the members of another cluster.
    pub(crate) fn brake(&self) -> &Brake {
        &self.0.brake
    }

    /// The placement driver elsewhere.
    pub fn remote(&self) -> &Remote {
        &self.0.remote
    }

    /// The stores as the replica of the system region here has them.
    pub fn stores(&self) -> Vec<metapb::Store> {
        stores(&*self.0.engine)
    }

    /// The members as soon as one of them is known to lead: clients that hear of no leader give up.
    /// That must come soon after the last one was lost, or they get what is known: a member that is
    /// cut off must not hold up clients that go from one to the next.
    /// With them comes how old what is known is.
    pub async fn led(&self) -> Option<(Members, Duration)> {
        loop {
            let members = self.look().await;
            let leaderless = *self.leaderless();
            if leaderless.is_none_or(|since| since.elapsed() >= LEADER_WAIT) {
                return members;
            }
            tokio::time::sleep(LEADER_LOOK_INTERVAL).await;
        }
    }

    /// The members; `None` if this node is none and no member answers.
    pub async fn now(&self) -> Option<Members> {
        self.look().await.map(|(members, _)| members)
    }

    /// The placement driver said that it is at `address`.
    pub fn greeted(&self, address: &str) {
        if is_host_and_port(address) {
            self.0.remote.greeted_from(address);
        }
    }

    async fn look(&self) -> Option<(Members, Duration)> {
        let mut members = self.in_replica().map(|members| (members, Duration::ZERO));
        let is_led = |members: &Option<(Members, Duration)>| {
            members.as_ref().is_some_and(|(members, _)| members.leader.is_some())
        };
        let since = *self.leaderless();
        let was_left = since.is_some_and(|since| since.elapsed() >= LEFT_AFTER);
        if members.is_none() || was_left && !is_led(&members) {
            let others = match members {
                Some(_) => tokio::time::timeout(OTHERS_WAIT, self.elsewhere()).await.ok().flatten(),
                None => self.elsewhere().await,
            };
            if members.is_none() || is_led(&others) {
                members = others;
            }
        }
        let mut leaderless = self.leaderless();
        *leaderless = (!is_led(&members)).then(|| leaderless.unwrap_or_else(Instant::now));
        members
    }

    /// The members as reported by another node, and the age of the report.
    async fn elsewhere(&self) -> Option<(Members, Duration)> {
        let (answer, age) = self.0.remote.members().await?;
        let leader = answer.leader.as_ref().map(|leader| StoreId(leader.member_id));
        let members: Vec<_> = answer.members.iter().filter_map(from_wire).collect();
        // A member that lags may still name this store, which would know.
        let leads = |store: StoreId| store != self.0.views.store_id();
        let leader = leader.filter(|leader| members.iter().any(|m| m.store == *leader));
        let leader = leader.filter(|leader| leads(*leader));
        let cluster_id = cluster_of(&answer);
        (!members.is_empty()).then_some((Members { cluster_id, members, leader }, age))
    }

    /// The members as the replica of the system region here knows them, if there is one.
    pub(crate) fn in_replica(&self) -> Option<Members> {
        let view = self.0.views.get(RegionId::SYSTEM)?;
        let stores = stores(&*self.0.engine);
        let member = |store| member(store, &self.address(store, &stores)?, self.dialer());
        let peers = view.region.peers.iter();
        let members: Vec<_> = peers.filter_map(|peer| member(peer.store_id)).collect();
        let leader = view.leader.map(|leader| leader.store_id);
        let leader = leader.filter(|leader| members.iter().any(|m| m.store == *leader));
        let cluster_id = self.0.remote.cluster_id();
        (!members.is_empty()).then_some(Members { cluster_id, members, leader })
    }

    /// Where the leader is reached, `host:port`, if it is another node.
    pub async fn leader_elsewhere(&self) -> Option<String> {
        if let Some(address) = self.last_leader_if_current() {
            return Some(address);
        }
        let members = self.now().await?;
        let leader = members.members.iter().find(|member| Some(member.store) == members.leader)?;
        let address =
            Some(host_and_port(&leader.client_url)).filter(|at| *at != self.0.advertise)?;
        let (store, found) = (leader.store, Instant::now());
        *self.last_leader() = Some(LastLeader { store, address: address.to_owned(), found });
        Some(address.to_owned())
    }

    fn last_leader_if_current(&self) -> Option<String> {
        let leader = self.0.views.get(RegionId::SYSTEM)?.leader?.store_id;
        let is_current =
            |last: &&LastLeader| last.store == leader && last.found.elapsed() < ADDRESS_LIFE;
        self.last_leader().as_ref().filter(is_current).map(|last| last.address.clone())
    }

    fn last_leader(&self) -> MutexGuard<'_, Option<LastLeader>> {
        self.0.last_leader.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Keeps for the next start where the members are, and the other `stores`, which can say who
    /// the members are then.
    pub async fn remember(&self, known: &KnownMembers, stores: &[metapb::Store]) {
        let Some(members) = self.now().await else { return };
        let addresses = addresses_of(&members.get_members()).into_values();
        let mut addresses: Vec<_> = addresses.filter(|at| *at != self.0.advertise).collect();
        for address in addresses_to_keep(stores, &[], self.0.views.store_id()) {
            if !addresses.contains(&address) {
                addresses.push(address);
            }
        }
        let known = known.clone();
        // An error says that the node stops.
        let _ = tokio::task::spawn_blocking(move || known.remember(addresses)).await;
    }

    fn leaderless(&self) -> MutexGuard<'_, Option<Instant>> {
        self.0.leaderless.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The address of a store. For the local store, the advertised address overrides the record.
    fn address(&self, id: StoreId, stores: &[metapb::Store]) -> Option<String> {
        if id == self.0.views.store_id() {
            return Some(self.0.advertise.clone());
        }
        let known = stores.iter().find(|store| store.id == id.0);
        // If the recorded address is now this node's, the store's current address is unknown.
        known.map(|store| store.address.clone()).filter(|address| *address != self.0.advertise)
    }
}

/// The addresses of the `stores` except the local store, `members` first. A store needs the list to
/// find the placement driver once it has no replica of the system region.
pub fn addresses_to_keep(
    stores: &[metapb::Store],
    members: &[StoreId],
    us: StoreId,
) -> Vec<String> {
    let is_there =
        |store: &&metapb::Store| store.id != us.0 && store.state() != metapb::StoreState::Tombstone;
    let mut others: Vec<_> = stores.iter().filter(is_there).collect();
    others.sort_by_key(|store| !members.contains(&StoreId(store.id)));
    others.into_iter().map(|store| store.address.clone()).collect()
}

/// Addresses of the other members, as far as the system region's replica here knows them.
pub fn members_in(engine: &dyn Engine, views: &RegionViews) -> Vec<String> {
    let Some(view) = views.get(RegionId::SYSTEM) else { return Vec::new() };
    let others = |view: &RegionView| {
        let us = views.store_id();
        let ids = view.region.peers.iter().map(|peer| peer.store_id);
        ids.filter(move |id| *id != us).collect::<Vec<_>>()
    };
    let stores = stores(engine);
    let address = |id: &StoreId| stores.iter().find(|store| store.id == id.0);
    others(&view).iter().filter_map(address).map(|store| store.address.clone()).collect()
}

/// The stores as the system region's replica here has them; none if there is no replica.
pub fn stores(engine: &dyn Engine) -> Vec<metapb::Store> {
    let (start, end) = STORE_ROWS;
    match rows(engine, &KeyRange::new(start, end)) {
        Ok(rows) => known_stores(rows.iter().map(|(key, value)| (key, value))),
        Err(error) => {
            tracing::warn!(%error, "the stores' rows cannot be read");
            Vec::new()
        }
    }
}

/// Nothing of a store whose address leads nowhere: anybody may say what a store's address is.
fn member(store: StoreId, address: &str, dialer: &Dialer) -> Option<Member> {
    let url = dialer.url(address);
    is_host_and_port(address).then(|| Member {
        store,
        name: format!("pontoon-{store}"),
        client_url: url.clone(),
        peer_url: url,
        version: COMPATIBLE_VERSION.to_owned(),
    })
}

fn from_wire(member: &pdpb::Member) -> Option<Member> {
    let client_url = member.client_urls.first()?.clone();
    client_url.split_once("://").filter(|(_, address)| is_host_and_port(address))?;
    Some(Member {
        store: StoreId(member.member_id),
        name: member.name.clone(),
        peer_url: member.peer_urls.first().unwrap_or(&client_url).clone(),
        client_url,
        version: member.binary_version.clone(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_store_with_an_invalid_address_is_no_member() {
        let plain = Dialer::default();
        let known = member(StoreId(2), "10.0.0.2:2379", &plain).expect("a member").to_wire();
        assert!(from_wire(&known).is_some());
        for address in ["", "10.0.0.2", "10.0.0.2:2379/", "http://10.0.0.2:2379"] {
            assert_eq!(member(StoreId(2), address, &plain), None);
            let client_urls = vec![format!("http://{address}")];
            assert_eq!(
                from_wire(&pdpb::Member { client_urls, ..known.clone() }),
                None,
                "{address}"
            );
        }
    }
}
