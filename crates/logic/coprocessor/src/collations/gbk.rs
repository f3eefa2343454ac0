//! Characters in the Chinese charsets, and their order in `gbk_chinese_ci`.
//!
//! That order follows no rule: signs first, then Chinese characters by their sound. `gbk-order.bin`
//! has all characters with two bytes in it, in UTF-16, big endian. A MariaDB 10.11 told it, asked
//! for the `WEIGHT_STRING` of each.

use std::sync::LazyLock;

use encoding_rs::Encoding;

use super::Weights;

/// The weight of a character that the charset does not have.
const MISSING: u16 = b'?' as u16;

/// The weight of the first character with two bytes.
const FIRST: u16 = 0x8100;

/// The last six characters repeat or lengthen a sound, and have the highest weights.
const LAST: (usize, u16) = (6, 0xde7e);

/// The weight of each character of the Basic Multilingual Plane.
static WEIGHTS: LazyLock<Vec<u16>> = LazyLock::new(|| {
    let (order, _) = include_bytes!("gbk-order.bin").as_chunks::<2>();
    let mut weights = vec![MISSING; 1 << 16];
    (0..=0x7f).for_each(|code: u8| weights[usize::from(code)] = letter(code).into());
    let common = order.len() - LAST.0;
    for (i, code) in order.iter().enumerate() {
        let (from, base) = if i < common { (0, FIRST) } else { (common, LAST.1) };
        weights[usize::from(u16::from_be_bytes(*code))] = base + (i - from) as u16;
    }
    weights
});

/// Small letters weigh as capitals; some signs have changed their places.
fn letter(code: u8) -> u8 {
    match code {
        b'[' => b'\\',
        b'\\' => b']',
        b']' => b'[',
        b'~' => b'Y',
        _ => code.to_ascii_uppercase(),
    }
}

/// The weight of a character in `gbk_chinese_ci`.
fn weight(c: char) -> u16 {
    WEIGHTS.get(c as usize).copied().unwrap_or(MISSING)
}

/// Whether GBK has a character.
pub(super) fn has(c: char) -> bool {
    c.is_ascii() || weight(c) != MISSING
}

/// Appends that weight: a letter has one byte.
pub(super) fn write_weight(c: char, out: &mut Weights) {
    match u8::try_from(weight(c)) {
        Ok(small) => out.push(&[small]),
        Err(_) => out.push(&weight(c).to_be_bytes()),
    }
}

/// Appends the bytes of a character, a question mark if the charset does not have it.
pub(super) fn write(charset: &'static Encoding, c: char, out: &mut Weights) {
    if c.is_ascii() {
        return out.push(&[c as u8]);
    }
    let mut buffer = [0; 4];
    let (bytes, _, is_missing) = charset.encode(c.encode_utf8(&mut buffer));
    out.push(if is_missing { b"?" } else { &bytes });
}
