//! Random plans over random rows: whole columns at a time come to the same as row by row, in both
//! encodings, in pages of any size. And bytes that are no plans, rows or keys are errors.
//!
//! ```text
//! SEED=17 ./x test -p pontoon-coprocessor --test random
//! ```

mod damage;
#[allow(dead_code)] // What the recorded cases alone need.
#[path = "../recorded/decode.rs"]
mod decode;
mod limits;
mod mutate;
#[path = "../recorded/pairs.rs"]
mod pairs;
mod plain;
mod plan;
mod table;

use base::{KeyRange, Prng};
use decode::{Column, Row};
use jiff::tz::TimeZone;
use plain::{Kind, Value};
use plan::{Plan, Step};
use pontoon_coprocessor::{Answer, Error, Request, Surroundings, requests, serve, tipb};
use prost::Message;
use table::{Table, index_key, key};
use tipb::{EncodeType, ExprType};

const SEEDS: std::ops::Range<u64> = 0..1500;

fn surroundings() -> Surroundings {
    Surroundings { clock: || 0, zone: TimeZone::UTC, seed: 1 }
}

/// The columns of an answer, as its reader knows them.
fn columns(plan: &Plan) -> Vec<Column> {
    let name = |(kind, _): &(Kind, i32)| match kind {
        Kind::Int => "BIGINT",
        Kind::Real => "DOUBLE",
        Kind::Decimal => "DECIMAL(40,2)",
        Kind::String => "VARCHAR",
        Kind::Time => "DATETIME",
        Kind::Duration => "TIME",
        Kind::Json => "JSON",
    };
    plan.schema.iter().map(|column| Column::read(name(column))).collect()
}

/// The rows of an answer, and the range that it covers if that is not all. `None`: the data have no
/// answer.
fn ask(
    plan: &Plan,
    table: &mut Table,
    encoding: EncodeType,
    ranges: Vec<KeyRange>,
    page: &Request,
) -> Option<(Vec<Row>, Option<KeyRange>)> {
    let message = plan.message(encoding);
    let data = message.encode_to_vec().into();
    let request = Request { data, ranges, ..page.clone() };
    let answer: Result<Answer, Error> =
        serve(requests::SELECT, &request, &mut table.source, &surroundings());
    let answer = answer.expect("the plan is a right one");
    let response = tipb::SelectResponse::decode(&answer.data[..]).expect("an answer");
    if response.error.is_some() {
        return None;
    }
    assert_eq!(response.encode_type, i32::from(encoding));
    let rows = decode::rows(response.encode_type, &response.chunks, &columns(plan), &message);
    Some((rows, answer.covered))
}

/// All pages, as a client asks for them.
fn pages(plan: &Plan, table: &mut Table, size: &Request) -> Option<Vec<Row>> {
    let mut rows = Vec::new();
    let mut left = everything(plan.by_index);
    loop {
        let (page, covered) = ask(plan, table, EncodeType::TypeChunk, left.clone(), size)?;
        rows.extend(page);
        let Some(covered) = covered else { return Some(rows) };
        let rest = |range: &KeyRange| match plan.desc {
            true => KeyRange { end: range.end.clone().min(covered.start.clone()), ..range.clone() },
            false => {
                KeyRange { start: range.start.clone().max(covered.end.clone()), ..range.clone() }
            }
        };
        let next: Vec<KeyRange> =
            left.iter().map(rest).filter(|range| range.start < range.end).collect();
        assert_ne!(next, left, "a page goes on");
        if next.is_empty() {
            return Some(rows);
        }
        left = next;
    }
}

/// The index or the records, in two ranges.
fn everything(by_index: bool) -> Vec<KeyRange> {
    if by_index {
        let middle = index_key(&[Value::Int(2)]);
        let end = [index_key(&[]), vec![0xff]].concat();
        return vec![KeyRange::new(index_key(&[]), middle.clone()), KeyRange::new(middle, end)];
    }
    vec![KeyRange::new(key(0), key(50)), KeyRange::new(key(50), key(i64::MAX))]
}

/// Whether pages came to the same. Clients sort, cut and merge the rows of all pages again.
fn judge_pages(plan: &Plan, expected: &[Row], paged: Vec<Row>) -> bool {
    match plan.steps.last() {
        Some(Step::Limit(limit)) => paged.iter().take(*limit).eq(expected),
        Some(Step::Top { .. }) => expected.iter().all(|row| paged.contains(row)),
        // A group that is cut in two has two parts of each count.
        Some(Step::Group { items, .. }) => {
            let counts = items.iter().map(|(tp, _)| *tp == ExprType::Count);
            let count = |row: &Row| -> u64 {
                let counts = row.iter().zip(counts.clone()).filter(|(_, is_count)| *is_count);
                let number = |text: &Option<Vec<u8>>| {
                    String::from_utf8_lossy(text.as_deref().unwrap_or_default()).parse::<u64>()
                };
                counts.map(|(text, _)| number(text).expect("a count")).sum()
            };
            let all = |rows: &[Row]| rows.iter().map(count).sum::<u64>();
            all(expected) == all(&paged) && expected.is_empty() == paged.is_empty()
        }
        _ => paged == expected,
    }
}

fn try_seed(seed: u64) -> Result<bool, String> {
    let mut random = Prng::new(seed);
    let count = random.below(300);
    let mut table = Table::random(count, &mut random);
    let plan = Plan::random(&mut random);
    let expected = plan.rows(&table).ok().map(|rows| {
        let texts = |row: Vec<Value>| row.iter().map(Value::text).collect::<Row>();
        rows.into_iter().map(texts).collect::<Vec<_>>()
    });
    let whole = Request::default();
    let chunk = ask(&plan, &mut table, EncodeType::TypeChunk, everything(plan.by_index), &whole);
    let datums = ask(&plan, &mut table, EncodeType::TypeDefault, everything(plan.by_index), &whole);
    let is_limited = matches!(plan.steps.last(), Some(Step::Limit(_)));
    let (Some(expected), Some((chunk, _)), Some((datums, _))) = (&expected, &chunk, &datums) else {
        // Rows behind a limit need not be looked at.
        let is_same = expected.is_none() == chunk.is_none() && chunk.is_none() == datums.is_none();
        let failed = || format!("{plan:#?}\nonly one way has no answer: {expected:?}\n{chunk:?}");
        return if is_same || is_limited { Ok(false) } else { Err(failed()) };
    };
    if expected != chunk || expected != datums {
        return Err(format!(
            "{plan:#?}\nexpected {expected:?}\nchunk {chunk:?}\ndatums {datums:?}"
        ));
    }
    let size = 1 + random.below(200);
    let sizes = [
        Request { page: size, ..Request::default() },
        Request { page: 1000, page_bytes: size * 30, ..Request::default() },
        Request { keys_max: Some(size), ..Request::default() },
    ];
    for size in &sizes {
        if let Some(paged) = pages(&plan, &mut table, size)
            && !judge_pages(&plan, expected, paged.clone())
        {
            return Err(format!("{plan:#?}\nexpected {expected:?}\npages {size:?} {paged:?}"));
        }
    }
    Ok(!expected.is_empty())
}

#[test]
fn columns_come_to_the_same_as_rows() {
    let only = std::env::var("SEED").ok().and_then(|seed| seed.parse().ok());
    let seeds = only.map_or(SEEDS, |seed| seed..seed + 1);
    let mut with_rows = 0;
    for seed in seeds {
        match try_seed(seed) {
            Ok(has_rows) => with_rows += u64::from(has_rows),
            Err(report) => panic!("SEED={seed}\n{report}"),
        }
    }
    assert!(only.is_some() || with_rows > SEEDS.end / 2, "{with_rows} plans have rows");
}
