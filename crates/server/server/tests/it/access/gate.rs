//! Every call of the protocol and every page of the index, as each kind of caller.

use std::collections::BTreeMap;
use std::time::Duration;

use axum::body::Body;
use bytes::Bytes;
use futures_util::future::join_all;
use prost::Message;
use prost_reflect::prost_types::FileDescriptorSet;
use proto::SignedChannel;
use tonic::{Code, Status};
use tower::ServiceExt;

use super::{Cluster, READY_MADE};

/// The callers that each call and page admits.
const ADMITTED: &str = include_str!("gate.txt");

/// A message that cannot be decoded, so an admitted call does nothing.
const GARBAGE: &[u8] = &[0, 0, 0, 0, 1, 0xff];
const EMPTY: &[u8] = &[0; 5];

fn calls() -> Vec<String> {
    let mut calls = Vec::new();
    for file in FileDescriptorSet::decode(proto::FILE_DESCRIPTOR_SET).unwrap().file {
        for service in &file.service {
            let path = |name| format!("/{}.{}/{name}", file.package(), service.name());
            calls.extend(service.method.iter().map(|method| path(method.name())));
        }
    }
    calls
}

/// The status in the head of the answer; OK for a stream that begins.
async fn call(
    way: &SignedChannel,
    path: &str,
    body: &'static [u8],
    more: &[(&str, &str)],
) -> Status {
    let mut request = hyper::Request::post(path).header("content-type", "application/grpc");
    for (name, value) in more {
        request = request.header(*name, *value);
    }
    let request = request.body(tonic::body::Body::new(Body::from(Bytes::from_static(body))));
    let answer = way.channel.clone().oneshot(request.unwrap()).await.unwrap();
    Status::from_header_map(answer.headers()).unwrap_or(Status::ok(""))
}

fn is_refusal(status: &Status) -> bool {
    let words = ["permission denied", "user name is empty", "user name not found"];
    words.iter().any(|words| status.message().contains(words))
}

/// The lines of [`ADMITTED`] for one node. Calls go on to the `other` node wherever they can.
async fn admitted(cluster: &Cluster, node: usize, other: &str, pages: &[String]) -> String {
    let passed_on = [("tikv-forwarded-host", other), ("pd-forwarded-host", other)];
    let mut admitted = BTreeMap::<String, Vec<&str>>::new();
    for user in ["stranger", "shop"].into_iter().chain(READY_MADE).chain(["root"]) {
        let way = cluster.channel(user, node).await;
        for path in calls() {
            let status = call(&way, &path, GARBAGE, &passed_on).await;
            if status.code() != Code::Unimplemented && !is_refusal(&status) {
                admitted.entry(path).or_default().push(user);
            }
        }
        let dialer = cluster.dialer(user);
        for line in pages {
            if ![401, 403].contains(&cluster.page(&dialer, node, line).await.0) {
                admitted.entry(line.replace(' ', ":")).or_default().push(user);
            }
        }
    }
    let mut by_users = BTreeMap::<_, String>::new();
    for (name, users) in admitted {
        *by_users.entry((usize::MAX - users.len(), users.join(" "))).or_default() +=
            &format!("  {name}\n");
    }
    by_users.into_iter().map(|((_, users), names)| format!("{users}\n{names}")).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn each_call_and_page_admits_its_callers_at_the_leader_and_through_another_node() {
    let cluster = Cluster::start(2, true).await;
    for role in READY_MADE {
        cluster.add_user(role, &format!("pontoon:{role}")).await;
    }
    cluster.close().await;
    let (_, index) = cluster.page(&cluster.dialer("root"), 0, "GET /").await;
    let paths = index.lines().filter_map(|line| line.split([' ', '?']).next());
    // A profile takes its time.
    let paths = paths.filter(|path| path.starts_with('/') && !path.contains("pprof"));
    let mut pages: Vec<_> =
        paths.map(|path| format!("GET {}", path.replace(['{', '}'], ""))).collect();
    let changes = ["/config", "/pd/api/v1/config", "/pd/api/v1/admin/unsafe/remove-failed-stores"];
    pages.extend(changes.map(|path| format!("POST {path}")));
    pages.extend(
        ["GET /", "GET /audit", "GET /raft", "DELETE /pd/api/v1/store/id"].map(String::from),
    );
    for node in 0..2 {
        let other = cluster.nodes[1 - node].address().to_string();
        let found = admitted(&cluster, node, &other, &pages).await;
        if found != ADMITTED {
            let file = concat!(env!("CARGO_TARGET_TMPDIR"), "/gate.txt");
            std::fs::write(file, found).unwrap();
            panic!("node {node} admits others than gate.txt says: see {file}");
        }
    }
    cluster.stop().await;
}

/// The gate answers UNIMPLEMENTED for a call that it does not know.
#[tokio::test(flavor = "multi_thread")]
async fn each_call_that_is_served_declares_its_need() {
    let (cluster, calls) = (Cluster::start(1, false).await, calls());
    let way = cluster.channel("", 0).await;
    let patience = Duration::from_secs(3);
    let answers =
        calls.iter().map(|path| tokio::time::timeout(patience, call(&way, path, EMPTY, &[])));
    let mut served = Vec::new();
    for (path, answer) in calls.iter().zip(join_all(answers).await) {
        if !answer.is_ok_and(|status| status.code() == Code::Unimplemented) {
            served.push(path);
        }
    }
    assert!(served.len() > 150, "{served:?}");
    served.retain(|path| !ADMITTED.contains(&format!("  {path}\n")));
    assert!(served.is_empty(), "not in gate/calls.rs: {served:?}");
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_node_speaks_raft_or_calls_in_anothers_name() {
    let cluster = Cluster::start(1, true).await;
    cluster.close().await;
    let root = ("pontoon-caller", "726f6f74");
    // A client with the certificate of a node is no node.
    for user in ["shop", "root", "node-0"] {
        let way = cluster.channel(user, 0).await;
        let status = call(&way, "/etcdserverpb.Auth/UserList", EMPTY, &[root]).await;
        assert_eq!(status.message(), "etcdserver: user name is empty", "{user}");
        let forged = [root, ("authorization", "Node AAAA")];
        assert!(is_refusal(&call(&way, "/pdpb.PD/PutStore", EMPTY, &forged).await), "{user}");
        let wire = "GET /status HTTP/1.1\r\nupgrade: pontoon-raft/1\r\nx:";
        let (status, _) = cluster.page(&cluster.dialer(user), 0, wire).await;
        assert!([401, 403].contains(&status), "{user}: {status}");
    }
    cluster.stop().await;
}
