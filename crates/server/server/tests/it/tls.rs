//! Nodes that speak TLS, with certificates in real files.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use crate::patience::eventually;
use net::authority::{Authority, Holder};
use net::{CertificateFiles, Certificates, Dialer, Use};
use pontoon_server::{Config, JoinError, Node, StartError};
use proto::pdpb;
use proto::pdpb::pd_client::PdClient;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tonic::transport::Channel;

fn folder(name: &str) -> PathBuf {
    let folder = Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("tls-{name}"));
    let _ = std::fs::remove_dir_all(&folder);
    std::fs::create_dir_all(&folder).unwrap();
    folder
}

/// An authority with the certificates of nodes and of a client.
fn certificates(folder: &Path) -> (CertificateFiles, CertificateFiles) {
    let authority = Authority::create(folder).unwrap();
    let hosts = ["127.0.0.1".to_owned()];
    let sign = |name| authority.sign(&Holder { name, hosts: &hosts, expires: None }).unwrap();
    (sign("node"), sign("client"))
}

fn config(data_dir: PathBuf, files: Option<&CertificateFiles>, join: Option<SocketAddr>) -> Config {
    let mut config = Config { data_dir, join_timeout_s: 20, ..Config::default() };
    config.listen = SocketAddr::from(([127, 0, 0, 1], 0));
    config.join = join.iter().map(SocketAddr::to_string).collect();
    if let Some(CertificateFiles { ca, own: Some((certificate, key)) }) = files {
        config.security.ca_path = ca.clone();
        config.security.cert_path = certificate.clone();
        config.security.key_path = key.clone();
    }
    config
}

fn dialer(files: &CertificateFiles) -> Dialer {
    Dialer::new(Some(Certificates::open(files.clone(), Use::Client).unwrap()))
}

async fn members(dialer: &Dialer, address: SocketAddr) -> Result<Vec<pdpb::Member>, String> {
    let channel = dialer.channel(&address.to_string(), |endpoint| endpoint).await;
    let mut client: PdClient<Channel> = PdClient::new(channel.map_err(|error| error.to_string())?);
    let answer = client.get_members(pdpb::GetMembersRequest::default()).await;
    answer.map(|answer| answer.into_inner().members).map_err(|status| format!("{status:?}"))
}

/// The answer to `GET path`.
async fn page(dialer: &Dialer, address: SocketAddr, path: &str) -> String {
    let mut stream = dialer.stream(&address.to_string()).await.unwrap();
    let request = format!("GET {path} HTTP/1.1\r\nhost: node\r\nconnection: close\r\n\r\n");
    stream.write_all(request.as_bytes()).await.unwrap();
    stream.flush().await.unwrap();
    let mut answer = Vec::new();
    // A server need not say that TLS ends.
    let _ = stream.read_to_end(&mut answer).await;
    String::from_utf8(answer).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn three_nodes_and_their_clients_speak_tls() {
    let folder = folder("three");
    let (node, client) = certificates(&folder);
    let mut nodes: Vec<Node> = Vec::new();
    for number in 1..=3 {
        let join = nodes.first().map(Node::address);
        let config = config(folder.join(number.to_string()), Some(&node), join);
        nodes.push(Node::open(config).await.unwrap());
    }
    let dialer = dialer(&client);
    for node in &nodes {
        // Messages between stores and the way to the placement driver's leader are needed for it.
        let members = eventually("three members", async || {
            members(&dialer, node.address()).await.ok().filter(|members| members.len() == 3)
        })
        .await;
        for member in members {
            assert!(member.client_urls[0].starts_with("https://127.0.0.1:"), "{member:?}");
        }
        // Two of them pass it on to the leader.
        let stores = page(&dialer, node.address(), "/pd/api/v1/stores").await;
        assert!(stores.starts_with("HTTP/1.1 200") && stores.contains("\"count\": 3"), "{stores}");
        // The page's data too, and there the leader asks all nodes.
        let shown = page(&dialer, node.address(), "/page/cluster").await;
        assert!(shown.starts_with("HTTP/1.1 200") && shown.contains("\"led_by\""), "{shown}");
    }
    let error = members(&Dialer::default(), nodes[0].address()).await.expect_err("plain text");
    assert!(error.contains("this port speaks TLS"), "{error}");
    let error = page(&Dialer::default(), nodes[0].address(), "/status").await;
    assert!(error.contains("400") && error.contains("this port speaks TLS"), "{error}");
    for node in nodes {
        node.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_with_mismatched_tls_does_not_join_and_is_told_why() {
    let folder = folder("join");
    let (files, _) = certificates(&folder);
    let (strange, _) = certificates(&self::folder("join-strange"));
    let secure = Node::open(config(folder.join("secure"), Some(&files), None)).await.unwrap();
    let plain = Node::open(config(folder.join("plain"), None, None)).await.unwrap();
    for (files, target, why) in [
        (None, &secure, "this port speaks TLS"),
        (Some(&files), &plain, "it speaks plain text"),
        (Some(&strange), &secure, "signed by another authority"),
    ] {
        let config = config(folder.join("joins"), files, Some(target.address()));
        let config = Config { join_timeout_s: 1, ..config };
        match Node::open(config).await {
            Err(StartError::Join(JoinError::Nobody { last, .. })) => {
                assert!(last.contains(why), "{why}: {last}");
            }
            other => panic!("{why}: {:?}", other.err()),
        }
    }
    secure.stop().await;
    plain.stop().await;
}
