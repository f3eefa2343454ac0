//! Transactions by hand, and a look at what they leave behind.

use base::TimeStamp;
use bytes::Bytes;
use client::{ApiVersion, TxnOptions};
use proto::kvrpcpb::{LockInfo, MvccInfo, Op};
use serde_json::json;

use super::execute::Session;
use super::output::shorten;
use crate::CommandError;
use crate::table::Table;

impl Session<'_> {
    /// The prompt, which shows the open transaction if there is one.
    pub(super) fn prompt(&self) -> String {
        let place = self.keyspace.1.as_ref().map_or_else(String::new, |name| format!(" {name}"));
        match &self.txn {
            Some(txn) => format!("pontoon{place}, transaction {}> ", txn.start_ts().0),
            None => format!("pontoon{place}> "),
        }
    }

    /// A raw call within a transaction is most likely a mistake.
    pub(super) fn refuse_in_txn(&self, name: &str) -> Result<(), CommandError> {
        match &self.txn {
            Some(_) => Err(CommandError::new(format!(
                "{name} is for raw keys: commit or rollback the transaction first"
            ))),
            None => Ok(()),
        }
    }

    pub(super) async fn begin(&mut self, pessimistic: bool) -> Result<(), CommandError> {
        if self.txn.is_some() {
            return Err(CommandError::new("a transaction is in progress: commit or rollback"));
        }
        if self.connection.version == ApiVersion::V1Ttl {
            return Err(CommandError::new(
                "a cluster of API version 1ttl has no transactions: use a cluster that was founded \
                 with --api-version 2",
            ));
        }
        let options = match pessimistic {
            true => TxnOptions::pessimistic(),
            false => TxnOptions::optimistic(),
        };
        let txn = self.db().begin(options).await?;
        let start_ts = txn.start_ts().0.to_string();
        (self.txn, self.has_writes) = (Some(txn), false);
        self.out.answer(&format!("began at {start_ts}"), &json!({ "start_ts": start_ts }))
    }

    pub(super) async fn commit(&mut self) -> Result<(), CommandError> {
        let committed = self.take_txn()?.commit().await?;
        let text = match committed {
            Some(at) => format!("committed at {}", at.0),
            None => "committed: nothing was written".to_owned(),
        };
        self.out.answer(&text, &json!({ "commit_ts": committed.map(|at| at.0.to_string()) }))
    }

    pub(super) async fn rollback(&mut self) -> Result<(), CommandError> {
        self.take_txn()?.rollback().await?;
        self.out.answer("rolled back", &json!({ "rolled_back": true }))
    }

    /// The end of the shell is the end of its transaction. Returns whether writes are lost so.
    pub(super) async fn end(&mut self) -> Result<bool, CommandError> {
        if self.txn.is_none() {
            return Ok(false);
        }
        self.out.remark("the transaction in progress is given up")?;
        self.rollback().await.map(|()| self.has_writes)
    }

    pub(super) async fn lock(&mut self, keys: &[Bytes]) -> Result<(), CommandError> {
        let txn = self.txn.as_mut().ok_or_else(none_begun)?;
        let found = txn.lock_for_update(keys).await?;
        for key in keys {
            if !found.contains_key(key) {
                self.tell_of_other_kind(key).await;
            }
            self.out.pair(key, found.get(key))?;
        }
        Ok(())
    }

    pub(super) async fn locks(
        &mut self,
        start: &[u8],
        end: &[u8],
        limit: usize,
    ) -> Result<(), CommandError> {
        let now = self.db().timestamp().await?;
        let mut locks = self.db().locks(start, end, now, limit.saturating_add(1)).await?;
        let more = shorten(&mut locks, limit);
        if locks.is_empty() && !more {
            return self.out.remark("no locks");
        }
        let headings = ["key", "kind", "start_ts", "lives (ms)", "primary", "min_commit_ts"];
        let mut table = Table::new(&headings);
        for lock in &locks {
            let kind = if lock.use_async_commit { "async " } else { "" };
            table.row(vec![
                self.out.show(&lock.key),
                format!("{kind}{}", lock_kind(lock.lock_type())),
                lock.lock_version.to_string(),
                lives_ms(lock, now),
                self.out.show(&lock.primary_lock),
                lock.min_commit_ts.to_string(),
            ]);
        }
        self.out.table(&table)?;
        self.out.tell_of(more, "locks")
    }

    pub(super) async fn mvcc(&mut self, key: &[u8]) -> Result<(), CommandError> {
        let info = self.db().versions(key).await?;
        if let Some(meaning) = self.meaning(key) {
            self.out.remark(&meaning)?;
        }
        if info.lock.is_none() && info.writes.is_empty() && info.values.is_empty() {
            return self.out.remark("nothing is stored");
        }
        self.out.table(&self.mvcc_table(&info))
    }

    fn mvcc_table(&self, info: &MvccInfo) -> Table {
        let long = |start_ts: u64| {
            let value = info.values.iter().find(|value| value.start_ts == start_ts);
            value.map(|value| self.out.show(&value.value))
        };
        let value = |short: &Bytes, kind: Op, start_ts: u64| match kind {
            Op::Put if short.is_empty() => long(start_ts).unwrap_or_else(|| self.out.show(short)),
            Op::Put => self.out.show(short),
            _ => String::new(),
        };
        let mut table = Table::new(&["kind", "commit_ts", "start_ts", "value"]);
        if let Some(lock) = &info.lock {
            let kind = lock.r#type();
            let about = format!("locked, {}", lock_kind(kind));
            let value = value(&lock.short_value, kind, lock.start_ts);
            let primary = format!("{value}  (primary {})", self.out.show(&lock.primary));
            table.row(vec![about, "-".to_owned(), lock.start_ts.to_string(), primary]);
        }
        for write in &info.writes {
            let kind = write.r#type();
            let value = value(&write.short_value, kind, write.start_ts);
            let commit_ts = write.commit_ts.to_string();
            let start_ts = write.start_ts.to_string();
            table.row(vec![lock_kind(kind).to_owned(), commit_ts, start_ts, value]);
        }
        table
    }

    fn take_txn(&mut self) -> Result<client::Txn<client::remote::GrpcLink>, CommandError> {
        self.txn.take().ok_or_else(none_begun)
    }
}

fn none_begun() -> CommandError {
    CommandError::new("no transaction is in progress: begin")
}

/// How long a lock is good for, as its store judges it: heart beats of its primary aside.
fn lives_ms(lock: &LockInfo, now: TimeStamp) -> String {
    let ends = TimeStamp(lock.lock_version).physical_ms().saturating_add(lock.lock_ttl);
    match ends.checked_sub(now.physical_ms()) {
        Some(left) => left.to_string(),
        None => "out of date".to_owned(),
    }
}

fn lock_kind(kind: Op) -> &'static str {
    match kind {
        Op::Put | Op::Insert => "put",
        Op::Del => "delete",
        Op::Lock => "lock",
        Op::Rollback => "rollback",
        Op::PessimisticLock => "pessimistic",
        Op::CheckNotExists => "check",
        Op::SharedLock | Op::SharedPessimisticLock => "shared",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lock_lives_from_its_start_on() {
        let lock = LockInfo { lock_version: 1_000 << 18, lock_ttl: 50, ..Default::default() };
        assert_eq!(lives_ms(&lock, TimeStamp::compose(1_010, 0)), "40");
        assert_eq!(lives_ms(&lock, TimeStamp::compose(1_051, 0)), "out of date");
    }
}
