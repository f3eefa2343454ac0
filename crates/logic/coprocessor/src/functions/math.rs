//! Functions of numbers: ABS, CEIL, ROUND, LOG, SIN and their like.

use super::arithmetic::finite;
use super::shape::{Call, Function, Takes, binary, each_row, nullary, ternary, unary};
use crate::columns::Text;
use crate::error::{Error, Result, codes};
use crate::tipb::ScalarFuncSig as Sig;
use crate::types::Kind;
use crate::values::{Decimal, Rounding};

/// The functions of this family.
pub(super) fn find(sig: Sig) -> Option<Function> {
    Some(match sig {
        Sig::AbsInt => unary::<i64, _>(|_, x| {
            x.checked_abs().ok_or_else(|| Error::out_of_range("BIGINT", format!("abs({x})")))
        }),
        Sig::AbsUInt | Sig::CeilIntToInt | Sig::FloorIntToInt | Sig::RoundInt => {
            unary::<i64, _>(|_, x| x)
        }
        Sig::AbsReal => unary::<f64, _>(|_, x| x.abs()),
        Sig::AbsDecimal => unary::<Decimal, _>(|_, x| x.size()),
        Sig::CeilReal => unary::<f64, _>(|_, x| x.ceil()),
        Sig::FloorReal => unary::<f64, _>(|_, x| x.floor()),
        Sig::CeilDecToInt => unary::<Decimal, _>(|call, x| whole(call, x, Rounding::Ceiling)),
        Sig::FloorDecToInt => unary::<Decimal, _>(|call, x| whole(call, x, Rounding::Floor)),
        Sig::CeilDecToDec => unary::<Decimal, _>(|_, x| rounded(x, Rounding::Ceiling)),
        Sig::FloorDecToDec => unary::<Decimal, _>(|_, x| rounded(x, Rounding::Floor)),
        Sig::RoundDec => unary::<Decimal, _>(|_, x| rounded(x, Rounding::HalfAway)),
        Sig::RoundReal => unary::<f64, _>(|_, x| x.round_ties_even()),
        Sig::Sign => unary::<f64, _>(|_, x| i64::from(x > 0.0) - i64::from(x < 0.0)),
        Sig::Pi => nullary(|_| std::f64::consts::PI),
        Sig::Crc32 => unary::<Text, _>(|_, text| i64::from(crc32fast::hash(text))),
        Sig::Conv => ternary::<Text, i64, i64, _>(|_, text, from, to| conv(text, from, to)),
        Sig::RandWithSeedFirstGen => each_row(Takes::these([Kind::Int]), |_, row| {
            first_random(row.get::<i64>(0).unwrap_or(0))
        }),
        other => return real(other),
    })
}

/// Functions of doubles. `None` is NULL.
fn real(sig: Sig) -> Option<Function> {
    Some(match sig {
        Sig::Log1Arg => logarithm(f64::ln),
        Sig::Log2 => logarithm(f64::log2),
        Sig::Log10 => logarithm(f64::log10),
        Sig::Log2Args => binary::<f64, f64, _>(|call, base, x| {
            let is_fine = x > 0.0 && base > 0.0 && base != 1.0;
            if !is_fine {
                call.context.warn(codes::INVALID_LOGARITHM, "Invalid argument for logarithm");
            }
            is_fine.then(|| x.ln() / base.ln())
        }),
        Sig::Sqrt => unary::<f64, _>(|_, x| (x >= 0.0).then(|| x.sqrt())),
        Sig::Acos => unary::<f64, _>(|_, x| (x.abs() <= 1.0).then(|| x.acos())),
        Sig::Asin => unary::<f64, _>(|_, x| (x.abs() <= 1.0).then(|| x.asin())),
        Sig::Atan1Arg => unary::<f64, _>(|_, x| x.atan()),
        Sig::Atan2Args => binary::<f64, f64, _>(|_, y, x| y.atan2(x)),
        Sig::Sin => unary::<f64, _>(|_, x| x.sin()),
        Sig::Cos => unary::<f64, _>(|_, x| x.cos()),
        Sig::Cot => unary::<f64, _>(|_, x| finite(1.0 / x.tan(), || format!("cot({x})"))),
        Sig::Degrees => {
            unary::<f64, _>(|_, x| finite(x.to_degrees(), || format!("degrees({x:e})")))
        }
        Sig::Radians => unary::<f64, _>(|_, x| x.to_radians()),
        Sig::Exp => unary::<f64, _>(|_, x| finite(x.exp(), || format!("exp({x})"))),
        Sig::Pow => binary::<f64, f64, _>(|_, x, y| finite(x.powf(y), || format!("pow({x}, {y})"))),
        _ => return None,
    })
}

/// NULL for a number that is not positive (3020).
fn logarithm(f: fn(f64) -> f64) -> Function {
    unary::<f64, _>(move |call: &Call<'_>, x| {
        if x <= 0.0 {
            call.context.warn(codes::INVALID_LOGARITHM, "Invalid argument for logarithm");
        }
        (x > 0.0).then(|| f(x))
    })
}

fn rounded(x: &Decimal, rounding: Rounding) -> Result<Decimal> {
    x.round(0, rounding).map_err(|_| Error::out_of_range("DECIMAL", x))
}

fn whole(call: &Call<'_>, x: &Decimal, rounding: Rounding) -> Result<i64> {
    let rounded = rounded(x, rounding)?;
    let whole = match call.result.is_unsigned() {
        true => rounded.to_unsigned().map(|value| value as i64),
        false => rounded.to_int(),
    };
    whole.ok_or_else(|| Error::out_of_range("BIGINT", x))
}

/// A number in another base. A negative base means numbers with a sign.
fn conv(text: &[u8], from: i64, to: i64) -> Option<String> {
    let bases = 2..=36;
    let from_base = from.unsigned_abs();
    let to_base = to.unsigned_abs();
    if !bases.contains(&from_base) || !bases.contains(&to_base) {
        return None;
    }
    let text = text.trim_ascii();
    let (negative, digits) = match text.first() {
        Some(b'-') => (true, &text[1..]),
        Some(b'+') => (false, &text[1..]),
        _ => (false, text),
    };
    let mut value = 0u64;
    for byte in digits {
        let Some(digit) = char::from(*byte).to_digit(from_base as u32) else { break };
        let next = value.checked_mul(from_base).and_then(|v| v.checked_add(digit.into()));
        value = next.unwrap_or(u64::MAX);
        if next.is_none() {
            break;
        }
    }
    let mut signed = if negative { value.wrapping_neg() } else { value };
    if from < 0 {
        let limit = if negative { i64::MIN.unsigned_abs() } else { i64::MAX as u64 };
        signed = if negative { value.min(limit).wrapping_neg() } else { value.min(limit) };
    }
    let shows_sign = to < 0 && (signed as i64) < 0;
    let mut rest = if shows_sign { signed.wrapping_neg() } else { signed };
    let mut out = Vec::new();
    loop {
        let digit = char::from_digit((rest % to_base) as u32, to_base as u32);
        out.push(digit.unwrap_or('0').to_ascii_uppercase());
        rest /= to_base;
        if rest == 0 {
            break;
        }
    }
    out.extend(shows_sign.then_some('-'));
    Some(out.into_iter().rev().collect())
}

/// The first number that MySQL's generator gives for a seed.
fn first_random(seed: i64) -> f64 {
    const MAX: u64 = 0x3fff_ffff;
    let seed = seed as u64;
    let first = |value: u64| u64::from(value as u32) % MAX;
    let a = first(seed.wrapping_mul(0x1_0001).wrapping_add(55_555_555));
    let b = first(seed.wrapping_mul(0x1000_0001));
    ((a * 3 + b) % MAX) as f64 / MAX as f64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_of_other_bases() {
        assert_eq!(conv(b"ff", 16, 10).as_deref(), Some("255"));
        assert_eq!(conv(b"-1", 10, 16).as_deref(), Some("FFFFFFFFFFFFFFFF"));
        assert_eq!(conv(b"-1", 10, -16).as_deref(), Some("-1"));
        assert_eq!(conv(b"1", 1, 10), None);
        assert!((first_random(-1) - 0.905_037_321_993_184_5).abs() < 1e-15);
    }
}
