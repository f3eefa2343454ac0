//! Plans, rows and keys that are no such thing: an error, soon, with little memory.

use base::Prng;
use pontoon_coprocessor::tipb;
use pontoon_coprocessor::{Request, Result, requests, serve, shown};
use prost::Message;

use super::mutate::mutate;
use super::plan::Plan;
use super::table::Table;
use super::{everything, surroundings};

fn run(tp: i64, data: Vec<u8>, by_index: bool, table: &mut Table) -> Result<usize> {
    let ranges = everything(by_index);
    let request = Request { data: data.into(), ranges, ..Request::default() };
    serve(tp, &request, &mut table.source, &surroundings()).map(|answer| answer.data.len())
}

#[test]
fn damaged_plans_are_errors() {
    for seed in 0..3000 {
        let mut random = Prng::new(seed);
        let mut table = Table::random(random.below(20), &mut random);
        let plan = Plan::random(&mut random);
        let mut data = plan.message(tipb::EncodeType::TypeChunk).encode_to_vec();
        mutate(&mut data, &mut random);
        for tp in [requests::SELECT, requests::ANALYZE, requests::CHECKSUM] {
            let length = run(tp, data.clone(), plan.by_index, &mut table).unwrap_or_default();
            assert!(length < 1 << 20, "seed {seed}: {length} bytes of {} rows", table.rows.len());
        }
    }
}

#[test]
fn damaged_rows_are_errors() {
    let quote = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    for seed in 0..3000 {
        let mut random = Prng::new(seed);
        let mut table = Table::random(8, &mut random);
        let plan = Plan::random(&mut random);
        let data = plan.message(tipb::EncodeType::TypeDefault).encode_to_vec();
        for (_, value) in &mut table.source.pairs {
            mutate(value, &mut random);
        }
        let _ = run(requests::SELECT, data, plan.by_index, &mut table);
        for (key, value) in &mut table.source.pairs {
            mutate(key, &mut random);
            let _ = (shown::key(key, &quote), shown::untyped(value, &quote));
        }
    }
}
