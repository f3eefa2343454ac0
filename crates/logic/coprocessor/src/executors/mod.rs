//! Executors: each takes batches of rows from the one before.

mod aggregation;
mod limit;
mod look_up;
mod plan;
mod projection;
mod scan;
mod selection;
mod summary;
mod top;

pub use plan::{Planned, plan};
pub use scan::{Scan, Scanner};

use crate::columns::Batch;
use crate::context::Context;
use crate::error::{Error, Result};
use crate::types::FieldType;

/// Bytes that an executor holds back. Above the limit rows go out early: clients sort, cut and
/// merge the rows of all answers anyway.
const HELD_BYTES_MAX: usize = 4 << 20;

/// The end of a plan whose `rows` would have to go out early, though its next step needs them all.
fn too_much_held(rows: &str) -> Error {
    Error::plan(format!("{rows} are too many for another executor to follow"))
}

/// State shared by the executors of a running request.
pub struct Run<'a> {
    /// The rules of the statement.
    pub context: &'a Context<'a>,
    /// Where the scan is.
    pub scanner: Scanner<'a>,
    /// Rows after which the request wants a page; 0: all rows.
    pub page: usize,
    /// Bytes that are read for a page; 0: any number.
    pub page_bytes: u64,
    /// Tells the time in nanoseconds.
    pub clock: fn() -> i64,
    /// The statistics of each executor, if the request asks for them.
    pub summaries: Vec<Summary>,
    /// Entries of an index whose rows are left to the client, until they are put into the answer.
    pub left_to_client: Vec<Batch>,
}

/// The execution statistics of an executor.
#[derive(Clone, Copy, Debug, Default)]
pub struct Summary {
    /// Elapsed nanoseconds, including the time of the child executors.
    pub time: u64,
    /// The number of rows returned.
    pub rows: u64,
    /// The number of batches returned.
    pub batches: u64,
}

/// A step of a plan.
pub trait Executor {
    /// The types of its columns.
    fn schema(&self) -> &[FieldType];

    /// Whether it is known that no row follows.
    fn is_done(&self) -> bool;

    /// Goes back before the first batch, if the executor can serve another request with its plan.
    fn rewind(&mut self) -> bool {
        false
    }

    /// Returns the next batch, which may be empty, or `None` after the last batch.
    fn next(&mut self, run: &mut Run<'_>) -> Result<Option<Batch>>;
}
