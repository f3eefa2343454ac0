//! Resource groups over gRPC and HTTP.

use futures_util::{StreamExt, stream};
use proto::resource_manager::resource_manager_client::ResourceManagerClient;
use proto::resource_manager::{
    DeleteResourceGroupRequest, GetResourceGroupRequest, GroupMode, GroupRequestUnitSettings,
    ListResourceGroupsRequest, PutResourceGroupRequest, ResourceGroup, TokenBucket,
    TokenBucketsRequest, TokenLimitSettings,
};
use tonic::transport::Channel;
use tonic::{Code, Status};

use crate::etcd::{Client, Cluster};
use crate::patience::eventually;

fn groups(client: &Client) -> ResourceManagerClient<Channel> {
    ResourceManagerClient::new(client.channel.clone())
}

fn group(name: &str, fill_rate: u64) -> PutResourceGroupRequest {
    let settings = Some(TokenLimitSettings { fill_rate, burst_limit: 0, max_tokens: 0.0 });
    let r_u = Some(TokenBucket { settings, tokens: 0.0 });
    let group = ResourceGroup {
        name: name.to_owned(),
        mode: GroupMode::RuMode.into(),
        r_u_settings: Some(GroupRequestUnitSettings { r_u }),
        ..Default::default()
    };
    PutResourceGroupRequest { group: Some(group) }
}

async fn names(client: &mut ResourceManagerClient<Channel>) -> Result<Vec<String>, Status> {
    let listed = client.list_resource_groups(ListResourceGroupsRequest::default()).await?;
    Ok(listed.into_inner().groups.into_iter().map(|group| group.name).collect())
}

#[tokio::test(flavor = "multi_thread")]
async fn resource_groups_outlive_their_leader_and_are_asked_of_the_next_one() {
    let mut cluster = Cluster::start("groups", 3).await;
    let leader = cluster.leader(3).await;
    let client = cluster.client(leader).await;
    let mut led = groups(&client);
    assert_eq!(
        led.add_resource_group(group("oltp", 100)).await.unwrap().into_inner().body,
        "Success!"
    );
    led.add_resource_group(group("batch", 50)).await.unwrap();
    led.modify_resource_group(group("oltp", 200)).await.unwrap();
    let request = DeleteResourceGroupRequest {
        resource_group_name: "batch".to_owned(),
        ..Default::default()
    };
    led.delete_resource_group(request).await.unwrap();
    assert_eq!(names(&mut led).await.unwrap(), ["default", "oltp"]);

    let mut other = groups(&cluster.client((leader + 1) % 3).await);
    let refused = names(&mut other).await.unwrap_err();
    assert_eq!((refused.code(), refused.message()), (Code::Unavailable, "not leader"));
    let asked = stream::iter([TokenBucketsRequest::default()]);
    let refused = match other.acquire_token_buckets(asked).await {
        Ok(mut answers) => answers.get_mut().next().await.unwrap().unwrap_err(),
        Err(refused) => refused,
    };
    assert_eq!((refused.code(), refused.message()), (Code::Unavailable, "not leader"));

    cluster.nodes[leader].take().unwrap().stop().await;
    let request =
        GetResourceGroupRequest { resource_group_name: "oltp".to_owned(), ..Default::default() };
    let found = eventually("the next leader", async || {
        for other in (0..3).filter(|number| *number != leader) {
            let mut client = groups(&cluster.client(other).await);
            if let Ok(found) = client.get_resource_group(request.clone()).await {
                return found.into_inner().group;
            }
        }
        None
    })
    .await;
    let limits = found.r_u_settings.unwrap().r_u.unwrap().settings.unwrap();
    assert_eq!(limits.fill_rate, 200);
    cluster.stop().await;
}
