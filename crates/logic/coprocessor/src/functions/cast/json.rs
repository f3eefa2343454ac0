//! Casts to JSON.

use super::BINARY_MAX;
use crate::collations::Collation;
use crate::columns::Text;
use crate::error::{Error, Result, codes};
use crate::functions::shape::{Call, Function, unary};
use crate::tipb::ScalarFuncSig as Sig;
use crate::types::{flag, tp};
use crate::values::{Decimal, Duration, Json, Time, Tree};

/// The functions of this file.
pub(super) fn find(sig: Sig) -> Option<Function> {
    Some(match sig {
        Sig::CastIntAsJson => unary::<i64, _>(|call, value| {
            let field = &call.arguments[0];
            let tree = match value {
                _ if field.has(flag::IS_BOOLEAN) => Tree::Bool(value != 0),
                _ if field.is_unsigned() => Tree::Unsigned(value as u64),
                _ => Tree::Int(value),
            };
            tree.to_json()
        }),
        Sig::CastRealAsJson => unary::<f64, _>(|_, value| Tree::Real(value).to_json()),
        Sig::CastDecimalAsJson => unary::<Decimal, _>(|_, v| Tree::Real(v.to_real()).to_json()),
        Sig::CastStringAsJson => unary::<Text, _>(from_text),
        Sig::CastTimeAsJson => {
            unary::<Time, _>(|_, time| Tree::Time(time.with(time.kind(), 6)).to_json())
        }
        Sig::CastDurationAsJson => unary::<Duration, _>(|_, t| Tree::Duration(t, 6).to_json()),
        Sig::CastJsonAsJson => unary::<Json, _>(|_, json| Json(json.bytes().to_vec())),
        _ => return None,
    })
}

/// Bytes stay bytes. A text is parsed only if the plan says so.
fn from_text(call: &Call<'_>, text: &[u8]) -> Result<Json> {
    let field = &call.arguments[0];
    if field.collate().is_ok_and(|collation| collation == Collation::Binary) {
        let mut bytes = text.to_vec();
        if field.tp == tp::STRING {
            let length = usize::try_from(field.length).unwrap_or(0).min(BINARY_MAX);
            bytes.resize(length.max(text.len()), 0);
        }
        return Ok(Tree::Opaque { code: field.tp as u8, bytes }.to_json());
    }
    if call.result.has(flag::PARSE_TO_JSON) {
        let message = "Invalid JSON text: The document root must not be followed by other values.";
        return Json::parse(text).ok_or_else(|| Error::data(codes::INVALID_JSON, message));
    }
    Ok(Tree::Text(String::from_utf8_lossy(text).into_owned()).to_json())
}
