//! `DuplicateDetect`: after an import of a unique index, the keys of a region that were written
//! more than once since a timestamp, with all versions.

use std::sync::Arc;

use base::{KeyRange, TimeStamp};
use bytes::Bytes;
use futures_util::stream;
use node::errors::{Refusal, check_cluster};
use proto::import_sstpb as wire;
use storage::engine::{Cf, Cursor, IterOptions, Snapshot};
use storage::keys;
use store::{ReadFrom, RequestHeader};
use tokio::sync::mpsc;
use tonic::Status;
use tonic::codegen::BoxStream;
use txn::mvcc::{Key, Write, WriteKind, split_versioned};

use super::ImportService;
use super::ingest::error_of;

/// Versions in one message, about.
const PAIRS_MAX: usize = 4096;

/// Messages that wait for a client that reads slowly.
const MESSAGES_MAX: usize = 2;

type Answer = wire::DuplicateDetectResponse;

impl ImportService {
    pub(super) async fn duplicates(
        &self,
        request: wire::DuplicateDetectRequest,
    ) -> Result<BoxStream<Answer>, Status> {
        let (send, receive) = mpsc::channel(MESSAGES_MAX);
        match self.begin_search(request).await {
            Ok(mut search) => {
                let runtime = self.store().runtime().clone();
                self.store().runtime().spawn(async move {
                    // A search that was cut off ends the stream.
                    let _ = runtime.block(move || search.run(&send)).await;
                });
            }
            Err(refusal) => {
                let region_error = Some(error_of(refusal)?);
                let refused = Answer { region_error, ..Answer::default() };
                // The channel has room, and the receiver is still alive.
                let _ = send.send(Ok(refused)).await;
            }
        }
        let answers = stream::unfold(receive, |mut receive| async move {
            receive.recv().await.map(|answer| (answer, receive))
        });
        Ok(Box::pin(answers))
    }

    async fn begin_search(&self, request: wire::DuplicateDetectRequest) -> Result<Search, Refusal> {
        let context = request.context.unwrap_or_default();
        check_cluster(&context, self.store().cluster_id())?;
        let guard = self.store().guard(&RequestHeader::of(&context), ReadFrom::Leader).await?;
        let bound = |key: Bytes| if key.is_empty() { key } else { Key::new(key).region() };
        let range = KeyRange::new(bound(request.start_key), bound(request.end_key));
        let (start, end) =
            keys::data_range(guard.region().id, &guard.region().range.intersect(&range));
        let search = Search {
            snapshot: guard.snapshot(),
            range: KeyRange::new(start, end),
            since: TimeStamp(request.min_commit_ts),
            keys_only: request.key_only,
        };
        guard.check()?;
        Ok(search)
    }
}

struct Search {
    snapshot: Arc<dyn Snapshot>,
    /// In the engine's form.
    range: KeyRange,
    since: TimeStamp,
    keys_only: bool,
}

impl Search {
    /// Sends the duplicates found, until the receiver is dropped.
    fn run(&mut self, answers: &mpsc::Sender<Result<Answer, Status>>) {
        let mut pairs = Vec::new();
        let outcome = self.find(&mut pairs, |pairs| {
            let pairs = std::mem::take(pairs);
            answers.blocking_send(Ok(Answer { pairs, ..Answer::default() })).is_ok()
        });
        let last = match outcome {
            Ok(()) if pairs.is_empty() => return,
            Ok(()) => Answer { pairs, ..Answer::default() },
            Err(message) => {
                let key_error = Some(wire::Error { message, store_error: None });
                Answer { key_error, ..Answer::default() }
            }
        };
        // A client that went away needs no answer.
        let _ = answers.blocking_send(Ok(last));
    }

    fn find(
        &self,
        pairs: &mut Vec<wire::KvPair>,
        mut send: impl FnMut(&mut Vec<wire::KvPair>) -> bool,
    ) -> Result<(), String> {
        let options = IterOptions { fill_cache: false, ..IterOptions::within(self.range.clone()) };
        let mut cursor = self.snapshot.iter(Cf::Write, options).map_err(text)?;
        let mut valid = cursor.seek_to_first().map_err(text)?;
        while valid {
            let (key, ts) = split_versioned(cursor.key()).map_err(text)?;
            let key = Key::from_data(key).map_err(text)?;
            if ts > self.since {
                let versions = self.versions(&key, &mut *cursor)?;
                if versions.len() > 1 {
                    pairs.extend(versions);
                }
            }
            if pairs.len() >= PAIRS_MAX && !send(pairs) {
                pairs.clear();
                return Ok(());
            }
            valid = cursor.valid();
            while valid && key.is_of(cursor.key()) {
                valid = cursor.next().map_err(text)?;
            }
        }
        Ok(())
    }

    /// The puts of `key`, newest first, down to the first that is no newer than `since`. The cursor
    /// stands on the newest record, and goes on to the last one that was looked at.
    fn versions(&self, key: &Key, cursor: &mut dyn Cursor) -> Result<Vec<wire::KvPair>, String> {
        let mut found = Vec::new();
        let mut is_newest = true;
        while cursor.valid() && key.is_of(cursor.key()) {
            let (_, ts) = split_versioned(cursor.key()).map_err(text)?;
            let write = Write::decode(cursor.value()).map_err(text)?;
            match write.kind {
                WriteKind::Put => {
                    let value = self.value(key, &write)?;
                    found.push(wire::KvPair { key: key.user().clone(), value, commit_ts: ts.0 });
                }
                other if is_newest => {
                    return Err(format!("the newest record of {key:?} is no put but {other:?}"));
                }
                WriteKind::Delete => break,
                _ => {}
            }
            if ts <= self.since {
                break;
            }
            is_newest = false;
            cursor.next().map_err(text)?;
        }
        Ok(found)
    }

    fn value(&self, key: &Key, write: &Write) -> Result<Bytes, String> {
        if self.keys_only {
            return Ok(Bytes::new());
        }
        if let Some(value) = &write.short_value {
            return Ok(value.clone());
        }
        let place = key.versioned_data(write.start_ts);
        let value = self.snapshot.get_aside(Cf::Default, &place).map_err(text)?;
        value.ok_or_else(|| format!("the value of {key:?} is missing"))
    }
}

fn text(error: impl std::fmt::Display) -> String {
    error.to_string()
}
