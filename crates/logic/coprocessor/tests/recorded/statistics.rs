//! Cases of ANALYZE and CHECKSUM.

use bytes::Bytes;
use pontoon_coprocessor::{Answer, Request, requests, tipb};
use prost::Message;
use serde_json::Value;

use super::Outcome;

/// Compares what a request counts with what was recorded. Hashes and samples have no order.
pub fn judge(case: &Value, tp: i64, request: &Request, answer: &Answer) -> Outcome {
    let recorded = super::decode::hex(&case["response"]);
    let plan = tipb::AnalyzeReq::decode(request.data.clone());
    let is_sampling = plan.is_ok_and(|plan| plan.tp() == tipb::AnalyzeType::TypeFullSampling);
    let (expected, received) = if tp == requests::CHECKSUM {
        let sums = |data: &[u8]| format!("{:?}", tipb::ChecksumResponse::decode(data));
        (sums(&recorded), sums(&answer.data))
    } else if is_sampling {
        (samples(&recorded), samples(&answer.data))
    } else {
        (index(&recorded), index(&answer.data))
    };
    if expected == received {
        return Outcome::Right;
    }
    Outcome::Wrong(format!("\n  expected {expected:.2000}\n  received {received:.2000}\n "))
}

fn samples(data: &[u8]) -> String {
    let response = tipb::AnalyzeColumnsResp::decode(data).expect("an answer");
    let mut rows = response.row_collector.expect("samples");
    rows.samples.sort_by_key(|sample| sample.row.clone());
    rows.fm_sketch.iter_mut().for_each(|sketch| sketch.hashset.sort_unstable());
    let samples: Vec<Vec<Bytes>> = rows.samples.iter().map(|sample| sample.row.clone()).collect();
    let sketches = &rows.fm_sketch;
    let nulls = &rows.null_counts;
    let sizes = &rows.total_size;
    format!("{} {nulls:?} {sizes:?} {samples:?} {sketches:?}", rows.count)
}

fn index(data: &[u8]) -> String {
    let mut response = tipb::AnalyzeIndexResp::decode(data).expect("an answer");
    if let Some(counts) = &mut response.cms {
        counts.top_n.sort_by_key(|value| value.data.clone());
    }
    if let Some(sketch) = response.collector.as_mut().and_then(|c| c.fm_sketch.as_mut()) {
        sketch.hashset.sort_unstable();
    }
    let distinct = response.collector.and_then(|collector| collector.fm_sketch);
    format!("{:?} {:?} {distinct:?}", response.hist, response.cms)
}
