//! The accounts as TiDB would keep them: a table with a balance in each row, an index of the
//! balances, and the plans that read both.

use bytes::Bytes;
use client::Snapshot;
use coprocessor::tipb::{self, EncodeType, ExecType};
use coprocessor::types::tp;
use prost::Message;
use tools::remote::GrpcLink;

use crate::journal::Stuck;

const TABLE: &[u8] = b"t\x80\0\0\0\0\0\0\x07";

/// The two parts of the table, by the letter in their keys.
#[derive(Clone, Copy)]
pub enum Part {
    Rows = b'r' as isize,
    Index = b'i' as isize,
}

fn comparable(number: i64) -> [u8; 8] {
    (number ^ i64::MIN).to_be_bytes()
}

pub fn row_key(account: u64) -> Vec<u8> {
    [TABLE, b"_r", &comparable(account as i64)].concat()
}

pub fn entry_key(balance: i64, account: u64) -> Vec<u8> {
    let (balance, account) = (comparable(balance), comparable(account as i64));
    [TABLE, b"_i", &comparable(1), &[3], &balance, &[3], &account].concat()
}

/// A row of format 2 whose only column is the balance.
pub fn row(balance: i64) -> Vec<u8> {
    [&[128, 0, 1, 0, 0, 0, 1, 8, 0][..], &balance.to_le_bytes()].concat()
}

pub fn balance(row: &[u8]) -> Option<i64> {
    row.last_chunk().copied().map(i64::from_le_bytes)
}

/// Accounts and balances, read by a plan in pages of so many keys; 0: whole regions.
pub async fn read(
    snapshot: &Snapshot<GrpcLink>,
    part: Part,
    page: u64,
) -> Result<Vec<(u64, i64)>, Stuck> {
    let [start, end] = [part as u8, part as u8 + 1].map(|mark| [TABLE, &[b'_', mark]].concat());
    let mut found = Vec::new();
    for answer in snapshot.compute(&plan(part), &start, &end, page).await? {
        let answer = tipb::SelectResponse::decode(answer)?;
        if let Some(error) = answer.error {
            return Err(Stuck(format!("the plan failed: {error:?}")));
        }
        for chunk in answer.chunks {
            // A column has the numbers of its rows and of its NULLs, and then its values.
            let (balances, accounts) = chunk.rows_data.split_at(chunk.rows_data.len() / 2);
            let [balances, accounts] = [balances, accounts].map(|column| {
                column.as_chunks().0.iter().skip(1).map(|number| i64::from_le_bytes(*number))
            });
            found.extend(accounts.map(|account| account as u64).zip(balances));
        }
    }
    Ok(found)
}

fn plan(part: Part) -> Bytes {
    let column = |column_id, pk_handle| tipb::ColumnInfo {
        column_id,
        pk_handle,
        tp: tp::LONG_LONG,
        column_len: -1,
        decimal: -1,
        ..<_>::default()
    };
    let columns = vec![column(1, false), column(-1, true)];
    let mut scan = tipb::Executor::default();
    match part {
        Part::Rows => {
            scan.tp = ExecType::TypeTableScan.into();
            scan.tbl_scan = Some(tipb::TableScan { columns, ..<_>::default() });
        }
        Part::Index => {
            scan.tp = ExecType::TypeIndexScan.into();
            scan.idx_scan = Some(tipb::IndexScan { columns, ..<_>::default() });
        }
    }
    let plan = tipb::DagRequest {
        executors: vec![scan],
        output_offsets: vec![0, 1],
        encode_type: EncodeType::TypeChunk.into(),
        ..<_>::default()
    };
    plan.encode_to_vec().into()
}
