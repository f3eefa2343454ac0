//! The keyspaces of API version 2 that a permission reaches into. A permission knows a keyspace by
//! its id alone, and another cluster may have given that id to another name.

use std::collections::BTreeSet;

use proto::authpb::Permission;

use crate::ranges;

/// The first bytes of raw keys and of the keys of transactions.
pub const MODES: [u8; 2] = *b"rx";

/// The mode, and the id in three bytes.
pub const PREFIX_BYTES: usize = 4;

/// From this id on, a key of a keyspace may look like text, as `reports/` does. Ids ascend from
/// zero, so a keyspace has such an id only if its creator has chosen the id.
const FIRST_ID_OF_TEXT: u32 = (b' ' as u32) << 16;

fn prefix(mode: u8, id: u32) -> [u8; PREFIX_BYTES] {
    ((u32::from(mode) << 24) + id).to_be_bytes()
}

/// The id under which all keys of the permission lie, if there is one. No keyspace need have it.
pub fn holding(permission: &Permission) -> Option<u32> {
    let keys = ranges::of_etcd(&permission.key, &permission.range_end);
    let [mode, a, b, c] = *keys.start.first_chunk().filter(|it| MODES.contains(&it[0]))?;
    let id = u32::from_be_bytes([0, a, b, c]);
    (!keys.end.is_empty() && keys.end[..] <= prefix(mode, id + 1)[..]).then_some(id)
}

/// Whether the permission has keys of a keyspace whose id the cluster has chosen.
pub fn reaches_any(permission: &Permission) -> bool {
    let keys = ranges::of_etcd(&permission.key, &permission.range_end);
    MODES.into_iter().any(|mode| {
        keys.start[..] < prefix(mode, FIRST_ID_OF_TEXT)[..]
            && (keys.end.is_empty() || keys.end[..] > prefix(mode, 0)[..])
    })
}

/// Takes those permissions from a role that were granted for a keyspace: a grant of `ctl` has one
/// in each mode. Returns whether there were any.
pub fn take_out(permissions: &mut Vec<Permission>) -> bool {
    let place = |permission: &Permission| Some((*permission.key.first()?, holding(permission)?));
    let places: BTreeSet<_> = permissions.iter().filter_map(place).collect();
    let is_in_both = |id| MODES.iter().all(|mode| places.contains(&(*mode, id)));
    let is_of_keyspace =
        |it: &mut Permission| holding(it).is_some_and(|id| id < FIRST_ID_OF_TEXT || is_in_both(id));
    permissions.extract_if(.., is_of_keyspace).count() > 0
}
