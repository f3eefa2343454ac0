//! The weights of `utf8mb4_0900_ai_ci` and `utf8mb4_unicode_ci`: the primary ones of the Default
//! Unicode Collation Element Table, character by character. The first has version 9.0.0 of that
//! table, the second 4.0.0, where a letter with a stroke is a letter of its own. Statistics hash
//! these numbers, so they are those of every MySQL.
//!
//! A file has the characters of a table in their order: how many are skipped since the last one,
//! how many weights it has, and how far each of them is from the weight before. All are numbers of
//! seven bits a byte, the lowest first; distances have their sign in the lowest bit.

use std::sync::LazyLock;

use unicode_normalization::char::decompose_canonical;

use super::Weights;

/// A version of the table.
pub(super) struct Table {
    /// Its characters, and where the weights of each end.
    ends: Vec<(u32, usize)>,
    weights: Vec<u16>,
    /// For each character up to U+FFFF its place in `ends`, if it has one.
    places: Vec<u16>,
    /// Version 4.0.0: it knows no character above U+FFFF, and not what Hangul is made of.
    is_old: bool,
}

pub(super) static VERSION_4: LazyLock<Table> =
    LazyLock::new(|| Table::read(include_bytes!("weights-4.0.0.bin"), true));

pub(super) static VERSION_9: LazyLock<Table> =
    LazyLock::new(|| Table::read(include_bytes!("weights-9.0.0.bin"), false));

impl Table {
    fn read(mut data: &[u8], is_old: bool) -> Self {
        let mut ends = Vec::new();
        let mut weights = Vec::new();
        let mut number = || {
            let (number, length) = crate::codec::read_uvarint(data)?;
            data = &data[length..];
            Some(number as u32)
        };
        let mut code = 0u32;
        let mut last = 0i32;
        while let Some(skipped) = number() {
            code += skipped;
            for _ in 0..number().expect("a character has a number of weights") {
                let distance = number().expect("it has so many weights") as i32;
                last += if distance & 1 == 1 { -(distance >> 1) - 1 } else { distance >> 1 };
                weights.push(last as u16);
            }
            ends.push((code, weights.len()));
            code += 1;
        }
        let mut places = vec![u16::MAX; 1 << 16];
        // MySQL's tables leave out the last two codes, which are no characters.
        let known = ends.iter().enumerate().filter(|(_, (code, _))| *code < 0xfffe);
        known.for_each(|(place, (code, _))| places[*code as usize] = place as u16);
        Self { ends, weights, places, is_old }
    }

    /// The weights of a character, `None` if the table does not have it.
    fn of(&self, code: u32) -> Option<&[u16]> {
        let place = match self.places.get(code as usize) {
            Some(&u16::MAX) => return None,
            Some(place) => usize::from(*place),
            None => self.ends.binary_search_by_key(&code, |(code, _)| *code).ok()?,
        };
        let start = if place == 0 { 0 } else { self.ends[place - 1].1 };
        Some(&self.weights[start..self.ends[place].1])
    }

    /// Appends the weights of a character.
    pub(super) fn write(&self, c: char, out: &mut Weights) {
        let code = c as u32;
        if let Some(weights) = self.of(code) {
            weights.iter().for_each(|weight| out.push(&weight.to_be_bytes()));
            return;
        }
        match code {
            0x1_0000.. if self.is_old => out.push(&[0xff, 0xfd]),
            0xac00..=0xd7a3 if !self.is_old => {
                decompose_canonical(c, |letter| self.write(letter, out));
            }
            0x1_7000..=0x1_8aff => write_pair(0xfb00, code - 0x1_7000, out),
            _ => write_pair(self.base(code) + (code >> 15) as u16, code & 0x7fff, out),
        }
    }

    /// Chinese characters come first, those of extensions then, all others last.
    fn base(&self, code: u32) -> u16 {
        /// Compatibility ideographs without a canonical equivalent.
        const UNIFIED: [u32; 12] = [
            0xfa0e, 0xfa0f, 0xfa11, 0xfa13, 0xfa14, 0xfa1f, 0xfa21, 0xfa23, 0xfa24, 0xfa27, 0xfa28,
            0xfa29,
        ];
        let last = if self.is_old { 0x9fa5 } else { 0x9fd5 };
        match code {
            0x4e00.. if code <= last => 0xfb40,
            _ if UNIFIED.contains(&code) => 0xfb40,
            0x3400..=0x4db5 | 0x2_0000..=0x2_cea0 => 0xfb80,
            _ => 0xfbc0,
        }
    }
}

fn write_pair(first: u16, second: u32, out: &mut Weights) {
    out.push(&first.to_be_bytes());
    out.push(&(second as u16 | 0x8000).to_be_bytes());
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn letters_with_a_stroke() {
        let key = |table: &Table, text: &str| {
            let mut key = Weights::new();
            text.chars().for_each(|c| table.write(c, &mut key));
            key.bytes().to_vec()
        };
        let old = |text| key(&VERSION_4, text);
        assert!(old("l") < old("ł") && old("ł") < old("m") && old("Ł") == old("ł"));
        assert!(old("é") == old("E") && old("ß") == old("ss") && old("z") < old("中"));
        assert_eq!(key(&VERSION_9, "ł"), key(&VERSION_9, "L"));
    }
}
