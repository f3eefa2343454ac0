//! How damaged files show in replies and on disks.

use base::RegionId;
use client::StoreReply;
use prost::Message;
use proto::calls::ErrorField;
use proto::kvrpcpb::{KeyError, KvPair};
use proto::raft_serverpb::{PeerState, RegionLocalState};
use storage::engine::{Cf, Engine};
use storage::keys;

use super::region_on_disk;
use crate::cluster::platform::machine::Machine;

/// Whether the text of an error names a damaged file. Other errors name the engine's directory.
pub(crate) fn names_damage(text: &str) -> bool {
    text.contains("memory/")
}

/// The error in a reply that names a damaged file.
pub(crate) fn failure(reply: &mut StoreReply) -> Option<String> {
    let text = |text: &String| names_damage(text).then(|| text.clone());
    let of_key = |error: &KeyError| text(&error.abort);
    let of_pairs = |pairs: &[KvPair]| pairs.iter().find_map(|pair| of_key(pair.error.as_ref()?));
    if let Some(error) = reply.region_error() {
        return text(&error.message);
    }
    match reply.fields().error() {
        ErrorField::Text(error) => text(error),
        ErrorField::Key(error) => error.as_ref().and_then(of_key),
        ErrorField::Keys(errors) => errors.iter().find_map(of_key),
        ErrorField::Pairs(pairs) => of_pairs(pairs),
        ErrorField::KeyAndPairs(error, pairs) => {
            error.as_ref().and_then(of_key).or_else(|| of_pairs(pairs))
        }
        ErrorField::Locked(_) | ErrorField::None => None,
    }
}

/// Whether the store has a replica of the region that waits for a snapshot, or installs one.
pub(crate) fn lacks_data(machine: &Machine, id: RegionId) -> bool {
    let record = machine.engine.get(Cf::Raft, &keys::region_state_key(id)).expect("readable");
    let state = record.map(|record| RegionLocalState::decode(record).expect("sound").state());
    state.is_some_and(|state| state != PeerState::Tombstone)
        && region_on_disk(machine, id).is_none()
}
