//! Seeded mutations of the recorded cases, which have all types, index layouts and statistics.

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};

use base::{KeyRange, Prng};
use pontoon_coprocessor::{Error, Request, requests, serve, shown};
use serde_json::Value;

use super::decode::hex;
use super::mutate::mutate;
use super::pairs::Pairs;
use super::{MIB_MAX, Meter, surroundings};

/// Mutations of each case, unless `SEEDS` says otherwise.
const SEEDS: u64 = 24;

/// Pairs of a case that are kept: the first damaged pair ends most requests.
const PAIRS_MAX: usize = 16;

type Table = Vec<(Vec<u8>, Vec<u8>)>;

struct Case {
    name: String,
    tp: i64,
    plan: Vec<u8>,
    ranges: Vec<KeyRange>,
    pairs: Table,
}

fn cases() -> Vec<Case> {
    let folder = "tests/recorded/cases";
    let files = std::fs::read_dir(folder).expect("the cases are in the tree");
    let mut paths: Vec<_> = files.map(|file| file.expect("an entry").path()).collect();
    paths.sort();
    let read = |path| cases_of(&std::fs::read_to_string(path).expect("a file of cases"));
    paths.iter().flat_map(read).collect()
}

fn cases_of(text: &str) -> Vec<Case> {
    let mut tables: BTreeMap<u64, Table> = BTreeMap::new();
    let mut cases = Vec::new();
    for line in text.lines() {
        let case: Value = serde_json::from_str(line).expect("a case is JSON");
        let table = case["rows"].as_u64().expect("a case names its table");
        if let Some(pairs) = case["pairs"].as_array() {
            tables.insert(table, pairs.iter().map(|pair| (hex(&pair[0]), hex(&pair[1]))).collect());
            continue;
        }
        let ranges = case["ranges"].as_array().expect("a case has ranges").iter();
        let ranges: Vec<_> =
            ranges.map(|ends| KeyRange::new(hex(&ends[0]), hex(&ends[1]))).collect();
        let is_read = |pair: &&(Vec<u8>, Vec<u8>)| ranges.iter().any(|r| r.contains(&pair.0));
        cases.push(Case {
            name: case["name"].as_str().expect("a case has a name").to_owned(),
            tp: case["tp"].as_i64().unwrap_or(requests::SELECT),
            plan: hex(&case["data"]),
            pairs: tables[&table].iter().filter(is_read).take(PAIRS_MAX).cloned().collect(),
            ranges,
        });
    }
    cases
}

/// Changes bytes and keeps the length, so that the messages and offsets around them stay whole.
fn overwrite(data: &mut [u8], random: &mut Prng) {
    for _ in 0..data.len().min(1 + random.below(3) as usize) {
        let byte = &mut data[random.below(data.len() as u64) as usize];
        *byte = match random.below(3) {
            0 => *byte ^ 1 << random.below(8),
            1 => [0, 0x7f, 0x80, 0xff][random.below(4) as usize],
            _ => random.next_u64() as u8,
        };
    }
}

fn damage(data: &mut Vec<u8>, random: &mut Prng) {
    if random.one_in(4) { mutate(data, random) } else { overwrite(data, random) }
}

/// Damages the plan, or a value or a key, and serves the request. Returns whether the plan was
/// accepted.
fn serve_damaged(case: &Case, random: &mut Prng) -> bool {
    let mut plan = case.plan.clone();
    let mut pairs = case.pairs.clone();
    if pairs.is_empty() || random.one_in(2) {
        damage(&mut plan, random);
    } else {
        let (key, value) = &mut pairs[random.below(case.pairs.len() as u64) as usize];
        damage(if random.one_in(3) { &mut *key } else { &mut *value }, random);
        let quote = |bytes: &[u8]| bytes.escape_ascii().to_string();
        let _ = (shown::key(key, &quote), shown::untyped(value, &quote));
    }
    let request = Request { data: plan.into(), ranges: case.ranges.clone(), ..Request::default() };
    let answer = serve(case.tp, &request, &mut Pairs::new(pairs), &surroundings());
    !matches!(answer, Err(Error::Plan(_)))
}

#[test]
fn damaged_plans_rows_and_index_entries_cause_no_panic_and_take_little_memory() {
    let mut meter = Meter::take_turn();
    let seeds = std::env::var("SEEDS").map_or(SEEDS, |seeds| seeds.parse().expect("a number"));
    let cases = cases();
    meter.set_zero();
    let mut panics = Vec::new();
    let mut accepted = 0;
    let mut highest: f64 = 0.0;
    for (number, case) in (0u64..).zip(&cases) {
        let peak = meter.peak_mib(|| {
            for seed in 0..seeds {
                let mut random = Prng::new(number << 32 | seed);
                match catch_unwind(AssertUnwindSafe(|| serve_damaged(case, &mut random))) {
                    Ok(is_accepted) => accepted += u64::from(is_accepted),
                    Err(_) => panics.push(format!("{}, seed {seed}", case.name)),
                }
            }
        });
        // Printing the backtrace of a panic takes memory too.
        assert!(peak < MIB_MAX || !panics.is_empty(), "{}: {peak:.1} MiB", case.name);
        highest = highest.max(peak);
    }
    let all = cases.len() as u64 * seeds;
    println!("{all} damaged requests, {accepted} of them run: at most {highest:.1} MiB");
    assert!(panics.is_empty(), "{panics:#?}");
    assert!(accepted > all / 2, "only {accepted} of {all} requests got beyond their plan");
}
