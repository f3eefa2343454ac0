//! `+`, `-`, `*`, `/`, DIV, `%`, the unary minus and ABS.

use super::shape::{Call, Function, binary, unary};
use crate::error::{Error, Result};
use crate::tipb::ScalarFuncSig as Sig;
use crate::values::{Decimal, Overflow};

/// The functions of this family.
pub(super) fn find(sig: Sig) -> Option<Function> {
    Some(match sig {
        Sig::PlusInt => integers('+', |a, b| a + b),
        Sig::MinusInt => integers('-', |a, b| a - b),
        Sig::MultiplyInt | Sig::MultiplyIntUnsigned => integers('*', |a, b| a * b),
        Sig::PlusReal => reals('+', |a, b| a + b),
        Sig::MinusReal => reals('-', |a, b| a - b),
        Sig::MultiplyReal => reals('*', |a, b| a * b),
        Sig::PlusDecimal => decimals('+', Decimal::add),
        Sig::MinusDecimal => decimals('-', Decimal::subtract),
        Sig::MultiplyDecimal => decimals('*', Decimal::multiply),
        Sig::DivideReal => binary::<f64, f64, _>(|call, a, b| {
            unless_zero(call, b == 0.0, || finite(a / b, || format!("({a} / {b})")))
        }),
        Sig::DivideDecimal => binary::<Decimal, Decimal, _>(divide),
        Sig::IntDivideInt => binary::<i64, i64, _>(|call, a, b| {
            unless_zero(call, b == 0, || {
                let a = wide(call, 0, a);
                let b = wide(call, 1, b);
                integer(call, a / b, || format!("({a} DIV {b})"))
            })
        }),
        Sig::IntDivideDecimal => binary::<Decimal, Decimal, _>(divide_to_int),
        Sig::ModReal => {
            binary::<f64, f64, _>(|call, a, b| unless_zero(call, b == 0.0, || Ok(a % b)))
        }
        Sig::ModDecimal => binary::<Decimal, Decimal, _>(|call, a, b| {
            let rest = a.remainder(b);
            unless_zero(call, rest.is_none(), || {
                decimal(rest.unwrap_or(Err(Overflow)), || format!("({a} % {b})"))
            })
        }),
        Sig::ModIntUnsignedUnsigned
        | Sig::ModIntUnsignedSigned
        | Sig::ModIntSignedUnsigned
        | Sig::ModIntSignedSigned => binary::<i64, i64, _>(|call, a, b| {
            // The sign is that of the first, so the result has room wherever the first has.
            unless_zero(call, b == 0, || Ok((wide(call, 0, a) % wide(call, 1, b)) as i64))
        }),
        Sig::UnaryMinusInt => unary::<i64, _>(|call, value| {
            let negated = i64::try_from(-wide(call, 0, value));
            negated
                .map_err(|_| Error::out_of_range("BIGINT", format!("-({})", wide(call, 0, value))))
        }),
        Sig::UnaryMinusReal => unary::<f64, _>(|_, value| -value),
        Sig::UnaryMinusDecimal => unary::<Decimal, _>(|_, value| value.negated()),
        _ => return None,
    })
}

/// An argument with its sign, or with none.
fn wide(call: &Call<'_>, argument: usize, value: i64) -> i128 {
    if call.is_unsigned(argument) { i128::from(value as u64) } else { i128::from(value) }
}

/// The result of integers. It has no sign if a side has none, and must be in the range of its type.
fn integer(call: &Call<'_>, value: i128, text: impl Fn() -> String) -> Result<i64> {
    if call.is_unsigned(0) || call.is_unsigned(1) {
        let unsigned = u64::try_from(value).map(|value| value as i64);
        return unsigned.map_err(|_| Error::out_of_range("BIGINT UNSIGNED", text()));
    }
    i64::try_from(value).map_err(|_| Error::out_of_range("BIGINT", text()))
}

fn integers(sign: char, f: fn(i128, i128) -> i128) -> Function {
    binary::<i64, i64, _>(move |call, a, b| {
        let a = wide(call, 0, a);
        let b = wide(call, 1, b);
        integer(call, f(a, b), || format!("({a} {sign} {b})"))
    })
}

/// An infinite double is an error.
pub(super) fn finite(value: f64, text: impl Fn() -> String) -> Result<f64> {
    if value.is_finite() { Ok(value) } else { Err(Error::out_of_range("DOUBLE", text())) }
}

fn reals(sign: char, f: fn(f64, f64) -> f64) -> Function {
    binary::<f64, f64, _>(move |_, a, b| finite(f(a, b), || format!("({a} {sign} {b})")))
}

fn decimal(value: Result<Decimal, Overflow>, text: impl Fn() -> String) -> Result<Decimal> {
    value.map_err(|_| Error::out_of_range("DECIMAL", text()))
}

fn decimals(sign: char, f: fn(&Decimal, &Decimal) -> Result<Decimal, Overflow>) -> Function {
    binary::<Decimal, Decimal, _>(move |_, a, b| decimal(f(a, b), || format!("({a} {sign} {b})")))
}

/// Division by 0 is NULL (1365).
fn unless_zero<T>(
    call: &Call<'_>,
    is_zero: bool,
    value: impl FnOnce() -> Result<T>,
) -> Result<Option<T>> {
    if is_zero {
        return call.context.division_by_zero().map(|()| None);
    }
    value().map(Some)
}

fn divide(call: &Call<'_>, a: &Decimal, b: &Decimal) -> Result<Option<Decimal>> {
    let quotient = a.divide(b, call.context.division_decimals);
    unless_zero(call, quotient.is_none(), || {
        decimal(quotient.unwrap_or(Err(Overflow)), || format!("({a} / {b})"))
    })
}

fn divide_to_int(call: &Call<'_>, a: &Decimal, b: &Decimal) -> Result<Option<i64>> {
    let quotient = a.divide(b, call.context.division_decimals);
    unless_zero(call, quotient.is_none(), || {
        let quotient = quotient.and_then(Result::ok);
        let is_unsigned = call.is_unsigned(0) || call.is_unsigned(1);
        let whole = quotient.and_then(|quotient| match is_unsigned {
            true => quotient.to_unsigned().map(|value| value as i64),
            false => quotient.to_int(),
        });
        let kind = if is_unsigned { "BIGINT UNSIGNED" } else { "BIGINT" };
        whole.ok_or_else(|| Error::out_of_range(kind, format!("({a} DIV {b})")))
    })
}
