//! Functions of texts: lengths, parts, letters, joins.

use super::shape::{Call, Function, Takes, binary, check_size, each_row, ternary, unary};
use crate::collations::Collation;
use crate::columns::Text;
use crate::error::{Error, QUOTED_BYTES, Result, codes};
use crate::tipb::ScalarFuncSig as Sig;
use crate::types::Kind;
use crate::values::characters;

/// The functions of this family.
pub(super) fn find(sig: Sig) -> Option<Function> {
    Some(match sig {
        Sig::Length | Sig::CharLength => unary::<Text, _>(|_, text| text.len() as i64),
        Sig::BitLength => unary::<Text, _>(|_, text| text.len() as i64 * 8),
        Sig::CharLengthUtf8 => unary::<Text, _>(|_, text| characters::count(text) as i64),
        Sig::Ascii => unary::<Text, _>(|_, text| text.first().map_or(0, |byte| i64::from(*byte))),
        Sig::LTrim => unary::<Text, _>(|_, text| trimmed(text, true)),
        Sig::RTrim => unary::<Text, _>(|_, text| trimmed(text, false)),
        Sig::Upper | Sig::Lower => unary::<Text, _>(|_, text| text.to_vec()),
        Sig::UpperUtf8 => {
            unary::<Text, _>(|call, text| each_letter(call, text, |c| single(c.to_uppercase(), c)))
        }
        Sig::LowerUtf8 => {
            unary::<Text, _>(|call, text| each_letter(call, text, |c| single(c.to_lowercase(), c)))
        }
        Sig::Reverse => unary::<Text, _>(|_, text| text.iter().rev().copied().collect::<Vec<_>>()),
        Sig::ReverseUtf8 => unary::<Text, _>(|_, text| {
            String::from_utf8_lossy(text).chars().rev().collect::<String>()
        }),
        Sig::HexIntArg => unary::<i64, _>(|_, value| format!("{value:X}")),
        Sig::HexStrArg => unary::<Text, _>(|_, text| hex(text, true)),
        Sig::Space => unary::<i64, _>(|call, count| {
            /// Longer texts are NULL.
            const SPACES_MAX: i64 = 16 << 20;
            let length = (count <= SPACES_MAX).then_some(count.max(0) as usize);
            check_size(call.context, length.unwrap_or(0))?;
            Ok(length.map(|length| vec![b' '; length]))
        }),
        Sig::Strcmp => binary::<Text, Text, _>(|call, a, b| {
            call.collation().map(|collation| collation.compare(a, b) as i64)
        }),
        Sig::Right => binary::<Text, i64, _>(|_, text, count| {
            text[text.len() - text.len().min(count.max(0) as usize)..].to_vec()
        }),
        Sig::RightUtf8 => binary::<Text, i64, _>(|_, text, count| {
            text[characters::place_of_last(text, count.max(0) as usize).unwrap_or(0)..].to_vec()
        }),
        Sig::Replace => ternary::<Text, Text, Text, _>(replace),
        Sig::Substring2Args => binary::<Text, i64, _>(|_, t, at| part(t, at, i64::MAX, false)),
        Sig::Substring2ArgsUtf8 => binary::<Text, i64, _>(|_, t, at| part(t, at, i64::MAX, true)),
        Sig::Substring3Args => ternary::<Text, i64, i64, _>(|_, t, at, n| part(t, at, n, false)),
        Sig::Substring3ArgsUtf8 => ternary::<Text, i64, i64, _>(|_, t, at, n| part(t, at, n, true)),
        other => return of_many(other),
    })
}

/// Functions of any number of arguments, and those of charsets.
fn of_many(sig: Sig) -> Option<Function> {
    let texts = |first: usize| Takes::these(vec![Kind::Text; first]).and_more([Kind::Text]);
    Some(match sig {
        Sig::Concat => each_row(texts(1), |call, row| {
            let parts: Option<Vec<&[u8]>> = (0..row.len()).map(|i| row.get::<Text>(i)).collect();
            parts.map(|parts| join(call, &parts, &[])).transpose()
        }),
        Sig::ConcatWs => each_row(texts(2), |call, row| {
            let parts = (1..row.len()).filter_map(|i| row.get::<Text>(i));
            row.get::<Text>(0)
                .map(|between| join(call, &parts.collect::<Vec<_>>(), between))
                .transpose()
        }),
        // The length of the result's type counts characters of the argument: nothing is cut.
        Sig::ToBinary => unary::<Text, _>(|call, text| {
            let charset = charset(&call.arguments[0].charset);
            let encode = |charset: &'static encoding_rs::Encoding| {
                charset.encode(&String::from_utf8_lossy(text)).0.into_owned()
            };
            charset.map_or_else(|| text.to_vec(), encode)
        }),
        Sig::FromBinary => unary::<Text, _>(from_binary),
        _ => return None,
    })
}

/// Checks the size before the result is allocated.
fn join(call: &Call<'_>, parts: &[&[u8]], between: &[u8]) -> Result<Vec<u8>> {
    check_size(call.context, parts.iter().map(|part| part.len() + between.len()).sum())?;
    Ok(parts.join(between))
}

/// Charsets whose bytes are not those of UTF-8.
fn charset(name: &str) -> Option<&'static encoding_rs::Encoding> {
    match name {
        "gbk" => Some(encoding_rs::GBK),
        "gb18030" => Some(encoding_rs::GB18030),
        _ => None,
    }
}

fn from_binary(call: &Call<'_>, text: &[u8]) -> Result<Vec<u8>> {
    let bad = || {
        let bytes = hex(&text[..text.len().min(QUOTED_BYTES / 2)], true);
        let text =
            format!("Cannot convert string '{bytes}' from binary to {}", call.result.charset);
        Error::data(codes::CANNOT_CONVERT_TEXT, text)
    };
    match charset(&call.result.charset) {
        Some(charset) => {
            let decoded = charset.decode_without_bom_handling_and_without_replacement(text);
            Ok(decoded.ok_or_else(bad)?.into_owned().into_bytes())
        }
        None if std::str::from_utf8(text).is_err() => Err(bad()),
        None => Ok(text.to_vec()),
    }
}

/// SUBSTRING: places count from 1, negative ones from the end.
fn part(text: &[u8], at: i64, count: i64, in_characters: bool) -> Vec<u8> {
    let (distance, count) = (at.unsigned_abs() as usize, count.max(0) as usize);
    let start = match (at, in_characters) {
        (0, _) => None,
        (..0, true) => characters::place_of_last(text, distance),
        (..0, false) => text.len().checked_sub(distance),
        (_, true) => characters::place(text, distance - 1),
        (_, false) => Some(distance - 1),
    };
    let rest = start.and_then(|start| text.get(start..)).unwrap_or_default();
    let part =
        if in_characters { characters::first(rest, count) } else { &rest[..rest.len().min(count)] };
    part.to_vec()
}

/// Without the spaces at one side.
fn trimmed(text: &[u8], at_start: bool) -> Vec<u8> {
    let is_space = |byte: &&u8| **byte == b' ';
    if at_start {
        return text[text.iter().take_while(is_space).count()..].to_vec();
    }
    text[..text.len() - text.iter().rev().take_while(is_space).count()].to_vec()
}

/// A letter stays if the text's charset lacks its other form.
fn each_letter(call: &Call<'_>, text: &[u8], change: impl Fn(char) -> char) -> String {
    let argument = &call.arguments[0];
    let collation = if argument.charset == "gbk" { Ok(Collation::Gbk) } else { argument.collate() };
    let collation = collation.unwrap_or(Collation::Bytes);
    let change = |c| Some(change(c)).filter(|other| collation.has_character(*other)).unwrap_or(c);
    String::from_utf8_lossy(text).chars().map(change).collect()
}

/// The other form of a letter. Where that is several letters, the letter stays, unless Unicode has
/// a single one too.
fn single(mut changed: impl Iterator<Item = char>, c: char) -> char {
    match (changed.next(), changed.next(), c) {
        (Some(only), None, _) => only,
        (.., 'İ') => 'i',
        // Greek letters with a iota below have capitals with a iota beside.
        (.., 'ᾀ'..='ᾯ') => char::from_u32(c as u32 | 8).unwrap_or(c),
        (.., 'ᾳ' | 'ῃ' | 'ῳ') => char::from_u32(c as u32 + 9).unwrap_or(c),
        _ => c,
    }
}

/// By bytes, whatever the collation.
fn replace(call: &Call<'_>, text: &[u8], from: &[u8], to: &[u8]) -> Result<Vec<u8>> {
    if from.is_empty() {
        return Ok(text.to_vec());
    }
    let mut out = Vec::with_capacity(text.len());
    let mut end = 0;
    for at in memchr::memmem::find_iter(text, from) {
        check_size(call.context, out.len() + to.len())?;
        call.context.allowance.spend(1 + to.len())?;
        out.extend_from_slice(&text[end..at]);
        out.extend_from_slice(to);
        end = at + from.len();
    }
    out.extend_from_slice(&text[end..]);
    Ok(out)
}

/// Two digits a byte.
pub(super) fn hex(bytes: &[u8], is_upper: bool) -> String {
    let digits: &[u8; 16] = if is_upper { b"0123456789ABCDEF" } else { b"0123456789abcdef" };
    let pair = |byte: &u8| [digits[usize::from(byte >> 4)], digits[usize::from(byte & 15)]];
    bytes.iter().flat_map(pair).map(char::from).collect()
}
