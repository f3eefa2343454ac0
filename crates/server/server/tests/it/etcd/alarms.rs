//! Alarms that clients raise and disarm.

use proto::etcdserverpb::alarm_request::AlarmAction;
use proto::etcdserverpb::{AlarmMember, AlarmRequest, AlarmType, LeaseGrantRequest};

use super::{Client, Cluster};
use crate::patience::until;

async fn ask(client: &mut Client, action: AlarmAction, alarm: AlarmType) -> Vec<AlarmMember> {
    let request = AlarmRequest { action: action.into(), member_id: 7, alarm: alarm.into() };
    client.maintenance().alarm(request).await.unwrap().into_inner().alarms
}

#[tokio::test(flavor = "multi_thread")]
async fn a_raised_alarm_refuses_puts_at_every_member_until_it_is_disarmed() {
    let cluster = Cluster::start("alarms", 3).await;
    let followers = cluster.followers().await;
    let (mut one, mut other) =
        (cluster.client(followers[0]).await, cluster.client(followers[1]).await);
    for (alarm, words) in
        [(AlarmType::Nospace, "database space exceeded"), (AlarmType::Corrupt, "corrupt cluster")]
    {
        let raised = [AlarmMember { member_id: 7, alarm: alarm.into() }];
        assert_eq!(ask(&mut one, AlarmAction::Activate, alarm).await, raised);
        assert!(other.put("k", "1", 0).await.unwrap_err().message().ends_with(words));
        let grant = other.lease().lease_grant(LeaseGrantRequest { ttl: 60, id: 0 }).await;
        assert!(grant.unwrap_err().message().ends_with(words));
        until("the other member lists it", async || {
            ask(&mut other, AlarmAction::Get, AlarmType::None).await == raised
        })
        .await;
        assert_eq!(ask(&mut other, AlarmAction::Deactivate, alarm).await, raised);
        assert_eq!(ask(&mut other, AlarmAction::Deactivate, alarm).await, []);
        one.put("k", "1", 0).await.unwrap();
    }
    cluster.stop().await;
}
