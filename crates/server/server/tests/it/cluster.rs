//! Several nodes in one cluster: joining, replicas, a node that goes, what those say that do not
//! lead.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::patience::{eventually, until};
use base::RegionId;
use futures_util::{StreamExt, stream};
use pontoon_server::{ApiVersionName, Config, JoinError, Node, StartError};
use proto::pdpb::pd_client::PdClient;
use proto::tikvpb::tikv_client::TikvClient;
use proto::{kvrpcpb, metapb, pdpb};
use tonic::transport::Channel;
use tonic::{Code, Request};

fn folder(name: &str, number: usize) -> PathBuf {
    let folder = Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("cluster-{name}-{number}"));
    let _ = std::fs::remove_dir_all(&folder);
    folder
}

fn config(folder: &Path, join: &[SocketAddr]) -> Config {
    let mut config = Config { data_dir: folder.to_owned(), ..Config::default() };
    config.listen = SocketAddr::from(([127, 0, 0, 1], 0));
    config.join = join.iter().map(SocketAddr::to_string).collect();
    config.join_timeout_s = 20;
    config
}

struct Cluster {
    nodes: Vec<Option<Node>>,
    addresses: Vec<SocketAddr>,
    folders: Vec<PathBuf>,
    cluster_id: u64,
}

impl Cluster {
    async fn start(name: &str, count: usize) -> Self {
        let mut cluster = Self { nodes: vec![], addresses: vec![], folders: vec![], cluster_id: 0 };
        for number in 1..=count {
            cluster.join(folder(name, number)).await;
        }
        cluster
    }

    async fn join(&mut self, folder: PathBuf) {
        let join = self.addresses.first().copied();
        let node = Node::open(config(&folder, join.as_slice())).await.unwrap();
        self.cluster_id = node.cluster_id().0;
        self.addresses.push(node.address());
        self.nodes.push(Some(node));
        self.folders.push(folder);
    }

    fn header(&self) -> Option<pdpb::RequestHeader> {
        Some(pdpb::RequestHeader { cluster_id: self.cluster_id, ..Default::default() })
    }

    /// Clients of the nodes that run.
    async fn clients(&self) -> Vec<PdClient<Channel>> {
        let mut clients = Vec::new();
        for (node, address) in self.nodes.iter().zip(&self.addresses) {
            if node.is_some() {
                clients.push(PdClient::connect(format!("http://{address}")).await.unwrap());
            }
        }
        clients
    }

    /// The leader, as any node that runs tells it.
    async fn leader(&self) -> Option<(PdClient<Channel>, pdpb::GetMembersResponse)> {
        for mut client in self.clients().await {
            let Ok(members) = client.get_members(pdpb::GetMembersRequest::default()).await else {
                continue;
            };
            let members = members.into_inner();
            let Some(leader) = &members.leader else { continue };
            let Ok(client) = PdClient::connect(leader.client_urls[0].clone()).await else {
                continue;
            };
            return Some((client, members));
        }
        None
    }

    async fn region(&self) -> Option<pdpb::GetRegionResponse> {
        let (mut pd, _) = self.leader().await?;
        let request = pdpb::GetRegionRequest { header: self.header(), ..Default::default() };
        Some(pd.get_region(request).await.ok()?.into_inner())
    }

    /// A timestamp, as soon as somebody gives one.
    async fn timestamp(&self) -> u64 {
        eventually("a timestamp", async || {
            let (mut pd, _) = self.leader().await?;
            let request =
                pdpb::TsoRequest { header: self.header(), count: 1, ..Default::default() };
            let mut answers = pd.tso(stream::iter([request])).await.ok()?.into_inner();
            let answer = tokio::time::timeout(Duration::from_secs(2), answers.next()).await;
            let ts = answer.ok()??.ok()?.timestamp?;
            Some((u64::try_from(ts.physical).unwrap() << 18) + u64::try_from(ts.logical).unwrap())
        })
        .await
    }

    /// Where the region is led, and a context for calls there.
    async fn route(&self) -> Option<(TikvClient<Channel>, kvrpcpb::Context)> {
        let region = self.region().await?;
        let meta = region.region?;
        let leader = region.leader?;
        let (mut pd, _) = self.leader().await?;
        let request = pdpb::GetStoreRequest { header: self.header(), store_id: leader.store_id };
        let store = pd.get_store(request).await.ok()?.into_inner().store?;
        let client = TikvClient::connect(format!("http://{}", store.address)).await.ok()?;
        let context = kvrpcpb::Context {
            region_id: meta.id,
            region_epoch: meta.region_epoch,
            peer: Some(leader),
            ..Default::default()
        };
        Some((client, context))
    }

    async fn put(&self, key: &'static str, value: &'static str) {
        eventually("a put", async || {
            let (mut client, context) = self.route().await?;
            let key = key.into();
            let value = value.into();
            let context = Some(context);
            let request = kvrpcpb::RawPutRequest { context, key, value, ..Default::default() };
            let call = tokio::time::timeout(Duration::from_secs(2), client.raw_put(request));
            let answer = call.await.ok()?.ok()?.into_inner();
            (answer.region_error.is_none() && answer.error.is_empty()).then_some(())
        })
        .await;
    }

    async fn get(&self, key: &'static str) -> Vec<u8> {
        eventually("a get", async || {
            let (mut client, context) = self.route().await?;
            let context = Some(context);
            let key = key.into();
            let request = kvrpcpb::RawGetRequest { context, key, ..Default::default() };
            let call = tokio::time::timeout(Duration::from_secs(2), client.raw_get(request));
            let answer = call.await.ok()?.ok()?.into_inner();
            answer.region_error.is_none().then(|| answer.value.to_vec())
        })
        .await
    }

    /// Until the first region and the system region have so many voters each.
    async fn wait_for_voters(&self, count: usize) {
        eventually("replicas", async || {
            let region = self.region().await?.region?;
            let is_voter = |peer: &&metapb::Peer| peer.role() == metapb::PeerRole::Voter;
            let voters = region.peers.iter().filter(is_voter).count();
            // The placement driver's region grows by itself; a learner is a member already.
            let system = format!("GET /pd/api/v1/region/id/{}", u64::MAX);
            let (_, system) = http(self.addresses[0], &system).await;
            let system: serde_json::Value = serde_json::from_str(&system).ok()?;
            let is_voter = |peer: &&serde_json::Value| peer["role_name"] == "Voter";
            let members = system["peers"].as_array()?.iter().filter(is_voter).count();
            (voters == count && members == count).then_some(())
        })
        .await;
    }

    /// The node that leads the placement driver.
    async fn leading(&self) -> usize {
        let (_, members) = eventually("a leader", async || self.leader().await).await;
        let id = members.leader.unwrap().member_id;
        let is_it = |node: &Option<Node>| node.as_ref().is_some_and(|n| n.store_id().0 == id);
        self.nodes.iter().position(is_it).unwrap()
    }

    async fn stop(self) {
        for node in self.nodes.into_iter().flatten() {
            node.stop().await;
        }
        self.folders.iter().for_each(|folder| std::fs::remove_dir_all(folder).unwrap());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn three_nodes_go_on_without_any_one() {
    let mut cluster = Cluster::start("three", 3).await;
    cluster.put("before", "1").await;
    cluster.wait_for_voters(3).await;
    let mut last = cluster.timestamp().await;
    for round in 0..2 {
        let leading = cluster.leading().await;
        cluster.nodes[leading].take().unwrap().stop().await;
        let next = cluster.timestamp().await;
        assert!(next > last, "round {round}: {next} after {last}");
        last = next;
        cluster.put("key", if round == 0 { "2" } else { "3" }).await;
        assert_eq!(cluster.get("before").await, b"1");
        // It comes back without being told whom to join, at the address it had.
        let mut config = config(&cluster.folders[leading], &[]);
        config.listen = cluster.addresses[leading];
        let node = eventually("the address", async || Node::open(config.clone()).await.ok()).await;
        cluster.nodes[leading] = Some(node);
        assert_eq!(cluster.get("key").await, if round == 0 { b"2" } else { b"3" });
    }
    cluster.stop().await;
}

/// Of three nodes one is gone for good, and one was restarted at another address: the third, which
/// nobody told of that, needs its vote.
#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_comes_back_elsewhere_is_found() {
    let mut cluster = Cluster::start("elsewhere", 3).await;
    cluster.put("key", "1").await;
    cluster.wait_for_voters(3).await;
    for node in [1, 2] {
        cluster.nodes[node].take().unwrap().stop().await;
    }
    let opening = Box::pin(Node::open(config(&cluster.folders[1], &[])));
    let opened = tokio::time::timeout(Duration::from_secs(60), opening).await;
    let node = opened.expect("the two find each other").unwrap();
    cluster.addresses[1] = node.address();
    cluster.nodes[1] = Some(node);
    cluster.put("key", "2").await;
    assert_eq!(cluster.get("key").await, b"2");
    cluster.stop().await;
}

/// The founder is taken out as soon as there are enough others.
#[tokio::test(flavor = "multi_thread")]
async fn a_founder_that_leaves_at_once_knows_the_leader() {
    let mut cluster = Cluster::start("founder", 4).await;
    let founder = cluster.addresses[0];
    let (status, body) = http(founder, "DELETE /pd/api/v1/store/1").await;
    assert_eq!(status, 200, "{body}");
    let mut client = PdClient::connect(format!("http://{founder}")).await.unwrap();
    eventually("a tombstone", async || {
        // As a client does that knows only the founder.
        let members = client.get_members(pdpb::GetMembersRequest::default()).await.ok()?;
        let leader = members.into_inner().leader?;
        let mut pd = PdClient::connect(leader.client_urls[0].clone()).await.ok()?;
        let request = pdpb::GetStoreRequest { header: cluster.header(), store_id: 1 };
        let store = pd.get_store(request).await.ok()?.into_inner().store?;
        (leader.member_id != 1 && store.state() == metapb::StoreState::Tombstone).then_some(())
    })
    .await;
    // A replica that never hears of its removal would wait for the others for ever.
    let system = format!("GET /region/{}", RegionId::SYSTEM);
    until("no replica of the system region", async || http(founder, &system).await.0 == 404).await;
    // The node stops answering with its cached member list once the other nodes are gone.
    for node in cluster.nodes.drain(1..).flatten() {
        node.halt().await;
    }
    eventually("no answer", async || {
        client.get_members(pdpb::GetMembersRequest::default()).await.err()
    })
    .await;
    cluster.stop().await;
}

/// A node without any replica runs on while all others come back at other addresses.
#[tokio::test(flavor = "multi_thread")]
async fn a_node_whose_members_have_all_moved_is_told_where_they_are() {
    let mut cluster = Cluster::start("moved", 3).await;
    cluster.wait_for_voters(3).await;
    cluster.join(folder("moved", 4)).await;
    let mut client = PdClient::connect(format!("http://{}", cluster.addresses[3])).await.unwrap();
    // So many free addresses, all of them known to each.
    let free = [(); 3].map(|()| std::net::TcpListener::bind("127.0.0.1:0").unwrap());
    let free = free.map(|listener| listener.local_addr().unwrap());
    for node in &mut cluster.nodes[..3] {
        node.take().unwrap().halt().await;
    }
    let opening = free.iter().zip(&cluster.folders).map(|(listen, folder)| {
        let config = Config { listen: *listen, ..config(folder, &free) };
        tokio::spawn(Box::pin(Node::open(config)))
    });
    for (at, node) in opening.collect::<Vec<_>>().into_iter().enumerate() {
        cluster.nodes[at] = Some(node.await.unwrap().unwrap());
        cluster.addresses[at] = free[at];
    }
    eventually("the leader's new address", async || {
        let members = client.get_members(pdpb::GetMembersRequest::default()).await.ok()?;
        let url = members.into_inner().leader?.client_urls.pop()?;
        free.iter().any(|address| url.ends_with(&address.to_string())).then_some(())
    })
    .await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_names_the_leader_and_refuses_other_calls() {
    let cluster = Cluster::start("follower", 2).await;
    eventually("a second member", async || {
        let (_, members) = cluster.leader().await?;
        (members.members.len() == 2).then_some(())
    })
    .await;
    let mut clients = cluster.clients().await;
    let mut follower = clients.pop().unwrap();
    let leader = format!("http://{}", cluster.addresses[0]);
    let told = eventually("the leader's name", async || {
        let members = follower.get_members(pdpb::GetMembersRequest::default()).await.ok()?;
        members.into_inner().leader
    })
    .await;
    assert_eq!((told.member_id, told.client_urls), (1, vec![leader.clone()]));

    let lookup = pdpb::GetRegionRequest { header: cluster.header(), ..Default::default() };
    let status = follower.get_region(lookup.clone()).await.unwrap_err();
    assert_eq!((status.code(), status.message()), (Code::Unavailable, "not leader"));
    let request = pdpb::TsoRequest { header: cluster.header(), count: 1, ..Default::default() };
    let requests = || stream::iter([request.clone()]).chain(stream::pending());
    let mut answers = follower.tso(requests()).await.unwrap().into_inner();
    let status = answers.next().await.unwrap().unwrap_err();
    assert_eq!((status.code(), status.message()), (Code::Unavailable, "not leader"));
    let info = follower.get_cluster_info(pdpb::GetClusterInfoRequest::default()).await.unwrap();
    assert_eq!(info.into_inner().service_modes, [1]);

    // Unless the client says that it cannot reach the leader.
    let mut asked = Request::new(lookup);
    asked.metadata_mut().insert("pd-forwarded-host", leader.parse().unwrap());
    assert_eq!(follower.get_region(asked).await.unwrap().into_inner().region.unwrap().id, 2);
    let mut asked = Request::new(requests());
    asked.metadata_mut().insert("pd-forwarded-host", leader.parse().unwrap());
    let mut answers = follower.tso(asked).await.unwrap().into_inner();
    assert_eq!(answers.next().await.unwrap().unwrap().count, 1);
    cluster.stop().await;
}

/// The client may have no other way to the leader, and need not follow redirects.
#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_does_not_lead_passes_pages_on_and_the_answers_back() {
    let mut cluster = Cluster::start("pages", 2).await;
    let follower = cluster.addresses[1];
    let (status, body) = http(follower, "GET /pd/api/v1/stores").await;
    assert_eq!(status, 200, "{body}");
    let stores: serde_json::Value = serde_json::from_str(&body).unwrap();
    assert_eq!(stores["count"], 2, "{body}");
    let (status, body) = http(follower, "GET /pd/api/v1/store/9").await;
    assert_eq!((status, &body[..]), (404, "\"[PD:core:ErrStoreNotFound]store 9 not found\"\n"));

    let wanted = r#"{"name":"transfer-leader","region_id":2,"to_store_id":1}"#;
    let (status, body) = http_with(follower, "POST /pd/api/v1/operators", wanted).await;
    assert_eq!(status, 200, "{body}");
    // As in PD: a text, and an object for those who ask for one.
    let (_, body) = http(follower, "GET /pd/api/v1/operators/2").await;
    let text: String = serde_json::from_str(&body).unwrap();
    assert!(text.starts_with("status: "), "{text}");
    assert!(text.contains(", operator: transfer-leader {") && text.contains("region:2("), "{text}");
    let (_, body) = http(follower, "GET /pd/api/v1/operators/2?object").await;
    let object: serde_json::Value = serde_json::from_str(&body).unwrap();
    assert_eq!((&object["desc"], &object["region_id"]), (&"transfer-leader".into(), &2.into()));
    // An older `pontoon ctl` does not ask for objects, but reads nothing else.
    let (_, body) = http_as_older_ctl(follower, "GET /pd/api/v1/operators/2").await;
    let object: serde_json::Value = serde_json::from_str(&body).unwrap();
    assert_eq!((&object["desc"], &object["region_id"]), (&"transfer-leader".into(), &2.into()));

    // Without a leader, the follower waits a while and then reports the error.
    cluster.nodes[0].take().unwrap().stop().await;
    let begun = std::time::Instant::now();
    let (status, body) = http(follower, "GET /pd/api/v1/stores").await;
    assert_eq!(status, 503, "{body}");
    assert!(begun.elapsed() >= Duration::from_secs(2), "{:?}: {body}", begun.elapsed());
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_part_of_a_cluster_is_no_store_of_its_own() {
    let mut cluster = Cluster::start("part", 2).await;
    eventually("a second member", async || {
        let (_, members) = cluster.leader().await?;
        (members.members.len() == 2).then_some(())
    })
    .await;
    for node in std::mem::take(&mut cluster.nodes).into_iter().flatten() {
        node.halt().await;
    }
    for folder in &cluster.folders {
        let opening = Box::pin(Node::embed(config(folder, &[]), false));
        let outcome = tokio::time::timeout(Duration::from_secs(20), opening).await;
        let error = outcome.expect("it says so at once").err().unwrap();
        assert!(matches!(error, StartError::Shared), "{error}");
    }
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_cannot_join_says_why_and_writes_nothing() {
    let cluster = Cluster::start("refusals", 1).await;
    let target = cluster.addresses[0];
    let alone = folder("refusals-alone", 1);
    let refusal = |config: Config| async move {
        match Node::open(config).await {
            Err(StartError::Join(error)) => error,
            Err(other) => panic!("{other}"),
            Ok(_) => panic!("it joined"),
        }
    };

    let mut wrong = config(&alone, &[target]);
    wrong.storage.api_version = ApiVersionName::V2;
    let error = refusal(wrong).await;
    let text = error.to_string();
    assert!(matches!(error, JoinError::ApiVersion { .. }), "{text}");
    assert!(text.contains("V1") && text.contains("V2") && text.contains(&target.to_string()));

    let mut wrong = config(&alone, &[target]);
    wrong.advertise = Some(target.to_string());
    let error = refusal(wrong).await;
    assert!(matches!(error, JoinError::Itself(_)), "{error}");

    let mut wrong = config(&alone, &[]);
    wrong.join = vec!["127.0.0.1:1".to_owned()];
    wrong.join_timeout_s = 1;
    let error = refusal(wrong).await;
    let text = error.to_string();
    assert!(
        text.starts_with("no member of a cluster answered at 127.0.0.1:1 within 1 s"),
        "{text}"
    );

    // The folder is as good as new: it founds a cluster, which then cannot become another.
    let other = Node::open(config(&alone, &[])).await.unwrap();
    let theirs = other.cluster_id();
    other.stop().await;
    let error = refusal(config(&alone, &[target])).await;
    let text = error.to_string();
    assert!(matches!(error, JoinError::OtherCluster { .. }), "{text}");
    for id in [theirs.0, cluster.cluster_id] {
        assert!(text.contains(&id.to_string()), "{text}");
    }
    std::fs::remove_dir_all(alone).unwrap();
    cluster.stop().await;
}

/// Sends a request to the HTTP half of a node's port; returns the status and the body.
async fn http(address: SocketAddr, request: &str) -> (u16, String) {
    http_with(address, request, "").await
}

/// The same with a body.
async fn http_with(address: SocketAddr, request: &str, body: &str) -> (u16, String) {
    let head = "host: x\r\nconnection: close";
    http_of(address, &format!("{request} HTTP/1.1\r\n{head}"), body).await
}

/// The same with the head that every `pontoon ctl` sends.
async fn http_as_older_ctl(address: SocketAddr, request: &str) -> (u16, String) {
    let head = format!("host: {address}\r\nconnection: close\r\ncontent-type: application/json");
    http_of(address, &format!("{request} HTTP/1.1\r\n{head}"), "").await
}

async fn http_of(address: SocketAddr, head: &str, body: &str) -> (u16, String) {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    let mut stream = tokio::net::TcpStream::connect(address).await.unwrap();
    let head = format!("{head}\r\ncontent-length: {}\r\n\r\n", body.len());
    stream.write_all((head + body).as_bytes()).await.unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).await.unwrap();
    let (head, body) = answer.split_once("\r\n\r\n").unwrap();
    (head.split(' ').nth(1).unwrap().parse().unwrap(), body.to_owned())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_stops_leaves_leaders_behind() {
    let mut cluster = Cluster::start("leaves", 3).await;
    cluster.wait_for_voters(3).await;
    cluster.put("key", "1").await;
    for _ in 0..2 {
        let leading = cluster.leading().await;
        let node = cluster.nodes[leading].take().unwrap();
        let id = node.store_id().0;
        node.stop().await;
        // There is no wait for an election: a node that is asked at once names another leader.
        let (_, members) = cluster.leader().await.expect("a leader, at once");
        assert_ne!(members.leader.unwrap().member_id, id);
        let mut config = config(&cluster.folders[leading], &[]);
        config.listen = cluster.addresses[leading];
        let node = eventually("the address", async || Node::open(config.clone()).await.ok()).await;
        cluster.nodes[leading] = Some(node);
    }
    assert_eq!(cluster.get("key").await, b"1");
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wiped_node_joins_as_another_store() {
    let mut cluster = Cluster::start("wiped", 3).await;
    cluster.put("key", "1").await;
    cluster.wait_for_voters(3).await;
    let victim = cluster.nodes.pop().unwrap().unwrap();
    let old = victim.store_id().0;
    let address = cluster.addresses.pop().unwrap();
    victim.stop().await;
    let mut config = config(&folder("wiped", 3), &cluster.addresses[..1]);
    config.listen = address;
    let refused = eventually("a refusal", async || match Node::open(config.clone()).await {
        Err(StartError::Join(error)) => Some(error),
        Err(_) => None,
        Ok(_) => panic!("two stores at one address"),
    })
    .await;
    assert!(matches!(refused, JoinError::Address { store, .. } if store == old), "{refused}");

    let leading = cluster.leading().await;
    let at = cluster.addresses[leading];
    let (status, body) = http(at, &format!("DELETE /pd/api/v1/store/{old}")).await;
    assert_eq!(status, 400, "two stores cannot hold three copies: {body}");
    let (status, body) = http(at, &format!("DELETE /pd/api/v1/store/{old}?force")).await;
    assert_eq!(status, 200, "{body}");
    let node = eventually("the address", async || Node::open(config.clone()).await.ok()).await;
    assert_ne!(node.store_id().0, old);
    cluster.nodes.push(Some(node));
    cluster.addresses.push(address);
    eventually("a tombstone", async || {
        let (mut pd, _) = cluster.leader().await?;
        let request = pdpb::GetStoreRequest { header: cluster.header(), store_id: old };
        let store = pd.get_store(request).await.ok()?.into_inner().store?;
        (store.state() == metapb::StoreState::Tombstone).then_some(())
    })
    .await;
    let (status, body) =
        http(cluster.addresses[0], &format!("DELETE /pd/api/v1/store/{old}")).await;
    assert_eq!(status, 410, "it is gone: {body}");
    cluster.wait_for_voters(3).await;
    assert_eq!(cluster.get("key").await, b"1");
    cluster.stop().await;
}
