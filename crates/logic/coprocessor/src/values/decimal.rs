//! DECIMAL: numbers to base ten with a point, up to 81 digits.
//!
//! Digits are stored in words of nine, aligned at the point: 1234567890.1 is
//! `1 | 234567890 . 100000000`. MySQL rounds to whole words, and results depend on the extra
//! digits: 1 / 3 shows 0.3333 and is 0.333333333.
//!
//! Invariants: no leading word is 0; digits behind `scale` are 0; 0 is not negative.

mod bytes;

use std::cmp::Ordering;
use std::fmt;

use super::digits::{BASE, POWERS, divide, multiply};

/// Words of a number.
const WORDS: usize = 9;

/// Digits of a word.
const DIGITS: usize = 9;

/// Digits of a column.
pub const PRECISION_MAX: u8 = 65;

/// Digits after the point that a text shows.
pub const SCALE_MAX: u8 = 30;

/// A number of type DECIMAL.
#[derive(Clone, Copy, Debug, Default)]
pub struct Decimal {
    /// The highest first: `whole` of them before the point, then those after it.
    words: [u32; WORDS],
    whole: u8,
    /// Digits after the point.
    scale: u8,
    /// Digits after the point that a text shows.
    shown: u8,
    negative: bool,
}

/// More digits than a number can have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Overflow;

/// Which way to round.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rounding {
    /// To the nearest; a half goes away from zero.
    HalfAway,
    /// Toward zero.
    Cut,
    /// Up.
    Ceiling,
    /// Down.
    Floor,
}

impl Decimal {
    /// The largest number with so many digits, `scale` of them after the point.
    pub fn largest(precision: u8, scale: u8, negative: bool) -> Self {
        let mut text = vec![b'9'; usize::from(precision)];
        text.insert(usize::from(precision - scale.min(precision)), b'.');
        let number = Self::parse(&text).0;
        Self { negative, ..number }
    }

    /// Digits after the point.
    pub fn scale(&self) -> u8 {
        self.scale
    }

    /// Digits after the point that a text shows.
    pub fn shown(&self) -> u8 {
        self.shown
    }

    /// The same number, whose text shows so many digits after the point.
    #[must_use]
    pub fn showing(self, shown: u8) -> Self {
        Self { shown: shown.min(SCALE_MAX), ..self }
    }

    /// Below 0.
    pub fn is_negative(&self) -> bool {
        self.negative
    }

    /// Whether the number is 0.
    pub fn is_zero(&self) -> bool {
        self.words.iter().all(|word| *word == 0)
    }

    /// Digits before the point, without leading zeros.
    pub fn whole_digits(&self) -> usize {
        if self.whole == 0 {
            return 0;
        }
        let first = self.words[0].checked_ilog10().unwrap_or(0) as usize + 1;
        first + (usize::from(self.whole) - 1) * DIGITS
    }

    fn fraction_words(&self) -> usize {
        usize::from(self.scale).div_ceil(DIGITS)
    }

    fn used(&self) -> &[u32] {
        &self.words[..usize::from(self.whole) + self.fraction_words()]
    }

    /// The word at a place: 0 is the one before the point, -1 the one behind it.
    fn word(&self, place: i32) -> u32 {
        let index = i32::from(self.whole) - 1 - place;
        usize::try_from(index).ok().and_then(|i| self.words.get(i)).copied().unwrap_or(0)
    }

    /// A number of words, the highest first, of which `fraction` lie behind the point.
    fn pack(
        negative: bool,
        words: &[u32],
        fraction: usize,
        scale: usize,
        shown: u8,
    ) -> Result<Self, Overflow> {
        let leading = words.iter().take(words.len() - fraction).take_while(|w| **w == 0).count();
        let whole = words.len() - fraction - leading;
        if whole > WORDS {
            return Err(Overflow);
        }
        let scale = scale.min((WORDS - whole) * DIGITS);
        let mut number = Self {
            words: [0; WORDS],
            whole: whole as u8,
            scale: scale as u8,
            shown: shown.min(SCALE_MAX),
            negative,
        };
        let kept = whole + scale.div_ceil(DIGITS).min(fraction);
        number.words[..kept].copy_from_slice(&words[leading..leading + kept]);
        if !scale.is_multiple_of(DIGITS) && scale.div_ceil(DIGITS) <= fraction {
            let last = &mut number.words[whole + scale / DIGITS];
            *last -= *last % POWERS[DIGITS - scale % DIGITS];
        }
        number.negative &= !number.is_zero();
        Ok(number)
    }

    /// Reads the longest number that a text begins with, exponents included. Returns how many
    /// bytes it took: 0 if there is none. A number with too many digits is the largest one.
    pub fn parse(text: &[u8]) -> (Self, usize) {
        let (negative, mut at) = match text.first() {
            Some(b'-') => (true, 1),
            Some(b'+') => (false, 1),
            _ => (false, 0),
        };
        let digits = |from: usize| text[from..].iter().take_while(|b| b.is_ascii_digit()).count();
        let whole = &text[at..at + digits(at)];
        at += whole.len();
        let mut fraction: &[u8] = &[];
        if text.get(at) == Some(&b'.') {
            fraction = &text[at + 1..at + 1 + digits(at + 1)];
            at += 1 + fraction.len();
        }
        if whole.is_empty() && fraction.is_empty() {
            return (Self::default(), 0);
        }
        let (exponent, length) = exponent(&text[at..]);
        let all = [whole, fraction].concat();
        let point = whole.len() as i64 + exponent;
        (Self::from_digits(negative, &all, point), at + length)
    }

    /// Digits as text, with the point behind the first `point` of them.
    fn from_digits(negative: bool, digits: &[u8], point: i64) -> Self {
        let leading = digits.iter().take_while(|digit| **digit == b'0').count();
        if leading == digits.len() {
            let scale = (digits.len() as i64 - point).clamp(0, i64::from(SCALE_MAX)) as u8;
            return Self { scale, shown: scale, ..Self::default() };
        }
        if point - leading as i64 > (WORDS * DIGITS) as i64 {
            return Self::largest((WORDS * DIGITS) as u8, 0, negative);
        }
        // Digits further down than any number reaches.
        let scale = (digits.len() as i64 - point).clamp(0, (WORDS * DIGITS) as i64) as usize;
        let whole = usize::try_from(point).unwrap_or(0).div_ceil(DIGITS);
        let fraction = scale.div_ceil(DIGITS);
        let digit = |place: i64| {
            let index = usize::try_from(place + point).ok();
            index.and_then(|i| digits.get(i)).map_or(0, |digit| u32::from(digit - b'0'))
        };
        let word = |w: usize| {
            let first = (w as i64 - whole as i64) * DIGITS as i64;
            (first..first + DIGITS as i64).fold(0, |word, place| word * 10 + digit(place))
        };
        let words: Vec<u32> = (0..whole + fraction).map(word).collect();
        let shown = scale.min(usize::from(SCALE_MAX)) as u8;
        Self::pack(negative, &words, fraction, scale, shown).expect("leading zeros do not count")
    }

    /// A double, by the shortest digits that read back as it. `None`: infinite, or no number.
    pub fn from_real(real: f64) -> Option<Self> {
        real.is_finite().then(|| Self::parse(real.to_string().as_bytes()).0)
    }

    /// The nearest double.
    pub fn to_real(&self) -> f64 {
        let exact = self.to_plain_text(self.scale);
        exact.parse().expect("digits are a number")
    }

    /// The integer, if it is one and fits.
    fn to_wide(self) -> Option<i128> {
        if self.whole_digits() > 38 - 1 {
            return None;
        }
        let size = self.words[..usize::from(self.whole)]
            .iter()
            .fold(0i128, |sum, word| sum * i128::from(BASE) + i128::from(*word));
        Some(if self.negative { -size } else { size })
    }

    /// The number in billionths, `None` if it has more than 27 digits before the point or more than
    /// nine behind it. Sums of them are much faster than those of digits.
    pub fn to_billionths(&self) -> Option<i128> {
        let whole = usize::from(self.whole);
        if whole > 3 || usize::from(self.scale) > DIGITS {
            return None;
        }
        let words = &self.words[..=whole];
        let size = words.iter().fold(0i128, |sum, word| sum * i128::from(BASE) + i128::from(*word));
        Some(if self.negative { -size } else { size })
    }

    /// Reads [`Decimal::to_billionths`]: a number with the decimals of another one.
    pub fn from_billionths(value: i128, like: &Self) -> Self {
        let mut words = [0; 6];
        let mut rest = value.unsigned_abs();
        for word in words.iter_mut().rev() {
            (*word, rest) = ((rest % u128::from(BASE)) as u32, rest / u128::from(BASE));
        }
        let scale = usize::from(like.scale).min(DIGITS);
        let number = Self::pack(value < 0, &words, 1, scale, like.shown);
        number.expect("a sum of billionths has room")
    }

    /// The digits before the point as a signed integer, `None` beyond its range.
    pub fn to_int(&self) -> Option<i64> {
        self.to_wide().and_then(|wide| i64::try_from(wide).ok())
    }

    /// The digits before the point as an unsigned integer, `None` beyond its range.
    pub fn to_unsigned(&self) -> Option<u64> {
        self.to_wide().and_then(|wide| u64::try_from(wide).ok())
    }

    /// Rounds to so many digits after the point; before it with a negative number of them.
    pub fn round(&self, scale: i32, rounding: Rounding) -> Result<Self, Overflow> {
        let shown = scale.clamp(0, i32::from(SCALE_MAX)) as u8;
        if scale >= i32::from(self.scale) {
            let most = (WORDS - usize::from(self.whole)) * DIGITS;
            let scale = (scale as usize).min(most) as u8;
            return Ok(Self { scale, shown, ..*self });
        }
        let unit = -scale;
        let place = unit.div_euclid(DIGITS as i32);
        let kept = POWERS[unit.rem_euclid(DIGITS as i32) as usize];
        let half_word = if kept == 1 { self.word(place - 1) } else { self.word(place) % kept };
        let half = if kept == 1 { BASE / 2 } else { kept / 2 };
        let mut cut = *self;
        let mut rest = false;
        for (i, word) in cut.words.iter_mut().enumerate() {
            let at = i32::from(self.whole) - 1 - i as i32;
            let gone = if at > place {
                0
            } else if at == place {
                *word % kept
            } else {
                *word
            };
            rest |= gone != 0;
            *word -= gone;
        }
        let away = match rounding {
            Rounding::HalfAway => half_word >= half,
            Rounding::Cut => false,
            Rounding::Ceiling => rest && !self.negative,
            Rounding::Floor => rest && self.negative,
        };
        let positive = Self { negative: false, ..cut };
        let mut rounded = positive;
        if away {
            rounded = positive.add(&Self::power(unit)?)?;
        }
        let fraction = rounded.fraction_words();
        let words = rounded.used().to_vec();
        Self::pack(self.negative, &words, fraction, scale.max(0) as usize, shown)
    }

    /// Ten to a power.
    fn power(exponent: i32) -> Result<Self, Overflow> {
        let place = exponent.div_euclid(DIGITS as i32);
        let word = POWERS[exponent.rem_euclid(DIGITS as i32) as usize];
        let mut words = [0; WORDS + 1];
        if place >= 0 {
            let whole = place as usize + 1;
            if whole > WORDS {
                return Err(Overflow);
            }
            words[0] = word;
            return Self::pack(false, &words[..whole], 0, 0, 0);
        }
        let fraction = place.unsigned_abs() as usize;
        words[fraction - 1] = word;
        Self::pack(false, &words[..fraction], fraction, fraction * DIGITS, 0)
    }

    /// Rounds to a type with the given precision and scale. On overflow, the error holds the type's
    /// largest value with the number's sign.
    pub fn fit(&self, precision: u8, scale: u8) -> Result<Self, Self> {
        let limit = || Self::largest(precision, scale, self.negative);
        let rounded = self.round(i32::from(scale), Rounding::HalfAway).map_err(|_| limit())?;
        let whole = rounded.whole_digits();
        if whole > usize::from(precision.saturating_sub(scale)) {
            Err(limit())
        } else {
            Ok(rounded)
        }
    }

    /// The sum. Decimals are the larger of both.
    pub fn add(&self, other: &Self) -> Result<Self, Overflow> {
        let order =
            if self.negative == other.negative { None } else { Some(self.compare_size(other)) };
        let (large, small) = match order {
            Some(Ordering::Less) => (other, self),
            _ => (self, other),
        };
        let fraction = self.fraction_words().max(other.fraction_words());
        let whole = usize::from(self.whole.max(other.whole)) + 1;
        let mut words = [0u32; 2 * WORDS + 1];
        let mut carry = 0i64;
        for index in (0..whole + fraction).rev() {
            let place = whole as i32 - 1 - index as i32;
            let a = i64::from(large.word(place));
            let b = i64::from(small.word(place));
            let sum = a + carry + if order.is_some() { -b } else { b };
            let (word, next) = if sum < 0 {
                (sum + i64::from(BASE), -1)
            } else if sum >= i64::from(BASE) {
                (sum - i64::from(BASE), 1)
            } else {
                (sum, 0)
            };
            words[index] = word as u32;
            carry = next;
        }
        let scale = usize::from(self.scale.max(other.scale));
        let shown = self.shown.max(other.shown);
        Self::pack(large.negative, &words[..whole + fraction], fraction, scale, shown)
    }

    /// The difference.
    pub fn subtract(&self, other: &Self) -> Result<Self, Overflow> {
        self.add(&other.negated())
    }

    /// The number with the other sign.
    #[must_use]
    pub fn negated(&self) -> Self {
        Self { negative: !self.negative && !self.is_zero(), ..*self }
    }

    /// The number without its sign.
    #[must_use]
    pub fn size(&self) -> Self {
        Self { negative: false, ..*self }
    }

    /// The product. Decimals are the sum of both.
    pub fn multiply(&self, other: &Self) -> Result<Self, Overflow> {
        /// Digits after the point that a product keeps.
        const SCALE: usize = 31;
        // MySQL judges by the digits that the product may need.
        if self.whole_digits() + other.whole_digits() > WORDS * DIGITS {
            return Err(Overflow);
        }
        let words = multiply(self.used(), other.used());
        let fraction = self.fraction_words() + other.fraction_words();
        let scale = usize::from(self.scale + other.scale).min(SCALE);
        let negative = self.negative != other.negative;
        Self::pack(negative, &words, fraction, scale, self.shown + other.shown)
    }

    /// The quotient, cut to whole words. It shows `more` decimals than the dividend. `None`: by 0.
    pub fn divide(&self, other: &Self, more: u32) -> Option<Result<Self, Overflow>> {
        if other.is_zero() {
            return None;
        }
        let own = self.fraction_words();
        let others = other.fraction_words();
        let spare =
            own * DIGITS - usize::from(self.scale) + others * DIGITS - usize::from(other.scale);
        let fraction = own + others + (more as usize).saturating_sub(spare).div_ceil(DIGITS);
        let mut dividend = self.used().to_vec();
        dividend.resize(dividend.len() + fraction + others - own, 0);
        let (mut quotient, _) = divide(&dividend, other.used());
        while quotient.len() < fraction {
            quotient.insert(0, 0);
        }
        let shown = u32::from(self.shown).saturating_add(more).min(u32::from(SCALE_MAX)) as u8;
        let negative = self.negative != other.negative;
        Some(Self::pack(negative, &quotient, fraction, fraction * DIGITS, shown))
    }

    /// The remainder of a division, with the sign of the dividend. `None` if the divisor is 0.
    pub fn remainder(&self, other: &Self) -> Option<Result<Self, Overflow>> {
        if other.is_zero() {
            return None;
        }
        let fraction = self.fraction_words().max(other.fraction_words());
        let aligned = |number: &Self| {
            let mut words = number.used().to_vec();
            words.resize(words.len() + fraction - number.fraction_words(), 0);
            words
        };
        let (_, mut rest) = divide(&aligned(self), &aligned(other));
        while rest.len() < fraction {
            rest.insert(0, 0);
        }
        let scale = usize::from(self.scale.max(other.scale));
        Some(Self::pack(self.negative, &rest, fraction, scale, self.shown.max(other.shown)))
    }

    fn compare_size(&self, other: &Self) -> Ordering {
        (self.whole, &self.words).cmp(&(other.whole, &other.words))
    }

    /// Appends a key whose byte order matches the numeric order. 1.5 and 1.50 have equal keys.
    pub fn write_key(&self, out: &mut Vec<u8>) {
        let flip = if self.negative { u32::MAX } else { 0 };
        out.extend_from_slice(&[u8::from(!self.negative), self.whole ^ flip as u8]);
        out.extend_from_slice(self.words.map(|word| (word ^ flip).to_be_bytes()).as_flattened());
    }

    /// The digits with exactly so many after the point; what lies behind them is left out.
    fn to_plain_text(self, decimals: u8) -> String {
        let mut text = String::new();
        if self.negative {
            text.push('-');
        }
        let (whole, fraction) = self.words.split_at(usize::from(self.whole));
        match whole.split_first() {
            None => text.push('0'),
            Some((first, rest)) => {
                text += &first.to_string();
                rest.iter().for_each(|word| text += &format!("{word:09}"));
            }
        }
        if decimals > 0 {
            text.push('.');
            let end = text.len() + usize::from(decimals);
            fraction.iter().take(self.fraction_words()).for_each(|w| text += &format!("{w:09}"));
            while text.len() < end {
                text.push('0');
            }
            text.truncate(end);
        }
        text
    }
}

impl From<i64> for Decimal {
    fn from(number: i64) -> Self {
        Self { negative: number < 0, ..Self::from(number.unsigned_abs()) }
    }
}

impl From<u64> for Decimal {
    fn from(number: u64) -> Self {
        let base = u64::from(BASE);
        if number < base {
            let mut words = [0; WORDS];
            words[0] = number as u32;
            return Self { words, whole: u8::from(number > 0), ..Self::default() };
        }
        let words = [number / base / base, number / base % base, number % base].map(|w| w as u32);
        Self::pack(false, &words, 0, 0, 0).expect("three words fit")
    }
}

impl fmt::Display for Decimal {
    /// Writes the number rounded to the displayed scale.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let rounded = self.round(i32::from(self.shown), Rounding::HalfAway);
        f.write_str(&rounded.unwrap_or(*self).to_plain_text(self.shown))
    }
}

impl PartialEq for Decimal {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other) == Ordering::Equal
    }
}

impl Eq for Decimal {}

impl PartialOrd for Decimal {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Decimal {
    /// By value: 1.5 equals 1.50.
    #[inline]
    fn cmp(&self, other: &Self) -> Ordering {
        match (self.negative, other.negative) {
            (false, true) => Ordering::Greater,
            (true, false) => Ordering::Less,
            (false, false) => self.compare_size(other),
            (true, true) => other.compare_size(self),
        }
    }
}

/// Parses the exponent at the start of a text. Returns the value and the length, or `(0, 0)` if
/// there is no exponent.
fn exponent(text: &[u8]) -> (i64, usize) {
    let Some(b'e' | b'E') = text.first() else { return (0, 0) };
    let sign = usize::from(matches!(text.get(1), Some(b'+' | b'-')));
    let digits = text[1 + sign..].iter().take_while(|b| b.is_ascii_digit()).count();
    if digits == 0 {
        return (0, 0);
    }
    let end = 1 + sign + digits;
    /// Far beyond every number.
    const MOST: i64 = 10_000;
    let size = text[1 + sign..end]
        .iter()
        .fold(0i64, |sum, digit| (sum * 10 + i64::from(digit - b'0')).min(MOST));
    (if text[1] == b'-' { -size } else { size }, end)
}

#[cfg(test)]
mod tests;
