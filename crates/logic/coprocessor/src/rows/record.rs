//! The value of a record: its columns by their ids. Index entries have the same in their restored
//! data.

use super::take_datum;
use crate::codec;
use crate::error::{Error, Result};

/// The first byte of format 2. Format 1 begins with a datum.
const VERSION: u8 = 128;

/// The result of looking up a column in a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Found<'a> {
    /// A value without a flag.
    Value(&'a [u8]),
    /// A value with a flag.
    Datum(&'a [u8]),
    /// NULL.
    Null,
    /// Nothing: the column is younger, or in the key.
    Nothing,
}

/// Where a record of format 2 has a column.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Spot {
    /// The index of a value.
    Value(usize),
    /// Among the NULLs.
    Null,
    /// Nowhere.
    Nothing,
}

/// The value of a record.
#[derive(Clone, Copy, Debug)]
pub enum Record<'a> {
    /// Pairs of datums: column id, value.
    Old(&'a [u8]),
    /// Ids, then ends, then values.
    New(Columns<'a>),
}

/// The parts of format 2.
#[derive(Clone, Copy, Debug)]
pub struct Columns<'a> {
    /// All before the ends: most records of a table have the same.
    head: &'a [u8],
    ids: &'a [u8],
    null_ids: &'a [u8],
    values: Values<'a>,
}

/// The values of a record of format 2, and where each of them ends.
#[derive(Clone, Copy, Debug)]
pub struct Values<'a> {
    /// Ids take 4 bytes each and not 1, ends 4 and not 2.
    is_large: bool,
    ends: &'a [u8],
    bytes: &'a [u8],
}

impl<'a> Record<'a> {
    /// Finds the parts of a record.
    pub fn read(data: &'a [u8]) -> Result<Self> {
        match data.first() {
            Some(&VERSION) => {
                let columns = Columns::read(data);
                columns.map(Self::New).ok_or_else(|| Error::corrupt("a row that is cut off"))
            }
            // A row without any column is one NULL.
            None | Some(0) => Ok(Self::Old(&[])),
            Some(_) => Ok(Self::Old(data)),
        }
    }

    /// Looks up a column by id.
    pub fn find(&self, id: i64) -> Result<Found<'a>> {
        match self {
            Self::New(columns) => {
                columns.find(id).ok_or_else(|| Error::corrupt("a row whose offsets are wrong"))
            }
            Self::Old(data) => {
                let mut rest = *data;
                while !rest.is_empty() {
                    let name = take_datum(&mut rest)?;
                    let value = take_datum(&mut rest)?;
                    let name = codec::read_varint(&name[1..]).map(|(id, _)| id);
                    if name == Some(id) {
                        return Ok(if value == [0] { Found::Null } else { Found::Datum(value) });
                    }
                }
                Ok(Found::Nothing)
            }
        }
    }
}

impl<'a> Columns<'a> {
    fn read(data: &'a [u8]) -> Option<Self> {
        let ([_, flags, a, b, c, d], rest) = data.split_first_chunk()?;
        let is_large = flags & 1 == 1;
        let count = usize::from(u16::from_le_bytes([*a, *b]));
        let nulls = usize::from(u16::from_le_bytes([*c, *d]));
        let (id, end) = if is_large { (4, 4) } else { (1, 2) };
        let (ids, rest) = rest.split_at_checked(count * id)?;
        let (null_ids, rest) = rest.split_at_checked(nulls * id)?;
        let head = &data[..data.len() - rest.len()];
        let values = Values::read(rest, count * end, is_large)?;
        Some(Self { head, ids, null_ids, values })
    }

    /// Ids and values in the order of the ids, `None` for NULL. A value with an offset outside the
    /// row is `None` too.
    pub fn all(&self) -> impl Iterator<Item = (i64, Option<&'a [u8]>)> {
        let mut all: Vec<_> = self.numbers(self.ids).map(|id| (id, self.value(id))).collect();
        all.extend(self.numbers(self.null_ids).map(|id| (id, None)));
        all.sort_unstable_by_key(|(id, _)| *id);
        all.into_iter()
    }

    fn value(&self, id: i64) -> Option<&'a [u8]> {
        match self.find(id) {
            Some(Found::Value(value)) => Some(value),
            _ => None,
        }
    }

    fn numbers(&self, ids: &'a [u8]) -> impl Iterator<Item = i64> {
        let (small, large) = if self.values.is_large { (&[][..], ids) } else { (ids, &[][..]) };
        let large = large.as_chunks().0.iter().map(|id| u32::from_le_bytes(*id).into());
        small.iter().map(|id| i64::from(*id)).chain(large)
    }

    /// All before the ends. Records with the same head have their columns in the same places.
    pub fn head(&self) -> &'a [u8] {
        self.head
    }

    /// The values, which follow the head.
    pub fn values(&self) -> Values<'a> {
        self.values
    }

    /// Where a column lies.
    pub fn place_of(&self, id: i64) -> Spot {
        match self.place(self.ids, id) {
            Some(place) => Spot::Value(place),
            None if self.place(self.null_ids, id).is_some() => Spot::Null,
            None => Spot::Nothing,
        }
    }

    fn find(&self, id: i64) -> Option<Found<'a>> {
        self.at(self.place_of(id))
    }

    /// The value at a position. `None` if an offset points outside the row.
    fn at(&self, spot: Spot) -> Option<Found<'a>> {
        match spot {
            Spot::Value(place) => self.values.get(place).map(Found::Value),
            Spot::Null => Some(Found::Null),
            Spot::Nothing => Some(Found::Nothing),
        }
    }

    fn place(&self, ids: &[u8], id: i64) -> Option<usize> {
        if self.values.is_large {
            let id = u32::try_from(id).ok()?;
            return ids
                .as_chunks::<4>()
                .0
                .binary_search_by_key(&id, |b| u32::from_le_bytes(*b))
                .ok();
        }
        ids.binary_search(&u8::try_from(id).ok()?).ok()
    }
}

impl<'a> Values<'a> {
    /// Reads the data that follows a head. The first `ends` bytes are the end offsets.
    pub fn read(data: &'a [u8], ends: usize, is_large: bool) -> Option<Self> {
        let (ends, bytes) = data.split_at_checked(ends)?;
        Some(Self { is_large, ends, bytes })
    }

    /// How many bytes the ends take, and whether they are large.
    pub fn form(&self) -> (usize, bool) {
        (self.ends.len(), self.is_large)
    }

    /// The value at a place. `None`: an offset leads out of the row.
    pub fn get(&self, place: usize) -> Option<&'a [u8]> {
        let start = if place == 0 { 0 } else { self.end(place - 1)? };
        self.bytes.get(start..self.end(place)?)
    }

    fn end(&self, place: usize) -> Option<usize> {
        if self.is_large {
            return usize::try_from(u32::from_le_bytes(*self.ends.as_chunks().0.get(place)?)).ok();
        }
        Some(u16::from_le_bytes(*self.ends.as_chunks().0.get(place)?).into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ROW: &[u8] = &[
        0x80, 0, 4, 0, 1, 0, 1, 2, 4, 5, 3, 2, 0, 5, 0, 0x0c, 0, 0x14, 0, 0x2c, 1, 0x61, 0x62,
        0x63, 0x0a, 2, 0x80, 0, 0, 0x0c, 0x22, 0x40, 0xe2, 1, 0x8f, 0xd3, 0xba, 0xb2, 0x19,
    ];

    #[test]
    fn both_formats() {
        let row = Record::read(ROW).unwrap();
        assert_eq!(row.find(1).unwrap(), Found::Value(&[0x2c, 1]));
        assert_eq!(row.find(2).unwrap(), Found::Value(b"abc"));
        assert_eq!(row.find(3).unwrap(), Found::Null);
        assert_eq!(row.find(6).unwrap(), Found::Nothing);
        let large =
            [0x80, 1, 2, 0, 0, 0, 1, 0, 0, 0, 0x2c, 1, 0, 0, 1, 0, 0, 0, 2, 0, 0, 0, 0xff, 0xc8];
        assert_eq!(Record::read(&large).unwrap().find(300).unwrap(), Found::Value(&[0xc8]));
        let old = [8, 2, 8, 0xd8, 4, 8, 4, 2, 6, 0x61, 0x62, 0x63, 8, 6, 0];
        let old = Record::read(&old).unwrap();
        assert_eq!(old.find(2).unwrap(), Found::Datum(&[2, 6, 0x61, 0x62, 0x63]));
        assert_eq!((old.find(3).unwrap(), old.find(4).unwrap()), (Found::Null, Found::Nothing));
    }

    #[test]
    fn damaged_rows_are_errors() {
        for cut in 1..ROW.len() {
            let row = Record::read(&ROW[..cut]);
            assert!(row.and_then(|row| row.find(5)).is_err(), "{cut}");
        }
    }
}
