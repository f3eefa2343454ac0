//! VECTOR: a list of 32-bit floats. Its bytes are their number and the floats, little endian.

/// A vector of one's own.
#[derive(Clone, Debug, PartialEq)]
pub struct Vector(pub Vec<f32>);

/// The bytes of a vector in a column.
#[derive(Clone, Copy, Debug)]
pub struct VectorRef<'a>(&'a [u8]);

impl Vector {
    /// Appends the encoded vector.
    pub fn write(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&(self.0.len() as u32).to_le_bytes());
        self.0.iter().for_each(|float| out.extend_from_slice(&float.to_le_bytes()));
    }
}

impl<'a> VectorRef<'a> {
    /// A vector in a column, which was checked on its way in.
    pub(crate) fn new(bytes: &'a [u8]) -> Self {
        Self(bytes)
    }

    /// The vector that some data begin with. `None`: they do not.
    pub fn read(data: &'a [u8]) -> Option<Self> {
        let count = u32::from_le_bytes(*data.first_chunk()?);
        let length = usize::try_from(count).ok()?.checked_mul(4)?.checked_add(4)?;
        data.get(..length).map(Self)
    }

    /// The complete encoded vector.
    pub fn bytes(self) -> &'a [u8] {
        self.0
    }

    /// How many floats it has.
    pub fn dimensions(self) -> usize {
        self.0.len() / 4 - 1
    }

    /// Its floats.
    pub fn floats(self) -> impl Iterator<Item = f32> + Clone + 'a {
        let (floats, _) = self.0[4..].as_chunks();
        floats.iter().map(|bytes| f32::from_le_bytes(*bytes))
    }
}
