//! The placement driver on another node: who leads it, a connection to it, and one try of a call.

use std::collections::{BTreeMap, BTreeSet};
use std::future::Future;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use base::ClusterId;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use net::{Dialer, host_and_port};
pub(crate) use node::network::Failure;
use node::network::age_in;
use placement::PlacementError;
use proto::pdpb;
use proto::pdpb::pd_client::PdClient;
use tonic::transport::{Channel, Endpoint};
use tonic::{Response, Status};
use transport::Callers;

/// Timeout for connecting to a member and getting its member list.
const ASK_TIMEOUT: Duration = Duration::from_secs(1);

/// A call that is not answered in this time is sent again, to the current leader.
pub(crate) const CALL_TIMEOUT: Duration = Duration::from_secs(5);

/// How long a member list from another node stays valid.
const MEMBERS_LAST: Duration = Duration::from_secs(1);

/// Maximum number of nodes asked for the member list at once.
const ASKED_MAX: usize = 32;

/// The largest answer: no call between nodes needs more.
const ANSWER_BYTES_MAX: usize = 64 << 20;

/// Connections that stand idle are looked after, so that a peer that vanished is noticed.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(1);
const KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(3);

/// A client of the placement driver.
pub type Pd = PdClient<Channel>;

/// Addresses, `host:port`, of nodes that know the members, the best first.
pub(crate) type Known = Box<dyn Fn() -> Vec<String> + Send + Sync>;

struct Leader {
    url: String,
    client: Pd,
}

struct Shared {
    cluster_id: ClusterId,
    /// Where this node is reached, `host:port`.
    advertise: String,
    /// Opens connections to other nodes.
    dialer: Dialer,
    known: Known,
    /// The address that the placement driver named when it missed this store.
    greeted: Mutex<Option<String>>,
    leader: Mutex<Option<Leader>>,
    /// The last answer that named members, and when a member gave it.
    members: Mutex<Option<(Instant, pdpb::GetMembersResponse)>>,
    asking: tokio::sync::Mutex<()>,
    callers: Callers,
    /// The other cluster that was logged last: members are asked many times a second.
    foreign: AtomicU64,
}

/// The way to it. Cheap to clone.
#[derive(Clone)]
pub struct Remote(Arc<Shared>);

impl Remote {
    /// `advertise` is where this node is reached, `host:port`.
    pub fn new(cluster_id: ClusterId, advertise: &str, dialer: &Dialer, known: Known) -> Self {
        Self(Arc::new(Shared {
            cluster_id,
            advertise: advertise.to_owned(),
            dialer: dialer.clone(),
            known,
            foreign: AtomicU64::new(0),
            greeted: Mutex::default(),
            leader: Mutex::default(),
            members: Mutex::default(),
            asking: tokio::sync::Mutex::default(),
            callers: Callers::default(),
        }))
    }

    /// The cluster.
    pub fn cluster_id(&self) -> ClusterId {
        self.0.cluster_id
    }

    /// How this node opens connections to others.
    pub(crate) fn dialer(&self) -> &Dialer {
        &self.0.dialer
    }

    /// Addresses of other nodes that may know the members, each once, the best first.
    pub fn known_addresses(&self) -> Vec<String> {
        let mut addresses: Vec<String> = self.greeted().iter().cloned().collect();
        addresses.extend((self.0.known)());
        addresses.extend(self.0.callers.addresses());
        let mut seen = BTreeSet::from([self.0.advertise.clone()]);
        addresses.retain(|address| seen.insert(address.clone()));
        addresses.truncate(ASKED_MAX);
        addresses
    }

    /// A placement driver is, or was just now, at `address`: perhaps that of another cluster.
    pub(crate) fn greeted_from(&self, address: &str) {
        *self.greeted() = Some(address.to_owned());
        self.0.callers.suspect(address);
    }

    /// The addresses of stores with a stream to this store.
    pub fn callers(&self) -> &Callers {
        &self.0.callers
    }

    /// The member list from a member, and its age; `None` if no member answers. A stale list would
    /// send clients to nodes that have left.
    pub(crate) async fn members(&self) -> Option<(pdpb::GetMembersResponse, Duration)> {
        if let Some(fresh) = self.fresh_members() {
            return Some(fresh);
        }
        let _asking = self.0.asking.lock().await;
        if self.fresh_members().is_none() {
            let _ = self.ask().await;
        }
        self.fresh_members()
    }

    fn fresh_members(&self) -> Option<(pdpb::GetMembersResponse, Duration)> {
        let members = self.last_members();
        let (at, members) = members.as_ref()?;
        let age = at.elapsed();
        (age < MEMBERS_LAST).then(|| (members.clone(), age))
    }

    /// A client of the leader.
    pub async fn leader(&self) -> Result<Pd, String> {
        if let Some(leader) = &*self.cached() {
            return Ok(leader.client.clone());
        }
        // A single call asks, and the others wait for its answer.
        let _asking = self.0.asking.lock().await;
        if let Some(leader) = &*self.cached() {
            return Ok(leader.client.clone());
        }
        let members = self.ask().await?;
        let url = self.leader_url(&members).ok_or("no member knows of a leader")?;
        let client = connect(&self.0.dialer, &url).await?;
        tracing::debug!(url, "the placement driver's leader");
        *self.cached() = Some(Leader { url, client: client.clone() });
        Ok(client)
    }

    /// The next call asks anew who leads.
    pub fn forget_leader(&self) {
        if let Some(leader) = self.cached().take() {
            tracing::debug!(url = leader.url, "no longer taken for the placement driver's leader");
        }
    }

    /// A single try within `budget`.
    pub async fn call<R, F>(
        &self,
        send: impl FnOnce(Pd) -> F,
        header: fn(&R) -> Option<&pdpb::ResponseHeader>,
        budget: Duration,
    ) -> Result<R, Failure>
    where
        F: Future<Output = Result<Response<R>, Status>>,
    {
        let client = self.leader().await.map_err(Failure::Passing)?;
        match tokio::time::timeout(budget.min(CALL_TIMEOUT), send(client)).await {
            Ok(Ok(response)) => {
                let response = response.into_inner();
                refusal(header(&response)).map_or(Ok(response), Err)
            }
            Ok(Err(status)) => {
                if !net::is_passing(&status) {
                    let message = status.message().to_owned();
                    return Err(Failure::Refused(PlacementError::Invalid { message }));
                }
                self.forget_leader();
                Err(Failure::Passing(describe(&status)))
            }
            Err(_) => {
                self.forget_leader();
                Err(Failure::Passing("the leader did not answer".to_owned()))
            }
        }
    }

    /// Asks all known members at once; the first who knows a leader is right. The caller holds
    /// `asking`.
    async fn ask(&self) -> Result<pdpb::GetMembersResponse, String> {
        let addresses = self.known_addresses();
        let mut asked: FuturesUnordered<_> =
            addresses.iter().map(|address| self.ask_one(address)).collect();
        let mut last = Err("no member is known".to_owned());
        while let Some(answer) = asked.next().await {
            match answer {
                Ok((at, members)) if self.leader_url(&members).is_some() => {
                    last = Ok((at, members));
                    break;
                }
                Err(_) if last.is_ok() => {}
                other => last = other,
            }
        }
        let (at, members) = last?;
        *self.last_members() = Some((at, members.clone()));
        Ok(members)
    }

    async fn ask_one(&self, address: &str) -> Result<(Instant, pdpb::GetMembersResponse), String> {
        let (members, age) = ask_with_age(&self.0.dialer, address).await?;
        let theirs = cluster_of(&members);
        if theirs != self.0.cluster_id {
            let ours = self.0.cluster_id;
            if self.0.foreign.swap(theirs.0, Ordering::Relaxed) != theirs.0 {
                tracing::warn!(address, %theirs, %ours, "a member of another cluster");
            }
            return Err(format!("{address} is of cluster {theirs}, this store of {ours}"));
        }
        match Instant::now().checked_sub(age) {
            Some(at) if age < MEMBERS_LAST => Ok((at, members)),
            _ => Err(format!("{address} knows only what was true {} ms ago", age.as_millis())),
        }
    }

    /// The address of the leader, if another node leads. A member that lags may still name this
    /// node, which asks because it has lost the lead.
    fn leader_url(&self, members: &pdpb::GetMembersResponse) -> Option<String> {
        let url = members.leader.as_ref()?.client_urls.first()?;
        (host_and_port(url) != self.0.advertise).then(|| url.clone())
    }

    fn greeted(&self) -> MutexGuard<'_, Option<String>> {
        self.0.greeted.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn cached(&self) -> MutexGuard<'_, Option<Leader>> {
        self.0.leader.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn last_members(&self) -> MutexGuard<'_, Option<(Instant, pdpb::GetMembersResponse)>> {
        self.0.members.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Asks the node at `address`, `host:port` or a URL, who the members are.
pub(crate) async fn ask_members(
    dialer: &Dialer,
    address: &str,
) -> Result<pdpb::GetMembersResponse, String> {
    ask_with_age(dialer, address).await.map(|(members, _)| members)
}

/// The same, and how long ago a member said so.
async fn ask_with_age(
    dialer: &Dialer,
    address: &str,
) -> Result<(pdpb::GetMembersResponse, Duration), String> {
    let ask = async {
        let mut client = connect(dialer, address).await?;
        let answer = client.get_members(pdpb::GetMembersRequest::default()).await;
        let answer = answer.map_err(|status| describe(&status))?;
        let age = age_in(answer.metadata());
        Ok((answer.into_inner(), age))
    };
    let answer = tokio::time::timeout(ASK_TIMEOUT, ask).await;
    let answer = answer.unwrap_or_else(|_| Err("no answer".to_owned()));
    answer.map_err(|cause| format!("{address}: {cause}"))
}

/// The cluster that an answer is of.
pub(crate) fn cluster_of(members: &pdpb::GetMembersResponse) -> ClusterId {
    ClusterId(members.header.as_ref().map_or(0, |header| header.cluster_id))
}

/// Where clients reach the members, `host:port`, each with its store.
pub(crate) fn addresses_of(members: &pdpb::GetMembersResponse) -> BTreeMap<u64, String> {
    let address =
        |member: &pdpb::Member| Some(host_and_port(member.client_urls.first()?).to_owned());
    let members = members.members.iter();
    members.filter_map(|member| Some((member.member_id, address(member)?))).collect()
}

pub(crate) async fn connect(dialer: &Dialer, address: &str) -> Result<Pd, String> {
    let settle = |endpoint: Endpoint| {
        endpoint
            .connect_timeout(ASK_TIMEOUT)
            .http2_keep_alive_interval(KEEPALIVE_INTERVAL)
            .keep_alive_timeout(KEEPALIVE_TIMEOUT)
            .keep_alive_while_idle(true)
    };
    let channel =
        dialer.signed_channel(address, settle).await.map_err(|error| error.to_string())?;
    Ok(PdClient::new(channel).max_decoding_message_size(ANSWER_BYTES_MAX))
}

/// The failure reported in a response header, if any.
fn refusal(header: Option<&pdpb::ResponseHeader>) -> Option<Failure> {
    let error = header?.error.as_ref()?;
    let refusal = match error.r#type() {
        pdpb::ErrorType::Ok => return None,
        pdpb::ErrorType::NotBootstrapped => PlacementError::NotBootstrapped,
        kind => PlacementError::Refused { kind, message: error.message.clone() },
    };
    Some(Failure::Refused(refusal))
}

/// A status in a few words.
fn describe(status: &Status) -> String {
    client::LinkError::from(status).to_string()
}
