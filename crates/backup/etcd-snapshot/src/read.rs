//! Reads a snapshot of etcd, or a copy of a member's `member/snap/db`, which has no hash.

use std::collections::BTreeMap;
use std::io::{Read, Seek};

use access::TABLE_BYTES_MAX;
use bytes::Bytes;
use placement::etcd::{LEASE_TTL_MAX, WRITE_BYTES_MAX};
use prost::Message;
use proto::mvccpb::KeyValue;
use proto::pontoonpb::AccessTable;
use sha2::{Digest, Sha256};

use crate::bolt::{Database, Row, Walk};
use crate::{
    AUTH, AUTH_ENABLED, COMPACTIONS, FileError, HASH_BYTES, KEYS, LEASES, Lease, META, ROLES,
    USERS, damaged, parse_revision,
};

/// The length of a database is a multiple of this. etcd too finds the hash by the rest.
const SECTOR_BYTES: u64 = 512;

const HASHED_BYTES: u64 = 1 << 20;

/// An event without its key and value: enough to choose the last of each key, and to find it again.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Entry {
    /// The revision of a deletion; 0 for a put.
    #[prost(int64, tag = "1")]
    pub deleted_at: i64,
    /// The lease of a put, or 0.
    #[prost(int64, tag = "2")]
    pub lease: i64,
    /// The length of the value.
    #[prost(uint64, tag = "3")]
    pub value_bytes: u64,
    #[prost(uint64, tag = "4")]
    offset: u64,
    #[prost(uint64, tag = "5")]
    bytes: u64,
    #[prost(fixed32, tag = "6")]
    crc: u32,
}

/// The contents of a file besides the events.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Contents {
    /// The SHA-256 of the database.
    pub digest: [u8; HASH_BYTES],
    /// Whether the file ends with that hash. Otherwise damage within values goes unnoticed.
    pub has_hash: bool,
    /// The current revision, once all events are read.
    pub revision: i64,
    /// The time to live of each lease, in seconds.
    pub leases: BTreeMap<i64, i64>,
    /// Users and roles, and whether clients had to log in.
    pub access: AccessTable,
}

/// An open file.
pub struct SnapshotFile<R> {
    database: Database<R>,
    events: Walk,
    contents: Contents,
}

impl<R: Read + Seek> SnapshotFile<R> {
    /// Checks the hash and all but the events, which [`next_event`](Self::next_event) checks.
    pub fn open(input: R) -> Result<Self, FileError> {
        let mut database = Database::open(input)?;
        let mut contents = Contents { revision: 1, ..Contents::default() };
        check_hash(&mut database, &mut contents)?;
        let (Some(events), Some(_)) = (database.bucket(KEYS)?, database.bucket(META)?) else {
            return Err(FileError::Foreign("the file is a database of another program"));
        };
        let mut access_bytes = 0;
        for bucket in [META, LEASES, AUTH, USERS, ROLES] {
            let Some(mut rows) = database.bucket(bucket)? else { continue };
            while let Some(row) = database.next(&mut rows)? {
                access_bytes += if [USERS, ROLES].contains(&bucket) { row.value.len() } else { 0 };
                if access_bytes > TABLE_BYTES_MAX {
                    let text = format!("users and roles have more than {TABLE_BYTES_MAX} bytes");
                    return Err(FileError::TooLarge(text));
                }
                if contents.add(bucket, &row).is_none() {
                    let (bucket, offset) = (bucket.escape_ascii(), row.offset);
                    return damaged(format!("bucket {bucket} has a bad row at byte {offset}"));
                }
            }
        }
        Ok(Self { database, events, contents })
    }

    /// All but the events.
    pub fn contents(&self) -> &Contents {
        &self.contents
    }

    /// The key and the entry of the next event, in revision order.
    pub fn next_event(&mut self) -> Result<Option<(Bytes, Entry)>, FileError> {
        while let Some(row) = self.database.next(&mut self.events)? {
            let bad = || FileError::Damaged(format!("the row at byte {} is no key", row.offset));
            let (main, deleted) = parse_revision(&row.key).ok_or_else(bad)?;
            self.contents.revision = self.contents.revision.max(main);
            // `etcdutl snapshot restore --bump-revision` leaves such a row.
            if row.value.is_empty() {
                continue;
            }
            let kv = KeyValue::decode(row.value.clone()).map_err(|_| bad())?;
            let is_put = kv.mod_revision == main
                && (1..=main).contains(&kv.create_revision)
                && (1..i64::MAX / 2).contains(&kv.version);
            if main < 2 || kv.key.is_empty() || row.is_bucket || !(deleted || is_put) {
                return Err(bad());
            }
            if row.value.len() > WRITE_BYTES_MAX {
                let (key, limit) =
                    (kv.key[..kv.key.len().min(200)].escape_ascii(), WRITE_BYTES_MAX);
                return Err(FileError::TooLarge(format!(
                    "key \"{key}\" has {} bytes at revision {main}, and the limit is {limit}: \
                     delete or shorten the key in etcd, compact, and save again",
                    row.value.len()
                )));
            }
            let entry = Entry {
                deleted_at: if deleted { main } else { 0 },
                lease: kv.lease,
                value_bytes: kv.value.len() as u64,
                offset: row.offset,
                bytes: row.value.len() as u64,
                crc: crc32fast::hash(&row.value),
            };
            return Ok(Some((kv.key, entry)));
        }
        Ok(None)
    }

    /// Reads an event of this file again. A deletion has its key, its revision and version 0.
    pub fn read(&mut self, entry: &Entry) -> Result<KeyValue, FileError> {
        let row = self.database.read_at(entry.offset, entry.bytes.min(WRITE_BYTES_MAX as u64))?;
        let is_same = crc32fast::hash(&row) == entry.crc;
        match (KeyValue::decode(row).ok().filter(|_| is_same), entry.deleted_at) {
            (None, _) => damaged("it has changed since it was checked"),
            (Some(kv), 0) => Ok(kv),
            (Some(kv), mod_revision) => {
                Ok(KeyValue { key: kv.key, mod_revision, ..<_>::default() })
            }
        }
    }
}

impl Contents {
    /// `None`: the row makes no sense.
    fn add(&mut self, bucket: &[u8], row: &Row) -> Option<()> {
        match bucket {
            META if COMPACTIONS.contains(&&row.key[..]) => {
                self.revision = self.revision.max(parse_revision(&row.value)?.0);
            }
            LEASES => {
                let Lease { id, ttl } = Lease::decode(&row.value[..]).ok()?;
                if id == 0 || row.key[..] != id.to_be_bytes() || ttl > LEASE_TTL_MAX {
                    return None;
                }
                self.leases.insert(id, ttl);
            }
            AUTH if row.key == AUTH_ENABLED => self.access.is_on = row.value[..] == [1],
            USERS => self.access.users.push(Message::decode(&row.value[..]).ok()?),
            ROLES => {
                let role: proto::authpb::Role = Message::decode(&row.value[..]).ok()?;
                // The file has these for etcd's sake.
                let is_built_in =
                    |it: &access::ReadyMade| it.name != access::ROOT && it.name == role.name;
                if !access::READY_MADE.iter().any(is_built_in) {
                    self.access.roles.push(role);
                }
            }
            _ => {}
        }
        Some(())
    }
}

fn check_hash<R: Read + Seek>(
    database: &mut Database<R>,
    contents: &mut Contents,
) -> Result<(), FileError> {
    let (has, rest) = (database.bytes, database.bytes % SECTOR_BYTES);
    let end = has - rest;
    let needs = end + HASH_BYTES as u64;
    if rest > 0 && has < needs {
        return Err(FileError::CutOff { has, needs });
    }
    if has > needs {
        return damaged(format!("{has} bytes are not whole pages and a hash"));
    }
    let mut hash = Sha256::new();
    for offset in (0..end).step_by(HASHED_BYTES as usize) {
        hash.update(database.read_at(offset, HASHED_BYTES.min(end - offset))?);
    }
    (contents.digest, contents.has_hash) = (hash.finalize().into(), rest > 0);
    if contents.has_hash && database.read_at(end, rest)?[..] != contents.digest {
        return damaged("the hash at its end does not match");
    }
    Ok(())
}
