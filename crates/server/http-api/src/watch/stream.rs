//! One watch: it follows its feed, and catches up by itself whenever it is behind the feed's log.

use std::convert::Infallible;
use std::pin::pin;
use std::time::{Duration, Instant};

use base::{KeyRange, TimeStamp};
use tokio::time::timeout;

use super::event::Batch;
use super::feed::{Feed, Feeds, Reader};
use super::output::Output;
use crate::call::User;
use crate::cluster::Db;
use crate::error::ApiError;
use crate::limits::WATCH_HEARTBEAT;

/// A watch that catches up lets others have a turn after this time.
const TURN: Duration = Duration::from_secs(5);

pub(super) struct Stream {
    pub(super) db: Db,
    pub(super) user: User,
    pub(super) range: KeyRange,
    /// All events up to this timestamp were sent.
    pub(super) position: TimeStamp,
    pub(super) output: Output,
}

impl Stream {
    pub(super) async fn run(mut self, feeds: &Feeds, feed: &Feed) {
        let Err(error) = self.until_failure(feeds, feed).await;
        self.output.failure(&error).await;
    }

    async fn until_failure(&mut self, feeds: &Feeds, feed: &Feed) -> Result<Infallible, ApiError> {
        self.send_checkpoint().await?;
        loop {
            match feed.join(&self.range, self.position) {
                Some(reader) => self.follow(&reader).await?,
                // A box, so that an idle watch does not have the size of a subscription.
                None => Box::pin(self.catch_up(feeds, feed)).await?,
            }
        }
    }

    /// Returns when the watch has fallen behind.
    async fn follow(&mut self, reader: &Reader<'_>) -> Result<(), ApiError> {
        let mut is_silent = false;
        while let Some(batch) = reader.take()? {
            let is_empty = batch.events.is_empty();
            self.send_batch(batch).await?;
            if is_silent {
                self.send_checkpoint().await?;
            }
            is_silent = is_empty && timeout(WATCH_HEARTBEAT, reader.woken()).await.is_err();
        }
        Ok(())
    }

    async fn catch_up(&mut self, feeds: &Feeds, feed: &Feed) -> Result<(), ApiError> {
        let _turn = self.with_heartbeats(feeds.turn_to_catch_up()).await?;
        let mut subscription = feeds.subscribe(&self.db, &self.range, self.position);
        let began = Instant::now();
        while !feed.reaches_back_to(self.position) && began.elapsed() < TURN {
            let mut batch = self.with_heartbeats(subscription.next()).await??;
            // A deleted range may reach beyond the keys that the user may know of.
            batch.events = batch.events.iter().filter_map(|it| it.within(&self.range)).collect();
            self.send_batch(batch).await?;
        }
        Ok(())
    }

    async fn with_heartbeats<T>(&mut self, wait: impl Future<Output = T>) -> Result<T, ApiError> {
        let mut wait = pin!(wait);
        loop {
            match timeout(WATCH_HEARTBEAT, &mut wait).await {
                Ok(output) => return Ok(output),
                Err(_) => self.send_checkpoint().await?,
            }
        }
    }

    /// Each batch needs the permission anew: the user may have lost it.
    async fn send_batch(&mut self, batch: Batch) -> Result<(), ApiError> {
        self.user.check_range(&self.range)?;
        self.output.events(batch.events).await?;
        self.position = batch.checkpoint;
        Ok(())
    }

    async fn send_checkpoint(&mut self) -> Result<(), ApiError> {
        self.output.checkpoint(self.position).await
    }
}
