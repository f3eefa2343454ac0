//! Numbers as keys, rows and datums have them.

/// Flags with which datums begin.
pub mod datum {
    /// NULL.
    pub const NULL: u8 = 0;
    /// Bytes that compare as they are: in keys.
    pub const KEY_BYTES: u8 = 1;
    /// A length and bytes: in values.
    pub const BYTES: u8 = 2;
    /// A signed integer of eight bytes.
    pub const INT: u8 = 3;
    /// An unsigned integer of eight bytes.
    pub const UNSIGNED: u8 = 4;
    /// A double.
    pub const REAL: u8 = 5;
    /// A DECIMAL.
    pub const DECIMAL: u8 = 6;
    /// A TIME.
    pub const DURATION: u8 = 7;
    /// A short signed integer.
    pub const VAR_INT: u8 = 8;
    /// A short unsigned integer.
    pub const VAR_UNSIGNED: u8 = 9;
    /// JSON.
    pub const JSON: u8 = 10;
    /// A vector.
    pub const VECTOR: u8 = 20;
    /// In keys of global indexes: the partition comes next.
    pub const PARTITION: u8 = 126;
}

/// Eight bytes in whose order the integers are.
pub fn comparable_int(number: i64) -> [u8; 8] {
    (number as u64 ^ 1 << 63).to_be_bytes()
}

/// Reads [`comparable_int`].
pub fn read_comparable_int(data: &[u8]) -> Option<i64> {
    data.first_chunk().map(|bytes| (u64::from_be_bytes(*bytes) ^ 1 << 63) as i64)
}

/// Eight bytes in whose order the doubles are.
pub fn comparable_real(number: f64) -> [u8; 8] {
    let number = if number == 0.0 { 0.0 } else { number };
    let bits = number.to_bits();
    (if bits >> 63 == 0 { bits | 1 << 63 } else { !bits }).to_be_bytes()
}

/// Reads [`comparable_real`].
pub fn read_comparable_real(data: &[u8]) -> Option<f64> {
    let bits = u64::from_be_bytes(*data.first_chunk()?);
    Some(f64::from_bits(if bits >> 63 == 1 { bits ^ 1 << 63 } else { !bits }))
}

/// Appends seven bits a byte, the lowest first.
pub fn write_uvarint(mut number: u64, out: &mut Vec<u8>) {
    while number >= 0x80 {
        out.push(number as u8 | 0x80);
        number >>= 7;
    }
    out.push(number as u8);
}

/// Reads [`write_uvarint`]: the number and its length.
pub fn read_uvarint(data: &[u8]) -> Option<(u64, usize)> {
    let mut number = 0;
    for (i, byte) in data.iter().take(10).enumerate() {
        number |= u64::from(byte & 0x7f) << (7 * i);
        if byte & 0x80 == 0 {
            return Some((number, i + 1));
        }
    }
    None
}

/// Small numbers of either sign are short.
pub fn write_varint(number: i64, out: &mut Vec<u8>) {
    write_uvarint((number << 1 ^ number >> 63) as u64, out);
}

/// Reads [`write_varint`]: the number and its length.
pub fn read_varint(data: &[u8]) -> Option<(i64, usize)> {
    read_uvarint(data).map(|(number, length)| ((number >> 1) as i64 ^ -(number as i64 & 1), length))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_come_back() {
        for number in [0, 1, -1, 64, 300, i64::MIN, i64::MAX] {
            let mut out = Vec::new();
            write_varint(number, &mut out);
            assert_eq!(read_varint(&out), Some((number, out.len())));
            assert_eq!(read_comparable_int(&comparable_int(number)), Some(number));
        }
        let reals = [f64::MIN, -1.5, -0.0, 1.5, f64::MAX];
        assert!(reals.map(comparable_real).is_sorted());
        assert_eq!(reals.map(|r| read_comparable_real(&comparable_real(r)).unwrap()), reals);
        assert_eq!(comparable_real(-1.5), 0x4007_ffff_ffff_ffffu64.to_be_bytes());
    }
}
