//! ANALYZE: what a table's values look like, in a few numbers.

mod columns;
mod index;
mod sampling;
mod sketches;

use prost::Message;

use crate::allowance::Limits;
use crate::columns::Batch;
use crate::context::{Context, Surroundings};
use crate::error::{Error, Result, known};
use crate::executors::{Executor, Run, Scan, Scanner};
use crate::select::{Answer, Request};
use crate::source::Source;
use crate::tipb::{self, AnalyzeType};

/// Bytes that a sampled value takes beside its own: a handle, and the allocator's overhead.
const SAMPLE_OVERHEAD: usize = 48;

/// Serves a request for statistics.
pub fn analyze(
    request: &Request,
    source: &mut dyn Source,
    surroundings: &Surroundings,
    limits: &dyn Limits,
) -> Result<Answer> {
    let plan = tipb::AnalyzeReq::decode(request.data.clone())
        .map_err(|cause| Error::plan(format!("the request for statistics is damaged: {cause}")))?;
    let rules = tipb::DagRequest {
        flags: plan.flags,
        time_zone_offset: plan.time_zone_offset,
        ..tipb::DagRequest::default()
    };
    let context = Context::new(&rules, surroundings)?.within(limits);
    let mut run = Run {
        context: &context,
        scanner: Scanner::new(source, &request.ranges, false, None),
        page: 0,
        page_bytes: 0,
        clock: surroundings.clock,
        summaries: Vec::new(),
        left_to_client: Vec::new(),
    };
    let columns = || plan.col_req.as_ref().ok_or_else(|| Error::plan("statistics of no column"));
    let index = || plan.idx_req.as_ref().ok_or_else(|| Error::plan("statistics of no index"));
    let data = match known("type of statistics", plan.tp)? {
        AnalyzeType::TypeFullSampling => sampling::collect(columns()?, &mut run)?.encode_to_vec(),
        AnalyzeType::TypeColumn => columns::collect(columns()?, None, &mut run)?.0.encode_to_vec(),
        AnalyzeType::TypeIndex => index::collect(index()?, b"_i", &mut run)?.encode_to_vec(),
        AnalyzeType::TypeCommonHandle => index::collect(index()?, b"_r", &mut run)?.encode_to_vec(),
        AnalyzeType::TypeMixed => {
            let (columns, index) = columns::collect(columns()?, Some(index()?), &mut run)?;
            let columns_resp = Some(columns);
            tipb::AnalyzeMixedResp { columns_resp, index_resp: index }.encode_to_vec()
        }
        AnalyzeType::TypeSampleIndex => {
            return Err(Error::plan("statistics of type TypeSampleIndex are not served"));
        }
    };
    let pairs = run.scanner.counts().iter().sum::<i64>() as u64;
    Ok(Answer { data, pairs, ..Answer::default() })
}

/// Calls `add` with all rows, batch by batch. `add` returns the bytes that are collected so far.
fn each_batch(
    scan: &mut Scan,
    run: &mut Run<'_>,
    mut add: impl FnMut(&Context, &Batch) -> Result<usize>,
) -> Result<()> {
    while let Some(batch) = scan.next(run)? {
        if batch.rows > 0 {
            let bytes = add(run.context, &batch)?;
            run.context.allowance.answer_grows(bytes)?;
        }
    }
    Ok(())
}
