//! MIN, MAX and FIRST: each group keeps one of its own values.

use super::functions::Aggregate;
use crate::columns::Column;
use crate::error::Result;
use crate::expressions::Operand;
use crate::types::{FieldType, tp};

/// Values that groups keep, or kept: now and then those of no group are dropped.
#[derive(Default)]
struct Store {
    values: Option<Column>,
    /// The value of each group.
    places: Vec<Option<u32>>,
}

impl Store {
    fn keep(&mut self, group: usize, values: &Operand<'_>, row: usize) {
        let store = self.values.get_or_insert_with(|| values.column().emptied());
        self.places[group] = Some(store.len() as u32);
        store.push_from(values.column(), values.at(row));
        /// Values that may lie idle, beside as many as are kept.
        const IDLE: usize = 1024;
        if store.len() > 2 * self.places.len() + IDLE {
            self.tidy();
        }
    }

    fn memory(&self) -> usize {
        self.values.as_ref().map_or(0, Column::memory)
    }

    fn tidy(&mut self) {
        let Some(store) = &mut self.values else { return };
        let kept: Vec<u32> = self.places.iter().flatten().copied().collect();
        *store = store.pick(&kept);
        self.places.iter_mut().flatten().enumerate().for_each(|(i, place)| *place = i as u32);
    }

    fn take(&mut self, groups: usize) -> Vec<Column> {
        let Some(store) = &self.values else { return Vec::new() };
        let mut taken = store.emptied();
        for place in self.places.drain(..groups) {
            match place {
                Some(place) => taken.push_from(store, place as usize),
                None => taken.push_null(),
            }
        }
        self.tidy();
        vec![taken]
    }
}

/// MIN and MAX.
pub(super) struct Extreme {
    field: FieldType,
    is_max: bool,
    keys: Vec<Vec<u8>>,
    store: Store,
}

impl Extreme {
    /// The largest value, or the smallest one.
    pub fn new(field: &FieldType, is_max: bool) -> Self {
        Self { field: field.clone(), is_max, keys: Vec::new(), store: Store::default() }
    }

    /// ENUM and SET go by their names here.
    fn write_key(&self, values: &Operand<'_>, row: usize, out: &mut Vec<u8>) -> Result<()> {
        let place = values.at(row);
        if !self.field.is_named() {
            return values.column().write_key(&self.field, place, out);
        }
        let number = values.get::<i64>(row).unwrap_or_default();
        let name = Column::of(self.field.name_of(number as u64));
        name.write_key(&FieldType { tp: tp::VARCHAR, ..self.field.clone() }, 0, out)
    }
}

impl Aggregate for Extreme {
    fn add(&mut self, values: &Operand<'_>, places: &[u32], groups: usize) -> Result<()> {
        self.keys.resize(groups, Vec::new());
        self.store.places.resize(groups, None);
        self.store.values.get_or_insert_with(|| values.column().emptied());
        let mut key = Vec::new();
        for (row, place) in places.iter().enumerate() {
            if values.is_null(row) {
                continue;
            }
            let group = *place as usize;
            key.clear();
            self.write_key(values, row, &mut key)?;
            let best = &mut self.keys[group];
            if best.is_empty() || (if self.is_max { key > *best } else { key < *best }) {
                best.clone_from(&key);
                self.store.keep(group, values, row);
            }
        }
        Ok(())
    }

    fn take(&mut self, groups: usize) -> Result<Vec<Column>> {
        self.keys.drain(..groups);
        Ok(self.store.take(groups))
    }

    fn memory(&self) -> usize {
        // The keys are as long as the values, or longer.
        self.store.memory() * 2
    }
}

/// FIRST: the value of the first row, be it NULL.
#[derive(Default)]
pub(super) struct First {
    store: Store,
}

impl Aggregate for First {
    fn add(&mut self, values: &Operand<'_>, places: &[u32], groups: usize) -> Result<()> {
        self.store.places.resize(groups, None);
        for (row, place) in places.iter().enumerate() {
            if self.store.places[*place as usize].is_none() {
                self.store.keep(*place as usize, values, row);
            }
        }
        Ok(())
    }

    fn take(&mut self, groups: usize) -> Result<Vec<Column>> {
        Ok(self.store.take(groups))
    }

    fn memory(&self) -> usize {
        self.store.memory()
    }
}
