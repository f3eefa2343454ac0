//! Client of the placement driver, which knows the stores of regions and the addresses of stores.
//! Has the timeout of the wait for PD's leader.
//!
//! Any given address, and any member learned of since, may be asked for the leader: the node that
//! was named first may be down.

use std::sync::Mutex;
use std::time::{Duration, Instant};

use base::TimeStamp;
use bytes::Bytes;
use net::{Dialer, host_and_port};
use proto::pdpb::pd_client::PdClient;
use proto::{SignedChannel, metapb, pdpb};
use tonic::transport::Channel;
use tonic::{Code, Response, Status};

use super::{CALL_TIMEOUT, channel, describe, identity};
use crate::{ClientError, LinkError, PlacementReply, PlacementRequest};

/// How long a call waits in all for a leader to appear or a cluster to be bootstrapped.
const BUDGET: Duration = Duration::from_secs(10);

/// The wait after a failed try; each is twice the last one, up to the longest.
const FIRST_WAIT: Duration = Duration::from_millis(2);
const LONGEST_WAIT: Duration = Duration::from_millis(500);

/// Members that are kept in mind; more only if an address changes again and again.
const MEMBERS_MAX: usize = 32;

/// How long one node may take to say who the members are.
const ASK_TIMEOUT: Duration = Duration::from_secs(3);

/// Regions asked for at once when all of them are wanted.
const REGIONS_A_PAGE: i32 = 512;

/// A region and the peer that leads it, if one does.
#[derive(Clone, Debug, PartialEq)]
pub struct RegionInfo {
    /// Its descriptor.
    pub region: metapb::Region,
    /// Its leader.
    pub leader: Option<metapb::Peer>,
}

/// A connection to the placement driver's leader.
#[derive(Debug)]
pub struct Placement {
    dialer: Dialer,
    /// Addresses that the user gave.
    given: Vec<String>,
    /// The given address that answered first.
    answered: String,
    /// Addresses to ask for the members: the given addresses, then the members' addresses.
    known: Mutex<Vec<String>>,
    cluster_id: u64,
    leader: Mutex<Member>,
}

/// The member being asked, with a description of the route for error messages.
#[derive(Clone, Debug)]
struct Member {
    client: PdClient<Channel>,
    channel: SignedChannel,
    /// The member's address and the source of the address.
    at: String,
    /// Why the leader is not asked instead, if there is such a reason.
    instead: String,
}

/// A node and the member list that it returned.
struct Answer {
    address: String,
    client: PdClient<Channel>,
    channel: SignedChannel,
    members: pdpb::GetMembersResponse,
}

impl Placement {
    /// Connects to a node, or to the first of several (`A,B,C`) that answers, and from there to the
    /// leader.
    pub async fn connect(addresses: &str) -> Result<Placement, ClientError> {
        Self::connect_over(&Dialer::default(), addresses).await
    }

    /// The same to a cluster that may speak TLS.
    pub async fn connect_over(dialer: &Dialer, addresses: &str) -> Result<Placement, ClientError> {
        let given: Vec<String> = addresses.split(',').map(str::to_owned).collect();
        identity::one_cluster(dialer, &given).await?;
        let answer = first_answer(dialer, &given, None).await?;
        let cluster_id = answer.cluster_id();
        if cluster_id == 0 {
            return Err(ClientError::Malformed { call: "GetMembers", what: "cluster id" });
        }
        let leader = answer.leader(dialer).await;
        let mut known = given.clone();
        learn(&mut known, &answer.members);
        let known = Mutex::new(known);
        let leader = Mutex::new(leader);
        let dialer = dialer.clone();
        let answered = answer.address;
        Ok(Placement { dialer, given, answered, known, cluster_id, leader })
    }

    /// How the cluster is connected to.
    #[doc(hidden)]
    pub fn dialer(&self) -> &Dialer {
        &self.dialer
    }

    /// The addresses that the user gave.
    pub(super) fn given(&self) -> &[String] {
        &self.given
    }

    /// The given address that answered first.
    #[doc(hidden)]
    pub fn answered(&self) -> &str {
        &self.answered
    }

    /// The cluster's id.
    pub fn cluster_id(&self) -> u64 {
        self.cluster_id
    }

    /// The members, and which of them leads.
    pub async fn members(&self) -> Result<pdpb::GetMembersResponse, ClientError> {
        Ok(first_answer(&self.dialer, &self.known(), Some(self.cluster_id)).await?.members)
    }

    /// The region that holds a placement key.
    pub async fn region_holding(&self, key: &[u8]) -> Result<RegionInfo, ClientError> {
        let request = pdpb::GetRegionRequest {
            header: self.header(),
            region_key: key.to_vec().into(),
            ..Default::default()
        };
        let call = |mut client: PdClient<Channel>| {
            let request = request.clone();
            async move { client.get_region(request).await }
        };
        let reply = self.call("GetRegion", call, |reply| reply.header.as_ref()).await?;
        region_info("GetRegion", reply)
    }

    /// Up to `limit` regions from the one that holds the placement key `start` on, in key order.
    pub async fn regions(
        &self,
        start: &[u8],
        limit: usize,
    ) -> Result<Vec<RegionInfo>, ClientError> {
        let mut regions: Vec<RegionInfo> = Vec::new();
        let mut start = start.to_vec();
        while regions.len() < limit {
            let page = self.region_page(&start, limit - regions.len()).await?;
            let Some(last) = page.last() else { break };
            start = last.region.end_key.to_vec();
            regions.extend(page);
            if start.is_empty() {
                break;
            }
        }
        Ok(regions)
    }

    async fn region_page(
        &self,
        start: &[u8],
        limit: usize,
    ) -> Result<Vec<RegionInfo>, ClientError> {
        let request = pdpb::ScanRegionsRequest {
            header: self.header(),
            start_key: start.to_vec().into(),
            limit: i32::try_from(limit).map_or(REGIONS_A_PAGE, |limit| limit.min(REGIONS_A_PAGE)),
            ..Default::default()
        };
        let call = |mut client: PdClient<Channel>| {
            let request = request.clone();
            async move { client.scan_regions(request).await }
        };
        let reply = self.call("ScanRegions", call, |reply| reply.header.as_ref()).await?;
        let whole = reply.regions.into_iter();
        let known = whole.filter_map(|r| Some(RegionInfo { region: r.region?, leader: r.leader }));
        Ok(known.collect())
    }

    /// One store.
    pub async fn store(&self, id: u64) -> Result<metapb::Store, ClientError> {
        let store = self.get_store(id).await?.store;
        store.ok_or(ClientError::Malformed { call: "GetStore", what: "store" })
    }

    async fn get_store(&self, id: u64) -> Result<pdpb::GetStoreResponse, ClientError> {
        let request = pdpb::GetStoreRequest { header: self.header(), store_id: id };
        let call = |mut client: PdClient<Channel>| {
            let request = request.clone();
            async move { client.get_store(request).await }
        };
        self.call("GetStore", call, |reply| reply.header.as_ref()).await
    }

    /// All stores that were not removed for good.
    pub async fn stores(&self) -> Result<Vec<metapb::Store>, ClientError> {
        let request =
            pdpb::GetAllStoresRequest { header: self.header(), exclude_tombstone_stores: true };
        let call = |mut client: PdClient<Channel>| {
            let request = request.clone();
            async move { client.get_all_stores(request).await }
        };
        let reply = self.call("GetAllStores", call, |reply| reply.header.as_ref()).await?;
        Ok(reply.stores)
    }

    /// Cuts regions at these keys, in the form in which regions are split; those that are a
    /// region's first already are passed over. Returns how many new regions there are.
    pub async fn split(&self, keys: &[Bytes]) -> Result<usize, ClientError> {
        let header = self.header();
        let split_keys = keys.to_vec();
        let request = pdpb::SplitRegionsRequest { header, split_keys, ..Default::default() };
        let call = |mut client: PdClient<Channel>| {
            let request = request.clone();
            async move { client.split_regions(request).await }
        };
        let reply = self.call("SplitRegions", call, |reply| reply.header.as_ref()).await?;
        match reply.finished_percentage {
            100 => Ok(reply.regions_id.len()),
            _ => Err(ClientError::Malformed { call: "SplitRegions", what: "all its splits" }),
        }
    }

    /// Keeps the versions that a read at `ts` needs for so many seconds, in the name of `service`;
    /// 0 ends that. Returns below what garbage may go: if that is above `ts`, it came too late.
    pub async fn keep_versions(
        &self,
        service: &str,
        ts: TimeStamp,
        seconds: i64,
    ) -> Result<TimeStamp, ClientError> {
        let request = pdpb::UpdateServiceGcSafePointRequest {
            header: self.header(),
            service_id: service.to_owned().into(),
            ttl: seconds,
            safe_point: ts.0,
        };
        let call = |mut client: PdClient<Channel>| {
            let request = request.clone();
            async move { client.update_service_gc_safe_point(request).await }
        };
        let name = "UpdateServiceGCSafePoint";
        let reply = self.call(name, call, |reply| reply.header.as_ref()).await?;
        Ok(TimeStamp(reply.min_safe_point))
    }

    /// The header of a request to the placement driver, which names the cluster.
    #[doc(hidden)]
    pub fn header(&self) -> Option<pdpb::RequestHeader> {
        proto::request_header(base::ClusterId(self.cluster_id))
    }

    /// The given addresses, then those of the members.
    #[doc(hidden)]
    pub fn known(&self) -> Vec<String> {
        self.known.lock().expect("no holder of this lock panics").clone()
    }

    /// A connection to the leader, as far as it is known.
    #[doc(hidden)]
    pub fn leader(&self) -> PdClient<Channel> {
        self.member().client
    }

    /// The same connection, for other services of the leader.
    #[doc(hidden)]
    pub fn leader_channel(&self) -> SignedChannel {
        self.member().channel
    }

    fn member(&self) -> Member {
        self.leader.lock().expect("no holder of this lock panics").clone()
    }

    /// Describes a failure to reach the leader, with the address tried.
    pub(super) fn failure(&self, cause: &str) -> String {
        let Member { at, instead, .. } = self.member();
        format!("{at}: {cause}{instead}")
    }

    /// A single attempt of a client call. After a failure the next attempt goes to the current
    /// leader.
    pub(super) async fn ask(&self, request: PlacementRequest) -> Result<PlacementReply, LinkError> {
        let mut leader = self.leader();
        let call = async move {
            Ok(match request {
                PlacementRequest::GetRegion(request) => {
                    PlacementReply::GetRegion(leader.get_region(request).await?.into_inner())
                }
                PlacementRequest::GetPrevRegion(request) => {
                    let reply = leader.get_prev_region(request).await?.into_inner();
                    PlacementReply::GetPrevRegion(reply)
                }
                PlacementRequest::ScanRegions(request) => {
                    PlacementReply::ScanRegions(leader.scan_regions(request).await?.into_inner())
                }
                PlacementRequest::Tso(_) => unreachable!("timestamps have a stream of their own"),
            })
        };
        self.try_once(call).await
    }

    /// A call that only reads: lost and not sent are the same.
    #[doc(hidden)]
    pub async fn try_once<T>(
        &self,
        call: impl Future<Output = Result<T, Status>>,
    ) -> Result<T, LinkError> {
        match with_timeout(call).await {
            Ok(reply) => Ok(reply),
            Err(status) if net::is_passing(&status) => {
                let failure = self.failure(&describe(&status));
                self.find_leader().await;
                Err(LinkError::Lost(failure))
            }
            Err(status) => Err(LinkError::Refused(describe(&status))),
        }
    }

    /// Sends a call until it is answered without an error that passes.
    async fn call<T, F>(
        &self,
        name: &'static str,
        send: impl Fn(PdClient<Channel>) -> F,
        header: fn(&T) -> Option<&pdpb::ResponseHeader>,
    ) -> Result<T, ClientError>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        let begun = Instant::now();
        let mut wait = FIRST_WAIT;
        let mut tries = 0;
        loop {
            let last = match self.try_once(send(self.leader())).await {
                Ok(reply) => match header_error(name, header(reply.get_ref()))? {
                    None => return Ok(reply.into_inner()),
                    Some(passing) => passing,
                },
                Err(LinkError::Refused(message)) => {
                    return Err(ClientError::Refused { call: name, message });
                }
                Err(LinkError::Lost(why) | LinkError::Unsent(why)) => why,
            };
            tries += 1;
            if begun.elapsed() + wait > BUDGET {
                return Err(ClientError::GaveUp { call: name, tries, last });
            }
            tokio::time::sleep(wait).await;
            wait = (wait * 2).min(LONGEST_WAIT);
        }
    }

    /// Turns to the present leader, if a member can be asked for it.
    #[doc(hidden)]
    pub async fn find_leader(&self) {
        let ours = Some(self.cluster_id);
        let Ok(answer) = first_answer(&self.dialer, &self.known(), ours).await else { return };
        learn(&mut self.known.lock().expect("no holder of this lock panics"), &answer.members);
        let leader = answer.leader(&self.dialer).await;
        *self.leader.lock().expect("no holder of this lock panics") = leader;
    }
}

impl Answer {
    async fn of(dialer: &Dialer, address: &str) -> Result<Answer, ClientError> {
        let channel = channel(dialer, address).await?;
        let client = PdClient::new(channel.clone()).max_decoding_message_size(usize::MAX);
        let members = ask_members(client.clone(), address).await?;
        Ok(Answer { address: address.to_owned(), client, channel, members })
    }

    fn cluster_id(&self) -> u64 {
        self.members.header.as_ref().map_or(0, |header| header.cluster_id)
    }

    /// The leader that the node names. The node itself where there is none, or where its address
    /// leads elsewhere: nodes behind a proxy advertise what only their own network knows.
    async fn leader(&self, dialer: &Dialer) -> Member {
        let itself = |instead| Member {
            client: self.client.clone(),
            channel: self.channel.clone(),
            at: self.address.clone(),
            instead,
        };
        let leader = self.members.leader.as_ref().and_then(|leader| leader.client_urls.first());
        let Some(leader) = leader else { return itself(String::new()) };
        let is_itself = host_and_port(leader) == host_and_port(&self.address);
        if is_itself || identity::leads_placement(dialer, &self.address).await {
            return itself(String::new());
        }
        let cause = match Answer::of(dialer, leader).await {
            Ok(other) if other.cluster_id() == self.cluster_id() => {
                let at = format!("{leader} (the leader, says {})", self.address);
                return Member {
                    client: other.client,
                    channel: other.channel,
                    at,
                    instead: String::new(),
                };
            }
            Ok(_) => format!("{leader} is of another cluster"),
            Err(error) => error.to_string(),
        };
        itself(format!("; its leader is not asked: {cause}"))
    }
}

/// The first node that says who the members are, and of these rather one that knows a leader.
/// Nodes of another cluster than `ours` are passed over.
async fn first_answer(
    dialer: &Dialer,
    known: &[String],
    ours: Option<u64>,
) -> Result<Answer, ClientError> {
    let mut without_leader = None;
    let mut failure = None;
    for address in known {
        match Answer::of(dialer, address).await {
            Ok(answer) if ours.is_some_and(|ours| ours != answer.cluster_id()) => {
                let cause = format!("a node of another cluster, {}, answers", answer.cluster_id());
                failure = Some(ClientError::Unreachable { address: address.clone(), cause });
            }
            Ok(answer) if answer.members.leader.is_some() => return Ok(answer),
            Ok(answer) => without_leader = Some(answer),
            Err(error) => failure = failure.or(Some(error)),
        }
    }
    without_leader.ok_or_else(|| {
        let nobody = ClientError::Address { address: String::new() };
        failure.unwrap_or(nobody)
    })
}

/// Adds members that were not known.
fn learn(known: &mut Vec<String>, members: &pdpb::GetMembersResponse) {
    for url in members.members.iter().filter_map(|member| member.client_urls.first()) {
        let address = host_and_port(url);
        if !known.iter().any(|known| known == address) && known.len() < MEMBERS_MAX {
            known.push(address.to_owned());
        }
    }
}

async fn ask_members(
    mut client: PdClient<Channel>,
    address: &str,
) -> Result<pdpb::GetMembersResponse, ClientError> {
    let asked = client.get_members(pdpb::GetMembersRequest::default());
    let reply = tokio::time::timeout(ASK_TIMEOUT, asked).await;
    let reply = reply.unwrap_or_else(|_| Err(Status::deadline_exceeded("no answer in time")));
    let reply = reply.map_err(|status| ClientError::Unreachable {
        address: address.to_owned(),
        cause: match status.code() {
            Code::Unimplemented => "the server there is no Pontoon; it may be an etcd".to_owned(),
            _ => describe(&status),
        },
    })?;
    Ok(reply.into_inner())
}

async fn with_timeout<T>(call: impl Future<Output = Result<T, Status>>) -> Result<T, Status> {
    match tokio::time::timeout(CALL_TIMEOUT, call).await {
        Ok(outcome) => outcome,
        Err(_) => Err(Status::deadline_exceeded("no answer in time")),
    }
}

/// The error in a header: `Ok(None)` for no error, `Ok(Some)` if transient, `Err` if permanent.
fn header_error(
    call: &'static str,
    header: Option<&pdpb::ResponseHeader>,
) -> Result<Option<String>, ClientError> {
    let Some(error) = header.and_then(|header| header.error.as_ref()) else { return Ok(None) };
    match error.r#type() {
        pdpb::ErrorType::Ok => Ok(None),
        pdpb::ErrorType::NotBootstrapped => Ok(Some("the cluster is not bootstrapped yet".into())),
        _ => Err(ClientError::Refused { call, message: error.message.clone() }),
    }
}

fn region_info(
    call: &'static str,
    reply: pdpb::GetRegionResponse,
) -> Result<RegionInfo, ClientError> {
    let region = reply.region.ok_or(ClientError::Malformed { call, what: "region" })?;
    Ok(RegionInfo { region, leader: reply.leader })
}
