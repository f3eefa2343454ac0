//! Functions of texts: lengths, parts, letters, joins.

use super::cast::fit_text;
use super::shape::{Call, Function, Row, Takes, binary, check_size, each_row, ternary, unary};
use crate::columns::Text;
use crate::error::{Error, Result, codes};
use crate::tipb::ScalarFuncSig as Sig;
use crate::types::Kind;

/// The functions of this family.
pub(super) fn find(sig: Sig) -> Option<Function> {
    Some(match sig {
        Sig::Length | Sig::CharLength => unary::<Text, _>(|_, text| text.len() as i64),
        Sig::BitLength => unary::<Text, _>(|_, text| text.len() as i64 * 8),
        Sig::CharLengthUtf8 => unary::<Text, _>(|_, text| characters(text).count() as i64),
        Sig::Ascii => unary::<Text, _>(|_, text| text.first().map_or(0, |byte| i64::from(*byte))),
        Sig::LTrim => unary::<Text, _>(|_, text| trimmed(text, true)),
        Sig::RTrim => unary::<Text, _>(|_, text| trimmed(text, false)),
        Sig::Upper | Sig::Lower => unary::<Text, _>(|_, text| text.to_vec()),
        Sig::UpperUtf8 => {
            unary::<Text, _>(|_, text| each_letter(text, |c| single(c.to_uppercase(), c)))
        }
        Sig::LowerUtf8 => {
            unary::<Text, _>(|_, text| each_letter(text, |c| single(c.to_lowercase(), c)))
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
            let all = characters(text).count();
            slice(text, all - all.min(count.max(0) as usize), usize::MAX).to_vec()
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
        Sig::Elt => {
            each_row(Takes::these([Kind::Int, Kind::Text]).and_more([Kind::Text]), |_, row| {
                let index = row.get::<i64>(0).and_then(|index| usize::try_from(index).ok());
                let index = index.filter(|index| (1..row.len()).contains(index));
                index.and_then(|index| row.get::<Text>(index)).map(<[u8]>::to_vec)
            })
        }
        Sig::FieldInt => field(Kind::Int, |_, row, i| Ok(row.get::<i64>(0) == row.get::<i64>(i))),
        Sig::FieldReal => field(Kind::Real, |_, row, i| Ok(row.get::<f64>(0) == row.get::<f64>(i))),
        Sig::FieldString => {
            field(Kind::Text, |call, row, i| match (row.get::<Text>(0), row.get::<Text>(i)) {
                (Some(a), Some(b)) => Ok(call.collation()?.compare(a, b).is_eq()),
                _ => Ok(false),
            })
        }
        Sig::ToBinary => unary::<Text, _>(|call, text| {
            let charset = charset(&call.arguments[0].charset);
            let encode = |charset: &'static encoding_rs::Encoding| {
                charset.encode(&String::from_utf8_lossy(text)).0.into_owned()
            };
            fit_text(call, charset.map_or_else(|| text.to_vec(), encode))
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

/// The place of the first argument among the others; 0 for none, and for NULL.
fn field(
    kind: Kind,
    equal: impl Fn(&Call<'_>, Row<'_>, usize) -> Result<bool> + 'static,
) -> Function {
    each_row(Takes::these([kind, kind]).and_more([kind]), move |call, row| {
        if row.is_null(0) {
            return Ok(0);
        }
        for i in 1..row.len() {
            if !row.is_null(i) && equal(call, row, i)? {
                return Ok(i as i64);
            }
        }
        Ok(0)
    })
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
        let bytes = hex(text, true);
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

/// Where the characters of a text begin. Bytes that are no text count as characters.
pub(super) fn characters(text: &[u8]) -> impl Iterator<Item = usize> + '_ {
    let starts = text.iter().enumerate().filter(|(_, byte)| **byte & 0xc0 != 0x80);
    starts.map(|(at, _)| at)
}

/// So many characters from the one with this number, counted from 0.
pub(super) fn slice(text: &[u8], from: usize, count: usize) -> &[u8] {
    let place = |index: usize| characters(text).nth(index).unwrap_or(text.len());
    &text[place(from)..place(from.saturating_add(count))]
}

/// SUBSTRING: places count from 1, negative ones from the end.
fn part(text: &[u8], at: i64, count: i64, in_characters: bool) -> Vec<u8> {
    let all = if in_characters { characters(text).count() } else { text.len() } as i64;
    let from = if at < 0 { all + at } else { at - 1 };
    if at == 0 || from < 0 || from >= all || count <= 0 {
        return Vec::new();
    }
    let count = count.min(all - from) as usize;
    let from = from as usize;
    if in_characters {
        slice(text, from, count).to_vec()
    } else {
        text[from..from + count].to_vec()
    }
}

/// Without the spaces at one side.
fn trimmed(text: &[u8], at_start: bool) -> Vec<u8> {
    let is_space = |byte: &&u8| **byte == b' ';
    if at_start {
        return text[text.iter().take_while(is_space).count()..].to_vec();
    }
    text[..text.len() - text.iter().rev().take_while(is_space).count()].to_vec()
}

fn each_letter(text: &[u8], change: impl Fn(char) -> char) -> String {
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
