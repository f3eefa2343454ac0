//! Which rows of a column are NULL.

/// One bit a row, as long as there is a NULL: a column without any costs nothing here.
#[derive(Clone, Debug, Default)]
pub struct Nulls {
    /// A set bit is a NULL. Rows beyond the last word are not NULL.
    words: Vec<u64>,
    rows: usize,
    count: usize,
}

impl Nulls {
    /// So many rows without a NULL.
    pub fn none(rows: usize) -> Self {
        Self { rows, ..Self::default() }
    }

    /// How many rows there are.
    pub fn len(&self) -> usize {
        self.rows
    }

    /// Whether there is no row.
    pub fn is_empty(&self) -> bool {
        self.rows == 0
    }

    /// How many rows are NULL.
    pub fn count(&self) -> usize {
        self.count
    }

    /// Whether a row is NULL.
    pub fn get(&self, row: usize) -> bool {
        self.words.get(row / 64).is_some_and(|word| word >> (row % 64) & 1 == 1)
    }

    /// Appends a row.
    pub fn push(&mut self, is_null: bool) {
        if is_null {
            self.words.resize(self.rows / 64 + 1, 0);
            self.words[self.rows / 64] |= 1 << (self.rows % 64);
            self.count += 1;
        }
        self.rows += 1;
    }

    /// The rows with these numbers.
    #[must_use]
    pub fn pick(&self, rows: &[u32]) -> Self {
        if self.count == 0 {
            return Self::none(rows.len());
        }
        let mut picked = Self::default();
        rows.iter().for_each(|row| picked.push(self.get(*row as usize)));
        picked
    }

    /// Rows that are NULL here or in a map of the same length.
    #[must_use]
    pub fn either(&self, other: &Self) -> Self {
        let (long, short) =
            if self.words.len() < other.words.len() { (other, self) } else { (self, other) };
        let mut words = long.words.clone();
        words.iter_mut().zip(&short.words).for_each(|(word, more)| *word |= more);
        let count = words.iter().map(|word| word.count_ones() as usize).sum();
        Self { words, rows: self.rows, count }
    }

    /// Keeps the first rows.
    pub fn truncate(&mut self, rows: usize) {
        if rows >= self.rows {
            return;
        }
        self.rows = rows;
        self.words.truncate(rows.div_ceil(64));
        if let Some(last) = self.words.get_mut(rows / 64) {
            *last &= (1 << (rows % 64)) - 1;
        }
        self.count = self.words.iter().map(|word| word.count_ones() as usize).sum();
    }

    /// Appends the map of a chunk: a set bit is a row that is not NULL.
    pub fn write_chunk(&self, out: &mut Vec<u8>) {
        let start = out.len();
        let words = (0..self.rows.div_ceil(64)).map(|i| !self.words.get(i).copied().unwrap_or(0));
        words.for_each(|word| out.extend_from_slice(&word.to_le_bytes()));
        out.truncate(start + self.rows.div_ceil(8));
        if !self.rows.is_multiple_of(8) {
            let last = out.len() - 1;
            out[last] &= (1 << (self.rows % 8)) - 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_map_of_bits() {
        let mut nulls = Nulls::default();
        (0..200).for_each(|row| nulls.push(row % 7 == 3));
        assert!((0..200).all(|row| nulls.get(row) == (row % 7 == 3)) && nulls.count() == 29);
        let picked = nulls.pick(&[3, 4, 10, 199]);
        assert_eq!([0, 1, 2, 3].map(|row| picked.get(row)), [true, false, true, true]);
        let either = nulls.either(&Nulls::none(200));
        assert_eq!((either.len(), either.count(), either.get(3)), (200, 29, true));
        nulls.truncate(10);
        assert_eq!((nulls.len(), nulls.count()), (10, 1));
        let mut out = Vec::new();
        nulls.write_chunk(&mut out);
        assert_eq!(out, [0b1111_0111, 0b11]);
    }
}
