//! The files of one answer: a file of values and a file of records, with the names and the sums
//! that clients of this protocol look for.

use std::sync::Arc;

use backup::format::ctr::IV_BYTES;
use backup::format::{Kind, Span, keyspace_prefix, to_hex};
use base::{KeyRange, TimeStamp};
use bytes::Bytes;
use node::StoreHandle;
use proto::backup as wire;
use ring::rand::{SecureRandom, SystemRandom};
use sha2::{Digest, Sha256};
use storage::engine::Cf;
use storage::keys;
use txn::ApiVersion;
use txn::mvcc::{Change, Write};
use txn::raw::Checksum;

use super::order::Order;
use super::pieces::{Form, Piece};
use crate::import::Content;
use crate::sst::TableWriter;

/// In API V2 others keep a version behind raw keys. Pontoon keeps no versions, so files get the
/// oldest timestamp.
const RAW_VERSION: TimeStamp = TimeStamp(1);

/// Takes rows until the files are large enough.
pub(super) struct Tables {
    order: Arc<Order>,
    /// Stands before raw keys that move to API V2: the default keyspace.
    prefix: Bytes,
    values: Table,
    records: Table,
    /// The first key that had no room.
    next: Option<Bytes>,
}

struct Table {
    cf: Cf,
    writer: TableWriter,
    sum: Checksum,
}

impl Tables {
    pub(super) fn new(order: Arc<Order>) -> Self {
        let table = |cf| Table { cf, writer: TableWriter::new(order.codec), sum: <_>::default() };
        let is_converted = order.wanted_api != order.api;
        let prefix = if is_converted { keyspace_prefix(Kind::Raw, 0) } else { Bytes::new() };
        Self { values: table(order.cf), records: table(Cf::Write), order, prefix, next: None }
    }

    pub(super) fn next(&self) -> Option<Bytes> {
        self.next.clone()
    }

    fn has_room(&mut self, key: &[u8]) -> bool {
        let size = self.values.writer.size() + self.records.writer.size();
        if size as u64 >= self.order.file_bytes() {
            self.next = Some(Bytes::copy_from_slice(key));
        }
        self.next.is_none()
    }

    /// Adds what a transaction did to a key: the record, and a long value beside the record.
    /// Returns false if there is no room.
    pub(super) fn add_change(&mut self, change: &Change) -> bool {
        let user = change.key.user();
        if !self.has_room(user) {
            return false;
        }
        let value = change.value.as_deref().unwrap_or_default();
        let is_long = change.write.has_long_value();
        if is_long {
            self.values.writer.put(&change.key.versioned_data(change.write.start_ts), value);
        }
        // Hints about older and newer versions are left out: the backup has the newest version
        // alone.
        let Write { kind, start_ts, source, .. } = change.write;
        let record =
            Write { source, ..Write::new(kind, start_ts, change.write.short_value.clone()) };
        self.records.writer.put(&change.key.versioned_data(change.commit_ts), &record.encode());
        if is_long { &mut self.values } else { &mut self.records }.sum.add(user, value);
        true
    }

    /// The same for a raw key.
    pub(super) fn add_raw(&mut self, key: &[u8], value: &[u8], expiry_s: u64) -> bool {
        if !self.has_room(key) {
            return false;
        }
        let api = self.order.wanted_api;
        let key = Bytes::from([&self.prefix[..], key].concat());
        let mut place = keys::data_key(&api.region_key(&key));
        if api == ApiVersion::V2 {
            place.extend_from_slice(&(!RAW_VERSION.0).to_be_bytes());
        }
        self.values
            .writer
            .put(&place, &api.encode_raw_value(Bytes::copy_from_slice(value), expiry_s));
        self.values.sum.add(&key, value);
        true
    }

    /// The answer for the keys of `range`, and the bytes of its files, whose names begin with
    /// `stem`. An error is a text for the client.
    pub(super) fn finish(
        self,
        stem: &str,
        range: &KeyRange,
    ) -> Result<(wire::BackupResponse, Vec<Bytes>), String> {
        let order = &self.order;
        let mut answer = wire::BackupResponse {
            start_key: range.start.clone(),
            end_key: range.end.clone(),
            api_version: order.wanted_api.number().into(),
            ..Default::default()
        };
        let content =
            if order.form == Form::Txn { Content::Txn } else { Content::Raw(order.wanted_api) };
        let keys = Span::new(Kind::Raw, range.clone()).behind(&self.prefix);
        let mut files = Vec::new();
        for Table { cf, writer, sum } in [self.values, self.records] {
            let bytes = writer.finish(content.name()).filter(|_| order.storage.is_some());
            let Some(mut bytes) = bytes else { continue };
            let mut iv = vec![0; IV_BYTES];
            if let Some(key) = &order.key {
                SystemRandom::new()
                    .fill(&mut iv)
                    .map_err(|_| "the system gives no random bytes")?;
                key.apply(&iv, 0, &mut bytes)?;
            }
            answer.files.push(wire::File {
                name: format!("{stem}_{}.sst", cf.name()),
                sha256: Sha256::digest(&bytes).to_vec().into(),
                start_key: keys.start.clone(),
                end_key: keys.end.clone(),
                start_version: order.since.0,
                end_version: order.until.0,
                crc64xor: sum.checksum,
                total_kvs: sum.total_kvs,
                total_bytes: sum.total_bytes,
                cf: cf.name().to_owned(),
                size: bytes.len() as u64,
                cipher_iv: iv.into(),
                ..Default::default()
            });
            files.push(bytes.into());
        }
        Ok((answer, files))
    }
}

/// The beginning of the names of the files that begin where the piece does. Never used twice.
pub(super) fn stem(store: &StoreHandle, piece: &Piece) -> String {
    let hash = to_hex(&Sha256::digest(&piece.plain.start));
    let id = store.store_id();
    let millis = store.runtime().wall_ms();
    format!("{id}/{}_{}_{hash}_{millis}", piece.region.id, piece.region.epoch.version)
}
