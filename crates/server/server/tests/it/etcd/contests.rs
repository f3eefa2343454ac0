//! Locks and elections while the leader changes, and the change on request. `interop/beside-etcd`
//! compares their answers with etcd's.

use futures_util::StreamExt;
use proto::etcdserverpb::{MoveLeaderRequest, RangeRequest};
use proto::v3electionpb::election_client::ElectionClient;
use proto::v3electionpb::{CampaignRequest, LeaderRequest, ProclaimRequest};
use proto::v3lockpb::lock_client::LockClient;
use proto::v3lockpb::{LockRequest, UnlockRequest};
use tokio::task::JoinHandle;
use tokio::time::timeout;
use tonic::{Code, Status};

use super::{Client, Cluster, refusal};
use crate::patience::{PATIENCE, until};

type Locking = JoinHandle<Result<bytes::Bytes, Status>>;

impl Client {
    /// Asks for the lock `l`, and returns when the line has so many keys.
    async fn join(&mut self, lease: i64, place: i64) -> Locking {
        let mut locks = LockClient::new(self.channel.clone());
        let request = LockRequest { name: "l".into(), lease };
        let locking = tokio::spawn(async move { Ok(locks.lock(request).await?.into_inner().key) });
        self.await_line(place).await;
        locking
    }

    async fn await_line(&mut self, length: i64) {
        let line = RangeRequest { key: "l/".into(), range_end: "l0".into(), ..Default::default() };
        until("the line", async || {
            self.kv().range(line.clone()).await.is_ok_and(|line| line.get_ref().count == length)
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn waiters_and_observers_keep_their_places_when_the_leader_goes() {
    let mut cluster = Cluster::start("contests", 4).await;
    let leader = cluster.leader(3).await;
    let mut clients = Vec::new();
    for number in (0..4).filter(|number| *number != leader) {
        clients.push(cluster.client(number).await);
    }
    let mut line = Vec::new();
    for (place, number) in (1..).zip([0, 1, 2, 0, 1]) {
        let lease = clients[number].grant(600).await;
        line.push((lease, clients[number].join(lease, place).await));
    }
    line.remove(2).1.abort();
    clients[0].await_line(4).await;

    let mut elections = ElectionClient::new(clients[2].channel.clone());
    let observed = elections.observe(LeaderRequest { name: "e".into() }).await.unwrap();
    let mut observed = observed.into_inner().map(|seen| seen.unwrap().kv.unwrap().value);
    let campaign = CampaignRequest { name: "e".into(), lease: 0, value: "before".into() };
    let place = elections.campaign(campaign).await.unwrap().into_inner().leader;
    assert_eq!(timeout(PATIENCE, observed.next()).await.unwrap().unwrap(), "before");

    cluster.nodes[leader].take().unwrap().stop().await;
    clients[2].await_line(4).await;
    elections.proclaim(ProclaimRequest { leader: place, value: "after".into() }).await.unwrap();
    assert_eq!(timeout(PATIENCE, observed.next()).await.unwrap().unwrap(), "after");
    while !line.is_empty() {
        let (lease, locking) = line.remove(0);
        let key = timeout(PATIENCE, locking).await.unwrap().unwrap().unwrap();
        assert_eq!(key, format!("l/{lease:x}"));
        assert!(line.iter().all(|(_, waiter)| !waiter.is_finished()), "a second owner");
        LockClient::new(clients[1].channel.clone()).unlock(UnlockRequest { key }).await.unwrap();
    }
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_leader_moves_to_a_member_on_request() {
    let cluster = Cluster::start("move", 3).await;
    let mut leader = cluster.leader(3).await;
    let id = |number: usize| cluster.nodes[number].as_ref().unwrap().store_id().0;
    let ask = async |number, target_id| {
        let mut client = cluster.client(number).await;
        client.maintenance().move_leader(MoveLeaderRequest { target_id }).await
    };
    let refused = ask((leader + 1) % 3, id(leader)).await.unwrap_err();
    assert_eq!(refusal(&refused), (Code::FailedPrecondition, "etcdserver: not leader"));
    let refused = ask(leader, u64::MAX).await.unwrap_err();
    assert_eq!(refusal(&refused), (Code::FailedPrecondition, "etcdserver: bad leader transferee"));
    for step in [0, 1, 1] {
        let heir = (leader + step) % 3;
        ask(leader, id(heir)).await.unwrap();
        until("the heir leads", async || cluster.leader(3).await == heir).await;
        cluster.client(heir).await.put("k", "1", 0).await.unwrap();
        leader = heir;
    }
    cluster.stop().await;
}
