//! A request for rows: from the bytes of a plan to those of an answer.

use base::KeyRange;
use bytes::Bytes;
use prost::Message;

use crate::allowance::Limits;
use crate::answers::Encoder;
use crate::columns::Batch;
use crate::context::{Context, Surroundings, Warnings};
use crate::error::{Error, Result, known};
use crate::executors::{self, Planned, Run, Scanner, Summary};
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

/// Serves plans in turn. A plan that comes again at once is decoded and built once, if
/// its executors can begin anew: the point selects of a message mostly differ in their ranges
/// alone.
#[derive(Default)]
pub struct Plans {
    last: Option<Select>,
}

impl Plans {
    /// Serves a request for rows. Errors of the data are part of the answer.
    pub fn select(
        &mut self,
        request: &Request,
        source: &mut dyn Source,
        surroundings: &Surroundings,
        limits: &dyn Limits,
    ) -> Result<Answer> {
        let (plan, built) = match self.last.take().filter(|last| last.data == request.data) {
            Some(last) => (last.plan, Some(last.built)),
            None => (decode(&request.data)?, None),
        };
        let context = Context::new(&plan, surroundings)?.within(limits);
        context.allowance.keep(request.data.len() * PLAN_SWELL)?;
        let mut built = built.map_or_else(|| Built::new(&plan, &context), Ok)?;
        let Planned { reverse, points, has_pages, .. } = built.executors;
        let keys_max = request.keys_max.filter(|_| has_pages);
        let scanner = Scanner::new(source, &request.ranges, reverse, keys_max);
        let is_streamed = plan.executors.iter().all(gives_as_it_reads);
        let mut run = Run {
            context: &context,
            scanner: scanner.with_points(points),
            page: if has_pages { usize::try_from(request.page).unwrap_or(usize::MAX) } else { 0 },
            page_bytes: if is_streamed { request.page_bytes } else { 0 },
            clock: surroundings.clock,
            summaries: vec![Summary::default(); plan.executors.len()],
            left_to_client: Vec::new(),
        };
        let (answer, has_warnings) = match built.answer(&plan, &mut run) {
            Err(Error::Data { code, text }) => return Ok(failed(code, text, &run)),
            other => other?,
        };
        // A warning may come from work that is done once, and would be missing the next time.
        if !has_warnings && built.executors.last.rewind() {
            self.last = Some(Select { data: request.data.clone(), plan, built });
        }
        Ok(answer)
    }
}

/// A plan in its three forms.
struct Select {
    data: Bytes,
    plan: Box<tipb::DagRequest>,
    built: Built,
}

fn decode(data: &Bytes) -> Result<Box<tipb::DagRequest>> {
    let plan = tipb::DagRequest::decode(data.clone());
    plan.map(Box::new).map_err(|cause| Error::plan(format!("the plan is damaged: {cause}")))
}

/// The executors of a plan, and the forms in which their rows go out.
struct Built {
    executors: Planned,
    rows: Encoder,
    /// One for each channel of entries that a look-up leaves to the client.
    entries: Vec<Encoder>,
}

impl Built {
    fn new(plan: &tipb::DagRequest, context: &Context) -> Result<Self> {
        check_steps(&plan.executors)?;
        let executors = executors::plan(plan, context)?;
        let rows = Encoder::new(plan, &plan.output_offsets, executors.last.schema())?;
        let channels = &plan.intermediate_output_channels;
        let entries = match &executors.entries {
            Some(_) if channels.is_empty() => {
                return Err(Error::plan("an index look-up without a channel for its handles"));
            }
            Some(schema) => {
                let encoder = |channel: &tipb::IntermediateOutputChannel| {
                    Encoder::new(plan, &channel.output_offsets, schema)
                };
                channels.iter().map(encoder).collect::<Result<_>>()?
            }
            None => Vec::new(),
        };
        Ok(Self { executors, rows, entries })
    }

    /// Runs the plan. Returns the answer, and whether it has warnings.
    fn answer(&mut self, plan: &tipb::DagRequest, run: &mut Run<'_>) -> Result<(Answer, bool)> {
        let channel = |encoder: &Encoder| tipb::IntermediateOutput {
            encode_type: encoder.encode_type.into(),
            chunks: Vec::new(),
        };
        let mut response = tipb::SelectResponse {
            encode_type: self.rows.encode_type.into(),
            intermediate_outputs: self.entries.iter().map(channel).collect(),
            ..tipb::SelectResponse::default()
        };
        let covered = self.collect(&mut response, run)?;
        let Warnings { first, count, .. } = run.context.take_warnings();
        response.warnings = first.into_iter().map(|(code, text)| error(code, text)).collect();
        response.warning_count = count as i64;
        response.execution_summaries = summaries(plan, &run.summaries);
        if plan.collect_range_counts {
            response.output_counts = run.scanner.counts().to_vec();
        }
        let answer = Answer {
            data: response.encode_to_vec(),
            covered,
            pairs: pairs(run),
            // The rows of a look-up may lie in other regions, whose writes the version misses.
            can_be_kept: self.entries.is_empty(),
            steps: plan.executors.iter().map(step_name).collect(),
        };
        Ok((answer, count > 0))
    }

    /// Adds rows until there are enough for a page. Returns the range of a page that is not the
    /// last.
    fn collect(
        &mut self,
        response: &mut tipb::SelectResponse,
        run: &mut Run<'_>,
    ) -> Result<Option<KeyRange>> {
        let context = run.context;
        let last = &mut self.executors.last;
        let mut rows = 0;
        let mut bytes = 0;
        while let Some(batch) = last.next(run)? {
            add_chunk(&self.rows, &batch, context, &mut bytes, &mut response.chunks)?;
            rows += batch.rows;
            for left in std::mem::take(&mut run.left_to_client) {
                for (encoder, channel) in
                    self.entries.iter().zip(&mut response.intermediate_outputs)
                {
                    add_chunk(encoder, &left, context, &mut bytes, &mut channel.chunks)?;
                }
            }
            if last.is_done() {
                break;
            }
            let is_page = run.page > 0 && (rows >= run.page || bytes >= PAGE_BYTES_MAX);
            let is_much = run.page_bytes > 0 && run.scanner.bytes() >= run.page_bytes;
            if run.scanner.is_exhausted() || is_page || is_much {
                return Ok(run.scanner.covered());
            }
        }
        Ok(None)
    }
}

/// Adds the rows of a batch to an answer of so many `bytes`.
fn add_chunk(
    encoder: &Encoder,
    batch: &Batch,
    context: &Context,
    bytes: &mut usize,
    chunks: &mut Vec<tipb::Chunk>,
) -> Result<()> {
    if batch.rows == 0 {
        return Ok(());
    }
    context.allowance.answer_grows(*bytes + encoder.estimate(batch))?;
    let rows_data = Bytes::from(encoder.encode(batch, context));
    *bytes += rows_data.len();
    chunks.push(tipb::Chunk { rows_data });
    context.allowance.answer_grows(*bytes)
}

fn check_steps(steps: &[tipb::Executor]) -> Result<()> {
    if steps.len() > STEPS_MAX {
        let count = steps.len();
        return Err(Error::plan(format!("a plan of {count} executors, more than {STEPS_MAX}")));
    }
    steps.iter().try_for_each(|step| known::<ExecType>("executor", step.tp).map(drop))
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
        (ExecType::TypeIndexLookUp, _) => "batch_index_lookup",
        _ => "other",
    }
}

/// Whether rows go out as they are read.
fn gives_as_it_reads(step: &tipb::Executor) -> bool {
    use ExecType::{TypeIndexScan, TypeProjection, TypeSelection, TypeTableScan};
    matches!(step.tp(), TypeTableScan | TypeIndexScan | TypeSelection | TypeProjection)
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
