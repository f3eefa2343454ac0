//! The characters of texts in UTF-8, which may have bytes that are none. Nothing here looks at more
//! of a text than its result depends on.

/// Whether a byte is not the continuation of a character.
pub fn is_start(byte: u8) -> bool {
    byte & 0xc0 != 0x80
}

/// The character that a text begins with, if it does.
#[inline]
pub fn first_character(text: &[u8]) -> Option<char> {
    let first = *text.first()?;
    if first.is_ascii() {
        return Some(char::from(first));
    }
    std::str::from_utf8(text.get(..first.leading_ones() as usize)?).ok()?.chars().next()
}

/// How many characters a text has.
pub fn count(text: &[u8]) -> usize {
    text.iter().filter(|byte| is_start(**byte)).count()
}

/// The byte at which the character with this number begins, counted from 0.
pub fn place(text: &[u8], number: usize) -> Option<usize> {
    if number >= text.len() {
        return None;
    }
    (0..text.len()).filter(|at| is_start(text[*at])).nth(number)
}

/// The byte at which the last `count` characters begin, if there are so many.
pub fn place_of_last(text: &[u8], count: usize) -> Option<usize> {
    match count.checked_sub(1) {
        Some(skipped) => (0..text.len()).rev().filter(|at| is_start(text[*at])).nth(skipped),
        None => Some(text.len()),
    }
}

/// The first `count` characters, or all.
pub fn first(text: &[u8], count: usize) -> &[u8] {
    &text[..place(text, count).unwrap_or(text.len())]
}
