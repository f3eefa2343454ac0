//! The pieces of a watched range, and the listeners at the stores that lead them.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use base::{KeyRange, TimeStamp, WATCH_PLUGIN};
use futures_util::future::{BoxFuture, Either, select};
use futures_util::stream::{FuturesUnordered, StreamExt};
use prost::Message;
use proto::kvrpcpb::{self, RawCoprocessorRequest};
use proto::pontoonpb::{Ended, Subscribe, WatchNews, WatchPoll};

use super::pending::Pending;
use crate::calls::{StoreReply, StoreRequest};
use crate::core::{Core, Side};
use crate::error::ClientError;
use crate::keys::Keys;
use crate::link::{Link, LinkError};
use crate::region_cache::CachedRegion;
use crate::region_error::{self, Remedy};

/// Regions that are looked up before their stores are asked.
const LOCATED_MAX: usize = 512;

/// The pause before pieces are subscribed again doubles between these times.
const PAUSE_MIN: Duration = Duration::from_millis(10);
const PAUSE_MAX: Duration = Duration::from_millis(500);

/// A store that stands still keeps its connections, so a poll is given up after this time. The time
/// then doubles, until all pieces at that store have moved.
const POLL_PATIENCE: Duration = Duration::from_secs(2);
const POLL_PATIENCE_MAX: Duration = Duration::from_secs(64);

/// Keys as region borders have them, complete up to a timestamp.
#[derive(Clone)]
struct Piece {
    range: KeyRange,
    resolved: TimeStamp,
}

struct Subscription {
    piece: Piece,
    region: Arc<CachedRegion>,
    state: State,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    Scanning,
    Live,
    Locked,
}

/// A listener at a store. One poll is under way at a time.
struct Listener {
    id: u64,
    polls: u64,
    is_polling: bool,
    subscriptions: BTreeMap<u64, Subscription>,
    unsent: Vec<Subscribe>,
}

/// The end of a call that was under way.
enum Heard {
    /// Pieces with their regions, the pieces that are left, and why if a look-up failed.
    Located(Vec<(Piece, Arc<CachedRegion>)>, Vec<Piece>, Option<ClientError>),
    /// A store, and its answer unless that is overdue.
    Polled(u64, Option<Result<WatchNews, LinkError>>),
}

pub(super) struct Pieces<L> {
    core: Arc<Core<L>>,
    keys: Keys,
    /// Data keys.
    range: KeyRange,
    pub(super) old_values: bool,
    /// Pieces without a subscription.
    wanted: Vec<Piece>,
    /// The least resolved timestamp of the pieces that are being looked up.
    locating: Option<TimeStamp>,
    listeners: BTreeMap<u64, Listener>,
    calls: FuturesUnordered<BoxFuture<'static, Heard>>,
    /// For the polls of stores whose answers were overdue.
    patience: BTreeMap<u64, Duration>,
    last_id: u64,
    pause: Duration,
    last_failure: String,
}

fn refused(message: String) -> ClientError {
    ClientError::Refused { call: "Watch", message }
}

impl<L: Link> Pieces<L> {
    pub(super) fn new(core: Arc<Core<L>>, keys: Keys, range: KeyRange, from: TimeStamp) -> Self {
        let mut pieces = Self {
            core,
            keys,
            range,
            old_values: false,
            wanted: Vec::new(),
            locating: None,
            listeners: BTreeMap::new(),
            calls: FuturesUnordered::new(),
            patience: BTreeMap::new(),
            last_id: 0,
            pause: Duration::ZERO,
            last_failure: "the placement driver does not answer".to_owned(),
        };
        pieces.begin_anew(from);
        pieces
    }

    /// Gives up all subscriptions. The stores let their listeners expire.
    pub(super) fn begin_anew(&mut self, resolved: TimeStamp) {
        let [start, end] =
            [&self.range.start, &self.range.end].map(|it| self.keys.placement_key(it));
        self.wanted = vec![Piece { range: KeyRange::new(start, end), resolved }];
        (self.locating, self.listeners, self.calls) = Default::default();
    }

    /// Takes the end of one call, or returns after `patience`.
    pub(super) async fn hear(
        &mut self,
        pending: &mut Pending,
        patience: Duration,
    ) -> Result<(), ClientError> {
        self.begin_calls(pending.until());
        let heard = match select(self.calls.next(), pin!(self.core.link.wait(patience))).await {
            Either::Left((heard, _)) => heard.expect("each piece has a call under way"),
            Either::Right(_) => return Ok(()),
        };
        let outcome = match heard {
            Heard::Located(located, left, error) => self.subscribe(located, left, error),
            Heard::Polled(store, Some(Ok(news))) => self.take(store, news, pending),
            Heard::Polled(store, Some(Err(error))) => self.lose(store, error),
            Heard::Polled(store, None) => {
                let patience = self.patience.entry(store).or_insert(POLL_PATIENCE);
                let waited = std::mem::replace(patience, POLL_PATIENCE_MAX.min(2 * *patience));
                self.lose(store, LinkError::Lost(format!("no answer within {waited:?}")))
            }
        };
        let resolved = self.unsubscribed().into_iter();
        let resolved = resolved.chain(self.subscriptions().map(|it| it.piece.resolved)).min();
        pending.resolve(resolved.expect("the pieces cover the range"));
        outcome
    }

    fn subscriptions(&self) -> impl Iterator<Item = &Subscription> {
        self.listeners.values().flat_map(|listener| listener.subscriptions.values())
    }

    /// The least resolved timestamp of the pieces without a subscription.
    fn unsubscribed(&self) -> Option<TimeStamp> {
        self.wanted.iter().map(|piece| piece.resolved).chain(self.locating).min()
    }

    /// Why the slowest piece does not move.
    pub(super) fn obstacle(&self) -> String {
        let slowest = self.subscriptions().min_by_key(|it| it.piece.resolved);
        let is_slowest =
            |it: &&Subscription| self.unsubscribed().is_none_or(|ts| it.piece.resolved < ts);
        let Some(Subscription { region, state, .. }) = slowest.filter(is_slowest) else {
            return self.last_failure.clone();
        };
        let (id, store) = (region.id, region.leader.store_id);
        match state {
            State::Scanning => format!("store {store} has not yet read the past of region {id}"),
            State::Locked => format!("a transaction, import or flashback is open in region {id}"),
            State::Live => {
                format!("store {store} has no majority for region {id}, or no timestamps")
            }
        }
    }

    fn begin_calls(&mut self, until: Option<u64>) {
        if self.locating.is_none() && !self.wanted.is_empty() {
            self.locating = self.unsubscribed();
            let wanted = joined(std::mem::take(&mut self.wanted));
            self.calls.push(Box::pin(locate(self.core.clone(), self.keys, wanted, self.pause)));
        }
        self.listeners.retain(|_, it| it.is_polling || !it.subscriptions.is_empty());
        for (store, listener) in self.listeners.iter_mut().filter(|(_, it)| !it.is_polling) {
            let asked = WatchPoll {
                listener: listener.id,
                number: listener.polls,
                subscribe: std::mem::take(&mut listener.unsent),
                old_values: self.old_values,
                until: until.unwrap_or(0),
            };
            (listener.polls, listener.is_polling) = (listener.polls + 1, true);
            let (core, store, range) = (self.core.clone(), *store, self.range.clone());
            let patience = self.patience.get(&store).copied().unwrap_or(POLL_PATIENCE);
            let call = async move {
                // In halves: a caller's pause between two events uses up one of them at most.
                let overdue = async {
                    core.link.wait(patience / 2).await;
                    core.link.wait(patience / 2).await;
                };
                match select(pin!(poll(&core, store, range, asked)), pin!(overdue)).await {
                    Either::Left((answer, _)) => Heard::Polled(store, Some(answer)),
                    Either::Right(_) => Heard::Polled(store, None),
                }
            };
            self.calls.push(Box::pin(call));
        }
    }

    fn subscribe(
        &mut self,
        located: Vec<(Piece, Arc<CachedRegion>)>,
        left: Vec<Piece>,
        error: Option<ClientError>,
    ) -> Result<(), ClientError> {
        self.locating = None;
        self.wanted.extend(left);
        for (piece, region) in located {
            let listener =
                self.listeners.entry(region.leader.store_id).or_insert_with(|| Listener {
                    id: self.core.random(),
                    polls: 0,
                    is_polling: false,
                    subscriptions: BTreeMap::new(),
                    unsent: Vec::new(),
                });
            self.last_id += 1;
            listener.unsent.push(Subscribe {
                id: self.last_id,
                region_id: region.id,
                version: region.epoch.version,
                start: piece.range.start.clone(),
                end: piece.range.end.clone(),
                after: piece.resolved.0,
            });
            let subscription = Subscription { piece, region, state: State::Scanning };
            listener.subscriptions.insert(self.last_id, subscription);
        }
        match error {
            Some(ClientError::Refused { message, .. }) => return Err(refused(message)),
            Some(ClientError::GaveUp { last, .. }) => {
                self.failed(format!("the placement driver: {last}"));
            }
            Some(passing) => self.failed(passing.to_string()),
            None => {}
        }
        Ok(())
    }

    fn failed(&mut self, why: String) {
        self.pause = (2 * self.pause).clamp(PAUSE_MIN, PAUSE_MAX);
        self.last_failure = why;
    }

    fn lose(&mut self, store: u64, error: LinkError) -> Result<(), ClientError> {
        let listener = self.listeners.remove(&store).expect("a poll has its listener");
        for Subscription { piece, region, .. } in listener.subscriptions.into_values() {
            self.core.doubt(&region);
            self.wanted.push(piece);
        }
        self.failed(format!("store {store}: {error}"));
        match error {
            LinkError::Refused(message) => Err(refused(message)),
            LinkError::Unsent(_) | LinkError::Lost(_) => Ok(()),
        }
    }

    fn take(
        &mut self,
        store: u64,
        news: WatchNews,
        pending: &mut Pending,
    ) -> Result<(), ClientError> {
        pending.add(news.changes, news.rewrites);
        let listener = self.listeners.get_mut(&store).expect("a poll has its listener");
        listener.is_polling = false;
        let (subscriptions, mut failure, mut refusal) = (&mut listener.subscriptions, None, None);
        for Ended { id, region_error, refusal: why } in news.ended {
            let Some(Subscription { piece, region, .. }) = subscriptions.remove(&id) else {
                continue;
            };
            self.wanted.push(piece);
            let Some(error) = region_error else {
                refusal = Some(why);
                continue;
            };
            self.core.learn(&region, &error);
            let (subject, why) = (format!("region {}", region.id), region_error::describe(&error));
            failure =
                Some(if why.starts_with(&subject) { why } else { format!("{subject}: {why}") });
        }
        for id in &news.caught_up {
            subscriptions.entry(*id).and_modify(|it| it.state = State::Live);
            self.pause = Duration::ZERO;
        }
        let behind: BTreeMap<_, _> = news.behind.iter().map(|it| (it.id, it)).collect();
        let live = subscriptions.iter_mut().filter(|(_, it)| it.state != State::Scanning);
        for (id, Subscription { piece, state, .. }) in live.filter(|_| news.resolved > 0) {
            let behind = behind.get(id);
            let resolved = TimeStamp(behind.map_or(news.resolved, |it| it.resolved));
            piece.resolved = piece.resolved.max(resolved);
            *state =
                if behind.is_some_and(|it| it.is_locked) { State::Locked } else { State::Live };
        }
        if news.resolved > 0 && subscriptions.values().all(|it| it.state == State::Live) {
            self.patience.remove(&store);
        }
        failure.into_iter().for_each(|why| self.failed(why));
        refusal.map_or(Ok(()), |why| Err(refused(why)))
    }
}

/// The pieces with the last first, and neighbours joined, so that merged regions get one piece.
fn joined(mut pieces: Vec<Piece>) -> Vec<Piece> {
    pieces.sort_by(|a, b| b.range.start.cmp(&a.range.start));
    pieces.dedup_by(|lower, upper| {
        let Some(range) = lower.range.join(&upper.range) else { return false };
        *upper = Piece { range, resolved: lower.resolved.min(upper.resolved) };
        true
    });
    pieces
}

/// Cuts the pieces at the borders of regions.
async fn locate<L: Link>(
    core: Arc<Core<L>>,
    keys: Keys,
    mut left: Vec<Piece>,
    pause: Duration,
) -> Heard {
    if !pause.is_zero() {
        core.link.wait(pause).await;
    }
    let mut located = Vec::new();
    while let Some(piece) = left.pop_if(|_| located.len() < LOCATED_MAX) {
        let region = match core.locate(keys, &piece.range.start, Side::HoldingBorder).await {
            Ok(region) => region,
            Err(error) => {
                left.push(piece);
                return Heard::Located(located, left, Some(error));
            }
        };
        let Piece { range, resolved } = piece;
        if !region.range.end.is_empty() && range.is_before_end(&region.range.end) {
            let range = KeyRange::new(region.range.end.clone(), range.end.clone());
            left.push(Piece { range, resolved });
        }
        let inside = range.intersect(&KeyRange::new("", region.range.end.clone()));
        located.push((Piece { range: inside, resolved }, region));
    }
    Heard::Located(located, left, None)
}

async fn poll<L: Link>(
    core: &Core<L>,
    store: u64,
    range: KeyRange,
    poll: WatchPoll,
) -> Result<WatchNews, LinkError> {
    let request = StoreRequest::RawCoprocessor(RawCoprocessorRequest {
        context: Some(kvrpcpb::Context {
            cluster_id: core.link.cluster_id(),
            ..Default::default()
        }),
        copr_name: WATCH_PLUGIN.to_owned(),
        ranges: vec![kvrpcpb::KeyRange { start_key: range.start, end_key: range.end }],
        data: poll.encode_to_vec().into(),
        ..Default::default()
    });
    let senseless = || LinkError::Refused("the answer makes no sense".to_owned());
    let StoreReply::RawCoprocessor(reply) = core.link.store(store, request).await? else {
        return Err(senseless());
    };
    match reply.region_error {
        Some(error) if region_error::remedy(&error) == Remedy::GiveUp => {
            Err(LinkError::Refused(error.message))
        }
        Some(error) => Err(LinkError::Lost(region_error::describe(&error))),
        None if reply.error.is_empty() => WatchNews::decode(reply.data).map_err(|_| senseless()),
        None => Err(LinkError::Refused(reply.error)),
    }
}
