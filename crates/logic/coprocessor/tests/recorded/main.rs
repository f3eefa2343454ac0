//! Requests of a real TiDB with the rows that lay in their ranges, and the answers of a real TiKV.
//!
//! A file of `cases` is a group, a line of it a case or the pairs of some. To look at one case, or
//! at those that are refused:
//!
//! ```text
//! CASE=math-07 ./x test -p pontoon-coprocessor --test recorded
//! REFUSED=1 ./x test -p pontoon-coprocessor --test recorded functions_math
//! ```

mod decode;
mod pairs;
mod statistics;

use std::collections::BTreeMap;
use std::fmt::Write;

use base::KeyRange;
use bytes::Bytes;
use decode::{Column, Row, hex};
use jiff::tz::TimeZone;
use pairs::Pairs;
use pontoon_coprocessor::{Answer, Error, Request, Surroundings, requests, serve, tipb};
use prost::Message;
use serde_json::Value;

/// Keys and values, in the order of the keys.
type Table = Vec<(Vec<u8>, Vec<u8>)>;

fn ranges(case: &Value) -> Vec<KeyRange> {
    let ranges = case["ranges"].as_array().expect("a case has ranges");
    ranges.iter().map(|range| KeyRange::new(hex(&range[0]), hex(&range[1]))).collect()
}

/// The outcome of a case.
enum Outcome {
    Right,
    Wrong(String),
    Refused(String),
}

/// The clock stands where it stood when the case was recorded.
fn clock_of(case: &Value) -> fn() -> i64 {
    thread_local!(static NOW: std::cell::Cell<i64> = const { std::cell::Cell::new(0) });
    let time = case["time"].as_u64().expect("a case has a timestamp");
    NOW.set(((time >> 18) as i64).saturating_mul(1_000_000));
    || NOW.get()
}

fn run(case: &Value, pairs: &[(Vec<u8>, Vec<u8>)]) -> Outcome {
    let data = Bytes::from(hex(&case["data"]));
    let page = case["page"].as_u64().unwrap_or_default();
    let request = Request { data, ranges: ranges(case), page, ..Request::default() };
    let mut source = Pairs::new(pairs.to_vec());
    let surroundings = Surroundings { clock: clock_of(case), zone: TimeZone::UTC, seed: 1 };
    let tp = case["tp"].as_i64().unwrap_or(requests::SELECT);
    match serve(tp, &request, &mut source, &surroundings) {
        Ok(answer) if tp != requests::SELECT => statistics::judge(case, tp, &request, &answer),
        Ok(answer) => judge(case, &request, &answer),
        Err(Error::Plan(text)) => Outcome::Refused(text),
        Err(other) => Outcome::Wrong(other.to_string()),
    }
}

/// Compares an answer with the recorded one, or with what TiDB computes where that differs.
fn judge(case: &Value, request: &Request, answer: &Answer) -> Outcome {
    let columns: Vec<Column> = decode::columns(case);
    let plan = tipb::DagRequest::decode(request.data.clone()).expect("it was just served");
    let response = tipb::SelectResponse::decode(&answer.data[..]).expect("it was just encoded");
    let code = response.error.as_ref().map(|error| error.code as u64);
    let rows = decode::rows(response.encode_type, &response.chunks, &columns, &plan);
    // The answer of an index look-up has a list for the handles that are left to the client too.
    let is_look_up = case["answer"].is_object();
    let left = response.intermediate_outputs.iter().map(|output| output.chunks.len());
    if !left.eq(is_look_up.then_some(0)) {
        return Outcome::Wrong(format!("handles {:?}", response.intermediate_outputs));
    }
    let expected = if is_look_up { &case["answer"]["rows"] } else { &case["answer"] };
    let recorded = compare(case, &case["error"], expected, &columns, code, &rows);
    let has_own = !case["tidb_answer"].is_null() || !case["tidb_error"].is_null();
    let problem = match recorded {
        Err(_) if has_own => {
            let error = &case["tidb_error"];
            let answer = &case["tidb_answer"];
            compare(case, error, answer, &columns, code, &rows).err()
        }
        other => other.err(),
    };
    if let Some(problem) = problem {
        let error = response.error.map(|error| error.msg).unwrap_or_default();
        return Outcome::Wrong(format!("{problem} {error}"));
    }
    let warnings = case["warnings"].as_u64().unwrap_or_default();
    if case["note"].is_null() && code.is_none() && response.warning_count as u64 != warnings {
        let got = &response.warnings;
        return Outcome::Wrong(format!("{warnings} warnings expected: {got:?}"));
    }
    let covered =
        case["covered"].as_array().map(|range| KeyRange::new(hex(&range[0]), hex(&range[1])));
    // The end of the last range is the same as everything.
    let end = request.ranges.last().map(|range| &range.end);
    let covered = covered
        .filter(|covered| Some(&covered.end) != end || covered.start > request.ranges[0].start);
    if covered != answer.covered {
        return Outcome::Wrong(format!("covers {:?}, expected {covered:?}", answer.covered));
    }
    Outcome::Right
}

fn compare(
    case: &Value,
    error: &Value,
    answer: &Value,
    columns: &[Column],
    code: Option<u64>,
    rows: &[Row],
) -> Result<(), String> {
    if let Some(expected) = error.as_u64() {
        let any = [1, 1105, 10000].contains(&expected);
        let is_right = code.is_some_and(|code| any || code == expected) && rows.is_empty();
        return if is_right { Ok(()) } else { Err(format!("error {expected} expected: {code:?}")) };
    }
    if let Some(code) = code {
        return Err(format!("error {code}"));
    }
    let expected = decode::expected(answer, columns);
    let aggregates = case["plan"].to_string().contains("Agg [");
    let same = |a: &Row, b: &Row| {
        a.len() == b.len()
            && columns.iter().enumerate().all(|(i, c)| c.same(&a[i], &b[i], aggregates))
    };
    let mut extra = rows.to_vec();
    let mut missing = Vec::new();
    for row in &expected {
        match extra.iter().position(|other| same(row, other)) {
            Some(place) => drop(extra.remove(place)),
            None => missing.push(row),
        }
    }
    if !missing.is_empty() || !extra.is_empty() {
        let show = |rows: &[&Row]| {
            let row = |row: &&Row| decode::show(row);
            rows.iter().take(4).map(row).collect::<Vec<_>>().join(" ")
        };
        let extra: Vec<&Row> = extra.iter().collect();
        return Err(format!("\n  expected {}\n  received {}\n ", show(&missing), show(&extra)));
    }
    let in_order = expected.iter().zip(rows).all(|(a, b)| same(a, b));
    if case["order"] == "scan" && !in_order { Err("another order".to_owned()) } else { Ok(()) }
}

/// Runs a group. No case may be wrong; of those that are refused there may be `refused`.
fn group(text: &str, refused_max: usize) {
    let mut tables: BTreeMap<u64, Table> = BTreeMap::new();
    let wanted = std::env::var("CASE").ok();
    let mut right = 0;
    let mut wrong = Vec::new();
    let mut refused = Vec::new();
    for line in text.lines() {
        let case: Value = serde_json::from_str(line).expect("a case is JSON");
        if let Some(pairs) = case["pairs"].as_array() {
            let mut pairs: Table =
                pairs.iter().map(|pair| (hex(&pair[0]), hex(&pair[1]))).collect();
            pairs.sort();
            tables.insert(case["rows"].as_u64().expect("a number"), pairs);
            continue;
        }
        let name = case["name"].as_str().expect("a case has a name");
        if wanted.as_ref().is_some_and(|wanted| !name.contains(wanted)) {
            continue;
        }
        let rows = case["rows"].as_u64().expect("a case has rows");
        match run(&case, &tables[&rows]) {
            Outcome::Right => right += 1,
            Outcome::Wrong(why) => wrong.push((name.to_owned(), case["plan"].to_string(), why)),
            Outcome::Refused(why) => refused.push((name.to_owned(), String::new(), why)),
        }
    }
    let mut report = format!("{right} right, {} wrong, {} refused", wrong.len(), refused.len());
    let shows_refused = std::env::var("REFUSED").is_ok() || wanted.is_some();
    let is_right = wrong.is_empty() && refused.len() <= refused_max;
    let shown = if shows_refused || wrong.is_empty() { &refused[..] } else { &[] };
    for (name, plan, why) in wrong.iter().chain(shown) {
        let _ = write!(report, "\n{name}: {why} {plan}");
    }
    assert!(is_right && (!shows_refused || refused.is_empty()), "{report}");
}

#[test]
fn admin() {
    group(include_str!("cases/admin.jsonl"), 0);
}

#[test]
fn analyze() {
    group(include_str!("cases/analyze.jsonl"), 0);
}

#[test]
fn bootstrap() {
    group(include_str!("cases/bootstrap.jsonl"), 0);
}

/// Recorded plans over edge values; the name of a case is the rule that it needs.
#[test]
fn edges() {
    group(include_str!("cases/edges.jsonl"), 0);
}

/// The same for a sample of nearly all signatures.
#[test]
fn edges_sample() {
    group(include_str!("cases/edges-sample.jsonl"), 0);
}

#[test]
fn errors() {
    group(include_str!("cases/errors.jsonl"), 0);
}

#[test]
fn functions_arithmetic() {
    group(include_str!("cases/functions-arithmetic.jsonl"), 0);
}

#[test]
fn functions_cast() {
    group(include_str!("cases/functions-cast.jsonl"), 0);
}

#[test]
fn functions_compare() {
    group(include_str!("cases/functions-compare.jsonl"), 0);
}

#[test]
fn functions_json() {
    group(include_str!("cases/functions-json.jsonl"), 0);
}

#[test]
fn functions_logic() {
    group(include_str!("cases/functions-logic.jsonl"), 0);
}

#[test]
fn functions_math() {
    group(include_str!("cases/functions-math.jsonl"), 0);
}

#[test]
fn functions_string() {
    group(include_str!("cases/functions-string.jsonl"), 0);
}

#[test]
fn functions_time() {
    group(include_str!("cases/functions-time.jsonl"), 0);
}

#[test]
fn functions_vector() {
    group(include_str!("cases/functions-vector.jsonl"), 0);
}

#[test]
fn paging() {
    group(include_str!("cases/paging.jsonl"), 0);
}

#[test]
fn regions() {
    group(include_str!("cases/regions.jsonl"), 0);
}

#[test]
fn scans() {
    group(include_str!("cases/scans.jsonl"), 0);
}

#[test]
fn sysbench() {
    group(include_str!("cases/sysbench.jsonl"), 0);
}

#[test]
fn tpcc() {
    group(include_str!("cases/tpcc.jsonl"), 0);
}

#[test]
fn tpch() {
    group(include_str!("cases/tpch.jsonl"), 0);
}

#[test]
fn types() {
    group(include_str!("cases/types.jsonl"), 0);
}
