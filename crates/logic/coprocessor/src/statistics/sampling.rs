//! Rows as samples, and for each column and each group of columns how many values there are.

use std::collections::BinaryHeap;

use base::Prng;
use bytes::Bytes;

use super::sketches::Distinct;
use super::{SAMPLE_OVERHEAD, each_batch};
use crate::answers::write_datum;
use crate::collations::Collation;
use crate::columns::{Batch, Text};
use crate::context::Context;
use crate::error::{Error, Result};
use crate::executors::{Run, Scan};
use crate::tipb;
use crate::types::{FieldType, Kind};

/// A column or a group of them.
#[derive(Clone, Debug)]
struct Counted {
    nulls: i64,
    size: i64,
    distinct: Distinct,
}

/// Collects the samples and statistics of the columns.
struct Collector<'a> {
    fields: Vec<FieldType>,
    groups: &'a [tipb::AnalyzeColumnGroup],
    counted: Vec<Counted>,
    rows: i64,
    samples: Samples,
    /// The memory of `samples`.
    sample_bytes: usize,
}

/// Gathers samples and counts of a table.
pub(super) fn collect(
    plan: &tipb::AnalyzeColumnsReq,
    run: &mut Run<'_>,
) -> Result<tipb::AnalyzeColumnsResp> {
    let fields: Vec<_> = plan.columns_info.iter().map(FieldType::from).collect();
    let in_schema = |offset: &i64| (0..fields.len() as i64).contains(offset);
    if !plan.column_groups.iter().all(|group| group.column_offsets.iter().all(in_schema)) {
        return Err(Error::plan("a group of columns beyond the schema"));
    }
    let counted = Counted { nulls: 0, size: 0, distinct: Distinct::new(plan.sketch_size) };
    let mut collector = Collector {
        counted: vec![counted; fields.len() + plan.column_groups.len()],
        fields,
        groups: &plan.column_groups,
        rows: 0,
        samples: Samples::new(plan, run.context.seed),
        sample_bytes: 0,
    };
    let primary = &plan.primary_column_ids;
    let changed = &plan.primary_prefix_column_ids;
    let mut scan = Scan::table(&plan.columns_info, primary, changed)?;
    each_batch(&mut scan, run, |context, batch| Ok(collector.add(context, batch)))?;
    let row_collector = Some(collector.into_message());
    Ok(tipb::AnalyzeColumnsResp { row_collector, ..tipb::AnalyzeColumnsResp::default() })
}

impl Collector<'_> {
    /// Adds rows, and returns the memory of all samples and sketches.
    fn add(&mut self, context: &Context, batch: &Batch) -> usize {
        for row in 0..batch.rows {
            let mut values = Vec::with_capacity(self.fields.len());
            let mut keys = Vec::with_capacity(self.fields.len());
            for (column, field) in batch.columns.iter().zip(&self.fields) {
                let mut datum = Vec::new();
                write_datum(column, field, row, context, &mut datum);
                // Texts that are equal count as one value.
                let is_text = field.kind() == Kind::Text;
                let text = if is_text { column.get::<Text>(row) } else { None };
                let collation = field.collate().unwrap_or(Collation::Bytes);
                keys.push(
                    text.map_or_else(|| datum.clone(), |text| collation.key(text).into_owned()),
                );
                values.push(datum);
            }
            self.count(&values, &keys);
            self.sample_bytes += row_bytes(&values);
            self.sample_bytes -= self.samples.offer(values).map_or(0, |row| row_bytes(&row));
            self.rows += 1;
        }
        let sketches = self.counted.iter().map(|counted| counted.distinct.memory());
        self.sample_bytes + sketches.sum::<usize>()
    }

    fn count(&mut self, values: &[Vec<u8>], keys: &[Vec<u8>]) {
        let (columns, groups) = self.counted.split_at_mut(values.len());
        for ((value, key), column) in values.iter().zip(keys).zip(columns) {
            if value == &[0] {
                column.nulls += 1;
                continue;
            }
            column.size += value.len() as i64 - 1;
            column.distinct.add(key);
        }
        for (offsets, group) in self.groups.iter().zip(groups) {
            if offsets.column_offsets.len() == 1 {
                continue;
            }
            let mut joined = Vec::new();
            for offset in &offsets.column_offsets {
                group.size += values[*offset as usize].len() as i64 - 1;
                joined.extend_from_slice(&keys[*offset as usize]);
            }
            group.distinct.add(&joined);
        }
    }

    fn into_message(mut self) -> tipb::RowSampleCollector {
        for (i, group) in self.groups.iter().enumerate() {
            if let [offset] = group.column_offsets[..] {
                self.counted[self.fields.len() + i] = self.counted[offset as usize].clone();
            }
        }
        tipb::RowSampleCollector {
            samples: self.samples.into_messages(),
            count: self.rows,
            null_counts: self.counted.iter().map(|counted| counted.nulls).collect(),
            total_size: self.counted.iter().map(|counted| counted.size).collect(),
            fm_sketch: self.counted.into_iter().map(|c| c.distinct.into_message()).collect(),
            ..tipb::RowSampleCollector::default()
        }
    }
}

fn row_bytes(row: &[Vec<u8>]) -> usize {
    SAMPLE_OVERHEAD + row.iter().map(|value| value.len() + SAMPLE_OVERHEAD).sum::<usize>()
}

/// Which rows are kept.
enum Samples {
    /// Each with a probability.
    Rate(f64, Prng, Vec<Vec<Vec<u8>>>),
    /// So many, those with the largest random weights: the smallest of them first.
    Reservoir(usize, Prng, BinaryHeap<(std::cmp::Reverse<i64>, Vec<Vec<u8>>)>),
}

impl Samples {
    fn new(plan: &tipb::AnalyzeColumnsReq, seed: u64) -> Self {
        let random = Prng::new(seed);
        match usize::try_from(plan.sample_size) {
            Ok(size) if size > 0 => Self::Reservoir(size, random, BinaryHeap::new()),
            _ => Self::Rate(plan.sample_rate, random, Vec::new()),
        }
    }

    /// Returns the row that is not kept: the offered row, or an earlier sample.
    fn offer(&mut self, row: Vec<Vec<u8>>) -> Option<Vec<Vec<u8>>> {
        match self {
            Self::Rate(rate, random, rows) => {
                // 53 bits fill a double.
                if ((random.next_u64() >> 11) as f64 / (1u64 << 53) as f64) < *rate {
                    rows.push(row);
                    return None;
                }
                Some(row)
            }
            Self::Reservoir(size, random, rows) => {
                rows.push((std::cmp::Reverse((random.next_u64() >> 1) as i64), row));
                if rows.len() > *size { rows.pop().map(|(_, row)| row) } else { None }
            }
        }
    }

    fn into_messages(self) -> Vec<tipb::RowSample> {
        let message = |weight: i64, row: Vec<Vec<u8>>| {
            let row = row.into_iter().map(Bytes::from).collect();
            tipb::RowSample { row, weight }
        };
        match self {
            Self::Rate(_, _, rows) => rows.into_iter().map(|row| message(0, row)).collect(),
            Self::Reservoir(_, _, rows) => {
                rows.into_iter().map(|(weight, row)| message(weight.0, row)).collect()
            }
        }
    }
}
