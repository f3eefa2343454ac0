//! Reads and writes of keys: raw keys, or those of the transaction in progress. The default row
//! limit of scans is in `command.rs`.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use base::limits::RAFT_ENTRY_SIZE_MAX;
use base::{KeyRange, codec};
use bytes::Bytes;
use client::{ApiVersion, Expected, NewValue, Pair};
use serde_json::json;

use super::escape::quote;
use super::execute::{Next, Session};
use super::output::shorten;
use crate::kind::Kind;
use crate::{CommandError, complain};

/// Keys that a count reads at once.
const COUNTED_A_PAGE: usize = 1024;

fn file_error(path: &Path, why: impl std::fmt::Display) -> CommandError {
    CommandError::new(format!("{}: {why}", path.display()))
}

/// A second word is TO, also if it was meant for a LIMIT.
fn tell_if_empty(start: &[u8], end: &[u8]) {
    if !end.is_empty() && start > end {
        complain("pontoon: TO lies below FROM, so the range is empty; \"\" stands for no TO");
    }
}

impl Session<'_> {
    async fn value_of(&self, key: &[u8]) -> Result<Option<Bytes>, CommandError> {
        let value = match &self.txn {
            Some(txn) => txn.get(key).await?,
            None => self.db().raw().get(key).await?,
        };
        if value.is_none() {
            self.tell_of_other_kind(key).await;
        }
        Ok(value)
    }

    /// The hint for a missing key goes to standard error, since scripts read standard output.
    pub(super) async fn tell_of_other_kind(&self, key: &[u8]) {
        let (other, hint) = match self.txn {
            Some(_) => (Kind::Raw, "a raw key: read it outside of a transaction"),
            None if self.connection.version == ApiVersion::V1Ttl => return,
            None => (Kind::Transactional, "a transactional key: read it after `begin`"),
        };
        if other.has_key(&self.db(), key).await {
            complain(format_args!("pontoon: {} exists as {hint}", quote(key)));
        }
    }

    pub(super) async fn get(&mut self, keys: &[Bytes]) -> Result<(), CommandError> {
        for key in keys {
            let value = self.value_of(key).await?;
            match keys.len() {
                1 => self.out.value(key, value.as_ref())?,
                _ => self.out.pair(key, value.as_ref())?,
            }
        }
        Ok(())
    }

    pub(super) async fn get_file(&mut self, key: &[u8], path: &Path) -> Result<(), CommandError> {
        let missing = || CommandError::new(format!("{} is not found", quote(key)));
        let value = self.value_of(key).await?.ok_or_else(missing)?;
        std::fs::write(path, value).map_err(|why| file_error(path, why))?;
        self.out.ok()
    }

    pub(super) async fn show_range(
        &mut self,
        start: &[u8],
        end: &[u8],
        limit: usize,
        reverse: bool,
    ) -> Result<(), CommandError> {
        let (raw, asked) = (self.db().raw(), limit.saturating_add(1));
        let mut pairs = match (&self.txn, reverse) {
            (Some(txn), false) => txn.scan(start, end, asked).await?,
            (Some(txn), true) => txn.scan_reverse(start, end, asked).await?,
            (None, false) => raw.scan(start, end, asked).await?,
            (None, true) => raw.scan_reverse(start, end, asked).await?,
        };
        tell_if_empty(start, end);
        let more = shorten(&mut pairs, limit);
        pairs.iter().try_for_each(|Pair { key, value }| self.out.pair(key, Some(value)))?;
        self.out.tell_of(more, "rows")
    }

    pub(super) async fn count(&mut self, range: KeyRange) -> Result<(), CommandError> {
        let (KeyRange { mut start, end }, mut count) = (range, 0);
        tell_if_empty(&start, &end);
        loop {
            let keys: Vec<Bytes> = match &self.txn {
                Some(txn) => {
                    let pairs = txn.scan(&start, &end, COUNTED_A_PAGE).await?;
                    pairs.into_iter().map(|pair| pair.key).collect()
                }
                None => self.db().raw().scan_keys(&start, &end, COUNTED_A_PAGE).await?,
            };
            count += keys.len();
            match keys.get(COUNTED_A_PAGE - 1) {
                Some(last) => start = [&last[..], &[0]].concat().into(),
                None => return self.out.answer(&count.to_string(), &json!({ "count": count })),
            }
        }
    }

    pub(super) async fn put(
        &mut self,
        key: &[u8],
        value: Bytes,
        ttl_s: u64,
    ) -> Result<(), CommandError> {
        match &mut self.txn {
            Some(_) if ttl_s > 0 => {
                return Err(CommandError::new("what a transaction writes does not expire"));
            }
            Some(txn) => txn.put(key, value).await?,
            None => self.db().raw().put(key, value, ttl_s).await?,
        }
        self.has_writes = true;
        self.out.ok()
    }

    pub(super) async fn put_file(
        &mut self,
        key: &[u8],
        path: &Path,
        ttl_s: u64,
    ) -> Result<(), CommandError> {
        let mut value = Vec::new();
        let read = |file: File| -> io::Result<usize> {
            file.take(RAFT_ENTRY_SIZE_MAX as u64).read_to_end(&mut value)
        };
        match File::open(path).and_then(read).map_err(|why| file_error(path, why))? {
            RAFT_ENTRY_SIZE_MAX => Err(file_error(path, "a value must be below 8 MiB")),
            _ => self.put(key, value.into(), ttl_s).await,
        }
    }

    pub(super) async fn delete(&mut self, keys: &[Bytes]) -> Result<(), CommandError> {
        for key in keys {
            match &mut self.txn {
                Some(txn) => txn.delete(key).await?,
                None => self.db().raw().delete(key).await?,
            }
        }
        self.has_writes = true;
        self.out.ok()
    }

    pub(super) async fn delete_range(
        &mut self,
        start: &[u8],
        end: &[u8],
    ) -> Result<(), CommandError> {
        self.refuse_in_txn("delete-range")?;
        if let Some(key) = self.key_with_value_in(start, end).await {
            return Err(CommandError::new(format!(
                "nothing is deleted: the range holds the value of the transactional key {}, which \
                 the release of this cluster would delete too. Upgrade the cluster first",
                self.out.show(&key)
            )));
        }
        self.db().raw().delete_range(start, end).await?;
        tell_if_empty(start, end);
        self.out.ok()
    }

    /// A key of transactions whose long value a raw scan returns first. Only older releases do.
    async fn key_with_value_in(&self, start: &[u8], end: &[u8]) -> Option<Vec<u8>> {
        if self.connection.version != ApiVersion::V1 {
            return None;
        }
        let stored = self.db().raw().scan_keys(start, end, COUNTED_A_PAGE).await.ok()?;
        let (key, start_ts) = stored.iter().find_map(|stored| {
            let (key, taken) = codec::decode_bytes(stored)?;
            Some((key, !u64::from_be_bytes(stored[taken..].try_into().ok()?)))
        })?;
        let versions = self.db().versions(&key).await.ok()?;
        let writers = versions.writes.iter().map(|write| write.start_ts);
        writers
            .chain(versions.lock.map(|lock| lock.start_ts))
            .any(|ts| ts == start_ts)
            .then_some(key)
    }

    pub(super) async fn cas(
        &mut self,
        key: &[u8],
        expected: Expected,
        new: NewValue,
    ) -> Result<Next, CommandError> {
        self.refuse_in_txn("cas")?;
        let outcome = self.db().raw().compare_and_swap(key, expected, new).await?;
        let found = outcome.found.map(|value| self.out.show(&value));
        let verb = if outcome.swapped { "swapped, was" } else { "not swapped, is" };
        let text = format!("{verb} {}", found.as_deref().unwrap_or("none"));
        self.out.answer(&text, &json!({ "swapped": outcome.swapped, "found": found }))?;
        Ok(if outcome.swapped { Next::Line } else { Next::NotSwapped })
    }

    pub(super) async fn ttl(&mut self, key: &[u8]) -> Result<(), CommandError> {
        self.refuse_in_txn("ttl")?;
        let ttl_s = self.db().raw().ttl(key).await?;
        if ttl_s.is_none() {
            self.tell_of_other_kind(key).await;
        }
        let text = match ttl_s {
            None => "(not found)".to_owned(),
            Some(0) => "never expires".to_owned(),
            Some(seconds) => format!("{seconds} s"),
        };
        self.out.answer(&text, &json!({ "ttl_s": ttl_s }))
    }
}
