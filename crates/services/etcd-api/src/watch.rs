//! `etcdserverpb.Watch`: a stream of watches, told of changes as this node's replica applies them.
//!
//! A stream outlives changes of the leader. It ends with an error that clients come again after:
//! when the node stops or loses its replica, and when a client that requires a leader has none.
//! Clients go on at the revision after the last that they heard.
//!
//! Progress notifications and fragments are decided in `watches` of crate `etcd`.

use std::future::{pending, ready};
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use access::etcd::{judge_meta_read, judge_read};
use access::{Denied, Grant};
use base::Instant;
use bytes::Bytes;
use futures_util::future::OptionFuture;
use futures_util::{FutureExt, Stream, StreamExt, stream};
use node::pd::etcd_replica::NoKeys;
use node::users::AuthInfo;
use placement::etcd::{EtcdError, EtcdKeys, Watches};
use proto::etcdserverpb::watch_request::RequestUnion;
use proto::etcdserverpb::watch_server::Watch;
use proto::etcdserverpb::{WatchCreateRequest, WatchRequest, WatchResponse};
use tokio::sync::Notify;
use tonic::codegen::BoxStream;
use tonic::{Request, Response, Status, Streaming};

use crate::authorization::{cancel_reason, judge};
use crate::status::{leader_changed, no_leader, refused, requires_leader, stopped};
use crate::{Etcd, LOOK_INTERVAL};

/// Watches that want to hear of progress are looked at this often, and four times an interval.
const PROGRESS_LOOK: Duration = Duration::from_secs(30);

/// A stream that requires a leader looks for one this often, and ends when it has found none for so
/// long. etcd ends it at the third look, a second apart.
const LEADER_LOOK: Duration = Duration::from_secs(1);
const UNLED_MAX: Duration = Duration::from_secs(2);

#[tonic::async_trait]
impl Watch for Etcd {
    async fn watch(
        &self,
        request: Request<Streaming<WatchRequest>>,
    ) -> Result<Response<BoxStream<WatchResponse>>, Status> {
        let requires_leader = requires_leader(request.metadata().as_ref());
        if requires_leader && !self.knows_leader() {
            // An election may be under way.
            self.newest_keys(request.metadata().as_ref()).await?;
        }
        let reader = Reader::of(AuthInfo::of(request.extensions()).cloned(), judge_read);
        let watching = self.watching(Box::pin(request.into_inner()), requires_leader, reader);
        Ok(Response::new(Box::pin(watching.answers())))
    }
}

impl Etcd {
    /// The responses to a stream of requests, without gRPC around them.
    pub fn watch_many(&self, requests: BoxStream<WatchRequest>) -> BoxStream<WatchResponse> {
        Box::pin(self.watching(requests, false, None).answers())
    }

    /// The responses of a single watch, until the watch is cancelled, fails or has no leader.
    pub fn watch_one(
        &self,
        create: WatchCreateRequest,
        caller: Option<AuthInfo>,
    ) -> impl Stream<Item = Result<WatchResponse, Status>> + Send + use<> {
        let request_union = Some(RequestUnion::CreateRequest(create));
        let request = ready(Ok(WatchRequest { request_union }));
        let reader = Reader::of(caller, judge_meta_read);
        self.watching(Box::pin(stream::once(request)), true, reader).answers()
    }

    fn watching(
        &self,
        requests: BoxStream<WatchRequest>,
        requires_leader: bool,
        reader: Option<Reader>,
    ) -> Watching {
        let wake = Arc::new(Notify::new());
        let number = self.replica().open_stream(wake.clone());
        let (mut closed, interval) = (self.closed.clone(), self.replica().progress_interval());
        let progress_look = PROGRESS_LOOK.min(interval / 4);
        Watching {
            etcd: self.clone(),
            reader,
            number,
            requests: Some(requests),
            watches: Arc::new(Mutex::new(Watches::new(number).with_progress_interval(interval))),
            wake,
            round: 0,
            requires_leader,
            unled_since: None,
            progress_look,
            progress_at: self.runtime().now() + progress_look,
            tick: None,
            closed: Box::pin(async move { drop(closed.wait_for(|closed| *closed).await) }),
        }
    }
}

/// A wait that is kept from one answer to the next, because its making takes a lock.
type Wait = Pin<Box<dyn Future<Output = ()> + Send>>;

/// Judges a key and a range's end.
type Rule = fn(&Grant, &Bytes, &Bytes) -> Result<(), Denied>;

/// The caller of a stream, whose watches end with the permission to read their keys.
struct Reader {
    caller: AuthInfo,
    rule: Rule,
    /// The version of the table by which the watches were judged, and the wait for another.
    version: u64,
    edit: Wait,
}

impl Reader {
    fn of(caller: Option<AuthInfo>, rule: Rule) -> Option<Self> {
        let caller = caller?;
        let version = caller.copy().version();
        let edit = Box::pin(caller.copy().clone().changed_from(version));
        Some(Self { caller, rule, version, edit })
    }

    fn objection(&self, key: &Bytes, range_end: &Bytes) -> Option<String> {
        let rule = |grant: &Grant| (self.rule)(grant, key, range_end);
        judge(Some(&self.caller), "Watch/Watch", rule).err().as_ref().map(cancel_reason)
    }
}

struct Watching {
    etcd: Etcd,
    /// `None`: the stream comes from this process.
    reader: Option<Reader>,
    number: u64,
    /// `None`: the client has ended its side. Its watches go on.
    requests: Option<BoxStream<WatchRequest>>,
    /// Shared only with the thread that reads values for them.
    watches: Arc<Mutex<Watches>>,
    wake: Arc<Notify>,
    /// The replica's round in which the watches last looked at their progress.
    round: u64,
    requires_leader: bool,
    unled_since: Option<Instant>,
    progress_look: Duration,
    progress_at: Instant,
    tick: Option<Wait>,
    closed: Wait,
}

impl Drop for Watching {
    fn drop(&mut self) {
        let mut watches = lock(&self.watches);
        self.etcd.replica().look(|moment| watches.close(moment.watchers));
        self.etcd.replica().close_stream(self.number);
    }
}

impl Watching {
    fn answers(self) -> impl Stream<Item = Result<WatchResponse, Status>> + Send {
        // The state `None` ends the stream.
        stream::unfold(Some(Box::new(self)), |state| async move {
            let mut watching = state?;
            let answer = watching.next().await.transpose()?;
            let next = answer.is_ok().then_some(watching);
            Some((answer, next))
        })
    }

    /// The next answer; `None` when the client has ended its side and no watch is left.
    async fn next(&mut self) -> Result<Option<WatchResponse>, Status> {
        loop {
            if let Some(mut answer) = self.answer().await? {
                if answer.compact_revision > 0 && !answer.cancel_reason.is_empty() {
                    tracing::warn!(reason = answer.cancel_reason, "a watch ends as compacted");
                }
                self.etcd.complete(&mut answer.header);
                return Ok(Some(answer));
            }
            if self.requests.is_none() && lock(&self.watches).is_empty() {
                return Ok(None);
            }
            if let Some(request) = self.wait().await? {
                Box::pin(self.take(request)).await?;
            }
        }
    }

    /// An answer, if there is one now.
    async fn answer(&mut self) -> Result<Option<WatchResponse>, Status> {
        let (keys, round) = self.etcd.replica().look(|moment| {
            lock(&self.watches).hear(moment.watchers);
            (moment.keys.clone(), moment.round)
        });
        let keys = match keys {
            Ok(keys) => keys,
            Err(NoKeys::Loading) => return Ok(None),
            Err(NoKeys::Absent | NoKeys::Broken(_)) => return Err(leader_changed()),
        };
        if let Some(old) = self.reader.take_if(|it| it.version != it.caller.copy().version()) {
            let reader = Reader::of(Some(old.caller), old.rule).expect("there is a caller");
            lock(&self.watches).end_where(&keys, |key, end| reader.objection(key, end));
            self.reader = Some(reader);
        }
        if std::mem::replace(&mut self.round, round) != round {
            lock(&self.watches).look_at_progress();
        }
        let answer = lock(&self.watches).next(&keys, self.etcd.runtime().now());
        match answer {
            Err(EtcdError::Deferred { bytes }) => Box::pin(self.answer_aside(keys, bytes)).await,
            answer => answer.map_err(refused),
        }
    }

    /// An answer that needs the disk.
    async fn answer_aside(
        &mut self,
        keys: EtcdKeys,
        bytes: usize,
    ) -> Result<Option<WatchResponse>, Status> {
        let (replica, store) = (self.etcd.replica().clone(), self.etcd.queue.host().store());
        let keys = replica.pinned(keys);
        let _turn = store.memory().await_turn(bytes).await;
        let _thread = store.read_thread(<_>::default()).await;
        let (watches, now) = (self.watches.clone(), store.runtime().now());
        let read = store.runtime().block(move || lock(&watches).next(&keys, now));
        read.await.ok_or_else(stopped)?.map_err(refused)
    }

    /// Waits until there may be an answer, or for the next request.
    async fn wait(&mut self) -> Result<Option<WatchRequest>, Status> {
        let Self { etcd, reader, requests, wake, tick, closed, .. } = self;
        let pause =
            self.progress_look.min(if self.requires_leader { LEADER_LOOK } else { PROGRESS_LOOK });
        let ticks = tick.get_or_insert_with(|| {
            let runtime = etcd.runtime().clone();
            async move { runtime.sleep(pause).await }.boxed()
        });
        let awaits_revisions = lock(&self.watches).awaits_revisions();
        let gathers_until = lock(&self.watches).pause(etcd.runtime().now());
        tokio::select! {
            biased;
            () = closed => return Err(stopped()),
            Some(request) = async { Some(requests.as_mut()?.next().await) } => match request {
                Some(request) => return request.map(Some),
                None => *requests = None,
            },
            () = ticks => return self.on_tick().map(|()| None),
            () = wake.notified(), if gathers_until.is_none() => {}
            () = etcd.runtime().sleep_until(gathers_until) => {}
            Some(()) = OptionFuture::from(reader.as_mut().map(|reader| &mut reader.edit)) => {
                // The next answer judges the watches, and begins a new wait.
                reader.as_mut().expect("the wait was a reader's").edit = Box::pin(pending());
            }
            () = async { etcd.runtime().sleep(LOOK_INTERVAL).await }, if awaits_revisions => {}
        }
        Ok(None)
    }

    fn on_tick(&mut self) -> Result<(), Status> {
        self.tick = None;
        let is_unled = self.requires_leader && !self.etcd.knows_leader();
        let now = self.etcd.runtime().now();
        self.unled_since = is_unled.then(|| self.unled_since.unwrap_or(now));
        if self.unled_since.is_some_and(|since| now.since(since) >= UNLED_MAX) {
            return Err(no_leader());
        }
        if now >= self.progress_at {
            self.progress_at = now + self.progress_look;
            lock(&self.watches).look_at_progress();
        }
        Ok(())
    }

    async fn take(&mut self, request: WatchRequest) -> Result<(), Status> {
        // A watch from now on begins behind the writes that were made through this node.
        self.etcd.local_keys().await?;
        let now = self.etcd.runtime().now();
        let objection = match (&self.reader, &request.request_union) {
            (Some(reader), Some(RequestUnion::CreateRequest(create))) => {
                reader.objection(&create.key, &create.range_end)
            }
            _ => None,
        };
        self.etcd.replica().look(|moment| {
            let keys = moment.keys.as_ref().map_err(|_| leader_changed())?;
            match objection {
                Some(reason) => lock(&self.watches).refuse(keys, reason),
                None => lock(&self.watches).take(keys, moment.watchers, request, now),
            }
            Ok(())
        })
    }
}

fn lock(watches: &Mutex<Watches>) -> MutexGuard<'_, Watches> {
    watches.lock().unwrap_or_else(PoisonError::into_inner)
}
