//! etcd's keys and leases as rows of a backup, and back.
//!
//! A cluster without keys of its own takes the keys with their revisions; a cluster in use takes
//! them as new puts. Both go on at a revision that no client has seen, and give up their history,
//! so that every watch ends as compacted and its client reads the keys again.

use std::collections::BTreeMap;

use base::Readable;
use bytes::Bytes;
use prost::Message;
use proto::kvrpcpb::KvPair;
use proto::mvccpb::KeyValue;
use proto::pontoonpb::ControlResponse;

use crate::draft::Draft;
use crate::rows::{Change, RESTORED_SUB, Revision, RowKey};
use crate::span::Span;
use crate::store::EtcdStore;
use crate::store::event::Event;
use crate::store::terms::Terms;
use crate::{EtcdError, EtcdKeys, LEASE_TTL_MAX, LEASE_TTL_MIN, RowChanges};

/// The rows sort behind all others of a backup.
pub const ROWS: &[u8] = b"~etcd/";
const CURRENT: &[u8] = b"~etcd/current";
const LEASE: &[u8] = b"~etcd/lease/";
const VALUE: &[u8] = b"~etcd/value/";

/// Bytes of keys in a page, about. The owner waits while a page is made.
const PAGE_BYTES: usize = 2 << 20;

const NEW_REVISIONS: &str =
    "etcd's keys get new revisions and version 1, as the cluster has or had keys of its own";

/// The revisions that are skipped if the clock is of no use.
const SKIPPED_BLINDLY: i64 = 1_000_000_000;

/// The clock's time in microseconds. No cluster makes a revision each microsecond, so none has
/// reached this revision, however often it was restored. JSON's numbers hold it until 2255.
fn unseen_revision(known: i64, wall_ms: u64) -> i64 {
    let of_clock = i64::try_from(wall_ms.saturating_mul(1_000)).unwrap_or(i64::MAX);
    match of_clock.min(i64::MAX / 4) {
        revision if revision > known => revision,
        _ => known.saturating_add(SKIPPED_BLINDLY),
    }
}

/// Raises the revision among the rows of a backup above all that clients may have seen since.
pub fn skip_seen_revisions(rows: &mut [KvPair], wall_ms: u64) {
    for row in rows.iter_mut().filter(|row| row.key == CURRENT) {
        // The cluster refuses a row that is no number.
        if let Ok(known) = number(row, &row.value) {
            row.value = unseen_revision(known, wall_ms).to_be_bytes().to_vec().into();
        }
    }
}

/// Whether a row of a backup holds a key.
pub fn is_key(row: &[u8]) -> bool {
    row.starts_with(VALUE)
}

/// Whether a key has a meaning only in its own cluster. Such a key is left out of backups.
pub type IsLocal = fn(&[u8]) -> bool;

/// Why a page cannot be made or taken.
#[derive(Debug, thiserror::Error)]
pub enum PageError {
    /// A row of the backup is damaged.
    #[error("row {}: {reason}", key.escape_ascii())]
    BadRow {
        /// The row's key.
        key: Bytes,
        /// The defect.
        reason: &'static str,
    },
    /// The present keys do not allow it.
    #[error("{0}")]
    Refused(String),
}

fn bad_row(key: &Bytes, reason: &'static str) -> PageError {
    PageError::BadRow { key: key.clone(), reason }
}

/// A row of a backup.
pub fn pair(key: impl Into<Bytes>, value: impl Into<Bytes>) -> KvPair {
    KvPair { key: key.into(), value: value.into(), ..KvPair::default() }
}

fn number(row: &KvPair, bytes: &[u8]) -> Result<i64, PageError> {
    let bytes = bytes.try_into().map_err(|_| bad_row(&row.key, "not a number of 8 bytes"))?;
    Ok(i64::from_be_bytes(bytes))
}

impl EtcdKeys {
    /// Adds keys from `start` on to the page, as of the page's revision. A page without a revision
    /// gets the present one, and the leases.
    pub fn export(
        &self,
        is_local: IsLocal,
        start: &Bytes,
        page: &mut ControlResponse,
    ) -> Result<(), PageError> {
        let store = &*self.store;
        if page.revision == 0 {
            page.revision = store.revision;
            page.rows.push(pair(CURRENT, store.revision.to_be_bytes().to_vec()));
            let mut leases: Vec<_> = store.leases.from(&i64::MIN).collect();
            leases.sort_by_key(|(id, _)| id.to_be_bytes());
            for (id, lease) in leases {
                let key = [LEASE, &id.to_be_bytes()].concat();
                page.rows.push(pair(key, lease.ttl.to_be_bytes().to_vec()));
            }
        }
        if page.revision < store.compacted || page.revision > store.revision {
            let text = format!("revision {} of etcd's keys was compacted meanwhile", page.revision);
            return Err(PageError::Refused(text));
        }
        let span = Span::From(start.clone());
        let mut bytes = 0;
        let values = self.values();
        for put in store.in_span(&span, page.revision).filter(|put| !is_local(&put.kv.key)) {
            if bytes >= PAGE_BYTES {
                page.next = put.kv.key.clone();
                break;
            }
            let kv = values.whole(put);
            bytes += kv.encoded_len();
            page.rows.push(pair([VALUE, &kv.key].concat(), kv.encode_to_vec()));
        }
        values.check().map_err(|error| PageError::Refused(error.to_string()))
    }

    /// The rows by which a cluster that has lost its last writes leaves their revisions out.
    pub fn skip_seen_revisions(&self, wall_ms: u64) -> RowChanges {
        let mut draft = Draft::new(self);
        draft.skip_to(unseen_revision(draft.revision(), wall_ms));
        draft.compact(draft.revision());
        draft.into_rows()
    }

    /// Whether every key of clients was put by a restore.
    fn has_only_restored_keys(&self, is_local: IsLocal) -> bool {
        let unrestored =
            self.store.keys.from(&[][..]).filter(|(_, history)| {
                history.live().is_some() && history.newest.sub < RESTORED_SUB
            });
        // With the count, a page does not walk through the keys of all earlier pages.
        unrestored.take(self.store.unrestored).all(|(key, _)| is_local(key))
    }

    /// Plans rows of a backup, which come in key order.
    pub fn adopt(
        &self,
        is_local: IsLocal,
        rows: &[KvPair],
        plan: &mut Change<ControlResponse>,
    ) -> Result<(), PageError> {
        // A key with an old revision would become a part of the removal.
        if !rows.is_empty() && !self.store.removals.is_empty() {
            let text = "a large deletion of etcd's keys is still being written; try again";
            return Err(PageError::Refused(text.to_owned()));
        }
        let is_fresh = !rows.is_empty() && self.has_only_restored_keys(is_local);
        let (draft, places) = (Draft::new(self), Places::default());
        let mut adoption = Adoption { draft, is_fresh, has_renumbered: false, places, plan };
        for row in rows {
            if row.key == CURRENT {
                adoption.revision(row)?;
            } else if let Some(id) = row.key.strip_prefix(LEASE) {
                adoption.lease(row, number(row, id)?)?;
            } else {
                adoption.key(row)?;
            }
        }
        let Adoption { mut draft, has_renumbered, plan, .. } = adoption;
        plan.reply.notices.extend(has_renumbered.then(|| NEW_REVISIONS.to_owned()));
        draft.end_write();
        if !rows.is_empty() && self.space().is_full() {
            return Err(PageError::Refused(format!("{}: {}", EtcdError::NoSpace, self.space())));
        }
        plan.rows.extend(draft.into_rows());
        Ok(())
    }
}

struct Adoption<'a> {
    draft: Draft<'a>,
    is_fresh: bool,
    /// Whether a key has not kept its revisions.
    has_renumbered: bool,
    places: Places,
    plan: &'a mut Change<ControlResponse>,
}

impl Adoption<'_> {
    fn revision(&mut self, row: &KvPair) -> Result<(), PageError> {
        let revision = number(row, &row.value)?;
        if !(1..i64::MAX / 2).contains(&revision) || self.draft.bytes() > 0 {
            return Err(bad_row(&row.key, "not a revision before the keys"));
        }
        let reached = if self.is_fresh { self.draft.compacted() } else { self.draft.revision() };
        if revision > reached.max(1) {
            self.draft.skip_to(revision);
            self.draft.compact(self.draft.revision());
        }
        Ok(())
    }

    /// The lease begins its time anew, as under a new leader.
    fn lease(&mut self, row: &KvPair, id: i64) -> Result<(), PageError> {
        let ttl = number(row, &row.value)?;
        if id == 0 || !(LEASE_TTL_MIN..=LEASE_TTL_MAX).contains(&ttl) {
            return Err(bad_row(&row.key, "not a lease"));
        }
        if self.draft.lease(id).is_none() {
            self.draft.put_lease(id, Terms::new(ttl));
        } else {
            let text =
                format!("the cluster has etcd's lease {id:016x}: restored keys end with that");
            self.plan.reply.notices.push(text);
        }
        Ok(())
    }

    fn key(&mut self, row: &KvPair) -> Result<(), PageError> {
        let is_sound = |kv: &KeyValue| {
            let has_revisions = (1..=kv.mod_revision).contains(&kv.create_revision);
            row.key.strip_prefix(VALUE) == Some(&kv.key) && has_revisions && kv.version > 0
        };
        let kv = KeyValue::decode(row.value.clone()).ok().filter(is_sound);
        let kv = kv.ok_or_else(|| bad_row(&row.key, "not a key of etcd"))?;
        let store = &self.draft.keys.store;
        if let Some(own) = self.draft.now(&kv.key) {
            if own.value_len() != kv.value.len() || self.draft.values.value(own) != kv.value {
                let key = Readable::new(&kv.key);
                let text =
                    format!("not restored, as the cluster has its own: etcd's key \"{key}\"");
                self.plan.reply.notices.push(text);
            }
        } else if kv.lease != 0 && self.draft.lease(kv.lease).is_none() {
            // The lease has ended since its page was adopted, and takes the key along.
        } else if self.is_fresh
            && kv.mod_revision <= self.draft.compacted()
            && store.keys.get(&kv.key[..]).is_none()
        {
            let revision = self.places.next(store, kv.mod_revision);
            self.plan.rows.put(RowKey::Event(revision), Event::put(kv, revision.sub).row());
        } else {
            self.draft.put(&kv.key, &kv.value, kv.lease);
            self.has_renumbered = true;
        }
        Ok(())
    }
}

/// Places for restored events in past revisions: the number of the last such event of each.
#[derive(Default)]
pub(crate) struct Places(BTreeMap<i64, u32>);

impl Places {
    pub(crate) fn next(&mut self, store: &EtcdStore, main: i64) -> Revision {
        let last = store.events.last_to(&Revision { main, sub: u32::MAX });
        let last = last.filter(|(last, _)| last.main == main).map_or(0, |(last, _)| last.sub);
        let sub = self.0.entry(main).or_insert(last.max(RESTORED_SUB));
        *sub += 1;
        assert!(*sub > RESTORED_SUB, "a restored event takes no place of another event");
        Revision { main, sub: *sub }
    }
}
