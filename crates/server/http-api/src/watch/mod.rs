//! Watches, as server-sent events.
//!
//! ```text
//!   stores ── one subscription ──► feed ── log of recent events ──► stream ──► client
//!      │                                   (watchers by prefix)       ▲
//!      └───── a subscription of its own, while it is behind the log ──┘
//! ```
//!
//! Watches in the same regions share a feed, so a write costs the same beside one watch as beside
//! thousands. A watcher keeps only positions in the feed's log, and the feed never waits for it.

mod event;
mod feed;
mod log;
mod output;
mod stream;

use std::convert::Infallible;
use std::sync::Arc;

use axum::body::Body;
use axum::response::{IntoResponse, Response};
use base::TimeStamp;
use client::Link;
use futures_util::StreamExt;
use node::StoreHandle;
use tokio::sync::{Semaphore, mpsc, watch};
use tokio_stream::wrappers::ReceiverStream;

use self::feed::Feeds;
use self::output::Output;
use self::stream::Stream;
use crate::call::Call;
use crate::error::{ApiError, Code};
use crate::{limits, query, ranges};

/// nginx holds events back without the second header.
const HEADERS: [(&str, &str); 2] =
    [("content-type", "text/event-stream"), ("x-accel-buffering", "no")];

/// The watches of a node.
pub(crate) struct Watches {
    store: StoreHandle,
    feeds: Feeds,
    slots: Arc<Semaphore>,
    closed: watch::Receiver<bool>,
}

impl Watches {
    pub(crate) fn new(store: StoreHandle, closed: watch::Receiver<bool>) -> Self {
        let slots = Arc::new(Semaphore::new(limits::WATCHES));
        Self { feeds: Feeds::new(store.memory().clone()), store, slots, closed }
    }

    pub(crate) async fn open(self: &Arc<Self>, call: &mut Call<'_>) -> Result<Response, ApiError> {
        let range = ranges::of_prefix(call.query.bytes("prefix").unwrap_or_default());
        call.user.check_range(&range)?;
        let resumed = call.headers().get("last-event-id").filter(|id| !id.is_empty());
        let resumed =
            resumed.map(|id| query::number("Last-Event-ID", id.as_bytes())).transpose()?;
        let from = resumed.map(TimeStamp).or(call.query.timestamp("from")?);
        let slot = self.slots.clone().try_acquire_owned().map_err(|_| {
            Code::Unavailable.because(format!("the node has {} open watches", limits::WATCHES))
        })?;
        let now = call.db.timestamp().await?;
        let from = call.snapshot_ts(from, now)?;
        let feed = self.feeds.covering(&call.db, call.keyspace, &range, from, now).await?;

        let (client, body) = mpsc::channel(1);
        let (db, user) = (call.db.clone(), call.user.clone());
        let stream =
            Stream { db, user, range, position: from, output: Output::new(client.clone()) };
        let (watches, mut closed) = (self.clone(), self.closed.clone());
        self.count();
        call.db.link().spawn(Box::pin(async move {
            tokio::select! {
                () = stream.run(&watches.feeds, &feed) => {}
                () = client.closed() => {}
                _ = closed.wait_for(|closed| *closed) => {}
            }
            drop(slot);
            watches.count();
        }));
        let body = Body::from_stream(ReceiverStream::new(body).map(Ok::<_, Infallible>));
        Ok((HEADERS, body).into_response())
    }

    fn count(&self) {
        self.store.metrics().http_watches(limits::WATCHES - self.slots.available_permits());
    }
}
