//! Bundles on their way to a leader that the test plays.

use std::time::Duration;

use futures_util::FutureExt;
use proto::etcdserverpb::PutRequest;
use proto::pontoonpb::EtcdOutcomes;
use proto::pontoonpb::etcd_bundles_server::{EtcdBundles, EtcdBundlesServer};
use tokio::net::TcpListener;
use tokio::sync::mpsc;
use tokio::time::timeout;
use tonic::service::Routes;

use super::*;

const PATIENCE: Duration = Duration::from_secs(30);

/// A bundle as the leader gets it: the caller, the keys, and the way to refuse or make them.
type Came = (String, Vec<String>, oneshot::Sender<Result<(), Status>>);

struct Leader(mpsc::UnboundedSender<Came>);

#[tonic::async_trait]
impl EtcdBundles for Leader {
    /// The outcome of a write names its key.
    async fn write(
        &self,
        request: tonic::Request<EtcdBundle>,
    ) -> Result<tonic::Response<EtcdOutcomes>, Status> {
        let caller = request.metadata().as_ref()[ON_BEHALF].to_str().unwrap().to_owned();
        let key = |write: &RequestOp| match &write.request {
            Some(Write::RequestPut(put)) => String::from_utf8(put.key.to_vec()).unwrap(),
            other => panic!("{other:?}"),
        };
        let keys: Vec<_> = request.get_ref().writes.iter().map(key).collect();
        let (tell, told) = oneshot::channel();
        self.0.send((caller, keys.clone(), tell)).unwrap();
        told.await.unwrap()?;
        let outcome = |message| EtcdOutcome { message, ..EtcdOutcome::default() };
        Ok(EtcdOutcomes { outcomes: keys.into_iter().map(outcome).collect() }.into())
    }
}

async fn connect() -> (Bundles, mpsc::UnboundedReceiver<Came>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let (sender, came) = mpsc::unbounded_channel();
    let router = Routes::new(EtcdBundlesServer::new(Leader(sender))).into_axum_router();
    tokio::spawn(async { axum::serve(listener, router).await });
    (Bundles::new(Channel::from_shared(url).unwrap().connect().await.unwrap()), came)
}

fn put(key: &str) -> Write {
    Write::RequestPut(PutRequest { key: key.to_owned().into(), ..PutRequest::default() })
}

/// Offers a put at once, and returns the wait for its fate.
fn offer(bundles: &Bundles, caller: &str, key: &str) -> impl Future<Output = String> + use<> {
    let signed = HeaderMap::from_iter([(ON_BEHALF, caller.parse().unwrap())]);
    let (bundles, write) = (bundles.clone(), put(key));
    let mut fate = async move { bundles.send(write, signed).await }.boxed();
    let early = (&mut fate).now_or_never();
    async move {
        match if let Some(fate) = early { fate } else { fate.await } {
            Fate::Answered(outcome) => outcome.message,
            Fate::Alone => "alone".to_owned(),
            Fate::Lost => "lost".to_owned(),
        }
    }
}

/// Expects this bundle next, and returns the way to answer it.
async fn next(
    came: &mut mpsc::UnboundedReceiver<Came>,
    caller: &str,
    keys: &[&str],
) -> oneshot::Sender<Result<(), Status>> {
    let came = timeout(PATIENCE, came.recv()).await.expect("no bundle comes").unwrap();
    assert_eq!((&came.0[..], came.1), (caller, keys.iter().map(|it| it.to_string()).collect()));
    came.2
}

#[tokio::test]
async fn a_callers_writes_gather_behind_its_bundle_unless_they_are_given_up() {
    let (bundles, mut came) = connect().await;
    let a = offer(&bundles, "01", "a");
    let first = next(&mut came, "01", &["a"]).await;
    let [b, c, d] = ["b", "c", "d"].map(|key| offer(&bundles, "01", key));
    let other = offer(&bundles, "02", "x");
    next(&mut came, "02", &["x"]).await.send(Ok(())).unwrap();
    assert_eq!(other.await, "x");
    drop(c);
    first.send(Ok(())).unwrap();
    next(&mut came, "01", &["b", "d"]).await.send(Ok(())).unwrap();
    assert_eq!([a.await, b.await, d.await], ["a", "b", "d"]);

    let e = offer(&bundles, "01", "e");
    let mut unanswered = next(&mut came, "01", &["e"]).await;
    drop(e);
    timeout(PATIENCE, unanswered.closed()).await.expect("the call goes on");
    assert!(bundles.next().is_empty());
}

#[tokio::test]
async fn a_write_that_finds_no_room_goes_alone() {
    let (bundles, mut came) = connect().await;
    assert_eq!(offer(&bundles, "01", &"k".repeat(COUNTED_BYTES)).await, "alone");
    let _large = offer(&bundles, "01", &"k".repeat(COUNTED_BYTES / 2));
    assert_eq!(offer(&bundles, "01", &"k".repeat(COUNTED_BYTES / 2)).await, "alone");
    let _small = Vec::from_iter((1..BUNDLE_WRITES_MAX).map(|_| offer(&bundles, "01", "k")));
    assert_eq!(offer(&bundles, "01", "k").await, "alone");
    assert_eq!(came.recv().await.unwrap().1.len(), BUNDLE_WRITES_MAX);
}

#[tokio::test]
async fn a_write_is_sent_again_only_after_a_refusal_of_its_bundle() {
    let (bundles, mut came) = connect().await;
    let a = offer(&bundles, "01", "a");
    let first = next(&mut came, "01", &["a"]).await;
    let b = offer(&bundles, "01", "b");
    first.send(Err(Status::unavailable("gone"))).unwrap();
    assert_eq!([a.await, b.await], ["lost", "etcdserver: leader changed"]);
    let late = offer(&bundles, "01", "late");
    next(&mut came, "01", &["late"]).await.send(Err(leader_changed())).unwrap();
    assert_eq!(late.await, "etcdserver: leader changed");

    for refusal in [Status::permission_denied(""), Status::unimplemented("")] {
        let c = offer(&bundles, "01", "c");
        next(&mut came, "01", &["c"]).await.send(Err(refusal)).unwrap();
        assert_eq!(c.await, "alone");
    }
    let is_asked = offer(&bundles, "01", "d").now_or_never().is_none();
    assert!(!is_asked, "an earlier release is asked once");
}
