//! The coprocessor: runs parts of TiDB's queries next to the rows.
//!
//! A request brings a plan, a few ranges of keys and the rules of its statement. This crate turns
//! the request into batches of bytes. The crate uses no clock, thread or engine: rows come from a
//! [`Source`], the other inputs of a request from its [`Surroundings`], and memory and time
//! from its [`Limits`].
//!
//! ```text
//!   Request ── tipb ──▶ executors ── Batch ──▶ answers ──▶ Answer
//!                         scan ◀── rows ◀── Source
//!                         selection, projection … ── expressions ── functions
//!                                                          │
//!                     columns: values of a type, and which are NULL
//!                     values:  DECIMAL, times, JSON, vectors;  collations: the order of texts
//! ```
//!
//! Every step works on a batch of rows, column by column. A batch without rows may be without
//! columns too.
//!
//! Three kinds of errors ([`Error`]): a plan that is not understood fails the statement; data that
//! have no answer give the user a number of MySQL; and a source that gave up keeps the reason.
//!
//! Where to start: [`serve`], then [`functions`] for the table of functions.

mod allowance;
mod answers;
mod checksum;
mod codec;
pub mod collations;
pub mod columns;
pub mod context;
mod error;
mod executors;
pub mod expressions;
pub mod functions;
mod rows;
mod select;
pub mod shown;
mod source;
mod statistics;
#[allow(missing_docs, clippy::all)]
pub mod tipb {
    include!(concat!(env!("OUT_DIR"), "/tipb.rs"));
}
pub mod types;
pub mod values;

pub use allowance::{Allowance, Limits, Unlimited};
pub use context::Surroundings;
pub use error::{Error, Result, codes};
pub use select::{Answer, Plans, Request};
pub use source::{Pair, Source, TakeFound, is_prefix_range};

/// The request types, as the protocol numbers them.
pub mod requests {
    /// Rows.
    pub const SELECT: i64 = 103;
    /// Statistics.
    pub const ANALYZE: i64 = 104;
    /// A checksum.
    pub const CHECKSUM: i64 = 105;
}

/// The messages of [`tipb`] as an encoded `google.protobuf.FileDescriptorSet`, by which a host
/// weighs a plan before the plan is decoded.
pub const FILE_DESCRIPTOR_SET: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/descriptors.bin"));

/// The full name of the message that a request of a type of [`requests`] carries.
pub fn message_name(tp: i64) -> &'static str {
    match tp {
        requests::SELECT => ".tipb.DAGRequest",
        requests::ANALYZE => ".tipb.AnalyzeReq",
        _ => ".tipb.ChecksumRequest",
    }
}

/// [`serve_within`] no limits.
pub fn serve(
    tp: i64,
    request: &Request,
    source: &mut dyn Source,
    surroundings: &Surroundings,
) -> Result<Answer> {
    serve_within(tp, request, source, surroundings, &Unlimited)
}

/// Serves a request of a type of [`requests`]. Errors of the data of a SELECT are part of its
/// answer.
pub fn serve_within(
    tp: i64,
    request: &Request,
    source: &mut dyn Source,
    surroundings: &Surroundings,
    limits: &dyn Limits,
) -> Result<Answer> {
    check_type(tp)?;
    match tp {
        requests::SELECT => Plans::default().select(request, source, surroundings, limits),
        requests::ANALYZE => statistics::analyze(request, source, surroundings, limits),
        _ => checksum::checksum(request, source),
    }
}

/// Refuses a type that is none of [`requests`].
pub fn check_type(tp: i64) -> Result<()> {
    match tp {
        requests::SELECT | requests::ANALYZE | requests::CHECKSUM => Ok(()),
        _ => Err(Error::plan(format!("unsupported tp {tp}: such requests are not served"))),
    }
}

/// The timestamp inside of a request, where old clients have it.
pub fn start_ts(tp: i64, data: &[u8]) -> u64 {
    use prost::Message;
    let found = match tp {
        requests::SELECT => tipb::DagRequest::decode(data).map(|plan| plan.start_ts_fallback),
        requests::ANALYZE => tipb::AnalyzeReq::decode(data).map(|plan| plan.start_ts_fallback),
        _ => tipb::ChecksumRequest::decode(data).map(|plan| plan.start_ts_fallback),
    };
    found.unwrap_or_default()
}
