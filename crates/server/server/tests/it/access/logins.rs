//! Passwords, tokens, open streams, and nodes that come and go while logins are on.

use std::time::{Duration, Instant};

use futures_util::future::join_all;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt, stream};
use net::{CertificateFiles, Certificates, Dialer, Use};
use pontoon_server::Node;
use proto::etcdserverpb as etcd;
use proto::etcdserverpb::auth_client::AuthClient;
use proto::etcdserverpb::kv_client::KvClient;
use proto::etcdserverpb::watch_client::WatchClient;
use proto::etcdserverpb::watch_request::RequestUnion;
use proto::tikvpb::BatchCommandsRequest;
use proto::tikvpb::tikv_client::TikvClient;
use tonic::{Code, Request, Status};

use super::Cluster;
use crate::patience::{eventually, until};

async fn log_in(cluster: &Cluster, name: &str, password: &str) -> Result<String, Status> {
    let request = etcd::AuthenticateRequest { name: name.into(), password: password.into() };
    let answer = AuthClient::new(cluster.channel("", 0).await).authenticate(request).await;
    Ok(answer?.into_inner().token)
}

async fn put(cluster: &Cluster, node: usize, token: &str, key: &'static str) -> Result<(), Status> {
    let mut request = Request::new(etcd::PutRequest { key: key.into(), ..<_>::default() });
    request.metadata_mut().insert("token", token.parse().unwrap());
    KvClient::new(cluster.channel("", node).await).put(request).await.map(drop)
}

fn utf16(text: &str) -> Vec<u8> {
    text.encode_utf16().flat_map(u16::to_le_bytes).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_in_plain_text_stays_closed_through_restarts_and_takes_only_nodes_with_a_login() {
    let mut cluster = Cluster::start(3, false).await;
    cluster.close().await;
    let token = log_in(&cluster, "shop", "shop").await.unwrap();
    let check = async |cluster: &Cluster| {
        for node in 0..cluster.nodes.len() {
            until("a put", async || put(cluster, node, &token, "s").await.is_ok()).await;
            let refusal = put(cluster, node, &token, "t").await.unwrap_err();
            assert_eq!(refusal.message(), "etcdserver: permission denied");
            let refusal = put(cluster, node, "x", "s").await.unwrap_err();
            assert_eq!(refusal.code(), Code::Unauthenticated);
            assert_eq!(cluster.page(&Dialer::default(), node, "GET /health").await.0, 200);
        }
    };
    check(&cluster).await;

    let refusal = Node::open(cluster.config(3, "")).await.err().unwrap().to_string();
    assert!(refusal.contains("names no user") && refusal.contains("join-login-path"), "{refusal}");
    cluster.add_user("node", "pontoon:node").await;
    let login = cluster.folder.path().join("login");
    let setting = format!("join-login-path = {login:?}");
    let refusal = Node::open(cluster.config(3, &setting)).await.err().unwrap().to_string();
    assert!(refusal.contains("login: No such file"), "{refusal}");
    std::fs::write(&login, "\u{feff}shop:shop\r\n").unwrap();
    let refusal = Node::open(cluster.config(3, &setting)).await.err().unwrap().to_string();
    let lack = r#""shop" may not join; a node needs a user with the role pontoon:node"#;
    assert!(refusal.contains(lack), "{refusal}");
    std::fs::write(&login, utf16("\u{feff}node:node\r\n")).unwrap();
    cluster.nodes.push(Node::open(cluster.config(3, &setting)).await.unwrap());
    check(&cluster).await;
    std::fs::remove_file(login).unwrap();

    let listens: Vec<_> = cluster.nodes.iter().map(Node::address).collect();
    join_all(cluster.nodes.drain(..).map(Node::halt)).await;
    let start = |(number, listen)| {
        Node::open(pontoon_server::Config { listen, ..cluster.config(number, &setting) })
    };
    let nodes = join_all(listens.into_iter().enumerate().map(start)).await;
    cluster.nodes = nodes.into_iter().map(Result::unwrap).collect();
    check(&cluster).await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn logins_stay_off_while_a_store_cannot_learn_the_secret() {
    let mut cluster = Cluster::start(2, false).await;
    cluster.add_user("root", "root").await;
    let config = cluster.config(2, "");
    Node::open(config.clone()).await.unwrap().stop().await;
    let enable = async |cluster: &Cluster| {
        cluster.auth().await.auth_enable(etcd::AuthEnableRequest {}).await
    };
    let refusal = eventually("an answer", async || {
        Some(enable(&cluster).await.unwrap_err()).filter(|it| it.code() != Code::Unavailable)
    });
    assert!(refusal.await.message().contains("does not answer: start or remove the store"));
    cluster.nodes.push(Node::open(config).await.unwrap());
    until("logins go on", async || enable(&cluster).await.is_ok()).await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_removed_node_that_runs_on_does_not_learn_the_next_secret() {
    let cluster = Cluster::start(4, false).await;
    cluster.close().await;
    let (root, store) = (cluster.dialer("root"), cluster.nodes[3].store_id());
    until("the store is a tombstone", async || {
        for node in 0..3 {
            cluster.page(&root, node, &format!("DELETE /pd/api/v1/store/{store}")).await;
            let (_, page) =
                cluster.page(&root, node, &format!("GET /pd/api/v1/store/{store}")).await;
            if page.contains("Tombstone") {
                return true;
            }
        }
        false
    })
    .await;
    let put = async |node| {
        let request = etcd::PutRequest { key: "s".into(), ..<_>::default() };
        KvClient::new(cluster.channel("shop", node).await).put(request).await
    };
    until("the removed node passes a put on", async || put(3).await.is_ok()).await;
    let mut auth = AuthClient::new(cluster.channel("root", 0).await);
    until("logins go off", async || auth.auth_disable(etcd::AuthDisableRequest {}).await.is_ok())
        .await;
    until("logins go on", async || auth.auth_enable(etcd::AuthEnableRequest {}).await.is_ok())
        .await;
    until("a put at a member", async || put(1).await.is_ok()).await;
    put(3).await.unwrap_err();
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn guesses_do_not_hold_up_a_connection_that_has_proved_the_password() {
    let cluster = Cluster::start(1, false).await;
    cluster.close().await;
    let mut kv = KvClient::new(cluster.channel("shop", 0).await);
    let request = etcd::PutRequest { key: "s".into(), ..<_>::default() };
    kv.put(request.clone()).await.unwrap();
    // A connection proves its login again after each edit.
    cluster.add_user("other", "shop").await;
    let guesses = ["a", "b", "c", "d"].map(|guess| log_in(&cluster, "shop", guess).boxed());
    let mut guesses: FuturesUnordered<_> = guesses.into_iter().collect();
    for _ in 0..3 {
        guesses.next().await.unwrap().unwrap_err();
    }
    // The last guess is answered two seconds from now.
    tokio::time::timeout(Duration::from_secs(1), kv.put(request)).await.unwrap().unwrap();
    drop(guesses);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn clients_that_repeat_old_passwords_hold_up_no_right_one() {
    let cluster = Cluster::start(1, false).await;
    cluster.close().await;
    let retry = || join_all(["a", "b", "c"].map(|old| log_in(&cluster, "shop", old)));
    assert!(retry().await.iter().all(Result::is_err));
    // As guesses, these would take four seconds each.
    let rounds = async {
        for _ in 0..12 {
            let (old, right) = tokio::join!(retry(), log_in(&cluster, "shop", "shop"));
            assert!(old.iter().all(Result::is_err) && right.is_ok(), "{right:?}");
        }
    };
    tokio::time::timeout(Duration::from_secs(10), rounds).await.unwrap();
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_without_a_token_finds_the_members_and_loses_only_its_watch() {
    let cluster = Cluster::start(1, false).await;
    cluster.close().await;
    let mut members = etcd::cluster_client::ClusterClient::new(cluster.channel("", 0).await);
    let list = members.member_list(etcd::MemberListRequest::default()).await.unwrap();
    assert_eq!(list.get_ref().members.len(), 1);

    let create = etcd::WatchCreateRequest { key: "s".into(), ..<_>::default() };
    let create = etcd::WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
    let requests = stream::iter([create.clone(), create]).chain(stream::pending());
    let mut watcher = WatchClient::new(cluster.channel("", 0).await);
    let mut watches = watcher.watch(requests).await.unwrap().into_inner();
    for _ in 0..2 {
        let told = watches.message().await.unwrap().unwrap();
        assert!(told.canceled && told.cancel_reason.ends_with("user name is empty"), "{told:?}");
    }
    let mut alarms = etcd::maintenance_client::MaintenanceClient::new(cluster.channel("", 0).await);
    alarms.alarm(etcd::AlarmRequest::default()).await.unwrap();
    alarms.alarm(etcd::AlarmRequest { action: 1, member_id: 1, alarm: 1 }).await.unwrap_err();
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn open_streams_end_within_a_second_of_their_right() {
    let cluster = Cluster::start(2, true).await;
    let commands = async |user| {
        let mut store = TikvClient::new(cluster.channel(user, 1).await);
        store.batch_commands(stream::pending::<BatchCommandsRequest>()).await.unwrap().into_inner()
    };
    let (mut of_stranger, mut of_shop) = (commands("stranger").await, commands("shop").await);
    cluster.close().await;
    let soon = Duration::from_secs(1);
    let end = tokio::time::timeout(soon, of_stranger.message()).await.unwrap().unwrap_err();
    assert_eq!(end.message(), "logins were switched on");

    let create = |key: &'static str| {
        let create = etcd::WatchCreateRequest { key: key.into(), ..<_>::default() };
        etcd::WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) }
    };
    let requests = stream::iter([create("t"), create("s")]).chain(stream::pending());
    let mut watcher = WatchClient::new(cluster.channel("shop", 1).await);
    let mut watches = watcher.watch(requests).await.unwrap().into_inner();
    let denied = "rpc error: code = PermissionDenied desc = etcdserver: permission denied";
    assert_eq!(watches.message().await.unwrap().unwrap().cancel_reason, denied);
    assert!(!watches.message().await.unwrap().unwrap().canceled);

    let mut auth = cluster.auth().await;
    auth.role_delete(etcd::AuthRoleDeleteRequest { role: "shop".into() }).await.unwrap();
    let end = tokio::time::timeout(soon, watches.message()).await.unwrap().unwrap().unwrap();
    assert!(end.canceled && end.cancel_reason == denied, "{end:?}");
    assert!(of_shop.message().now_or_never().is_none(), "the user keeps its stream");
    auth.user_delete(etcd::AuthUserDeleteRequest { name: "shop".into() }).await.unwrap();
    let end = tokio::time::timeout(soon, of_shop.message()).await.unwrap().unwrap_err();
    assert_eq!(end.message(), r#"permission denied: user "shop" does not exist"#);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn guesses_take_turns_and_hold_up_no_other_user() {
    let cluster = Cluster::start(1, false).await;
    cluster.close().await;
    log_in(&cluster, "shop", "shop").await.unwrap();
    let began = Instant::now();
    let guesses = ["a", "b", "c"].map(|guess| log_in(&cluster, "root", guess));
    let other = async {
        log_in(&cluster, "shop", "shop").await.unwrap();
        began.elapsed()
    };
    let (guesses, other) = tokio::join!(join_all(guesses), other);
    assert!(guesses.iter().all(|it| it.as_ref().unwrap_err().code() == Code::InvalidArgument));
    let all = began.elapsed();
    assert!(
        all >= Duration::from_millis(250 + 500 + 1_000) && other < all / 2,
        "{other:?} {all:?}"
    );

    let spare = cluster.data_dir(0).join("ROOT-PASSWORD");
    std::fs::write(&spare, utf16("\u{feff}spare\r\n")).unwrap();
    let token = log_in(&cluster, "root", "spare").await.unwrap();
    put(&cluster, 0, &token, "a").await.unwrap();
    std::fs::remove_file(spare).unwrap();
    log_in(&cluster, "root", "spare").await.unwrap_err();
    let root = cluster.dialer("root");
    until("the audit log has it all", async || {
        let (_, lines) = cluster.page(&root, 0, "GET /audit").await;
        assert!(!lines.contains("spare"), "{lines}");
        let has = ["switch logins on", "password in the data folder"].map(|it| lines.contains(it));
        has == [true; 2] && lines.matches("wrong password").count() == 4
    })
    .await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_password_stands_for_a_certificate_only_while_logins_are_on() {
    let mut cluster = Cluster::start(0, true).await;
    cluster.nodes.push(Node::open(cluster.config(0, "client-cert-optional = true")).await.unwrap());
    let files = CertificateFiles { own: None, ..cluster.sign("nobody").unwrap() };
    let dialer = Dialer::new(Some(Certificates::open(files, Use::Client).unwrap()));
    let (status, text) = cluster.page(&dialer, 0, "GET /pd/api/v1/stores").await;
    assert!(status == 403 && text.contains("a certificate is needed"), "{text}");
    cluster.close().await;
    assert_eq!(cluster.page(&dialer, 0, "GET /").await.0, 401);
    let channel = dialer.signed_channel(&cluster.nodes[0].address().to_string(), |it| it).await;
    let requests = stream::pending::<etcd::WatchRequest>();
    let mut nameless = WatchClient::new(channel.unwrap()).watch(requests).await.unwrap();
    let add =
        etcd::AuthUserAddRequest { name: "ann".into(), password: "p:w".into(), ..<_>::default() };
    cluster.auth().await.user_add(add).await.unwrap();
    dialer.log_in("ann", "p:w");
    assert_eq!(cluster.page(&dialer, 0, "GET /config").await.0, 200);
    assert_eq!(cluster.page(&dialer, 0, "GET /").await.0, 403);
    let mut root = AuthClient::new(cluster.channel("root", 0).await);
    root.auth_disable(etcd::AuthDisableRequest {}).await.unwrap();
    let end = tokio::time::timeout(crate::patience::PATIENCE, nameless.get_mut().message()).await;
    end.unwrap().unwrap_err();
    cluster.stop().await;
}
