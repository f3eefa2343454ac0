//! Casts to texts and bytes.

use crate::collations::Collation;
use crate::columns::Text;
use crate::error::{Result, codes};
use crate::functions::shape::{Call, Function, unary};
use crate::tipb::ScalarFuncSig as Sig;
use crate::types::tp;
use crate::values::{Decimal, Duration, Json, Time, Vector};

/// The functions of this file.
pub(super) fn find(sig: Sig) -> Option<Function> {
    Some(match sig {
        Sig::CastIntAsString => unary::<i64, _>(|call, value| {
            let text = match (call.arguments[0].tp, call.is_unsigned(0)) {
                // Pad the year 0 to four digits, the width of every other year.
                (tp::YEAR, _) => format!("{value:04}"),
                (_, true) => (value as u64).to_string(),
                (_, false) => value.to_string(),
            };
            fit(call, text.into_bytes())
        }),
        Sig::CastRealAsString => unary::<f64, _>(|call, value| {
            let text = match call.arguments[0].tp {
                tp::FLOAT => (value as f32).to_string(),
                _ => value.to_string(),
            };
            fit(call, text.into_bytes())
        }),
        Sig::CastDecimalAsString => {
            unary::<Decimal, _>(|call, value| fit(call, value.to_string().into_bytes()))
        }
        Sig::CastStringAsString => unary::<Text, _>(|call, text| fit(call, text.to_vec())),
        Sig::CastTimeAsString => {
            unary::<Time, _>(|call, time| fit(call, time.to_string().into_bytes()))
        }
        Sig::CastDurationAsString => unary::<Duration, _>(|call, time| {
            fit(call, time.to_text(call.arguments[0].second_decimals()).into_bytes())
        }),
        Sig::CastJsonAsString => unary::<Json, _>(|call, json| {
            json.to_text().and_then(|text| fit(call, text.into_bytes()))
        }),
        Sig::CastVectorFloat32AsString => unary::<Vector, _>(|call, vector| {
            fit(call, crate::functions::vector::text(vector).into_bytes())
        }),
        _ => return None,
    })
}

/// A text within the length of the result (1406): characters, or bytes of a binary type. BINARY(n)
/// is filled up with zeros.
pub(in crate::functions) fn fit(call: &Call<'_>, mut text: Vec<u8>) -> Result<Vec<u8>> {
    let Ok(length) = usize::try_from(call.result.length) else { return Ok(text) };
    let is_binary = call.result.collate().is_ok_and(|collation| collation == Collation::Binary);
    let end = if is_binary {
        length
    } else {
        // The byte at which the first character too many begins.
        let starts = text.iter().enumerate().filter(|(_, byte)| **byte & 0xc0 != 0x80);
        starts.map(|(at, _)| at).nth(length).unwrap_or(text.len())
    };
    if end < text.len() {
        let value = String::from_utf8_lossy(&text);
        let message = format!("Data Too Long, field len {length}, data '{value}'");
        call.context.cut(codes::TOO_LONG, message)?;
        text.truncate(end);
    } else if is_binary && call.result.tp == tp::STRING {
        /// Longer than any BINARY.
        const BINARY_MAX: usize = 1 << 16;
        text.resize(length.min(BINARY_MAX).max(text.len()), 0);
    }
    Ok(text)
}
