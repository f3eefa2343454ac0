//! The weights of `utf8mb4_general_ci`: a capital letter without its marks.
//!
//! MySQL's table is older than many letters: these are their own weights.

use std::sync::LazyLock;

use unicode_normalization::UnicodeNormalization;
use unicode_normalization::char::decompose_canonical;

/// Characters that MySQL's table does not know, in hexadecimal: single ones, ranges, and ranges of
/// which every second one is meant.
const UNKNOWN: &str = "180 19A 19B 19E 23C 23F-240 242 247-24F/2 250-252 25C 261 264 265-266 \
    26A-26C 271 27D 282 287-289/2 28C 29D-29E 371-373/2 377 37B-37D 3D7-3D9/2 3F3 3F5 3F8 3FB 48B \
    4C6 4CA 4CE-4CF 4F7 4FB-52F/2 10D0-10FA 10FD-10FF 13F8-13FD 1C80-1C88 1C8A 1D79 1D7D 1D8E \
    1EFB-1EFF/2 214E 2184 2C30-2C5F 2C61 2C65-2C66 2C68-2C6C/2 2C73 2C76 2C81-2CE3/2 2CEC-2CEE/2 \
    2CF3 2D00-2D25 2D27 2D2D A641-A66D/2 A681-A69B/2 A723-A72F/2 A733-A76F/2 A77A-A77C/2 \
    A77F-A787/2 A78C A791-A793/2 A794 A797-A7A9/2 A7B5-A7C3/2 A7C8-A7CA/2 A7CD-A7DB/2 A7F6 AB53 \
    AB70-ABBF";

/// The weight of all characters that the table does not reach.
const BEYOND: u16 = 0xfffd;

static WEIGHTS: LazyLock<Vec<u16>> = LazyLock::new(|| {
    let mut weights: Vec<u16> = (0..=u16::MAX).map(computed).collect();
    for part in UNKNOWN.split_whitespace() {
        let (range, step) = part.split_once('/').map_or((part, 1), |(range, _)| (range, 2));
        let (first, last) = range.split_once('-').unwrap_or((range, range));
        let number =
            |text| u16::from_str_radix(text, 16).expect("the list has hexadecimal numbers");
        (number(first)..=number(last)).step_by(step).for_each(|c| weights[usize::from(c)] = c);
    }
    weights
});

/// The weight of a character.
pub(super) fn weight(c: char) -> u16 {
    WEIGHTS.get(c as usize).copied().unwrap_or(BEYOND)
}

fn computed(code: u16) -> u16 {
    match code {
        0xdf => 'S' as u16,
        0x3f2 => 0x3a3,
        0x419 | 0x439 => 0x419,
        _ => {
            let Some(c) = char::from_u32(code.into()) else { return code };
            let upper = capital(c);
            let bare = if (upper as u32) < 0x530 || (0x1e00..0x2000).contains(&(upper as u32)) {
                without_marks(upper)
            } else {
                upper
            };
            u16::try_from(capital(bare) as u32).unwrap_or(code)
        }
    }
}

/// The capital of a letter, if it is one character.
fn capital(c: char) -> char {
    let mut upper = c.to_uppercase();
    match (upper.next(), upper.next()) {
        (Some(single), None) => single,
        _ => c,
    }
}

/// The base letter without diacritics. A character that decomposes to a single character is kept.
fn without_marks(c: char) -> char {
    let mut parts = Vec::new();
    decompose_canonical(c, |part| parts.push(part));
    let is_composed = parts.len() > 1 && std::iter::once(c).nfc().eq([c]);
    if is_composed && parts[0].is_alphabetic() { parts[0] } else { c }
}
