//! The requests of a transaction: `/read`, `/commit` and `/outcome`. The commit protocol is that of
//! [`client::Attempt`].

use std::collections::BTreeMap;

use access::Use;
use axum::Json;
use axum::response::{IntoResponse, Response};
use base::{Readable, TimeStamp};
use bytes::Bytes;
use client::{Attempt, ClientError, Link};
use runtime::backoff::Backoff;
use serde::{Deserialize, Serialize};
use serde_json::json;
use tokio::sync::oneshot;

use crate::call::Call;
use crate::cluster::Db;
use crate::error::{ApiError, Code, check_limit};
use crate::json::{CommitId, Data, Ts, bounded, weight};
use crate::limits;
use crate::ranges::{Bounds, Page, ScanRequest, Step};

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct ReadRequest {
    at: Option<Ts>,
    #[serde(deserialize_with = "bounded")]
    keys: Vec<Data>,
    #[serde(deserialize_with = "bounded")]
    ranges: Vec<ScanRequest>,
}

#[derive(Serialize)]
struct ReadResponse {
    snapshot: Ts,
    commit_id: CommitId,
    values: Vec<Option<Data>>,
    ranges: Vec<Page>,
}

pub(crate) async fn read(call: &mut Call<'_>) -> Result<Response, ApiError> {
    let ReadRequest { at, keys, ranges } = call.json().await?;
    let keys = readable(call, keys)?;
    check_limit(ranges.len(), limits::READ_RANGES, "ranges")?;
    let scans: Vec<_> = ranges.into_iter().map(|it| it.checked(call)).collect::<Result<_, _>>()?;
    let now = call.db.timestamp().await?;
    let at = call.snapshot_ts(at.map(|at| at.0), now)?;
    let snapshot = call.db.snapshot_at(at);

    let mut total = 0;
    let mut count = |bytes| {
        total += bytes;
        check_limit(total, limits::READ_BYTES, "bytes in the response")
    };
    let (mut values, mut step) = (Vec::with_capacity(keys.len()), Step::default());
    while let Some(keys) = keys[values.len()..].chunks(step.rows()).next() {
        let Some(found) = step.unless_too_large(snapshot.batch_get(keys).await)? else { continue };
        let bytes = keys.iter().filter_map(|key| found.get(key)).map(|it| weight(it)).sum();
        values.extend(keys.iter().map(|key| found.get(key).cloned().map(Data)));
        count(bytes)?;
        step.adapt(bytes);
        call.charge(bytes).await;
    }
    let mut ranges = Vec::with_capacity(scans.len());
    for scan in scans {
        let page = scan.page(call, &snapshot).await?;
        count(page.bytes)?;
        ranges.push(page);
    }
    let commit_id = CommitId(now);
    Ok(Json(ReadResponse { snapshot: Ts(at), commit_id, values, ranges }).into_response())
}

fn readable(call: &Call<'_>, keys: Vec<Data>) -> Result<Vec<Bytes>, ApiError> {
    check_limit(keys.len(), limits::ITEMS, "keys to read")?;
    keys.into_iter().map(|Data(key)| call.user.check_key(Use::Read, &key).map(|()| key)).collect()
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct CommitRequest {
    snapshot: Option<Ts>,
    commit_id: Option<CommitId>,
    reads: Option<Reads>,
    #[serde(deserialize_with = "bounded")]
    writes: Vec<Write>,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Reads {
    #[serde(deserialize_with = "bounded")]
    keys: Vec<Data>,
    #[serde(deserialize_with = "bounded")]
    ranges: Vec<Bounds>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Write {
    key: Data,
    /// Required: a forgotten value must not delete the key.
    #[serde(deserialize_with = "Option::deserialize")]
    value: Option<Data>,
}

type Writes = BTreeMap<Bytes, Option<Bytes>>;

pub(crate) async fn commit(call: &mut Call<'_>) -> Result<Response, ApiError> {
    let CommitRequest { snapshot, commit_id, reads, writes } = call.json().await?;
    let (snapshot, writes) = (snapshot.map(|it| it.0), writable(call, writes)?);
    let Reads { keys, ranges } = reads.unwrap_or_default();
    let keys = readable(call, keys)?;
    check_limit(ranges.len(), limits::COMMIT_RANGES, "read ranges")?;
    let ranges: Vec<_> = ranges.into_iter().map(|it| it.checked(call)).collect::<Result<_, _>>()?;
    if snapshot.is_none() && keys.len() + ranges.len() > 0 {
        return Err(Code::Invalid.because("reads need the snapshot at which they were made"));
    }
    let db = call.db.clone();
    let id = match (commit_id, snapshot) {
        (None, None) => return finish(&call.db, commit_blind(db, writes)).await,
        // Its snapshot is left to the attempt: an earlier copy may have committed in time.
        (Some(CommitId(id)), _) => id,
        (None, Some(_)) => {
            let now = db.timestamp().await?;
            call.snapshot_ts(snapshot, now)?;
            now
        }
    };
    let mut attempt = Attempt::new(id, snapshot.unwrap_or(id));
    keys.iter().for_each(|key| attempt.read_key(key));
    ranges.iter().for_each(|range| attempt.read_range(&range.start, &range.end));
    for (key, value) in writes {
        match value {
            Some(value) => attempt.put(&key, value),
            None => attempt.delete(&key),
        }
    }
    finish(&call.db, async move { db.commit_attempt(&attempt).await }).await
}

fn writable(call: &Call<'_>, writes: Vec<Write>) -> Result<Writes, ApiError> {
    check_limit(writes.len(), limits::ITEMS, "writes")?;
    let mut checked = Writes::new();
    for Write { key: Data(key), value } in writes {
        let value = value.map(|value| value.0);
        call.user.check_key(Use::Write, &key)?;
        check_limit(value.as_ref().map_or(0, Bytes::len), limits::VALUE_BYTES, "bytes in a value")?;
        if checked.insert(key.clone(), value).is_some() {
            let key = Readable::new(&key);
            return Err(Code::Invalid.because(format!("the key \"{key}\" is written twice")));
        }
    }
    Ok(checked)
}

/// Commits writes that depend on no read, so that a conflict is no reason to ask the client.
async fn commit_blind(db: Db, writes: Writes) -> Result<Option<TimeStamp>, ClientError> {
    let deadline = db.link().now() + limits::RETRY_TIMEOUT;
    let mut backoff = Backoff::new(limits::RETRY_FIRST, limits::RETRY_LONGEST, db.link().seed());
    loop {
        let mut txn = db.begin_serializable().await?;
        for (key, value) in &writes {
            match value {
                Some(value) => txn.put(key, value.clone()),
                None => txn.delete(key),
            }
        }
        match txn.commit().await {
            Err(error) if error.may_be_run_again() && db.link().now() < deadline => {}
            outcome => return outcome,
        }
        db.link().wait(backoff.pause()).await;
    }
}

/// Runs a commit to its end even if the client hangs up, so that no locks are left to expire.
async fn finish(
    db: &Db,
    commit: impl Future<Output = Result<Option<TimeStamp>, ClientError>> + Send + 'static,
) -> Result<Response, ApiError> {
    let (sender, outcome) = oneshot::channel();
    db.link().spawn(Box::pin(async move { drop(sender.send(commit.await)) }));
    let commit_ts = outcome.await.map_err(|_| Code::UnknownOutcome.because("the node stops"))??;
    Ok(Json(json!({ "commit_ts": commit_ts.map(Ts) })).into_response())
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct OutcomeRequest {
    commit_id: CommitId,
    key: Data,
}

pub(crate) async fn outcome(call: &mut Call<'_>) -> Result<Response, ApiError> {
    let OutcomeRequest { commit_id: CommitId(id), key: Data(key) } = call.json().await?;
    call.user.check_key(Use::Write, &key)?;
    let commit_ts = call.db.outcome(id, &key).await?.map(Ts);
    Ok(Json(json!({ "committed": commit_ts.is_some(), "commit_ts": commit_ts })).into_response())
}
