//! Rows as the bytes of an answer, in either encoding.

mod chunk;
mod datums;

pub use datums::write_datum;

use crate::columns::{Batch, Column};
use crate::context::Context;
use crate::error::{Error, Result, known};
use crate::tipb::{self, EncodeType};
use crate::types::{FieldType, tp};

/// How an answer is written.
#[derive(Debug)]
pub struct Encoder {
    /// Which columns come out, and their types.
    columns: Vec<(usize, FieldType)>,
    /// The encoding in use, which may differ from the requested encoding.
    pub encode_type: EncodeType,
}

impl Encoder {
    /// For these columns of the last executor, in the form that a plan asks for.
    pub fn new(plan: &tipb::DagRequest, offsets: &[u32], schema: &[FieldType]) -> Result<Self> {
        let column = |offset: &u32| {
            let field = schema.get(*offset as usize);
            let field = field.ok_or_else(|| {
                Error::plan(format!("output column {offset} of {}", schema.len()))
            })?;
            Ok((*offset as usize, field.clone()))
        };
        let columns = offsets.iter().map(column).collect::<Result<Vec<_>>>()?;
        let layout = plan.chunk_memory_layout.unwrap_or_default();
        let encoding: EncodeType = known("encoding", plan.encode_type)?;
        let endian: tipb::Endian = known("byte order", layout.endian)?;
        let is_chunk = encoding == EncodeType::TypeChunk
            && endian == tipb::Endian::LittleEndian
            && columns.iter().all(|(_, field)| has_chunk_form(field));
        let encode_type = if is_chunk { EncodeType::TypeChunk } else { EncodeType::TypeDefault };
        Ok(Self { columns, encode_type })
    }

    /// The approximate length of an encoded batch that has rows. Only the output columns count.
    pub fn estimate(&self, batch: &Batch) -> usize {
        /// The two counts and the first offset of a column in a chunk.
        const HEAD: usize = 16;
        let overhead = HEAD + batch.rows.div_ceil(8);
        self.columns.iter().map(|(i, _)| batch.columns[*i].memory() + overhead).sum()
    }

    /// The bytes of a batch that has rows.
    pub fn encode(&self, batch: &Batch, context: &Context) -> Vec<u8> {
        let mut out = Vec::with_capacity(self.estimate(batch));
        let columns: Vec<(&Column, &FieldType)> =
            self.columns.iter().map(|(i, field)| (&batch.columns[*i], field)).collect();
        if self.encode_type == EncodeType::TypeChunk {
            columns.iter().for_each(|(column, field)| chunk::write_column(column, field, &mut out));
            return out;
        }
        for row in 0..batch.rows {
            for (column, field) in &columns {
                write_datum(column, field, row, context, &mut out);
            }
        }
        out
    }
}

/// Chunks do not know all types.
fn has_chunk_form(field: &FieldType) -> bool {
    !matches!(field.tp, tp::SET | tp::GEOMETRY | tp::NULL | 0)
}
