//! Runs a function over a batch in slices of rows, between which a request can be ended.
//!
//! A batch has about a mebibyte of rows, but each row meets all constants of a call again, and a
//! constant may be a long text.

use std::borrow::Cow;

use crate::columns::{Column, Slots};
use crate::error::Result;
use crate::functions::{Call, Operand, Rows, check_result};
use crate::types::Kind;

/// The bytes that a function looks at in a slice, unless a single row has more.
const SLICE_BYTES: usize = 1 << 20;

/// A function of texts makes temporary copies of a row's arguments, and a function that parses or
/// changes documents makes trees: 32 bytes for an item that has two to five as text or stored.
const TEXT_SWELL: usize = 2;
const TREE_SWELL: usize = 16;

/// Shorter arguments are not searched for their longest value.
const SHORT_BYTES: usize = 4 << 10;

pub(super) fn run_in_slices(
    run: &Rows,
    call: &Call<'_>,
    arguments: &[Operand<'_>],
    rows: usize,
) -> Result<Column> {
    let allowance = &call.context.allowance;
    allowance.hold(row_memory(call, arguments))?;
    let looked_at = |values: &Operand<'_>| {
        values.column.memory().saturating_mul(if values.is_constant { rows } else { 1 })
    };
    let bytes = arguments.iter().map(looked_at).fold(0, usize::saturating_add);
    let slices = (bytes / SLICE_BYTES).clamp(1, rows.max(1));
    if slices == 1 {
        allowance.spend(bytes)?;
        return run(call, arguments, rows);
    }
    let all: Vec<u32> = (0..rows as u32).collect();
    let mut result: Option<Column> = None;
    for slice in all.chunks(rows.div_ceil(slices)) {
        allowance.spend(bytes / slices)?;
        let sliced: Vec<_> = arguments.iter().map(|values| values.of_rows(slice)).collect();
        let values = run(call, &sliced, slice.len())?;
        let result = result.get_or_insert_with(|| values.emptied());
        allowance.hold(values.memory())?;
        (0..values.len()).for_each(|row| result.push_from(&values, row));
        check_result(result.memory())?;
    }
    Ok(result.expect("there are at least two slices"))
}

/// The temporary memory that a function needs for its largest row.
fn row_memory(call: &Call<'_>, arguments: &[Operand<'_>]) -> usize {
    let longest = |values: &Operand<'_>| match &values.column.slots {
        Slots::Texts(texts) if texts.memory() > SHORT_BYTES => texts.longest(),
        _ => 0,
    };
    match arguments.iter().map(longest).sum() {
        0 => 0,
        bytes if makes_trees(call) => bytes * TREE_SWELL,
        bytes => bytes * TEXT_SWELL,
    }
}

fn makes_trees(call: &Call<'_>) -> bool {
    call.result.kind() == Kind::Json && call.name != "JsonExtractSig"
        || matches!(call.name, "JsonValidStringSig" | "JsonUnquoteSig")
}

impl Operand<'_> {
    fn of_rows(&self, rows: &[u32]) -> Operand<'_> {
        let column = match self.is_constant {
            true => Cow::Borrowed(&*self.column),
            false => Cow::Owned(self.column.pick(rows)),
        };
        Operand { column, is_constant: self.is_constant }
    }
}
