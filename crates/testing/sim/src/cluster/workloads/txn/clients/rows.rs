//! A table as a database keeps it: rows, and an index of their balances. Plans read a snapshot of
//! it, however many regions and pages it lies in: the balances come to 0 together, and the index
//! has the same rows. So have an index look-up and point plans.

use std::sync::LazyLock;

use base::Prng;
use bytes::Bytes;
use client::{ClientError, Link, Snapshot, Txn};
use coprocessor::tipb;
use coprocessor::tipb::{EncodeType, ExecType};
use coprocessor::types::tp;
use prost::Message;

use super::Worker;
use crate::check::Style;
use crate::cluster::workloads::txn::link::SimLink;

/// Rows that there may be.
const ROWS: u64 = 6;

/// The prefix of the table's keys. The prefix looks like a keyspace, so that the keys lie among the
/// keys of the other transactions.
const TABLE: [u8; 13] = *b"xtabt\x80\0\0\0\0\0\0\x07";

fn comparable(number: i64) -> [u8; 8] {
    (number ^ i64::MIN).to_be_bytes()
}

fn row_key(handle: i64) -> Vec<u8> {
    [&TABLE[..], b"_r", &comparable(handle)].concat()
}

fn entry_key(balance: i64, handle: i64) -> Vec<u8> {
    let balance = comparable(balance);
    let handle = comparable(handle);
    [&TABLE[..], b"_i", &comparable(1), &[3], &balance, &[3], &handle].concat()
}

/// A key of the table, at which a region may be cut.
pub(super) fn some_row_key(prng: &mut Prng) -> Vec<u8> {
    let handle = prng.below(ROWS) as i64;
    if prng.one_in(2) { row_key(handle) } else { entry_key(prng.below(20) as i64, handle) }
}

/// A row of format 2: the balance is column 1; column 2 is so long that it lies elsewhere.
fn row(balance: i64, is_long: bool) -> Vec<u8> {
    let text = vec![b' '; if is_long { 300 } else { 0 }];
    let end = (8 + text.len() as u16).to_le_bytes();
    [&[128, 0, 2, 0, 0, 0, 1, 2, 8, 0][..], &end, &balance.to_le_bytes(), &text].concat()
}

fn balance(row: &Bytes) -> i64 {
    let number = row[12..].first_chunk().expect("a row of ours has a balance");
    i64::from_le_bytes(*number)
}

/// A scan of balances and handles, of the rows or of the index.
fn scan(of_index: bool) -> tipb::Executor {
    let column = |column_id, pk_handle| {
        let column_len = -1;
        let decimal = -1;
        tipb::ColumnInfo {
            column_id,
            pk_handle,
            tp: tp::LONG_LONG,
            column_len,
            decimal,
            ..<_>::default()
        }
    };
    let columns = vec![column(1, false), column(-1, true)];
    match of_index {
        true => tipb::Executor {
            tp: ExecType::TypeIndexScan.into(),
            idx_scan: Some(tipb::IndexScan { columns, ..<_>::default() }),
            ..<_>::default()
        },
        false => tipb::Executor {
            tp: ExecType::TypeTableScan.into(),
            tbl_scan: Some(tipb::TableScan { table_id: 7, columns, ..<_>::default() }),
            ..<_>::default()
        },
    }
}

fn plan(executors: Vec<tipb::Executor>) -> Bytes {
    let output_offsets = vec![0, 1];
    let channel = tipb::IntermediateOutputChannel { executor_idx: 2, output_offsets: vec![0, 1] };
    let intermediate_output_channels = Vec::from_iter((executors.len() > 1).then_some(channel));
    let encode_type = EncodeType::TypeChunk.into();
    let plan = tipb::DagRequest {
        executors,
        output_offsets,
        encode_type,
        intermediate_output_channels,
        ..<_>::default()
    };
    plan.encode_to_vec().into()
}

static PLANS: LazyLock<[Bytes; 2]> = LazyLock::new(|| [false, true].map(|of| plan(vec![scan(of)])));

static LOOK_UP: LazyLock<Bytes> = LazyLock::new(|| {
    let index_lookup = Some(tipb::IndexLookUp { index_handle_offsets: vec![1], keep_order: false });
    let tp = ExecType::TypeIndexLookUp.into();
    plan(vec![scan(true), scan(false), tipb::Executor { tp, index_lookup, ..<_>::default() }])
});

fn decode(answer: &Bytes) -> tipb::SelectResponse {
    let answer = tipb::SelectResponse::decode(answer.clone()).expect("an answer");
    assert!(answer.error.is_none(), "plans of sound rows have answers: {:?}", answer.error);
    answer
}

/// Handles and balances in an answer.
fn rows(answer: &Bytes) -> Vec<(i64, i64)> {
    rows_of(&decode(answer).chunks)
}

/// A chunk has the number of rows, that of NULLs, which is 0, and the values of one column, then
/// the same of the other.
fn rows_of(chunks: &[tipb::Chunk]) -> Vec<(i64, i64)> {
    let of_chunk = |chunk: &tipb::Chunk| {
        let half = chunk.rows_data.len() / 2;
        let column = |data: &[u8]| {
            let (numbers, _) = data[8..].as_chunks();
            numbers.iter().map(|number| i64::from_le_bytes(*number)).collect::<Vec<_>>()
        };
        let (balances, handles) = chunk.rows_data.split_at(half);
        column(handles).into_iter().zip(column(balances)).collect::<Vec<_>>()
    };
    chunks.iter().flat_map(of_chunk).collect()
}

fn bound(mark: u8) -> Vec<u8> {
    [&TABLE[..], &[b'_', mark]].concat()
}

/// All rows by an index look-up; those that the stores leave to the client, by point plans.
async fn look_up(snapshot: &Snapshot<SimLink>) -> Result<Vec<(i64, i64)>, ClientError> {
    let mut found = Vec::new();
    for answer in snapshot.compute(&LOOK_UP, &bound(b'i')[..], &bound(b'j')[..], 0).await? {
        let answer = decode(&answer);
        found.extend(rows_of(&answer.chunks));
        for (handle, _) in rows_of(&answer.intermediate_outputs[0].chunks) {
            let (start, end) = (row_key(handle), row_key(handle + 1));
            let answers = snapshot.compute(&PLANS[0], &start[..], &end[..], 0).await?;
            found.extend(answers.iter().flat_map(rows));
        }
    }
    found.sort_unstable();
    Ok(found)
}

impl Worker {
    /// Moves an amount between two rows and updates their index entries.
    pub(super) async fn change_rows(&mut self) {
        let from = self.prng.below(ROWS) as i64;
        let to = (from + 1 + self.prng.below(ROWS - 1) as i64) % ROWS as i64;
        let (style, options) = self.options();
        self.read_somewhere();
        let Ok(mut txn) = self.db.begin(options).await else { return };
        let begun = self.db.link().now();
        let amount = 1 + self.prng.below(5) as i64;
        for (handle, change) in [(from, -amount), (to, amount)] {
            if self.change_row(&mut txn, style, handle, change).await.is_err() {
                let _ = txn.rollback().await;
                return;
            }
        }
        // The outcome does not matter: later reads check atomicity.
        let _ =
            if self.is_late(begun) { txn.rollback().await } else { txn.commit().await.map(|_| ()) };
    }

    async fn change_row(
        &mut self,
        txn: &mut Txn<SimLink>,
        style: Style,
        handle: i64,
        change: i64,
    ) -> Result<(), ClientError> {
        let key = row_key(handle);
        let found = match style {
            Style::Locking => txn.get_for_update(&key).await?,
            _ => txn.get(&key).await?,
        };
        let before = found.as_ref().map(balance);
        let after = before.unwrap_or(0) + change;
        if let Some(before) = before {
            txn.delete(&entry_key(before, handle)).await?;
        }
        if after == 0 && self.prng.one_in(2) {
            return txn.delete(&key).await;
        }
        txn.put_unlocked(&entry_key(after, handle), "0");
        txn.put(&key, row(after, self.prng.one_in(8))).await
    }

    /// Reads all rows by a plan, and the index by another one.
    pub(super) async fn look_at_rows(&mut self) {
        self.read_somewhere();
        let Ok(snapshot) = self.db.snapshot().await else { return };
        let mut found = Vec::new();
        for (plan, mark) in PLANS.iter().zip([b'r', b'i']) {
            let page = [0, 1, 3][self.prng.below(3) as usize];
            let start = bound(mark);
            let end = bound(mark + 1);
            let Ok(answers) = snapshot.compute(plan, &start[..], &end[..], page).await else {
                return;
            };
            let mut rows: Vec<_> = answers.iter().flat_map(rows).collect();
            rows.sort_unstable();
            found.push(rows);
        }
        let ts = snapshot.timestamp();
        let sum = found[0].iter().map(|(_, b)| b).sum::<i64>();
        assert_eq!(sum, 0, "snapshot isolation: rows of a plan at {ts}: {:?}", found[0]);
        assert_eq!(found[0], found[1], "snapshot isolation: rows and index of plans at {ts}");
        self.recorder.summed();
        if let Ok(looked_up) = look_up(&snapshot).await {
            assert_eq!(found[0], looked_up, "snapshot isolation: rows of a look-up at {ts}");
        }
    }
}
