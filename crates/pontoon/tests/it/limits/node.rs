//! The node under test, and what is measured beside each load.

use std::cell::RefCell;
use std::time::{Duration, Instant};

use bytes::Bytes;
use proto::pdpb::pd_client::PdClient;
use proto::{kvrpcpb, pdpb};
use tokio::sync::{mpsc, oneshot};
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;

use crate::bad_input::server::{PONTOON, Server, Store};
use crate::patience::{PATIENCE, until};

/// All rows are committed before this timestamp.
pub const READ_TS: u64 = 1_000;

/// How the node fared beside one load.
struct Outcome {
    line: String,
    /// The load got its answers, and the node kept to its memory.
    is_sound: bool,
    slowest_timestamp: Duration,
}

pub struct Node {
    pub server: Server,
    pub store: Store,
    pub limit_bytes: usize,
    outcomes: RefCell<Vec<Outcome>>,
    _folder: tempfile::TempDir,
}

impl Node {
    pub async fn start(limit_mib: usize) -> Self {
        Self::start_program(&std::env::var("PROGRAM").unwrap_or(PONTOON.to_owned()), limit_mib)
            .await
    }

    pub async fn start_program(program: &str, limit_mib: usize) -> Self {
        let folder = tempfile::tempdir().expect("a folder can be made");
        let config = folder.path().join("config");
        // A single region, so that the clients need not follow splits; and no collection.
        let text = "slow-log-threshold = \"60s\"\n\
                    [coprocessor]\nregion-max-size = \"8GiB\"\nregion-split-size = \"4GiB\"\n\
                    [gc]\nlife-time = \"never\"\n";
        std::fs::write(&config, text).expect("a file can be written");
        let limit = format!("{limit_mib}MiB");
        let flags = ["--memory-limit", &limit, "--config", config.to_str().expect("text")];
        let server = Server::start_program(program, &folder.path().join("data"), &flags);
        let store = server.connect().await;
        let outcomes = RefCell::default();
        Self { server, store, limit_bytes: limit_mib << 20, outcomes, _folder: folder }
    }

    /// Commits the rows before [`READ_TS`].
    pub async fn commit(&self, rows: Vec<(Bytes, Bytes)>) {
        let keys: Vec<_> = rows.iter().map(|(key, _)| key.clone()).collect();
        let put = |(key, value)| kvrpcpb::Mutation { key, value, ..Default::default() };
        let context = Some(self.store.context());
        let prewrite = kvrpcpb::PrewriteRequest {
            context: context.clone(),
            mutations: rows.into_iter().map(put).collect(),
            primary_lock: keys[0].clone(),
            start_version: 10,
            lock_ttl: 60_000,
            ..Default::default()
        };
        let commit = kvrpcpb::CommitRequest {
            context,
            keys,
            start_version: 10,
            commit_version: 11,
            ..Default::default()
        };
        let mut client = self.store.client.clone();
        until("the rows are committed", async || {
            let locked =
                client.kv_prewrite(prewrite.clone()).await.expect("an answer").into_inner();
            assert_eq!(locked.errors, []);
            locked.region_error.is_none() && {
                let done = client.kv_commit(commit.clone()).await.expect("an answer").into_inner();
                assert_eq!(done.error, None);
                done.region_error.is_none()
            }
        })
        .await;
    }

    /// Fills the cache, runs `load`, and notes the node's peak of memory and its slowest
    /// timestamps.
    pub async fn beside(&self, name: &str, load: impl Future<Output = Result<String, String>>) {
        crate::limits::scans::fill_cache(self).await;
        self.server.forget_peak_memory();
        let (stop, stopped) = oneshot::channel();
        let channel = self.server.channel().await;
        let asker = tokio::spawn(timestamps(channel, self.store.cluster_id, stopped));
        let outcome = load.await;
        drop(stop);
        let times = tokio::time::timeout(PATIENCE, asker).await.map(Result::unwrap);
        let mut times = times.unwrap_or(vec![Duration::MAX]);
        times.sort();
        let share = (self.server.peak_memory_mib() << 20) as f64 / self.limit_bytes as f64;
        let (p99, slowest) = (times[times.len() * 99 / 100], times[times.len() - 1]);
        let (Ok(text) | Err(text)) = &outcome;
        let line = format!("{name}: memory {share:.2} of the limit, timestamps {p99:.1?}; {text}");
        println!("{line}");
        let is_sound = outcome.is_ok() && share <= 1.15;
        self.outcomes.borrow_mut().push(Outcome { line, is_sound, slowest_timestamp: slowest });
    }

    pub fn check(self, timestamp_max: Duration) {
        let outcomes = self.outcomes.take().into_iter();
        let failed = outcomes.filter(|it| !it.is_sound || it.slowest_timestamp > timestamp_max);
        assert_eq!(failed.map(|it| it.line).collect::<Vec<_>>(), [""; 0]);
    }
}

/// How long timestamps took that were asked for until the stop.
async fn timestamps(
    channel: Channel,
    cluster_id: u64,
    mut stopped: oneshot::Receiver<()>,
) -> Vec<Duration> {
    let header = Some(pdpb::RequestHeader { cluster_id, ..Default::default() });
    let request = pdpb::TsoRequest { header, count: 1, ..Default::default() };
    let (requests, stream) = mpsc::channel(1);
    let answers = PdClient::new(channel).tso(ReceiverStream::new(stream)).await;
    let mut answers = answers.expect("a stream").into_inner();
    let mut pace = tokio::time::interval(Duration::from_millis(2));
    pace.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let mut times = Vec::new();
    loop {
        let began = Instant::now();
        requests.send(request.clone()).await.expect("the stream is open");
        answers.message().await.expect("no error").expect("a timestamp");
        times.push(began.elapsed());
        tokio::select! {
            _ = pace.tick() => {}
            _ = &mut stopped => return times,
        }
    }
}

/// Passes if the answer names the cause.
pub fn refused_for(cause: &str, answer: String) -> Result<String, String> {
    match answer.contains(cause) {
        true => Ok(format!("refused for \"{cause}\"")),
        false => Err(format!("not refused for \"{cause}\": {answer:.300}")),
    }
}
