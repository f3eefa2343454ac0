//! The holds of named watches, which any store passes on to the placement driver.

use base::{HOLD_PLUGIN, TimeStamp};
use prost::Message;
use proto::kvrpcpb::RawCoprocessorRequest;
use proto::pontoonpb::WatchHold;

use crate::calls::{StoreReply, StoreRequest};
use crate::core::{Core, Side, other_kind};
use crate::db::Db;
use crate::error::ClientError;
use crate::keys::Keys;
use crate::link::Link;

impl<L: Link> Db<L> {
    /// The checkpoint that the cluster holds for the [named](super::Watch::named) watch.
    pub async fn checkpoint_of(&self, name: &str) -> Result<Option<TimeStamp>, ClientError> {
        let look = WatchHold { name: name.to_owned(), ..WatchHold::default() };
        Ok(call(self.core(), self.txn_keys(), &look).await?.timestamp.map(TimeStamp))
    }

    /// Ends the hold of a named watch, so that garbage collection goes on.
    pub async fn forget_watch(&self, name: &str) -> Result<(), ClientError> {
        let end = WatchHold { name: name.to_owned(), timestamp: None, ends: true };
        call(self.core(), self.txn_keys(), &end).await.map(drop)
    }
}

pub(super) async fn set<L: Link>(
    core: &Core<L>,
    keys: Keys,
    name: &str,
    ts: TimeStamp,
) -> Result<(), ClientError> {
    let hold = WatchHold { name: name.to_owned(), timestamp: Some(ts.0), ends: false };
    call(core, keys, &hold).await.map(drop)
}

async fn call<L: Link>(
    core: &Core<L>,
    keys: Keys,
    hold: &WatchHold,
) -> Result<WatchHold, ClientError> {
    let request = RawCoprocessorRequest {
        copr_name: HOLD_PLUGIN.to_owned(),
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
