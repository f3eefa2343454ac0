//! Which group a row belongs to.

use std::hash::{BuildHasher, Hasher};

use base::codec::same_bytes;
use foldhash::fast::RandomState;
use hashbrown::HashTable;

use crate::columns::{Column, Slots, Texts};
use crate::error::Result;
use crate::types::FieldType;

/// Groups in the order of their first rows.
pub(super) struct Groups {
    /// The values of each group's first row.
    columns: Vec<Column>,
    finder: Finder,
    /// Where groups are looked for first if one number is their key.
    recent: Vec<Recent>,
    count: usize,
}

/// A number that came lately, and its group.
type Recent = Option<(i64, u32)>;

/// Numbers that are remembered.
const RECENT: usize = 1024;

/// The only place where a number is remembered.
fn place_of(number: i64) -> usize {
    (number as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15) as usize >> (usize::BITS - 10)
}

/// How the group of a key is found.
enum Finder {
    /// There is one group for all rows.
    One,
    /// Rows of a group are neighbours: the key of the last one is enough.
    Last(Vec<u8>),
    /// By the key.
    Map(Keys),
}

/// The key of each group, one behind the other: a search touches little memory.
#[derive(Default)]
struct Keys {
    keys: Texts,
    groups: HashTable<u32>,
    seed: RandomState,
}

impl Keys {
    #[inline]
    fn find(&self, key: &[u8]) -> Option<u32> {
        let is_it = |group: &u32| same_bytes(self.keys.get(*group as usize), key);
        self.groups.find(hash(&self.seed, key), is_it).copied()
    }

    /// Adds the key of the next group.
    fn push(&mut self, key: &[u8]) {
        let Self { keys, groups, seed } = self;
        keys.push(key);
        let hash_of = |group: &u32| hash(seed, keys.get(*group as usize));
        groups.insert_unique(hash(seed, key), groups.len() as u32, hash_of);
    }
}

#[inline]
fn hash(seed: &RandomState, key: &[u8]) -> u64 {
    let mut hasher = seed.build_hasher();
    hasher.write(key);
    hasher.finish()
}

impl Groups {
    /// By so many values.
    pub fn new(values: usize, is_sorted: bool) -> Self {
        let finder = match (values, is_sorted) {
            (0, _) => Finder::One,
            (_, true) => Finder::Last(Vec::new()),
            (_, false) => Finder::Map(Keys::default()),
        };
        Self { columns: Vec::new(), finder, recent: Vec::new(), count: 0 }
    }

    pub fn len(&self) -> usize {
        self.count
    }

    /// Bytes of the values, and about as many of the keys.
    pub fn memory(&self) -> usize {
        self.columns.iter().map(Column::memory).sum::<usize>() * 2
    }

    /// Groups to which no later row belongs.
    pub fn complete(&self) -> usize {
        if let Finder::Last(_) = self.finder { self.count.saturating_sub(1) } else { 0 }
    }

    /// The group of each row. New ones are made.
    pub fn place(&mut self, by: &[Column], fields: &[&FieldType], rows: usize) -> Result<Vec<u32>> {
        if self.columns.is_empty() {
            self.columns = fields.iter().map(|field| Column::new(field.kind(), 0)).collect();
        }
        if let Finder::One = self.finder {
            self.count = 1;
            return Ok(vec![0; rows]);
        }
        let numbers = match (by, &self.finder) {
            ([Column { nulls, slots: Slots::Ints(numbers) }], Finder::Map(_))
                if nulls.count() == 0 =>
            {
                self.recent.resize(RECENT, None);
                &numbers[..]
            }
            _ => &[],
        };
        let mut places = Vec::with_capacity(rows);
        let mut key = Vec::new();
        for row in 0..rows {
            if let Some(number) = numbers.get(row)
                && let Some((recent, place)) = self.recent[place_of(*number)]
                && recent == *number
            {
                places.push(place);
                continue;
            }
            key.clear();
            for (column, field) in by.iter().zip(fields) {
                column.write_identity(field, row, &mut key)?;
            }
            let known = match &self.finder {
                Finder::Last(last) if self.count > 0 && *last == key => Some(self.count as u32 - 1),
                Finder::Map(keys) => keys.find(&key),
                _ => None,
            };
            let place = known.unwrap_or_else(|| self.add(&key, by, row));
            if let Some(number) = numbers.get(row) {
                self.recent[place_of(*number)] = Some((*number, place));
            }
            places.push(place);
        }
        Ok(places)
    }

    fn add(&mut self, key: &[u8], by: &[Column], row: usize) -> u32 {
        let place = self.count as u32;
        match &mut self.finder {
            Finder::Map(keys) => keys.push(key),
            Finder::Last(last) => *last = key.to_vec(),
            Finder::One => {}
        }
        self.columns.iter_mut().zip(by).for_each(|(to, from)| to.push_from(from, row));
        self.count += 1;
        place
    }

    /// Takes the first groups out: their values.
    pub fn take(&mut self, groups: usize) -> Vec<Column> {
        let left: Vec<u32> = (groups as u32..self.count as u32).collect();
        let taken = self.columns.iter_mut().map(|column| {
            let rest = column.pick(&left);
            let mut taken = std::mem::replace(column, rest);
            taken.truncate(groups);
            taken
        });
        let taken = taken.collect();
        self.recent.clear();
        self.count = left.len();
        if let Finder::Map(keys) = &mut self.finder {
            assert!(left.is_empty(), "groups of a map are taken all at once");
            keys.keys.truncate(0);
            keys.groups.clear();
        }
        taken
    }
}
