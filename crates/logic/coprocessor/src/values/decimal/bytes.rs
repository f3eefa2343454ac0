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

    /// Reads a datum of up to 18 digits before the point and nine behind it, as most columns have,
    /// in registers. A wider or damaged datum gives `None`, and is left to
    /// [`Decimal::read_datum`].
    #[inline]
    pub fn read_short_datum(data: &[u8]) -> Option<Self> {
        let [precision @ 1..=27, scale @ 0..=9, ref digits @ ..] = *data else { return None };
        let whole = usize::from(precision.checked_sub(scale).filter(|whole| *whole <= 18)?);
        let mut digits = Digits::new(digits)?;
        let high = digits.take(whole.saturating_sub(DIGITS))?;
        let low = digits.take(whole.min(DIGITS))?;
        let fraction = digits.take(scale.into())? * POWERS[DIGITS - usize::from(scale)];
        let ([a, b, c], whole) = match (high, low) {
            (0, 0) => ([fraction, 0, 0], 0),
            (0, _) => ([low, fraction, 0], 1),
            _ => ([high, low, fraction], 2),
        };
        let negative = digits.is_negative && a != 0;
        Some(Self { words: [a, b, c, 0, 0, 0, 0, 0, 0], whole, scale, shown: scale, negative })
    }

    /// Reads what [`Decimal::write_datum`] writes; returns how many bytes it took.
    pub fn read_datum(data: &[u8]) -> Option<(Self, usize)> {
        let precision = usize::from(*data.first()?);
        let scale = usize::from(*data.get(1)?);
        if precision == 0 || precision > WORDS * DIGITS || scale > precision {
            return None;
        }
        let whole = precision - scale;
        let mut digits = Digits::new(&data[2..])?;
        let mut number = Self::default();
        let mut count = 0;
        for place in (0..whole.div_ceil(DIGITS)).rev() {
            let word = digits.take((whole - place * DIGITS).min(DIGITS))?;
            number.words[count] = word;
            count += usize::from(count > 0 || word > 0);
        }
        for place in 0..scale.div_ceil(DIGITS) {
            let own = (scale - place * DIGITS).min(DIGITS);
            let word = digits.take(own)? * POWERS[DIGITS - own];
            if let Some(slot) = number.words.get_mut(count + place) {
                *slot = word;
            }
        }
        number.whole = count as u8;
        number.scale = scale.min((WORDS - count) * DIGITS) as u8;
        number.shown = scale.min(usize::from(SCALE_MAX)) as u8;
        number.negative = digits.is_negative && !number.is_zero();
        Some((number, data.len() - digits.rest.len()))
    }
}

/// The unread digits of a datum.
struct Digits<'a> {
    rest: &'a [u8],
    is_negative: bool,
    /// The bits that are flipped in the next byte: the first byte has the sign too.
    flipped: u8,
}

impl<'a> Digits<'a> {
    fn new(data: &'a [u8]) -> Option<Self> {
        let is_negative = data.first()? & 0x80 == 0;
        Some(Self { rest: data, is_negative, flipped: if is_negative { 0x7f } else { 0x80 } })
    }

    /// The number that the next so many digits make.
    #[inline(always)]
    fn take(&mut self, digits: usize) -> Option<u32> {
        let (bytes, rest) = self.rest.split_at_checked(BYTES[digits])?;
        let others = if self.is_negative { 0xff } else { 0 };
        let word = match *bytes {
            [] => return Some(0),
            [a] => [0, 0, 0, a ^ self.flipped],
            [a, b] => [0, 0, a ^ self.flipped, b ^ others],
            [a, b, c] => [0, a ^ self.flipped, b ^ others, c ^ others],
            [a, b, c, d, ..] => [a ^ self.flipped, b ^ others, c ^ others, d ^ others],
        };
        (self.rest, self.flipped) = (rest, others);
        Some(u32::from_be_bytes(word)).filter(|word| *word < POWERS[digits])
    }
}

/// Bytes that hold so many digits.
const BYTES: [usize; DIGITS + 1] = [0, 1, 1, 2, 2, 3, 3, 4, 4, 4];
