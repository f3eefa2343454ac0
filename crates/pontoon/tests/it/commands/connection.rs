//! How the shell and the bench come to speak with a cluster: which version, and at which address.

use std::net::TcpListener;
use std::process::Output;
use std::time::{Duration, Instant};

use client::{ApiVersion, Link, LinkError, StoreRequest};
use pontoon::remote;
use proto::pdpb::pd_client::PdClient;
use proto::{kvrpcpb, metapb, pdpb};

use crate::commands::node::Node;
use crate::commands::{pontoon, shell};

/// An address of this machine at which nobody listens.
fn closed_address() -> String {
    let port = TcpListener::bind("127.0.0.1:0").expect("a port is free");
    port.local_addr().expect("it is bound").to_string()
}

fn error_of(output: &Output) -> String {
    let error = String::from_utf8_lossy(&output.stderr).into_owned();
    assert!(!output.status.success() && error.lines().count() == 1, "{error}");
    error
}

#[test]
fn the_server_is_asked_for_its_api_version() {
    for (version, other) in [("2", "1"), ("1ttl", "2")] {
        let folder = tempfile::tempdir().expect("a folder can be made");
        let node = Node::start(folder.path(), &["--api-version", version]);
        assert_eq!(shell(&node, &[], &["put a 1 ttl 1000", "get a"]), "ok\n\"1\"\n");
        let bench = |flags: &[&str]| {
            let common = ["--addr", node.address(), "--ops", "10", "--clients", "1"];
            pontoon(&[&["bench", "raw", "put"], &common[..], flags].concat())
        };
        assert!(bench(&[]).status.success(), "{version}");

        let given = ["--api-version", other];
        let contradicts =
            format!("--api-version {other} is given, the cluster serves version {version}");
        let put = ["shell", "--addr", node.address(), "-e", "put a 1"];
        for output in [pontoon(&[&put, &given[..]].concat()), bench(&given)] {
            let error = error_of(&output);
            assert!(error.contains(&contradicts), "{error}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_grpc_server_of_another_kind_is_named_as_such() {
    let port = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("a port is free");
    let address = port.local_addr().expect("it is bound").to_string();
    let incoming = tonic::transport::server::TcpIncoming::from(port);
    let no_services = tonic::transport::Server::builder().add_routes(<_>::default());
    tokio::spawn(no_services.serve_with_incoming(incoming));
    let error = error_of(&pontoon(&["shell", "--addr", &address, "-e", "get a"]));
    assert!(error.contains(&address) && error.contains("is no Pontoon"), "{error}");
}

/// As behind a proxy, or in a container whose port has another number outside.
#[test]
fn a_node_that_advertises_another_address_is_used_at_the_given_one() {
    let folder = tempfile::tempdir().expect("a folder can be made");
    let advertised = closed_address();
    let node = Node::start(folder.path(), &["--advertise", &advertised]);
    let began = Instant::now();
    let lines = ["put a 1", "get a", "begin", "put b 2", "commit", "stores", "ttl missing"];
    let printed = shell(&node, &[], &lines);
    assert!(
        printed.starts_with("ok\n\"1\"\nbegan at ") && printed.contains(&advertised),
        "{printed}"
    );
    assert!(began.elapsed() < Duration::from_secs(10), "{:?}", began.elapsed());
    let region = pontoon(&["ctl", "--addr", node.address(), "region", "system"]);
    assert!(region.status.success(), "{}", String::from_utf8_lossy(&region.stderr));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_store_that_cannot_be_reached_is_named_with_its_address() {
    let folder = tempfile::tempdir().expect("a folder can be made");
    let closed = closed_address();
    let node = Node::start(folder.path(), &[]);
    let db = remote::connect(node.address(), ApiVersion::V1, 1).await.expect("it serves");
    let cluster_id = db.link().cluster_id();
    let id = 77;
    let version = "8.5.0".to_owned();
    let store = metapb::Store { id, address: closed.clone(), version, ..Default::default() };
    let url = format!("http://{}", node.address());
    let mut placement = PdClient::connect(url).await.expect("it serves");
    let header = Some(pdpb::RequestHeader { cluster_id, ..Default::default() });
    let request = pdpb::PutStoreRequest { header, store: Some(store) };
    let answer = placement.put_store(request).await.expect("it serves").into_inner();
    assert_eq!(answer.header.expect("every answer has one").error, None);
    let get = StoreRequest::RawGet(kvrpcpb::RawGetRequest::default());
    let Err(LinkError::Unsent(why)) = db.link().store(77, get).await else {
        panic!("who answered?")
    };
    let expected = format!("cannot reach {closed} (as store 77 advertises): ");
    assert!(why.starts_with(&expected), "{why}");
}
