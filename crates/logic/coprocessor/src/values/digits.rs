//! Arithmetic on long numbers: words of nine digits, the highest first.

/// The exclusive upper bound of a word.
pub(super) const BASE: u32 = 1_000_000_000;

/// Powers of ten up to [`BASE`].
pub(super) const POWERS: [u32; 10] =
    [1, 10, 100, 1000, 10_000, 100_000, 1_000_000, 10_000_000, 100_000_000, BASE];

/// The product, as long as both together.
pub(super) fn multiply(a: &[u32], b: &[u32]) -> Vec<u32> {
    let mut product = vec![0u32; a.len() + b.len()];
    for (i, x) in a.iter().enumerate().rev() {
        let mut carry = 0u64;
        for (j, y) in b.iter().enumerate().rev() {
            let sum = u64::from(*x) * u64::from(*y) + u64::from(product[i + j + 1]) + carry;
            product[i + j + 1] = (sum % u64::from(BASE)) as u32;
            carry = sum / u64::from(BASE);
        }
        product[i] = carry as u32;
    }
    product
}

/// Quotient and remainder. The divisor is not 0.
pub(super) fn divide(dividend: &[u32], divisor: &[u32]) -> (Vec<u32>, Vec<u32>) {
    let leading = divisor.iter().take_while(|word| **word == 0).count();
    let divisor = &divisor[leading..];
    assert!(!divisor.is_empty(), "a division by 0 is found before");
    if let [single] = divisor {
        let mut rest = 0u64;
        let quotient = dividend.iter().map(|word| {
            let value = rest * u64::from(BASE) + u64::from(*word);
            rest = value % u64::from(*single);
            (value / u64::from(*single)) as u32
        });
        let quotient = quotient.collect();
        return (quotient, vec![rest as u32]);
    }
    divide_long(dividend, divisor)
}

/// Knuth's algorithm D: both are scaled until the divisor's first word is at least half of the
/// base, so that a guess from two words is at most 2 too high.
fn divide_long(dividend: &[u32], divisor: &[u32]) -> (Vec<u32>, Vec<u32>) {
    let base = u64::from(BASE);
    let scale = base / (u64::from(divisor[0]) + 1);
    let mut rest = scaled(dividend, scale);
    let by = scaled(divisor, scale)[1..].to_vec();
    let count = by.len();
    let mut quotient = vec![0u32; dividend.len()];
    for at in 0..(rest.len()).saturating_sub(count) {
        let top = u64::from(rest[at]) * base + u64::from(rest[at + 1]);
        let mut guess = (top / u64::from(by[0])).min(base - 1);
        while take(&mut rest[at..=at + count], &by, guess).is_err() {
            guess -= 1;
        }
        quotient[at + count - 1] = guess as u32;
    }
    let mut remainder = rest;
    let mut carry = 0;
    for word in &mut remainder {
        let value = carry * base + u64::from(*word);
        *word = (value / scale) as u32;
        carry = value % scale;
    }
    (quotient, remainder)
}

/// Multiplies by `scale`. The result is one word longer than the input.
fn scaled(words: &[u32], scale: u64) -> Vec<u32> {
    let mut result = vec![0u32; words.len() + 1];
    let mut carry = 0;
    for (i, word) in words.iter().enumerate().rev() {
        let value = u64::from(*word) * scale + carry;
        result[i + 1] = (value % u64::from(BASE)) as u32;
        carry = value / u64::from(BASE);
    }
    result[0] = carry as u32;
    result
}

/// Takes `times` the divisor away. An error, and nothing taken, if that is too much.
fn take(rest: &mut [u32], by: &[u32], times: u64) -> Result<(), ()> {
    let base = i128::from(BASE);
    let mut result = rest.to_vec();
    let mut carry = 0i128;
    for i in (0..rest.len()).rev() {
        let product = if i == 0 { 0 } else { i128::from(by[i - 1]) * i128::from(times) };
        let value = i128::from(rest[i]) - product + carry;
        result[i] = value.rem_euclid(base) as u32;
        carry = value.div_euclid(base);
    }
    if carry < 0 {
        return Err(());
    }
    rest.copy_from_slice(&result);
    Ok(())
}
