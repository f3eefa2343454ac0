//! Casts to texts and bytes.

use super::BINARY_MAX;
use crate::collations::Collation;
use crate::columns::Text;
use crate::error::{QUOTED_BYTES, Result, codes, quote};
use crate::functions::shape::{Call, Function, unary};
use crate::tipb::ScalarFuncSig as Sig;
use crate::types::tp;
use crate::values::{Decimal, Duration, Json, Time, Vector, characters};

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
            fit(call, text.as_bytes())
        }),
        Sig::CastRealAsString => unary::<f64, _>(|call, value| {
            let text = match call.arguments[0].tp {
                tp::FLOAT => (value as f32).to_string(),
                _ => value.to_string(),
            };
            fit(call, text.as_bytes())
        }),
        Sig::CastDecimalAsString => {
            unary::<Decimal, _>(|call, value| fit(call, value.to_string().as_bytes()))
        }
        Sig::CastStringAsString => unary::<Text, _>(fit),
        Sig::CastTimeAsString => {
            unary::<Time, _>(|call, time| fit(call, time.to_string().as_bytes()))
        }
        Sig::CastDurationAsString => unary::<Duration, _>(|call, time| {
            fit(call, time.to_text(call.arguments[0].second_decimals()).as_bytes())
        }),
        Sig::CastJsonAsString => {
            unary::<Json, _>(|call, json| fit(call, json.text_up_to(bytes_max(call))?.as_bytes()))
        }
        Sig::CastVectorFloat32AsString => unary::<Vector, _>(|call, vector| {
            fit(call, crate::functions::vector::text(vector).as_bytes())
        }),
        _ => return None,
    })
}

/// No more bytes of a text matter to [`fit`].
fn bytes_max(call: &Call<'_>) -> usize {
    let length = usize::try_from(call.result.length).unwrap_or(usize::MAX);
    length.saturating_add(1).saturating_mul(char::MAX_LEN_UTF8).max(QUOTED_BYTES)
}

/// A text within the length of the result (1406): characters, or bytes of the charset `binary`.
/// BINARY(n) is filled up with zeros, in the collation `binary` only.
fn fit(call: &Call<'_>, text: &[u8]) -> Result<Vec<u8>> {
    let Ok(length) = usize::try_from(call.result.length) else { return Ok(text.to_vec()) };
    // The collation of a cast is that of the connection, whatever its charset.
    let is_binary = call.collation().is_ok_and(|collation| collation == Collation::Binary);
    let mut kept = match is_binary || call.result.charset == "binary" {
        true => text[..text.len().min(length)].to_vec(),
        false => characters::first(text, length).to_vec(),
    };
    if kept.len() < text.len() {
        let message = format!("Data Too Long, field len {length}, data '{}'", quote(text));
        call.context.cut(codes::TOO_LONG, message)?;
    } else if is_binary && call.result.tp == tp::STRING {
        kept.resize(length.min(BINARY_MAX).max(kept.len()), 0);
    }
    Ok(kept)
}
