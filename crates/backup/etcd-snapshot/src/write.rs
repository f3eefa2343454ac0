//! Writes a snapshot from its first byte to its last, a piece at a time.
//!
//! ```text
//!   meta, meta, root tree │ a bucket's leaves, its branches │ the next bucket ... │ SHA-256
//! ```
//!
//! The first pages name the roots and the length, so the layout is planned first, from the sizes of
//! the rows. Of the rows only the first key of each leaf stays in memory.

use access::Table;
use bytes::Bytes;
use placement::etcd::{EtcdError, EtcdKeys, EventHandle};
use prost::Message;
use sha2::{Digest, Sha256};

use crate::bolt::{self, Child, ELEMENT_BYTES, PAGE_BYTES, Pair, ROOT_PAGE};
use crate::{
    AUTH, AUTH_ENABLED, COMPACTIONS, KEYS, LEASES, Lease, META, REVISION_BYTES, ROLES, USERS,
    revision_key,
};

/// A leaf takes no further row beyond this size. Leaves of many pages waste little room, and need
/// few branches.
const LEAF_BYTES: usize = 64 << 10;

/// A piece takes no further leaf beyond this size.
const PIECE_BYTES: usize = 512 << 10;

/// In key order.
const BUCKETS: [&[u8]; 6] = [AUTH, ROLES, USERS, KEYS, LEASES, META];

/// A row of the file; all but an event by their index.
#[derive(Clone, Copy)]
enum Row {
    Event(EventHandle),
    Lease(usize),
    Compaction(usize),
    Access(usize),
}

/// The rows of all buckets.
struct Rows {
    keys: EtcdKeys,
    /// In the order of their keys, where negative ids come last.
    leases: Vec<Lease>,
    /// The rows of logins, roles and users, each with its bucket, in the order of the file.
    access: Vec<(&'static [u8], Pair)>,
}

impl Rows {
    /// The rows of a bucket's next leaf; none at the bucket's end.
    fn leaf_after(&self, bucket: &[u8], after: Option<Row>) -> Vec<Row> {
        let (event, start) = match after {
            None => (None, 0),
            Some(Row::Event(event)) => (Some(event), 0),
            Some(Row::Lease(index) | Row::Compaction(index) | Row::Access(index)) => {
                (None, index + 1)
            }
        };
        let mut bytes = 0;
        let fits = |row: &Row| {
            let had_room = bytes < LEAF_BYTES;
            bytes += self.bytes(*row);
            had_room
        };
        match bucket {
            AUTH | ROLES | USERS => {
                let own = (start..self.access.len()).filter(|at| self.access[*at].0 == bucket);
                own.map(Row::Access).take_while(fits).collect()
            }
            KEYS => self.keys.events_after(event).map(Row::Event).take_while(fits).collect(),
            LEASES => (start..self.leases.len()).map(Row::Lease).take_while(fits).collect(),
            _ if self.keys.compacted() == 0 => Vec::new(),
            _ => (start..COMPACTIONS.len()).map(Row::Compaction).collect(),
        }
    }

    /// The room of a row in its leaf.
    fn bytes(&self, row: Row) -> usize {
        let pair = match row {
            Row::Event(event) => REVISION_BYTES + usize::from(event.deleted) + event.bytes,
            Row::Lease(index) => size_of::<i64>() + self.leases[index].encoded_len(),
            Row::Compaction(index) => COMPACTIONS[index].len() + REVISION_BYTES,
            Row::Access(index) => {
                let (_, (key, value)) = &self.access[index];
                key.len() + value.len()
            }
        };
        ELEMENT_BYTES + pair
    }

    fn read(&self, row: Row) -> Result<Pair, EtcdError> {
        Ok(match row {
            Row::Event(event) => {
                let key = revision_key(event.main, event.sub, event.deleted);
                (key, self.keys.read(event)?.encode_to_vec())
            }
            Row::Lease(index) => {
                let lease = self.leases[index];
                (lease.id.to_be_bytes().to_vec(), lease.encode_to_vec())
            }
            Row::Access(index) => self.access[index].1.clone(),
            Row::Compaction(index) => {
                (COMPACTIONS[index].to_vec(), revision_key(self.keys.compacted(), 0, false))
            }
        })
    }

    /// The pages of a bucket that begins at page `first`. An empty bucket is one empty leaf.
    fn plan(&self, bucket: &[u8], first: u64) -> Extent {
        let (mut leaves, mut pages, mut after) = (0, 0, None);
        while let leaf @ [.., last] = &self.leaf_after(bucket, after)[..] {
            pages += bolt::node_pages(leaf.iter().map(|row| self.bytes(*row)).sum());
            (leaves, after) = (leaves + 1, Some(*last));
        }
        let end = first + (pages + bolt::branch_pages(leaves)).max(1);
        Extent { root: if leaves > 1 { end - 1 } else { first }, end }
    }
}

fn access_rows(table: &Table) -> Vec<(&'static [u8], Pair)> {
    let message = table.for_etcd();
    let switch = (AUTH_ENABLED.to_vec(), vec![u8::from(table.is_on())]);
    let revision = (b"authRevision".to_vec(), table.revision().to_be_bytes().to_vec());
    let roles = message.roles.iter().map(|it| (ROLES, (it.name.to_vec(), it.encode_to_vec())));
    let users = message.users.iter().map(|it| (USERS, (it.name.to_vec(), it.encode_to_vec())));
    [(AUTH, switch), (AUTH, revision)].into_iter().chain(roles).chain(users).collect()
}

/// A bucket's root page, and the page behind the bucket.
#[derive(Clone, Copy)]
struct Extent {
    root: u64,
    end: u64,
}

/// A snapshot that is being written.
pub struct SnapshotWriter {
    rows: Rows,
    extents: [Extent; BUCKETS.len()],
    /// The next page.
    page: u64,
    /// The index of the present bucket, its leaves so far, and the last row of these.
    bucket: usize,
    leaves: Vec<Child>,
    after: Option<Row>,
    hash: Sha256,
}

impl SnapshotWriter {
    /// Plans the file, which takes time in proportion to the number of events.
    pub fn new(keys: EtcdKeys, table: &Table) -> Self {
        let mut leases: Vec<_> = keys.lease_terms().map(|(id, ttl)| Lease { id, ttl }).collect();
        leases.sort_unstable_by_key(|lease| lease.id.to_be_bytes());
        let rows = Rows { keys, leases, access: access_rows(table) };
        let mut first = ROOT_PAGE + 1;
        let extents = BUCKETS.map(|bucket| {
            let extent = rows.plan(bucket, first);
            first = extent.end;
            extent
        });
        let (leaves, hash) = (Vec::new(), Sha256::new());
        Self { rows, extents, page: 0, bucket: 0, leaves, after: None, hash }
    }

    fn pages(&self) -> u64 {
        self.extents[BUCKETS.len() - 1].end
    }

    /// The bytes of all pieces to come.
    pub fn remaining(&self) -> u64 {
        (self.pages() - self.page) * PAGE_BYTES as u64
    }

    /// The next piece of the database; an empty one behind the last.
    pub fn piece(&mut self) -> Result<Bytes, EtcdError> {
        let mut out = Vec::with_capacity(PIECE_BYTES + 2 * LEAF_BYTES);
        if self.page == 0 {
            bolt::put_metas(&mut out, self.pages());
            let roots = BUCKETS.iter().zip(self.extents).map(|(name, it)| (name.to_vec(), it.root));
            bolt::put_root(&mut out, &roots.collect::<Vec<_>>());
            self.page = ROOT_PAGE + 1;
        }
        while out.len() < PIECE_BYTES && self.bucket < BUCKETS.len() {
            self.put_next(&mut out)?;
        }
        self.hash.update(&out);
        Ok(out.into())
    }

    /// Appends the present bucket's next leaf, or else its branches.
    fn put_next(&mut self, out: &mut Vec<u8>) -> Result<(), EtcdError> {
        let leaf = self.rows.leaf_after(BUCKETS[self.bucket], self.after);
        if leaf.is_empty() && !self.leaves.is_empty() {
            self.page += bolt::put_branches(out, self.page, std::mem::take(&mut self.leaves));
            assert_eq!(self.page, self.extents[self.bucket].end, "the bucket is as planned");
            (self.bucket, self.after) = (self.bucket + 1, None);
            return Ok(());
        }
        let pairs = leaf.iter().map(|row| self.rows.read(*row)).collect::<Result<Vec<_>, _>>()?;
        let first = pairs.first().map(|(key, _)| key.clone());
        self.leaves.push((first.unwrap_or_default(), self.page));
        self.page += bolt::put_leaf(out, self.page, &pairs);
        self.after = leaf.last().copied();
        Ok(())
    }

    /// The hash of all pieces, which ends the file.
    pub fn finish(self) -> Bytes {
        assert_eq!(self.remaining(), 0);
        Bytes::copy_from_slice(&self.hash.finalize())
    }
}
