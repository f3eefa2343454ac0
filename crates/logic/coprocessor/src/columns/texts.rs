//! Texts of a column, one behind the other.

/// A list of texts: a single buffer of bytes, and the end offset of each text.
#[derive(Clone, Debug, Default)]
pub struct Texts {
    ends: Vec<usize>,
    bytes: Vec<u8>,
}

impl Texts {
    /// Room for so many short texts.
    pub fn with_capacity(rows: usize) -> Self {
        Self { ends: Vec::with_capacity(rows), bytes: Vec::with_capacity(rows * 8) }
    }

    /// The text of a row.
    #[inline]
    pub fn get(&self, row: usize) -> &[u8] {
        let start = if row == 0 { 0 } else { self.ends[row - 1] };
        &self.bytes[start..self.ends[row]]
    }

    /// Appends a text.
    #[inline]
    pub fn push(&mut self, text: &[u8]) {
        self.bytes.extend_from_slice(text);
        self.ends.push(self.bytes.len());
    }

    /// Keeps the first rows.
    pub fn truncate(&mut self, rows: usize) {
        self.ends.truncate(rows);
        self.bytes.truncate(self.ends.last().copied().unwrap_or(0));
    }

    /// The rows with these numbers.
    #[must_use]
    pub fn pick(&self, rows: &[u32]) -> Self {
        let mut picked = Self::with_capacity(rows.len());
        rows.iter().for_each(|row| picked.push(self.get(*row as usize)));
        picked
    }

    /// Where each text ends in [`Texts::bytes`].
    pub fn ends(&self) -> &[usize] {
        &self.ends
    }

    /// The bytes of all texts, concatenated.
    pub fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    /// The length of the longest text.
    pub fn longest(&self) -> usize {
        let lengths = self.ends.windows(2).map(|ends| ends[1] - ends[0]);
        lengths.chain(self.ends.first().copied()).max().unwrap_or(0)
    }

    /// The memory size of the texts and offsets, in bytes.
    pub fn memory(&self) -> usize {
        self.bytes.len() + self.ends.len() * size_of::<usize>()
    }
}
