//! Authentication, permissions, the audit log, and pages of other sites.

use client::ApiVersion;
use proto::authpb::permission::Type;
use proto::etcdserverpb as etcd;
use serde_json::json;

use super::{Api, Server, keys_of};
use crate::access::Cluster;
use crate::patience::eventually;

/// A client of the last node. The user `shop` may use the keys that begin with "s".
fn api_of(cluster: &Cluster, user: &str) -> Api {
    Api::new(cluster.nodes.last().unwrap(), cluster.dialer(user))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_password_or_a_token_authenticates() {
    let cluster = Cluster::start(1, false).await;
    cluster.close().await;
    api_of(&cluster, "shop").put("s", "v").await;
    let nobody = api_of(&cluster, "");
    let login = etcd::AuthenticateRequest { name: "shop".into(), password: "shop".into() };
    let token = cluster.auth().await.authenticate(login).await.unwrap().into_inner().token;
    let bearer = nobody.with("authorization", &format!("Bearer {token}"));
    for api in [nobody.with("authorization", "Bearer wrong"), api_of(&cluster, "stranger"), nobody]
    {
        api.send("DELETE", "/kv/s", "").await.fails(401, "unauthenticated");
        api.post("/read", &json!({})).await.fails(401, "unauthenticated");
        api.get("/watch?prefix=s").await.fails(401, "unauthenticated");
    }
    assert_eq!(bearer.value("s").await, "v");
    bearer.get("/kv/t").await.fails(403, "denied");
    cluster.stop().await;
}

/// With certificates, and through a second node, whose own calls to the leader may do everything.
#[tokio::test(flavor = "multi_thread")]
async fn every_route_keeps_a_user_to_the_granted_keys() {
    let cluster = Cluster::start(2, true).await;
    cluster.close().await;
    let (root, shop) = (api_of(&cluster, "root"), api_of(&cluster, "shop"));
    root.put_all(&["a", "b", "t"], "v").await;
    let own = shop.prepare(json!({ "ranges": [{ "prefix": "s" }] }), &["s"], "v").await;
    shop.post("/commit", &own).await.has_status(200);
    for target in ["/kv?prefix=s", "/kv?prefix=s&reverse=true"] {
        assert_eq!(keys_of(&shop.get(target).await.json()["items"]), ["s"]);
    }
    for target in ["/kv", "/kv?start=s&end=u", "/versions?key=t", "/watch", "/watch?prefix=t"] {
        shop.get(target).await.fails(403, "denied");
    }
    for method in ["GET", "PUT", "DELETE"] {
        assert!(shop.send(method, "/kv/t", "").await.fails(403, "denied").contains("shop"));
    }
    for reads in [json!({ "keys": ["s", "t"] }), json!({ "ranges": [{ "prefix": "t" }] })] {
        shop.post("/read", &reads).await.fails(403, "denied");
        shop.post("/commit", &shop.prepare(reads, &["s"], "no").await).await.fails(403, "denied");
    }
    let foreign = shop.prepare(json!({}), &["s", "t"], "no").await;
    shop.post("/commit", &foreign).await.fails(403, "denied");
    let question = json!({ "commit_id": foreign["commit_id"], "key": "t" });
    shop.post("/outcome", &question).await.fails(403, "denied");
    let page = root.get("/kv?limit=1").await.json();
    let cursor = page["cursor"].as_str().unwrap();
    shop.get(&format!("/kv?prefix=s&cursor={cursor}")).await.fails(400, "invalid");
    assert_eq!(root.values(&["s", "t"]).await, json!(["v", "v"]));
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn reading_and_writing_are_separate_permissions() {
    let cluster = Cluster::start(1, true).await;
    cluster.add_tenant("reader", Type::Read, "s", "t").await;
    cluster.add_tenant("writer", Type::Write, "s", "t").await;
    cluster.close().await;
    let (reader, writer) = (api_of(&cluster, "reader"), api_of(&cluster, "writer"));
    let etag = format!("\"{}\"", writer.put("s", "v").await);
    writer.get("/kv/s").await.fails(403, "denied");
    for api in [&reader, &writer.with("if-match", &etag), &writer.with("if-none-match", "*")] {
        api.send("PUT", "/kv/s", "").await.fails(403, "denied");
    }
    assert_eq!(reader.value("s").await, "v");
    // The question would roll the commit back.
    let commit = writer.prepare(json!({}), &["s"], "new").await;
    let question = json!({ "commit_id": commit["commit_id"], "key": "s" });
    reader.post("/outcome", &question).await.fails(403, "denied");
    writer.post("/commit", &commit).await.has_status(200);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_watch_ends_with_its_permission() {
    let cluster = Cluster::start(1, false).await;
    let anonymous = api_of(&cluster, "").watch("prefix=s").await;
    cluster.close().await;
    let root = api_of(&cluster, "root");
    let mut shop = api_of(&cluster, "shop").watch("prefix=s").await;
    let allowed = root.put("s", "v").await;
    assert_eq!(shop.commits(1).await, [allowed]);
    let revoke = etcd::AuthUserRevokeRoleRequest { name: "shop".into(), role: "shop".into() };
    cluster.auth().await.user_revoke_role(revoke).await.unwrap();
    root.put("s", "secret").await;
    for (mut watch, code) in [(shop, "denied"), (anonymous, "unauthenticated")] {
        let event = watch.change().await.unwrap();
        assert_eq!((&*event.kind, &event.data["error"]["code"]), ("failure", &json!(code)));
        assert_eq!(watch.event().await, None);
    }
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_audit_log_has_each_refusal_without_keys_or_values() {
    let cluster = Cluster::start(1, false).await;
    cluster.close().await;
    api_of(&cluster, "shop").put("s-private", "private").await;
    for (user, status) in [("", 401), ("stranger", 401), ("shop", 403)] {
        let api = api_of(&cluster, user);
        api.send("PUT", "/kv/private", "private").await.has_status(status);
        api.get("/kv?prefix=private").await.has_status(status);
        api.post("/read", &json!({ "keys": ["private"] })).await.has_status(status);
    }
    let log = eventually("the refusals are logged", async || {
        let (_, log) = cluster.page(&cluster.dialer("root"), 0, "GET /audit").await;
        (log.matches("refused: ").count() >= 9).then_some(log)
    })
    .await;
    assert!(!log.contains("private"), "{log}");
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_page_of_another_site_neither_reads_nor_writes() {
    let server = Server::start(ApiVersion::V1).await;
    let api = &server.api;
    let browser = api.with("user-agent", "Mozilla/5.0");
    for host in [&server.node.address().to_string(), "localhost:2379"] {
        let own = browser.with("host", host).with("origin", &format!("http://{host}"));
        own.with("content-type", "text/html").put("k", "<html>").await;
    }
    for foreign in [
        browser.with("origin", "http://site.example"),
        browser.with("origin", "null"),
        browser.with("sec-fetch-site", "cross-site"),
        // After DNS rebinding, only the name tells the page from the node's own.
        browser.with("host", "site.example:2379"),
    ] {
        let requests = [("GET", "/kv/k"), ("PUT", "/kv/k"), ("GET", "/watch"), ("POST", "/read")];
        for (method, target) in requests {
            let response = foreign.send(method, target, "").await;
            response.fails(403, "denied");
            assert!(!response.headers.contains_key("access-control-allow-origin"));
        }
    }
    assert_eq!(api.with("host", "balancer.example").value("k").await, "<html>");
    let headers = browser.with("accept", "text/html").get("/kv/k").await.headers;
    assert_eq!(headers["content-type"], "application/octet-stream");
    assert_eq!(headers["x-content-type-options"], "nosniff");
    assert!(!headers.contains_key("access-control-allow-origin"));
    server.stop().await;
}
