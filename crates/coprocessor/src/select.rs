//! A request for rows: from the bytes of a plan to those of an answer.

use base::KeyRange;
use bytes::Bytes;
use prost::Message;

use crate::allowance::Limits;
use crate::answers::Encoder;
use crate::context::{Context, Surroundings, Warnings};
use crate::error::{Error, Result, known};
use crate::executors::{self, Executor, Run, Scanner, Summary};
use crate::source::Source;
use crate::tipb::{self, ExecType};

/// Bytes after which a page ends, however few rows it has.
const PAGE_BYTES_MAX: usize = 4 << 20;

/// Executors of a plan. Each executor calls its child on the stack; TiDB sends fewer than ten.
const STEPS_MAX: usize = 64;

/// The arguments of functions are decoded one by one, to a few times their bytes.
const PLAN_SWELL: usize = 4;

/// A request.
#[derive(Clone, Debug, Default)]
pub struct Request {
    /// The plan.
    pub data: Bytes,
    /// The ranges to scan, in key order.
    pub ranges: Vec<KeyRange>,
    /// Rows after which the answer may end; 0: none are left out.
    pub page: u64,
    /// Bytes of keys and values after which it may end; 0: none are left out. For plans without
    /// aggregates and orders.
    pub page_bytes: u64,
    /// Keys after which the answer ends, if it has a limit.
    pub keys_max: Option<u64>,
}

/// An answer.
#[derive(Clone, Debug, Default)]
pub struct Answer {
    /// An encoded message.
    pub data: Vec<u8>,
    /// The key range that the answer covers; `None` if the answer is complete.
    pub covered: Option<KeyRange>,
    /// How many pairs were read.
    pub pairs: u64,
    /// The same plan over the same data has the same answer later.
    pub can_be_kept: bool,
    /// The plan's steps, as the boards of TiKV call them.
    pub steps: Vec<&'static str>,
}

/// Serves a plan. Errors of the data are part of the answer.
pub fn select(
    request: &Request,
    source: &mut dyn Source,
    surroundings: &Surroundings,
    limits: &dyn Limits,
) -> Result<Answer> {
    let plan = tipb::DagRequest::decode(request.data.clone())
        .map_err(|cause| Error::plan(format!("the plan is damaged: {cause}")))?;
    let context = Context::new(&plan, surroundings)?.within(limits);
    context.allowance.keep(request.data.len() * PLAN_SWELL)?;
    check_steps(&plan.executors)?;
    let steps = index_side(&plan.executors)?;
    let (mut last, reverse) = executors::plan(steps, &plan, &context)?;
    let outputs = outputs(&plan, steps.len())?;
    let encoders = outputs.iter().map(|offsets| Encoder::new(&plan, offsets, last.schema()));
    let encoders = encoders.collect::<Result<Vec<_>>>()?;
    let mut run = Run {
        context: &context,
        scanner: Scanner::new(source, &request.ranges, reverse, request.keys_max),
        page: usize::try_from(request.page).unwrap_or(usize::MAX),
        page_bytes: if steps.iter().all(gives_as_it_reads) { request.page_bytes } else { 0 },
        clock: surroundings.clock,
        summaries: vec![Summary::default(); plan.executors.len()],
    };
    let (mut outputs, covered) = match collect(last.as_mut(), &encoders, &mut run) {
        Ok(collected) => collected,
        Err(Error::Data { code, text }) => return Ok(failed(code, text, &run)),
        Err(other) => return Err(other),
    };
    let Warnings { first, count, .. } = context.take_warnings();
    let is_whole = steps.len() == plan.executors.len();
    let tipb::IntermediateOutput { encode_type, chunks } =
        if is_whole { outputs.remove(0) } else { tipb::IntermediateOutput::default() };
    let response = tipb::SelectResponse {
        chunks,
        warnings: first.into_iter().map(|(code, text)| error(code, text)).collect(),
        warning_count: count as i64,
        encode_type,
        intermediate_outputs: outputs,
        execution_summaries: summaries(&plan, &run.summaries),
        output_counts: match plan.collect_range_counts {
            true => run.scanner.counts().to_vec(),
            false => Vec::new(),
        },
        ..tipb::SelectResponse::default()
    };
    let data = response.encode_to_vec();
    let pairs = pairs(&run);
    let steps = steps.iter().map(step_name).collect();
    Ok(Answer { data, covered, pairs, can_be_kept: is_whole, steps })
}

fn check_steps(steps: &[tipb::Executor]) -> Result<()> {
    if steps.len() > STEPS_MAX {
        let count = steps.len();
        return Err(Error::plan(format!("a plan of {count} executors, more than {STEPS_MAX}")));
    }
    steps.iter().try_for_each(|step| known::<ExecType>("executor", step.tp).map(drop))
}

/// The steps that are run. An index look-up takes handles from an index and reads their rows, but
/// may leave any of them to the client: here all, since rows can lie in other regions.
fn index_side(steps: &[tipb::Executor]) -> Result<&[tipb::Executor]> {
    let Some(look_up) = steps.iter().position(|step| step.tp() == ExecType::TypeIndexLookUp) else {
        return Ok(steps);
    };
    let last = steps.iter().position(|step| step.parent_idx as usize == look_up);
    let last = last.ok_or_else(|| Error::plan("an index look-up without an index"))?;
    Ok(&steps[..=last])
}

fn step_name(step: &tipb::Executor) -> &'static str {
    let groups = step.aggregation.as_ref().map_or(0, |aggregation| aggregation.group_by.len());
    match (step.tp(), groups) {
        (ExecType::TypeTableScan | ExecType::TypePartitionTableScan, _) => "batch_table_scan",
        (ExecType::TypeIndexScan, _) => "batch_index_scan",
        (ExecType::TypeSelection, _) => "batch_selection",
        (ExecType::TypeProjection, _) => "batch_projection",
        (ExecType::TypeStreamAgg, _) => "batch_stream_aggr",
        (ExecType::TypeAggregation, 0) => "batch_simple_aggr",
        (ExecType::TypeAggregation, 1) => "batch_fast_hash_aggr",
        (ExecType::TypeAggregation, _) => "batch_slow_hash_aggr",
        (ExecType::TypeTopN, _) => "batch_top_n",
        (ExecType::TypeLimit, _) => "batch_limit",
        _ => "other",
    }
}

/// Which columns go out: those of the answer, or of each channel for handles.
fn outputs(plan: &tipb::DagRequest, steps: usize) -> Result<Vec<&[u32]>> {
    if steps == plan.executors.len() {
        return Ok(vec![&plan.output_offsets]);
    }
    let channels = &plan.intermediate_output_channels;
    if channels.is_empty() {
        return Err(Error::plan("an index look-up without a channel for its handles"));
    }
    Ok(channels.iter().map(|channel| &channel.output_offsets[..]).collect())
}

/// Whether rows go out as they are read.
fn gives_as_it_reads(step: &tipb::Executor) -> bool {
    use ExecType::{TypeIndexScan, TypeProjection, TypeSelection, TypeTableScan};
    matches!(step.tp(), TypeTableScan | TypeIndexScan | TypeSelection | TypeProjection)
}

/// Rows until there are enough for a page, in the form of each encoder.
fn collect(
    last: &mut dyn Executor,
    encoders: &[Encoder],
    run: &mut Run<'_>,
) -> Result<(Vec<tipb::IntermediateOutput>, Option<KeyRange>)> {
    let output = |encoder: &Encoder| {
        let encode_type = encoder.encode_type.into();
        tipb::IntermediateOutput { encode_type, ..tipb::IntermediateOutput::default() }
    };
    let mut outputs: Vec<_> = encoders.iter().map(output).collect();
    let mut rows = 0;
    let mut bytes = 0;
    while let Some(batch) = last.next(run)? {
        if batch.rows > 0 {
            for (encoder, output) in encoders.iter().zip(&mut outputs) {
                run.context.allowance.answer_grows(bytes + encoder.estimate(&batch))?;
                let rows_data = Bytes::from(encoder.encode(&batch, run.context));
                bytes += rows_data.len();
                output.chunks.push(tipb::Chunk { rows_data });
            }
            rows += batch.rows;
            run.context.allowance.answer_grows(bytes)?;
        }
        if last.is_done() {
            break;
        }
        let is_page = run.page > 0 && (rows >= run.page || bytes >= PAGE_BYTES_MAX);
        let is_much = run.page_bytes > 0 && run.scanner.bytes() >= run.page_bytes;
        if run.scanner.is_exhausted() || is_page || is_much {
            return Ok((outputs, run.scanner.covered()));
        }
    }
    Ok((outputs, None))
}

fn pairs(run: &Run<'_>) -> u64 {
    run.scanner.counts().iter().sum::<i64>() as u64
}

fn error(code: u32, msg: String) -> tipb::Error {
    tipb::Error { code: code as i32, msg }
}

/// An answer of an error alone.
fn failed(code: u32, text: String, run: &Run<'_>) -> Answer {
    let error = Some(error(code, text));
    let response = tipb::SelectResponse { error, ..tipb::SelectResponse::default() };
    Answer { data: response.encode_to_vec(), pairs: pairs(run), ..Answer::default() }
}

fn summaries(
    plan: &tipb::DagRequest,
    summaries: &[Summary],
) -> Vec<tipb::ExecutorExecutionSummary> {
    if !plan.collect_execution_summaries {
        return Vec::new();
    }
    let summary =
        |(executor, summary): (&tipb::Executor, &Summary)| tipb::ExecutorExecutionSummary {
            time_processed_ns: summary.time,
            num_produced_rows: summary.rows,
            num_iterations: summary.batches,
            executor_id: executor.executor_id.clone(),
            concurrency: 1,
        };
    plan.executors.iter().zip(summaries).map(summary).collect()
}
