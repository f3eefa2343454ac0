//! DECIMALs as bytes: in chunks, and in keys, rows and datums.

use super::{DIGITS, Decimal, PRECISION_MAX, SCALE_MAX, WORDS};
use crate::values::digits::POWERS;

impl Decimal {
    /// The 40 bytes of a number in a chunk.
    pub fn write_chunk(&self, out: &mut Vec<u8>) {
        let is_empty = self.whole == 0 && self.scale == 0;
        let whole = self.whole_digits() as u8 + u8::from(is_empty);
        out.extend_from_slice(&[whole, self.scale, self.shown, u8::from(self.negative)]);
        for word in self.words {
            out.extend_from_slice(&word.to_le_bytes());
        }
    }

    /// Appends precision, decimals and digits of a column, if the number has room there.
    pub fn write_datum_of(&self, precision: i32, scale: i32, out: &mut Vec<u8>) {
        let precision = u8::try_from(precision);
        let scale = u8::try_from(scale);
        let (Ok(precision @ 1..=PRECISION_MAX), Ok(scale)) = (precision, scale) else {
            return self.write_datum(out);
        };
        let whole = usize::from(precision.saturating_sub(scale));
        if scale == self.scale && whole >= self.whole_digits() {
            return self.write_digits(usize::from(precision), out);
        }
        self.write_datum(out);
    }

    /// Appends precision, decimals and digits; no more of each than needed.
    pub fn write_datum(&self, out: &mut Vec<u8>) {
        self.write_digits((self.whole_digits() + usize::from(self.scale)).max(1), out);
    }

    fn write_digits(&self, precision: usize, out: &mut Vec<u8>) {
        out.extend_from_slice(&[precision as u8, self.scale]);
        let start = out.len();
        let whole = precision - usize::from(self.scale);
        let mut put = |value: u32, digits: usize| {
            let bytes = value.to_be_bytes();
            out.extend_from_slice(&bytes[4 - BYTES[digits]..]);
        };
        if !whole.is_multiple_of(DIGITS) {
            put(self.word((whole / DIGITS) as i32), whole % DIGITS);
        }
        (0..whole / DIGITS).rev().for_each(|place| put(self.word(place as i32), DIGITS));
        let scale = usize::from(self.scale);
        (0..scale / DIGITS).for_each(|w| put(self.word(-1 - w as i32), DIGITS));
        if !scale.is_multiple_of(DIGITS) {
            let last = self.word(-1 - (scale / DIGITS) as i32);
            put(last / POWERS[DIGITS - scale % DIGITS], scale % DIGITS);
        }
        if self.negative {
            out[start..].iter_mut().for_each(|byte| *byte = !*byte);
        }
        out[start] ^= 0x80;
    }

    /// Reads what [`Decimal::write_datum`] writes; returns how many bytes it took.
    pub fn read_datum(data: &[u8]) -> Option<(Self, usize)> {
        let precision = usize::from(*data.first()?);
        let scale = usize::from(*data.get(1)?);
        if precision == 0 || precision > WORDS * DIGITS || scale > precision {
            return None;
        }
        let whole = precision - scale;
        let negative = data.get(2)? & 0x80 == 0;
        let mut at = 2;
        let mut flip = 0x80;
        let mut words = [0u32; WORDS + 2];
        let mut count = 0;
        let mut take = |digits: usize| {
            let bytes = data.get(at..at + BYTES[digits])?;
            let invert = if negative { 0xff } else { 0 };
            let word = bytes.iter().fold(0u32, |word, byte| {
                let byte = byte ^ std::mem::take(&mut flip) ^ invert;
                word << 8 | u32::from(byte)
            });
            at += bytes.len();
            words[count] = word;
            count += 1;
            (word < POWERS[digits]).then_some(())
        };
        if !whole.is_multiple_of(DIGITS) {
            take(whole % DIGITS)?;
        }
        for _ in 0..whole / DIGITS + scale / DIGITS {
            take(DIGITS)?;
        }
        if !scale.is_multiple_of(DIGITS) {
            take(scale % DIGITS)?;
            words[count - 1] *= POWERS[DIGITS - scale % DIGITS];
        }
        let fraction = scale.div_ceil(DIGITS);
        let shown = scale.min(usize::from(SCALE_MAX)) as u8;
        Some((Self::pack(negative, &words[..count], fraction, scale, shown).ok()?, at))
    }
}

/// Bytes that hold so many digits.
const BYTES: [usize; DIGITS + 1] = [0, 1, 1, 2, 2, 3, 3, 4, 4, 4];
