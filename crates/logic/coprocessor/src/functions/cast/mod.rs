//! Casts, with a file for each target kind.

mod decimal;
mod duration;
mod integer;
mod json;
mod real;
mod text;
mod time;

pub(crate) use real::real_of_text;

use super::shape::{Call, Function};
use crate::tipb::ScalarFuncSig as Sig;

/// The functions of this family.
pub(super) fn find(sig: Sig) -> Option<Function> {
    const FILES: [fn(Sig) -> Option<Function>; 7] = [
        integer::find,
        real::find,
        decimal::find,
        text::find,
        time::find,
        duration::find,
        json::find,
    ];
    FILES.iter().find_map(|file| file(sig))
}

/// Longer than any BINARY.
const BINARY_MAX: usize = 1 << 16;

/// Whether the cast is in a UNION: a negative number without room for its sign becomes 0 there.
fn is_in_union(call: &Call<'_>) -> bool {
    // An `InUnionMetadata`: field 1 is true.
    call.metadata[..] == [8, 1]
}

/// The longest number that a text begins with, blanks aside: an integer, or a double with `.` and
/// an exponent.
fn number_prefix(text: &[u8], is_integer: bool) -> &[u8] {
    let digits = |at: usize| text[at..].iter().take_while(|byte| byte.is_ascii_digit()).count();
    let start = usize::from(matches!(text.first(), Some(b'+' | b'-')));
    let mut end = start + digits(start);
    let mut count = end - start;
    if !is_integer {
        if text.get(end) == Some(&b'.') {
            let fraction = digits(end + 1);
            count += fraction;
            // A point alone is nothing.
            end += if count > 0 { 1 + fraction } else { 0 };
        }
        if count > 0 && matches!(text.get(end), Some(b'e' | b'E')) {
            let sign = usize::from(matches!(text.get(end + 1), Some(b'+' | b'-')));
            let exponent = digits((end + 1 + sign).min(text.len()));
            end += if exponent > 0 { 1 + sign + exponent } else { 0 };
        }
    }
    if count == 0 { &[] } else { &text[..end] }
}
