//! Single keys: get, put, delete, and the list of versions.

use access::Use;
use axum::Json;
use axum::http::StatusCode;
use axum::http::header::ETAG;
use axum::response::{IntoResponse, Response};
use base::{Readable, TimeStamp};
use bytes::Bytes;
use client::{Link, TxnOptions};
use proto::kvrpcpb::{MvccWrite, Op};
use serde_json::json;

use crate::call::Call;
use crate::cluster::{Db, Gets};
use crate::error::{ApiError, Code};
use crate::json::Ts;
use crate::limits;
use crate::preconditions::{Preconditions, etag};

pub(crate) async fn get(
    call: &mut Call<'_>,
    gets: &Gets,
    key: &Bytes,
) -> Result<Response, ApiError> {
    call.user.check_key(Use::Read, key)?;
    let (at, conditions) = (call.query.timestamp("at")?, Preconditions::of(call.headers())?);
    let found = match at {
        None => gets.newest(&call.db, call.keyspace, key).await?,
        Some(at) => Box::pin(get_at(call, key, at)).await?,
    };
    let Some((value, version)) = found else {
        return Err(Code::NotFound.because(format!("\"{}\" has no value", Readable::new(key))));
    };
    conditions.check_read(Some(version))?;
    let tag = [(ETAG, etag(version))];
    Ok(match conditions.is_cached(version) {
        true => (StatusCode::NOT_MODIFIED, tag).into_response(),
        false => (tag, value).into_response(),
    })
}

async fn get_at(
    call: &mut Call<'_>,
    key: &[u8],
    at: TimeStamp,
) -> Result<Option<(Bytes, TimeStamp)>, ApiError> {
    let now = call.db.timestamp().await?;
    let snapshot = call.db.snapshot_at(call.snapshot_ts(Some(at), now)?);
    Ok(snapshot.get_with_commit_ts(key).await?)
}

pub(crate) async fn put(call: &mut Call<'_>, key: &[u8]) -> Result<Response, ApiError> {
    let mut write = Write::checked(call, key)?;
    write.value = Some(call.body(limits::VALUE_BYTES, "bytes in a value").await?);
    let version = write.commit(&call.db).await?;
    Ok((StatusCode::NO_CONTENT, [(ETAG, etag(version))]).into_response())
}

pub(crate) async fn delete(call: &mut Call<'_>, key: &[u8]) -> Result<Response, ApiError> {
    let write = Write::checked(call, key)?;
    write.commit(&call.db).await?;
    Ok(StatusCode::NO_CONTENT.into_response())
}

struct Write<'a> {
    key: &'a [u8],
    /// `None` deletes the key.
    value: Option<Bytes>,
    conditions: Preconditions,
}

impl<'a> Write<'a> {
    fn checked(call: &Call<'_>, key: &'a [u8]) -> Result<Self, ApiError> {
        call.user.check_key(Use::Write, key)?;
        let conditions = Preconditions::of(call.headers())?;
        if !conditions.is_empty() {
            call.user.check_key(Use::Read, key)?;
        }
        Ok(Self { key, value: None, conditions })
    }

    async fn commit(&self, db: &Db) -> Result<TimeStamp, ApiError> {
        // The start timestamp is taken within the request, so it alone orders the write behind all
        // that have returned before.
        let mut options = TxnOptions { causal: true, ..TxnOptions::optimistic() };
        let deadline = db.link().now() + limits::RETRY_TIMEOUT;
        loop {
            match self.try_commit(db, options.clone()).await {
                Err(error) if error.code == Code::Conflict && db.link().now() < deadline => {}
                outcome => return outcome,
            }
            // Writers of a hot key queue up. A condition needs the conflict: it was checked at the
            // start timestamp.
            options.pessimistic = self.conditions.is_empty();
            options.force_lock = options.pessimistic;
            db.link().wait(limits::RETRY_FIRST).await;
        }
    }

    async fn try_commit(&self, db: &Db, options: TxnOptions) -> Result<TimeStamp, ApiError> {
        let mut txn = db.begin(options).await?;
        if !self.conditions.is_empty() {
            let snapshot = db.snapshot_at(txn.start_ts());
            let current = Box::pin(snapshot.get_with_commit_ts(self.key)).await?;
            self.conditions.check_write(current.map(|(_, version)| version))?;
        }
        match &self.value {
            Some(value) => txn.put(self.key, value.clone()).await?,
            None => txn.delete(self.key).await?,
        }
        Ok(txn.commit().await?.expect("the transaction has a write"))
    }
}

pub(crate) async fn versions(call: &mut Call<'_>) -> Result<Response, ApiError> {
    let key = call.query.bytes("key");
    let key = key.ok_or_else(|| Code::Invalid.because("the parameter key is missing"))?;
    call.user.check_key(Use::Read, &key)?;
    // The newest commit may still be a lock, which a read resolves.
    call.db.snapshot().await?.get(&key).await?;
    let records = call.db.versions(&key).await?.writes;
    let mut changes = records.iter().filter(|record| matches!(record.r#type(), Op::Put | Op::Del));
    let version = |record: &MvccWrite| {
        let (commit_ts, deleted) = (Ts(TimeStamp(record.commit_ts)), record.r#type() == Op::Del);
        json!({ "commit_ts": commit_ts, "deleted": deleted })
    };
    let versions = Vec::from_iter(changes.by_ref().take(limits::VERSIONS).map(version));
    Ok(Json(json!({ "versions": versions, "more": changes.next().is_some() })).into_response())
}
