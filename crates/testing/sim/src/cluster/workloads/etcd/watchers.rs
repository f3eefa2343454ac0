//! The clients that watch. As etcd's own client does, a watcher resumes each watch after the last
//! revision that the watch was told.

use std::pin::pin;
use std::time::Duration;

use futures_util::future::{Either, select};
use futures_util::{StreamExt, stream};
use proto::etcdserverpb::watch_request::RequestUnion;
use proto::etcdserverpb::{WatchCreateRequest, WatchProgressRequest, WatchRequest, WatchResponse};
use proto::mvccpb::Event;
use tokio::sync::mpsc;

use super::callers::RARE_KEY;
use super::history::Heard;
use super::link::{Client, PATIENCE, revision_of};
use super::model::{Span, pair};
use crate::cluster::platform::errand::Errand;
use crate::cluster::platform::{Slot, ms};

/// A watcher looks up from a silent stream this often.
const LOOK: Duration = Duration::from_millis(500);

/// The id in an answer about the progress of all watches.
const ALL_WATCHES: i64 = -1;

/// A watch, as its client knows it.
pub(super) struct Watch {
    span: Span,
    prev_kv: bool,
    /// The first revision that the watch has not been told; 0: from the node's revision on.
    pub(super) next: i64,
    /// The present stream has confirmed the watch.
    is_created: bool,
    pub(super) is_compacted: bool,
}

/// A stream with its watches, whose ids count from 1. A stream loses and reorders nothing, and it
/// outlasts a partition, as a connection to a node that is cut off from its peers does.
pub(super) struct Stream {
    pub(super) watches: Vec<Watch>,
    requests: mpsc::UnboundedSender<RequestUnion>,
    answers: mpsc::Receiver<WatchResponse>,
}

/// The life of a watcher with a few watches on one stream.
pub(super) async fn watch(mut client: Client) {
    let watches = (0..1 + client.prng.below(4)).map(|_| client.some_watch()).collect();
    follow(client, watches, false).await;
}

/// The life of the watcher whose events give the order of all writes.
pub(super) async fn witness(client: Client) {
    follow(client, vec![Watch::new(Span::all(), 1)], true).await;
}

/// Moves from node to node during the faults. Afterwards a watcher stays with its stream and asks
/// for nothing, so each event that is due must come by itself.
async fn follow(mut client: Client, mut watches: Vec<Watch>, is_witness: bool) {
    loop {
        let away_ms = if is_witness { 100 } else { client.pick(&[100, 100, 3_000]) };
        client.think(away_ms).await;
        let node = client.some_node();
        let stay_ms = if is_witness { 5_000 } else { client.pick(&[2_000, 10_000, 40_000]) };
        let leaves = client.port.now() + ms(client.prng.below(stay_ms));
        let mut stream = Stream::open(&client, node, watches);
        while let Some(events) = stream.hear(&client).await {
            if is_witness {
                client.history().witness(&events, client.port.now());
                assert!(!stream.watches[0].is_compacted, "a compaction never passes the witness");
            }
            if stream.has_heard_all(&client, is_witness) {
                return;
            }
            stream.replace_compacted(&mut client);
            if client.is_calm() {
                continue;
            }
            match client.prng.below(60) {
                _ if client.port.now() >= leaves => break,
                0 | 1 => stream.ask_for_progress(),
                // The node must hold back what a slow client does not take.
                2 if !is_witness => client.think(2_000).await,
                _ => {}
            }
        }
        watches = stream.watches;
    }
}

impl Client {
    fn some_watch(&mut self) -> Watch {
        let span = match self.prng.below(6) {
            0 | 1 => Span::new(RARE_KEY, ""),
            2 => Span::new("l/", "l0"),
            _ => self.some_span(),
        };
        let newest = self.history().newest;
        let next = if self.prng.one_in(2) { 0 } else { self.some_revision(newest + 3, 20) };
        Watch { prev_kv: self.prng.one_in(2), ..Watch::new(span, next) }
    }
}

impl Watch {
    pub(super) fn new(span: Span, next: i64) -> Self {
        Self { span, prev_kv: false, next, is_created: false, is_compacted: false }
    }

    /// The watch has been told all its events up to a revision.
    fn advance(&mut self, client: &Client, through: i64, events: Vec<Event>) {
        let first = events.first().map_or(through + 1, |event| pair(event).mod_revision);
        let (next, span) = (self.next, self.span.clone());
        assert!(first >= next, "etcd's watches repeat nothing: {span:?} at {next} goes to {first}");
        let mut history = client.history();
        let prev_kv_above = self.prev_kv.then(|| history.compaction_bound());
        history.heard.push(Heard { span, revisions: next..=through, events, prev_kv_above });
        self.next = through + 1;
    }

    fn cancel(&mut self, client: &Client, answer: &WatchResponse) {
        let mut history = client.history();
        let compacted = answer.compact_revision;
        let is_due = self.next < compacted && history.compactions.contains(&compacted);
        assert!(is_due, "etcd's watches end only for a compaction: at {}, {answer:?}", self.next);
        history.counts.cancelled += 1;
        self.is_compacted = true;
    }
}

impl Stream {
    /// Opens a stream at a node, and asks for the watches.
    pub(super) fn open(client: &Client, node: Slot, watches: Vec<Watch>) -> Self {
        let (requests, mut asked) = mpsc::unbounded_channel();
        let (answer, answers) = mpsc::channel(1);
        let serve = Errand::request(|node| async move {
            let asked = stream::poll_fn(move |context| asked.poll_recv(context));
            let asked = asked.map(|request| Ok(WatchRequest { request_union: Some(request) }));
            let mut told = pin!(node.api.watch_many(Box::pin(asked)));
            while let Either::Right((Some(Ok(next)), _)) =
                select(pin!(answer.closed()), told.next()).await
            {
                // A client that has left ends the loop in its next round.
                _ = answer.send(next).await;
            }
            Ok(())
        });
        let port = client.port.clone();
        client.port.spawn(Box::pin(async move { drop(port.call(node, serve, PATIENCE).await) }));
        let mut stream = Self { watches, requests, answers };
        (0..stream.watches.len()).for_each(|at| stream.create(at));
        stream
    }

    fn create(&mut self, at: usize) {
        let watch = &mut self.watches[at];
        watch.is_created = false;
        // The client finds the end of a stream among the answers.
        _ = self.requests.send(RequestUnion::CreateRequest(WatchCreateRequest {
            watch_id: at as i64 + 1,
            key: watch.span.key.clone(),
            range_end: watch.span.end.clone(),
            start_revision: watch.next,
            prev_kv: watch.prev_kv,
            progress_notify: at == 1,
            ..WatchCreateRequest::default()
        }));
    }

    pub(super) fn ask_for_progress(&self) {
        _ = self.requests.send(RequestUnion::ProgressRequest(WatchProgressRequest {}));
    }

    fn replace_compacted(&mut self, client: &mut Client) {
        if let Some(at) = self.watches.iter().position(|watch| watch.is_compacted) {
            self.watches[at] = client.some_watch();
            self.create(at);
        }
    }

    /// Whether the clients' last write is known, and no watch has an event to come.
    fn has_heard_all(&self, client: &Client, is_witness: bool) -> bool {
        let history = client.history();
        let Some(last) = history.last.filter(|last| history.model.revision() >= *last) else {
            return false;
        };
        let has_heard = |watch: &Watch| {
            watch.is_created && history.model.watched(&watch.span, watch.next..=last).is_empty()
        };
        is_witness || self.watches.iter().all(has_heard)
    }

    /// Takes the next answer, if one comes soon, and returns its events. `None`: the stream ended.
    pub(super) async fn hear(&mut self, client: &Client) -> Option<Vec<Event>> {
        let answer = match select(pin!(self.answers.recv()), pin!(client.port.sleep(LOOK))).await {
            Either::Left((answer, _)) => answer?,
            Either::Right(_) => return Some(Vec::new()),
        };
        let revision = revision_of(answer.header.as_ref());
        client.history().told(revision);
        if answer.watch_id == ALL_WATCHES {
            assert!(!answer.canceled, "etcd's watches end only for a compaction: {answer:?}");
            let created = self.watches.iter_mut().filter(|watch| watch.is_created);
            created.for_each(|watch| watch.advance(client, revision, Vec::new()));
            return Some(Vec::new());
        }
        let watch = &mut self.watches[answer.watch_id as usize - 1];
        assert!(watch.is_created != answer.created, "etcd's watches begin once: {answer:?}");
        if answer.created {
            watch.is_created = true;
            watch.next = if watch.next == 0 { revision + 1 } else { watch.next };
        } else if answer.canceled {
            watch.cancel(client, &answer);
        } else {
            let through = answer.events.last().map_or(revision, |event| pair(event).mod_revision);
            watch.advance(client, through, answer.events.clone());
        }
        Some(answer.events)
    }
}
