//! Fills a store without keys with the keys of etcd's snapshot.
//!
//! The first step moves the revision to the snapshot's, and compacts. The keys then go into the
//! past, each at its own revision, so no write of a client can take the place of a restored event.
//! A key may name a lease that is not there: the command grants the leases last, so that none runs
//! out meanwhile.

use base::Readable;
use bytes::Bytes;
use proto::mvccpb::KeyValue;
use proto::pontoonpb::{ControlResponse, FillBegin};

use crate::backup::{IsLocal, PageError, Places};
use crate::draft::Draft;
use crate::rows::{RESTORED_SUB, RowKey};
use crate::store::event::Event;
use crate::{Change, EVENT_BYTES, EtcdKeys, RowChanges};

fn refuse<T>(text: impl Into<String>) -> Result<T, PageError> {
    Err(PageError::Refused(text.into()))
}

impl EtcdKeys {
    fn first_key(&self, is_local: IsLocal) -> Option<&Bytes> {
        let live = self.store.keys.from(&[][..]).filter(|(_, history)| history.live().is_some());
        live.map(|(key, _)| key).find(|key| !is_local(key))
    }

    /// Whether there were keys, and all are deleted. A restore must then begin anew.
    pub fn was_emptied(&self, is_local: IsLocal) -> bool {
        self.store.size().history_events() > 0 && self.first_key(is_local).is_none()
    }

    /// Plans the first step. The reply has the new revision, which is above the wanted one if the
    /// store was there already.
    pub fn begin_fill(
        &self,
        is_local: IsLocal,
        begin: &FillBegin,
    ) -> Result<Change<ControlResponse>, PageError> {
        let store = &*self.store;
        if !(1..i64::MAX / 2).contains(&begin.revision) {
            return refuse(format!("{} is no revision to go on from", begin.revision));
        }
        if let Some(key) = self.first_key(is_local) {
            let key = Readable::new(&key[..]);
            return refuse(format!("the cluster has etcd keys already, such as \"{key}\""));
        }
        let overhead = begin.count.saturating_mul(EVENT_BYTES as u64);
        // The history is about to be swept.
        let [quota, memory] = self.limits.room_for_keys(&self.store);
        for (bytes, room, what, bound) in [
            (begin.bytes, quota, "the keys need", "the setting etcd.quota"),
            (begin.resident_bytes, memory, "the index of the keys needs", "memory-limit"),
        ] {
            let needed = overhead.saturating_add(bytes);
            if needed > room as u64 {
                let (needed, room) = (needed.div_ceil(1 << 20), room >> 20);
                return refuse(format!("{what} {needed} MiB, and {bound} leaves {room} MiB"));
            }
        }
        let mut draft = Draft::new(self);
        // Deletions stay until there is a later revision. An open watch waits for the next
        // revision, and must end as compacted: it will hear of no restored key.
        let least = if store.revision > 1 { store.revision + 2 } else { 1 };
        let revision = begin.revision.max(least);
        if revision > 1 {
            draft.skip_to(revision);
            draft.compact(revision);
        }
        assert!(draft.revision() == revision, "the revision never goes back");
        let reply = ControlResponse { revision, ..ControlResponse::default() };
        Ok(Change { rows: draft.into_rows(), reply })
    }

    /// Plans a page of keys. Keys that an earlier page brought are skipped.
    pub fn fill(&self, kvs: &[KeyValue]) -> Result<Change<ControlResponse>, PageError> {
        let store = &*self.store;
        let mut plan = Change { rows: RowChanges::default(), reply: ControlResponse::default() };
        if !store.removals.is_empty() || self.is_sweeping() && store.size().history_events() > 0 {
            plan.reply.is_early = true;
            return Ok(plan);
        }
        if !kvs.is_sorted_by(|a, b| a.key < b.key) {
            return refuse("the keys of a page do not ascend");
        }
        let mut places = Places::default();
        for kv in kvs {
            let (key, deleted) = (Readable::new(&kv.key), kv.version == 0);
            let is_put = kv.version > 0 && (1..=kv.mod_revision).contains(&kv.create_revision);
            if kv.key.is_empty() || !(is_put || deleted) || kv.mod_revision > store.compacted {
                return refuse(format!("key \"{key}\" has revisions that do not fit the restore"));
            }
            match store.keys.get(&kv.key[..]).map(|history| history.newest) {
                Some(at) if at.main == kv.mod_revision && at.sub > RESTORED_SUB => {}
                Some(_) => return refuse(format!("key \"{key}\" was written during the restore")),
                // Only a watch from the compacted revision can ask for a deletion.
                None if deleted && kv.mod_revision < store.compacted.max(1) => {}
                None => {
                    let at = places.next(store, kv.mod_revision);
                    let event = match deleted {
                        true => Event::deletion(kv.key.clone(), at),
                        false => Event::put(kv.clone(), at.sub),
                    };
                    plan.rows.put(RowKey::Event(at), event.row());
                }
            }
        }
        if !plan.rows.is_empty() && self.space().is_full() {
            return refuse(self.space().to_string());
        }
        assert!(plan.rows.len() <= kvs.len(), "a key is one event");
        Ok(plan)
    }
}
