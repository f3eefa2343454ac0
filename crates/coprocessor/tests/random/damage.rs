//! Plans, rows and keys that are no such thing: an error, soon, with little memory.

use base::{KeyRange, Prng};
use pontoon_coprocessor::tipb::{self, ExprType, ScalarFuncSig};
use pontoon_coprocessor::{Error, Request, Result, requests, serve, shown};
use prost::Message;

use super::plain::{COLLATIONS, Expr, Kind};
use super::plan::Plan;
use super::surroundings;
use super::table::{Table, key};

/// Changes, adds, cuts or copies a few bytes.
fn mutate(data: &mut Vec<u8>, random: &mut Prng) {
    for _ in 0..1 + random.below(3) {
        let place = random.below(data.len() as u64 + 1) as usize;
        match random.below(5) {
            0 => data.truncate(place),
            1 => data.insert(place, random.next_u64() as u8),
            2 if place < data.len() => data[place] ^= 1 << random.below(8),
            3 if place < data.len() => {
                data[place] = [0, 1, 0x7f, 0x80, 0xff][random.below(5) as usize]
            }
            _ => {
                let part = data[place..].iter().copied().take(8).collect::<Vec<_>>();
                let at = random.below(data.len() as u64 + 1) as usize;
                data.splice(at..at, part);
            }
        }
    }
}

fn run(tp: i64, data: Vec<u8>, table: &mut Table) -> Result<usize> {
    let ranges = vec![KeyRange::new(key(0), key(i64::MAX))];
    let request = Request { data: data.into(), ranges, ..Request::default() };
    serve(tp, &request, &mut table.source, &surroundings()).map(|answer| answer.data.len())
}

#[test]
fn damaged_plans_are_errors() {
    for seed in 0..3000 {
        let mut random = Prng::new(seed);
        let mut table = Table::random(random.below(20), &mut random);
        let plan = Plan::random(&mut random).message(tipb::EncodeType::TypeChunk);
        let mut data = plan.encode_to_vec();
        mutate(&mut data, &mut random);
        for tp in [requests::SELECT, requests::ANALYZE, requests::CHECKSUM] {
            let length = run(tp, data.clone(), &mut table).unwrap_or_default();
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
        let plan = Plan::random(&mut random).message(tipb::EncodeType::TypeDefault);
        for (_, value) in &mut table.source.pairs {
            mutate(value, &mut random);
        }
        let _ = run(requests::SELECT, plan.encode_to_vec(), &mut table);
        for (key, value) in &mut table.source.pairs {
            mutate(key, &mut random);
            let _ = (shown::key(key, &quote), shown::untyped(value, &quote));
        }
    }
}

/// A function of itself of itself of itself … Beside the last argument stands a column.
fn deep(levels: u32, sig: ScalarFuncSig, arguments: usize) -> tipb::DagRequest {
    let column = Expr::Column(1, Kind::Int, COLLATIONS[0]).message();
    let mut condition = column.clone();
    for _ in 0..levels {
        let mut children = vec![column.encode_to_vec().into(); arguments];
        children[arguments - 1] = condition.encode_to_vec().into();
        let field_type = condition.field_type.clone();
        let tp = ExprType::ScalarFunc.into();
        let sig = sig.into();
        condition = tipb::Expr { tp, sig, children, field_type, ..tipb::Expr::default() };
    }
    let selection = Some(tipb::Selection { conditions: vec![condition] });
    let tp = tipb::ExecType::TypeSelection.into();
    let filter = tipb::Executor { tp, selection, ..<_>::default() };
    let executors = vec![Table::scan(false), filter];
    tipb::DagRequest { executors, output_offsets: vec![0], ..tipb::DagRequest::default() }
}

/// A server's threads have two mebibytes each, of which a plan may find some taken.
#[test]
fn deep_expressions_have_a_limit() {
    let functions = [
        (ScalarFuncSig::UnaryNotInt, 1, 1000),
        (ScalarFuncSig::LogicalAnd, 2, 1000),
        (ScalarFuncSig::LogicalOr, 2, 1000),
        (ScalarFuncSig::PlusInt, 2, 1000),
        (ScalarFuncSig::CaseWhenInt, 3, 333),
        (ScalarFuncSig::CoalesceInt, 2, 333),
    ];
    let all = move || {
        for (sig, arguments, most) in functions {
            let mut table = Table::random(20, &mut Prng::new(1));
            let mut run = |levels| {
                let plan = deep(levels, sig, arguments).encode_to_vec();
                run(requests::SELECT, plan, &mut table)
            };
            assert!(run(most).is_ok(), "{sig:?}");
            let refused = Error::plan("an expression of more than 1000 levels");
            assert_eq!(run(most + 1), Err(refused), "{sig:?}");
        }
    };
    let thread = std::thread::Builder::new().stack_size(3 << 19).spawn(all);
    thread.expect("a thread").join().expect("no panic");
}
