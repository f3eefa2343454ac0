//! The service `cdcpb.ChangeData`, as TiCDC and TiKV-CDC use it.
//!
//! Every change is sent as a row of the type COMMITTED, with its value and the value before. The
//! clients take such rows at any time, and no prewrite can be lost, repeated or left over.
//!
//! The timeout for a stream that its client does not read is set here.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use base::{KeyRange, RegionId, TimeStamp};
use futures_util::StreamExt;
use futures_util::stream::BoxStream;
use node::network::Inbound;
use proto::cdcpb::change_data_request::{KvApi, Request as Asked};
use proto::cdcpb::change_data_server::{ChangeData, ChangeDataServer};
use proto::cdcpb::event::row::OpType;
use proto::cdcpb::event::{Entries, Event as Content, LogType, Row};
use proto::cdcpb::{self, ChangeDataEvent, ChangeDataRequest, Event, ResolvedTs};
use proto::errorpb;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::codec::CompressionEncoding;
use tonic::{Request, Response, Status, Streaming};
use txn::ApiVersion;
use txn::changes::Commit;
use txn::changes::raw::{self, RawChanges};

use crate::ChangeFeed;
use crate::subscriber::Subscriber;
use crate::subscription::{End, Options, busy};
use crate::subscriptions::{News, Wanted};

/// The one feature that a client may name in the header `features`.
const MULTIPLEXING: &str = "stream-multiplexing";

/// A stream that is not read for so long is ended, as TiKV ends it.
const UNREAD_MAX: Duration = Duration::from_secs(300);

/// A client tries a start that is too old again after so many milliseconds.
const TOO_OLD_BACKOFF_MS: u64 = 5_000;

/// One try to get the timestamp for the scans of raw keys.
const TIMESTAMP_BUDGET: Duration = Duration::from_secs(3);

/// Requests that are taken between two steps.
const REQUESTS_MAX: usize = 1_024;

/// The low byte of a row's source marks a TiCDC; all higher bits mark rows that are never sent.
const SOURCE_OF_CDC: u64 = 0xff;

type Events = BoxStream<'static, Result<ChangeDataEvent, Status>>;

/// `cdcpb.ChangeData` on a port.
pub fn server(feed: ChangeFeed) -> ChangeDataServer<ChangeFeed> {
    ChangeDataServer::new(feed).accept_compressed(CompressionEncoding::Gzip)
}

#[tonic::async_trait]
impl ChangeData for ChangeFeed {
    async fn event_feed(
        &self,
        request: Request<Streaming<ChangeDataRequest>>,
    ) -> Result<Response<Events>, Status> {
        self.events(Box::pin(request.into_inner()), false).map(Response::new)
    }

    async fn event_feed_v2(
        &self,
        request: Request<Streaming<ChangeDataRequest>>,
    ) -> Result<Response<Events>, Status> {
        let header = request.metadata().get("features").and_then(|it| it.to_str().ok());
        let names =
            header.unwrap_or_default().split(',').map(str::trim).filter(|it| !it.is_empty());
        let (known, unknown): (Vec<_>, Vec<_>) = names.partition(|name| *name == MULTIPLEXING);
        if !unknown.is_empty() {
            return Err(Status::unimplemented(unknown.join(",")));
        }
        let is_multiplexed = !known.is_empty();
        self.events(Box::pin(request.into_inner()), is_multiplexed).map(Response::new)
    }
}

impl ChangeFeed {
    /// The events for a stream of requests. They end when the requests do.
    pub fn events(
        &self,
        requests: Inbound<ChangeDataRequest>,
        is_multiplexed: bool,
    ) -> Result<Events, Status> {
        let wishes = Options { old_values: true, rewrites: false, until: TimeStamp::MAX };
        let listener = Subscriber::open(self, wishes).map_err(Status::resource_exhausted)?;
        let cluster_id = self.store().cluster_id().0;
        let has_raw_keys = self.store().api_version() == ApiVersion::V2;
        let stream = Stream { is_multiplexed, cluster_id, has_raw_keys, ..Stream::default() };
        // The channel is short, so scans go as fast as the client reads.
        let (events, sent) = mpsc::channel(2);
        let feed = self.clone();
        self.store().runtime().spawn(async move {
            let ended = tokio::select! {
                biased;
                () = feed.closed() => Err(Status::unavailable("the node stops")),
                () = events.closed() => Ok(()),
                ended = feed.serve(stream, listener, requests, &events) => ended,
            };
            if let Err(status) = ended {
                // An end without a status would look like the answer to the client's half-close.
                let _ = feed.store().runtime().timeout(UNREAD_MAX, events.send(Err(status))).await;
            }
        });
        Ok(Box::pin(ReceiverStream::new(sent)))
    }

    async fn serve(
        &self,
        mut stream: Stream,
        mut listener: Subscriber,
        requests: Inbound<ChangeDataRequest>,
        events: &mpsc::Sender<Result<ChangeDataEvent, Status>>,
    ) -> Result<(), Status> {
        let mut requests = requests.ready_chunks(REQUESTS_MAX);
        loop {
            let asked = tokio::select! {
                biased;
                asked = requests.next() => asked,
                () = listener.wait(true) => Some(Vec::new()),
            };
            let Some(asked) = asked else { return Ok(()) };
            if stream.has_raw_keys && asked.iter().flatten().any(is_for_raw_keys) {
                stream.fresh = self.0.link.min_ts(TIMESTAMP_BUDGET).await.ok();
            }
            for request in asked {
                stream.take(request?, &mut listener);
            }
            listener =
                listener.step().await.ok_or_else(|| Status::unavailable("the node stops"))?;
            for message in stream.tell(std::mem::take(&mut listener.subscriptions.news)) {
                let sent = self.store().runtime().timeout(UNREAD_MAX, events.send(Ok(message)));
                if sent.await.is_none() {
                    return Err(Status::unknown("connection cancelled: the client does not read"));
                }
            }
        }
    }
}

/// The request id and the region, by which a client names a subscription.
type Name = (u64, u64);

struct Subscribed {
    name: Name,
    filters_loop: bool,
    is_initialized: bool,
}

/// The protocol's state of one stream.
#[derive(Default)]
struct Stream {
    is_multiplexed: bool,
    cluster_id: u64,
    /// The store serves API V2, whose raw keys can be told from other keys.
    has_raw_keys: bool,
    /// A timestamp from after the latest request for raw keys.
    fresh: Option<TimeStamp>,
    /// Of the client, from its first request.
    version: Option<[u64; 3]>,
    subscribed: BTreeMap<u64, Subscribed>,
    ids: BTreeMap<Name, u64>,
    last_id: u64,
    /// The batches of the last round, if no subscription was behind, and none has come or gone.
    in_step: Option<Vec<ResolvedTs>>,
    /// Answers to requests, which go before the news of the next step.
    answers: Vec<Event>,
}

fn event((request_id, region_id): Name, content: Content) -> Event {
    Event { region_id, request_id, index: 0, event: Some(content) }
}

fn is_for_raw_keys(request: &ChangeDataRequest) -> bool {
    request.kv_api == i32::from(KvApi::RawKv)
}

fn not_found(region_id: u64) -> cdcpb::Error {
    cdcpb::Error { region_not_found: Some(errorpb::RegionNotFound { region_id }), ..<_>::default() }
}

/// An unreadable version counts as 0.0.0.
fn version_of(text: &str) -> [u64; 3] {
    let mut numbers = text.trim_start_matches('v').split(['.', '-', '+']).map(str::parse);
    let mut next = || numbers.next()?.ok();
    (|| Some([next()?, next()?, next()?]))().unwrap_or_default()
}

impl Stream {
    fn take(&mut self, request: ChangeDataRequest, listener: &mut Subscriber) {
        let version = request.header.as_ref().map_or("", |header| &header.ticdc_version);
        self.version.get_or_insert_with(|| version_of(version));
        let name = (request.request_id, request.region_id);
        match &request.request {
            Some(Asked::NotifyTxnStatus(_)) => {}
            Some(Asked::Deregister(_)) => {
                let last = if name.1 == 0 { (name.0, u64::MAX) } else { name };
                let ids: Vec<u64> = self.ids.range(name..=last).map(|(_, id)| *id).collect();
                for id in ids {
                    listener.subscriptions.remove(id);
                    let ended =
                        self.forget(id).map(|name| event(name, Content::Error(not_found(name.1))));
                    self.answers.extend(ended);
                }
            }
            Some(Asked::Register(_)) | None => match self.refusal(&request) {
                Some(error) => self.answers.push(event(name, Content::Error(error))),
                None => listener.subscriptions.add(self.register(request)),
            },
        }
    }

    fn refusal(&self, request: &ChangeDataRequest) -> Option<cdcpb::Error> {
        let theirs = request.header.as_ref().map_or(0, |header| header.cluster_id);
        let is_raw = self.has_raw_keys && is_for_raw_keys(request);
        let mut error = cdcpb::Error::default();
        if self.version >= Some([5, 3, 0]) && theirs != self.cluster_id {
            let mismatch = cdcpb::ClusterIdMismatch { current: self.cluster_id, request: theirs };
            error.cluster_id_mismatch = Some(mismatch);
        } else if request.kv_api != i32::from(KvApi::TiDb) && !is_raw {
            error.compatibility = Some(cdcpb::Compatibility { required_version: "6.2.0".into() });
        } else if is_raw && self.fresh.is_none_or(|fresh| fresh.0 <= request.checkpoint_ts) {
            error = error_of(busy("there is no timestamp above the checkpoint"), request.region_id);
        } else if self.ids.contains_key(&(request.request_id, request.region_id)) {
            error.duplicate_request =
                Some(cdcpb::DuplicateRequest { region_id: request.region_id });
        } else {
            return None;
        }
        Some(error)
    }

    fn register(&mut self, request: ChangeDataRequest) -> Wanted {
        self.last_id += 1;
        let (id, name) = (self.last_id, (request.request_id, request.region_id));
        self.ids.insert(name, id);
        let filters_loop = request.filter_loop;
        self.subscribed.insert(id, Subscribed { name, filters_loop, is_initialized: false });
        let raw = self.fresh.filter(|_| is_for_raw_keys(&request)).map(RawChanges::new);
        let is_readable = |key: &[u8]| key.is_empty() || base::is_border(key);
        let range = match is_readable(&request.start_key) && is_readable(&request.end_key) {
            true => KeyRange::new(request.start_key, request.end_key),
            false => KeyRange::all(),
        };
        let version = request.region_epoch.map_or(0, |epoch| epoch.version);
        Wanted {
            id,
            region: RegionId(name.1),
            version,
            range: if raw.is_some() { range.intersect(&raw::all_keys()) } else { range },
            after: TimeStamp(request.checkpoint_ts),
            raw,
        }
    }

    fn forget(&mut self, id: u64) -> Option<Name> {
        let name = self.subscribed.remove(&id)?.name;
        self.ids.remove(&name);
        self.in_step = None;
        Some(name)
    }

    /// The messages for the news of a step.
    fn tell(&mut self, mut news: News) -> Vec<ChangeDataEvent> {
        let mut rows: BTreeMap<u64, Vec<Row>> = BTreeMap::new();
        for (id, commit) in std::mem::take(&mut news.commits) {
            let hidden = |it: &Subscribed| if it.filters_loop { u64::MAX } else { !SOURCE_OF_CDC };
            if self.subscribed.get(&id).is_some_and(|it| commit.source & hidden(it) == 0) {
                rows.entry(id).or_default().push(row_of(commit));
            }
        }
        let ended: BTreeSet<u64> = news.ended.iter().map(|(id, _)| *id).collect();
        for id in news.caught_up.iter().filter(|id| !ended.contains(id)) {
            self.subscribed.entry(*id).and_modify(|it| it.is_initialized = true);
            self.in_step = None;
            let initialized = Row { r#type: LogType::Initialized.into(), ..Row::default() };
            rows.entry(*id).or_default().push(initialized);
        }
        let mut events = std::mem::take(&mut self.answers);
        events.extend(rows.into_iter().filter_map(|(id, entries)| {
            Some(event(self.subscribed.get(&id)?.name, Content::Entries(Entries { entries })))
        }));
        for (id, why) in std::mem::take(&mut news.ended) {
            let ended =
                self.forget(id).map(|name| event(name, Content::Error(error_of(why, name.1))));
            events.extend(ended);
        }
        let resolved = self.resolved(&news, &mut events);
        let events = (!events.is_empty()).then_some(ChangeDataEvent { events, resolved_ts: None });
        let batch = |ts| ChangeDataEvent { events: Vec::new(), resolved_ts: Some(ts) };
        events.into_iter().chain(resolved.into_iter().map(batch)).collect()
    }

    /// The batches of resolved timestamps. An old client gets an event for each region instead.
    fn resolved(&mut self, news: &News, events: &mut Vec<Event>) -> Vec<ResolvedTs> {
        let Some(common) = news.resolved else { return Vec::new() };
        let is_in_step = news.behind.is_empty() && common.0 > 0;
        if let Some(batches) = self.in_step.as_ref().filter(|_| is_in_step) {
            return batches.iter().map(|it| ResolvedTs { ts: common.0, ..it.clone() }).collect();
        }
        let behind: BTreeMap<u64, u64> =
            news.behind.iter().map(|it| (it.id, it.resolved)).collect();
        let live = self.subscribed.iter().filter(|(_, it)| it.is_initialized);
        let all = live.map(|(id, it)| (it.name, behind.get(id).copied().unwrap_or(common.0)));
        let all = all.filter(|(_, ts)| *ts > 0);
        if !self.is_multiplexed && self.version < Some([4, 0, 8]) {
            #[allow(deprecated, reason = "the only form that these clients read")]
            events.extend(all.map(|(name, ts)| event(name, Content::ResolvedTs(ts))));
            return Vec::new();
        }
        let mut batches: BTreeMap<(u64, u64), Vec<u64>> = BTreeMap::new();
        if self.is_multiplexed {
            all.for_each(|((request, region), ts)| {
                batches.entry((request, ts)).or_default().push(region)
            });
        } else {
            // Without request ids, a region's timestamp must hold for all its subscriptions.
            let mut least = BTreeMap::new();
            for ((_, region), ts) in all {
                least
                    .entry(region)
                    .and_modify(|least: &mut u64| *least = ts.min(*least))
                    .or_insert(ts);
            }
            least
                .into_iter()
                .for_each(|(region, ts)| batches.entry((0, ts)).or_default().push(region));
        }
        let batch = |((request_id, ts), regions)| ResolvedTs { regions, ts, request_id };
        let batches: Vec<_> = batches.into_iter().map(batch).collect();
        self.in_step = is_in_step.then(|| batches.clone());
        batches
    }
}

fn row_of(commit: Commit) -> Row {
    let Commit { key, start_ts, commit_ts, value, old_value, source, expiry_s } = commit;
    Row {
        start_ts: start_ts.0,
        commit_ts: commit_ts.0,
        r#type: LogType::Committed.into(),
        op_type: if value.is_some() { OpType::Put } else { OpType::Delete }.into(),
        key,
        value: value.unwrap_or_default(),
        old_value: old_value.unwrap_or_default(),
        txn_source: source,
        expire_ts_unix_secs: expiry_s,
        ..Row::default()
    }
}

fn error_of(why: End, region_id: u64) -> cdcpb::Error {
    let mut error = cdcpb::Error::default();
    match why {
        End::Congested => error.congested = Some(cdcpb::Congested { region_id }),
        // The protocol has no error for this that leaves the client's other tables running.
        End::TooOld(reason) => {
            tracing::warn!(region = region_id, %reason, "a changefeed cannot be served");
            let busy =
                errorpb::ServerIsBusy { reason, backoff_ms: TOO_OLD_BACKOFF_MS, ..<_>::default() };
            error.server_is_busy = Some(busy);
        }
        End::Region(of_region) => {
            let errorpb::Error { not_leader, epoch_not_match, server_is_busy, .. } = *of_region;
            error = cdcpb::Error { not_leader, epoch_not_match, server_is_busy, ..error };
        }
    }
    if error == cdcpb::Error::default() { not_found(region_id) } else { error }
}
