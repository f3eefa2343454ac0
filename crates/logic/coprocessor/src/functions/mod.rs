//! The table of functions: one line for each signature that a plan can name.
//!
//! A function is written for one row, with Rust's types; the shapes in `shape` run it over
//! columns:
//!
//! ```text
//! Sig::LtReal  => binary::<f64, f64, _>(|_, a, b| a < b),
//! Sig::Length  => unary::<Text, _>(|_, text| text.len() as i64),
//! Sig::Log2    => unary::<f64, _>(|_, x| (x > 0.0).then(|| x.log2())),        // None is NULL
//! Sig::PlusInt => binary::<i64, i64, _>(plus_int),                             // may fail
//! ```
//!
//! Each file has the functions of one family and ends its `find` with `_ => return None`.

mod arguments;
mod arithmetic;
mod cast;
mod compare;
mod control;
mod hashes;
mod json;
mod like;
mod lists;
mod logic;
mod math;
mod memo;
mod patterns;
mod regexp;
mod shape;
mod text;
mod time;
mod vector;

pub use arguments::{Branches, Items, Operand};
pub(crate) use cast::real_of_text;
pub use shape::{Call, Function, Row, Run, Takes};
pub(crate) use shape::{Rows, check_result, check_size};

use crate::tipb::ScalarFuncSig;

/// The function of a signature, if it is served.
pub fn find(signature: ScalarFuncSig) -> Option<Function> {
    const FAMILIES: [fn(ScalarFuncSig) -> Option<Function>; 14] = [
        compare::find,
        lists::find,
        logic::find,
        control::find,
        arithmetic::find,
        math::find,
        cast::find,
        text::find,
        hashes::find,
        like::find,
        patterns::find,
        time::find,
        json::find,
        vector::find,
    ];
    FAMILIES.iter().find_map(|family| family(signature))
}
