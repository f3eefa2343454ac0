//! The holds of named watches, which any store passes on to the placement driver.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use base::{HOLD_PLUGIN, Instant, KeyRange, TimeStamp};
use futures_util::future::{BoxFuture, Either, FutureExt, select};
use prost::Message;
use proto::kvrpcpb::{self, RawCoprocessorRequest};
use proto::pontoonpb::WatchHold;

use crate::calls::{StoreReply, StoreRequest};
use crate::core::{Core, Side, other_kind};
use crate::db::Db;
use crate::error::ClientError;
use crate::keys::Keys;
use crate::link::Link;

/// A watch moves its hold so often.
const INTERVAL: Duration = Duration::from_secs(5);

/// Events wait so long for a hold that moves.
const PATIENCE: Duration = Duration::from_millis(500);

impl<L: Link> Db<L> {
    /// The checkpoint that the cluster holds for the [named](super::Watch::named) watch.
    pub async fn checkpoint_of(&self, name: &str) -> Result<Option<TimeStamp>, ClientError> {
        let look = WatchHold { name: name.to_owned(), ..WatchHold::default() };
        Ok(call(self.core(), self.txn_keys(), &look, None).await?.timestamp.map(TimeStamp))
    }

    /// Ends the hold of a named watch, so that garbage collection goes on.
    pub async fn forget_watch(&self, name: &str) -> Result<(), ClientError> {
        let end = WatchHold { name: name.to_owned(), timestamp: None, ends: true };
        call(self.core(), self.txn_keys(), &end, None).await.map(drop)
    }
}

/// The hold of a watch that runs.
pub(super) struct Hold<L> {
    core: Arc<Core<L>>,
    keys: Keys,
    name: String,
    range: KeyRange,
    is_set: bool,
    tried_at: Option<Instant>,
    /// The call that is under way. A call that was dropped would not learn of a new leader.
    moving: Option<BoxFuture<'static, Result<(), ClientError>>>,
}

impl<L: Link> Hold<L> {
    pub(super) fn new(core: Arc<Core<L>>, keys: Keys, name: &str, range: KeyRange) -> Self {
        let name = name.to_owned();
        Self { core, keys, name, range, is_set: false, tried_at: None, moving: None }
    }

    /// Fails if the name belongs to a watch of another range.
    fn move_to(&mut self, ts: TimeStamp) -> BoxFuture<'static, Result<(), ClientError>> {
        let (core, keys, range) = (self.core.clone(), self.keys, Some(self.range.clone()));
        let hold = WatchHold { name: self.name.clone(), timestamp: Some(ts.0), ends: false };
        self.tried_at = Some(core.link.now());
        Box::pin(async move { call(&core, keys, &hold, range).await.map(drop) })
    }

    pub(super) async fn save(&mut self, checkpoint: TimeStamp) -> Result<(), ClientError> {
        self.moving = None;
        self.move_to(checkpoint).await?;
        self.is_set = true;
        Ok(())
    }

    /// Moves the hold if that is due. Returns false after `patience` if the hold has never been
    /// set: the watch's start may be the checkpoint of other keys.
    pub(super) async fn keep(
        &mut self,
        checkpoint: TimeStamp,
        patience: Duration,
    ) -> Result<bool, ClientError> {
        let now = self.core.link.now();
        let is_due = !self.is_set || self.tried_at.is_none_or(|at| now.since(at) >= INTERVAL);
        let begins = is_due && self.moving.is_none();
        if begins {
            self.moving = Some(self.move_to(checkpoint));
        }
        let Some(moving) = &mut self.moving else { return Ok(true) };
        let moved = if begins || !self.is_set {
            let patience = if self.is_set { PATIENCE } else { patience };
            match select(moving, pin!(self.core.link.wait(patience))).await {
                Either::Left((moved, _)) => Some(moved),
                Either::Right(_) => None,
            }
        } else {
            moving.now_or_never()
        };
        self.moving.take_if(|_| moved.is_some());
        match moved {
            Some(Ok(())) => self.is_set = true,
            // The hold lasts a day, and the watch tells of an outage by itself.
            Some(Err(ClientError::GaveUp { .. })) | None => {}
            Some(Err(error)) => return Err(error),
        }
        Ok(self.is_set)
    }
}

async fn call<L: Link>(
    core: &Core<L>,
    keys: Keys,
    hold: &WatchHold,
    range: Option<KeyRange>,
) -> Result<WatchHold, ClientError> {
    let range = range.map(|range| kvrpcpb::KeyRange { start_key: range.start, end_key: range.end });
    let request = RawCoprocessorRequest {
        copr_name: HOLD_PLUGIN.to_owned(),
        ranges: range.into_iter().collect(),
        data: hold.encode_to_vec().into(),
        ..Default::default()
    };
    let build = |_: &_| StoreRequest::RawCoprocessor(request.clone());
    let (reply, _) =
        core.run(keys, &keys.data_key(b""), Side::Holding, build).await.map_err(renamed)?;
    let StoreReply::RawCoprocessor(reply) = reply else { return Err(other_kind("Watch")) };
    WatchHold::decode(reply.data).map_err(|_| other_kind("Watch"))
}

/// The user knows nothing of plug-ins.
fn renamed(error: ClientError) -> ClientError {
    match error {
        ClientError::Refused { message, .. } => ClientError::Refused { call: "Watch", message },
        ClientError::GaveUp { tries, last, .. } => {
            ClientError::GaveUp { call: "Watch", tries, last }
        }
        other => other,
    }
}
