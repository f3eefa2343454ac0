//! Statistics of single columns, as clients asked for them before they took whole rows.

use base::Prng;
use bytes::Bytes;

use super::index::IndexStatistics;
use super::sketches::{Counts, Distinct, Spread};
use super::{SAMPLE_OVERHEAD, each_batch};
use crate::answers::write_datum;
use crate::codec::{self, datum};
use crate::collations::Collation;
use crate::columns::{Column, Text};
use crate::context::Context;
use crate::error::Result;
use crate::executors::{Run, Scan};
use crate::tipb;
use crate::types::{FieldType, Kind};

/// Gathers statistics of columns, and of the clustered key that they make up if `index` is there.
pub(super) fn collect(
    plan: &tipb::AnalyzeColumnsReq,
    index: Option<&tipb::AnalyzeIndexReq>,
    run: &mut Run<'_>,
) -> Result<(tipb::AnalyzeColumnsResp, Option<tipb::AnalyzeIndexResp>)> {
    let primary = &plan.primary_column_ids;
    let changed = &plan.primary_prefix_column_ids;
    let mut scan = Scan::table(&plan.columns_info, primary, changed)?;
    let fields: Vec<_> = plan.columns_info.iter().map(FieldType::from).collect();
    let has_handle = plan.columns_info.first().is_some_and(|column| column.pk_handle);
    let mut handles = has_handle.then(|| Spread::new(plan.bucket_size, false));
    let sampled = &fields[usize::from(has_handle)..];
    let sketches = sampled.len() * Counts::bytes(plan.cmsketch_depth, plan.cmsketch_width)?;
    run.context.allowance.answer_grows(sketches)?;
    let mut samples = sampled.iter().map(|_| Samples::new(plan)).collect::<Result<Vec<_>>>()?;
    let mut key = index.map(IndexStatistics::new).transpose()?;
    let mut random = Prng::new(run.context.seed);
    each_batch(&mut scan, run, |context, batch| {
        for row in 0..batch.rows {
            let mut columns = batch.columns.iter().zip(&fields);
            if let Some(handles) = &mut handles {
                let (column, field) = columns.next().expect("the handle is the first column");
                handles.add(&datum(column, field, row, context));
            }
            for ((column, field), samples) in columns.zip(&mut samples) {
                samples.add(column, field, row, context, &mut random);
            }
            if let Some(key) = &mut key {
                let parts = primary.iter().filter_map(|id| {
                    plan.columns_info.iter().position(|column| column.column_id == *id)
                });
                let parts = parts.map(|i| key_datum(&batch.columns[i], &fields[i], row, context));
                key.add(&parts.collect::<Vec<_>>().concat())?;
            }
        }
        Ok(sketches + samples.iter().map(Samples::memory).sum::<usize>())
    })?;
    let columns = tipb::AnalyzeColumnsResp {
        collectors: samples.into_iter().map(Samples::into_message).collect(),
        pk_hist: handles.map(Spread::into_message),
        row_collector: None,
    };
    Ok((columns, key.map(IndexStatistics::into_message)))
}

fn datum(column: &Column, field: &FieldType, row: usize, context: &Context) -> Vec<u8> {
    let mut out = Vec::new();
    write_datum(column, field, row, context, &mut out);
    out
}

fn text(column: &Column, field: &FieldType, row: usize) -> Option<Vec<u8>> {
    let text = if field.kind() == Kind::Text { column.get::<Text>(row) } else { None };
    let collation = field.collate().unwrap_or(Collation::Bytes);
    text.map(|text| collation.key(text).into_owned())
}

/// The value as a key has it.
fn key_datum(column: &Column, field: &FieldType, row: usize, context: &Context) -> Vec<u8> {
    let Some(text) = text(column, field, row) else { return datum(column, field, row, context) };
    let mut out = vec![datum::KEY_BYTES];
    base::codec::encode_bytes_to(&text, &mut out);
    out
}

/// The value as clients hash their constants: short integers, and the keys of texts.
fn hashed_datum(value: &[u8], text: Option<&[u8]>) -> Vec<u8> {
    let mut out = Vec::new();
    if let Some(text) = text {
        out.push(datum::BYTES);
        codec::write_varint(text.len() as i64, &mut out);
        out.extend_from_slice(text);
        return out;
    }
    match (value[0], value[1..].first_chunk()) {
        (datum::INT | datum::DURATION, Some(bytes)) => {
            out.push(datum::VAR_INT);
            let number = codec::read_comparable_int(bytes).expect("eight bytes");
            codec::write_varint(number, &mut out);
        }
        (datum::UNSIGNED, Some(bytes)) => {
            out.push(datum::VAR_UNSIGNED);
            codec::write_uvarint(u64::from_be_bytes(*bytes), &mut out);
        }
        _ => out.extend_from_slice(value),
    }
    out
}

/// A column.
struct Samples {
    most: usize,
    values: Vec<Bytes>,
    value_bytes: usize,
    nulls: i64,
    count: i64,
    size: i64,
    distinct: Distinct,
    counts: Option<Counts>,
}

impl Samples {
    fn new(plan: &tipb::AnalyzeColumnsReq) -> Result<Self> {
        Ok(Self {
            most: usize::try_from(plan.sample_size).unwrap_or_default(),
            values: Vec::new(),
            value_bytes: 0,
            nulls: 0,
            count: 0,
            size: 0,
            distinct: Distinct::new(plan.sketch_size),
            counts: Counts::new(plan.cmsketch_depth, plan.cmsketch_width)?,
        })
    }

    fn memory(&self) -> usize {
        self.value_bytes + self.values.len() * SAMPLE_OVERHEAD + self.distinct.memory()
    }

    fn add(
        &mut self,
        column: &Column,
        field: &FieldType,
        row: usize,
        context: &Context,
        random: &mut Prng,
    ) {
        if column.is_null(row) {
            self.nulls += 1;
            return;
        }
        let value = datum(column, field, row, context);
        let hashed = hashed_datum(&value, text(column, field, row).as_deref());
        self.count += 1;
        self.size += value.len() as i64 - 1;
        self.distinct.add(&hashed);
        if let Some(counts) = &mut self.counts {
            counts.add(&hashed);
        }
        if self.values.len() < self.most {
            self.value_bytes += value.len();
            self.values.push(value.into());
        } else if let Some(kept) =
            self.values.get_mut((random.next_u64() % self.count as u64) as usize)
        {
            self.value_bytes = self.value_bytes + value.len() - kept.len();
            *kept = value.into();
        }
    }

    fn into_message(self) -> tipb::SampleCollector {
        tipb::SampleCollector {
            samples: self.values,
            null_count: self.nulls,
            count: self.count,
            fm_sketch: Some(self.distinct.into_message()),
            cm_sketch: self.counts.map(Counts::into_message),
            total_size: self.size,
        }
    }
}
