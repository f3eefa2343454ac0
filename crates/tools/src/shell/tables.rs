//! Tables of TiDB, which are ordinary keys and values to the store.
//!
//! The database keeps names and types of columns in a JSON text for each table, under keys that
//! begin with `m`. Without that text columns have numbers, and their bytes are shown as they are.

use bytes::Bytes;
use client::remote::GrpcLink;
use client::{Pair, Snapshot};
use coprocessor::{shown, tipb};
use serde::Deserialize;

use super::execute::Session;
use super::output::shorten;
use crate::CommandError;
use crate::table::Table;

/// Where the descriptions of all tables lie: the fields of `DB:1`, `DB:2` and so on.
const DESCRIPTIONS: (&[u8], &[u8]) = (b"mDB:", b"mDB;");

/// Descriptions read at once.
const PAGE: usize = 256;

/// As TiDB writes it.
#[derive(Deserialize)]
struct Description {
    id: i64,
    name: Name,
    #[serde(default)]
    cols: Option<Vec<ColumnOf>>,
    #[serde(default)]
    index_info: Option<Vec<Index>>,
    #[serde(default)]
    pk_is_handle: bool,
    #[serde(default)]
    is_common_handle: bool,
    #[serde(default)]
    partition: Option<Partitions>,
}

#[derive(Deserialize)]
struct Name {
    #[serde(rename = "O")]
    original: String,
}

#[derive(Deserialize)]
struct ColumnOf {
    id: i64,
    name: Name,
    #[serde(rename = "type")]
    field: Field,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Field {
    tp: i32,
    flag: u32,
    flen: i32,
    decimal: i32,
    #[serde(default)]
    elems: Option<Vec<String>>,
}

#[derive(Deserialize)]
struct Index {
    #[serde(default)]
    is_primary: bool,
    #[serde(default)]
    idx_cols: Vec<IndexColumn>,
}

#[derive(Deserialize)]
struct IndexColumn {
    offset: usize,
}

#[derive(Deserialize)]
struct Partitions {
    #[serde(default)]
    definitions: Option<Vec<Partition>>,
}

#[derive(Deserialize)]
struct Partition {
    id: i64,
}

impl Description {
    /// Whether the rows of table `id` are described: each partition has a number of its own.
    fn is_of(&self, id: i64) -> bool {
        let partitions = self.partition.iter().filter_map(|parts| parts.definitions.as_ref());
        self.id == id || partitions.flatten().any(|partition| partition.id == id)
    }

    fn columns(&self) -> &[ColumnOf] {
        self.cols.as_deref().unwrap_or_default()
    }

    /// The columns of a clustered key.
    fn primary(&self) -> Vec<i64> {
        let mut indexes = self.index_info.iter().flatten();
        let primary = indexes.find(|index| index.is_primary).filter(|_| self.is_common_handle);
        let offsets = primary.iter().flat_map(|index| &index.idx_cols);
        offsets.filter_map(|column| self.columns().get(column.offset)).map(|c| c.id).collect()
    }

    fn types(&self) -> Vec<tipb::ColumnInfo> {
        /// MySQL's flag of columns of the primary key.
        const PRIMARY: u32 = 2;
        let column = |column: &ColumnOf| tipb::ColumnInfo {
            column_id: column.id,
            tp: column.field.tp,
            column_len: column.field.flen,
            decimal: column.field.decimal,
            flag: column.field.flag as i32,
            elems: column.field.elems.clone().unwrap_or_default(),
            pk_handle: self.pk_is_handle && column.field.flag & PRIMARY != 0,
            ..Default::default()
        };
        self.columns().iter().map(column).collect()
    }
}

/// Where the records of a table begin, and where they end.
fn records(table: i64) -> (Vec<u8>, Vec<u8>) {
    let number = (table as u64 ^ 1 << 63).to_be_bytes();
    ([&b"t"[..], &number, b"_r"].concat(), [&b"t"[..], &number, b"_s"].concat())
}

impl Session<'_> {
    /// Describes a key of TiDB.
    pub(super) fn meaning(&self, key: &[u8]) -> Option<String> {
        shown::key(key, &|bytes| self.out.show(bytes))
    }

    /// Shows the first rows of a table, as they are now.
    pub(super) async fn rows(&mut self, table: i64, limit: usize) -> Result<(), CommandError> {
        let snapshot = self.db().snapshot().await?;
        let (start, end) = records(table);
        let mut rows = snapshot.scan(&start, &end, limit.saturating_add(1)).await?;
        let more = shorten(&mut rows, limit);
        if rows.is_empty() && !more {
            return self.out.remark(&format!("table {table} has no rows"));
        }
        match describe(&snapshot, table).await? {
            Some(description) => {
                self.out.remark(&format!("table {}", description.name.original))?;
                self.out.table(&self.typed(&description, &rows)?)?;
            }
            None => self.out.line(self.untyped(&rows, start.len())?.trim_end())?,
        }
        self.out.tell_of(more, "rows")
    }

    fn typed(&self, description: &Description, rows: &[Pair]) -> Result<Table, CommandError> {
        let names: Vec<_> = description.columns().iter().map(|c| &c.name.original[..]).collect();
        let types = description.types();
        let primary = description.primary();
        let mut table = Table::new(&names);
        for Pair { key, value } in rows {
            let cells = shown::columns(&types, &primary, key, value, &|bytes| self.out.show(bytes));
            table.row(cells.map_err(|error| damaged(&self.out.show(key), &error))?);
        }
        Ok(table)
    }

    fn untyped(&self, rows: &[Pair], prefix: usize) -> Result<String, CommandError> {
        let quote = |bytes: &[u8]| self.out.show(bytes);
        let mut text = "nothing describes the table: columns by their numbers\n".to_owned();
        for Pair { key, value } in rows {
            let handle = shown::handle(&key[prefix..], &quote).unwrap_or_else(|| quote(key));
            let columns = shown::untyped(value, &quote);
            let columns = columns.map_err(|error| damaged(&self.out.show(key), &error))?;
            let columns = columns.into_iter().map(|(id, value)| format!("  {id}: {value}"));
            text += &format!("{handle}{}\n", columns.collect::<String>());
        }
        Ok(text)
    }
}

fn damaged(key: &str, error: &coprocessor::Error) -> CommandError {
    CommandError::new(format!("the row under {key} cannot be read: {error}"))
}

/// Finds the database's text about a table.
async fn describe(
    snapshot: &Snapshot<GrpcLink>,
    table: i64,
) -> Result<Option<Description>, CommandError> {
    let mut start = Bytes::from_static(DESCRIPTIONS.0);
    let end = DESCRIPTIONS.1;
    loop {
        let page = snapshot.scan(&start, end, PAGE).await?;
        // Other fields of a database are no such texts.
        let read = |pair: &Pair| serde_json::from_slice::<Description>(&pair.value).ok();
        if let Some(found) = page.iter().filter_map(read).find(|found| found.is_of(table)) {
            return Ok(Some(found));
        }
        match page.last() {
            Some(last) if page.len() == PAGE => start = [&last.key[..], &[0]].concat().into(),
            _ => return Ok(None),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// As `SHOW CREATE TABLE` would say it: `k INT, s VARCHAR(9), PRIMARY KEY (s, k) CLUSTERED`.
    const TEXT: &str = r#"{"id":45,"name":{"O":"T","L":"t"},"charset":"utf8mb4","cols":[
        {"id":1,"name":{"O":"k","L":"k"},"offset":0,"type":{"Tp":3,"Flag":4099,"Flen":11,
         "Decimal":0,"Charset":"binary","Collate":"binary","Elems":null,"Array":false}},
        {"id":2,"name":{"O":"s","L":"s"},"offset":1,"type":{"Tp":15,"Flag":4099,"Flen":9,
         "Decimal":0,"Charset":"utf8mb4","Collate":"utf8mb4_bin","Elems":null,"Array":false}}],
        "index_info":[{"id":1,"idx_name":{"O":"PRIMARY","L":"primary"},"is_primary":true,
         "idx_cols":[{"name":{"O":"s","L":"s"},"offset":1},{"name":{"O":"k","L":"k"},"offset":0}]}],
        "pk_is_handle":false,"is_common_handle":true,
        "partition":{"definitions":[{"id":46,"name":{"O":"p0","L":"p0"}}]}}"#;

    #[test]
    fn a_table_description_is_read_from_the_json_of_tidb() {
        let table: Description = serde_json::from_str(TEXT).expect("it is one");
        assert!(table.is_of(45) && table.is_of(46) && !table.is_of(47));
        assert_eq!(table.primary(), [2, 1]);
        let types = table.types();
        assert_eq!((types[1].tp, types[1].column_id, types[0].pk_handle), (15, 2, false));
        let none: Description =
            serde_json::from_str(r#"{"id":1,"name":{"O":"","L":""},"cols":null}"#)
                .expect("it has nothing");
        assert!(none.columns().is_empty() && none.primary().is_empty());
    }
}
