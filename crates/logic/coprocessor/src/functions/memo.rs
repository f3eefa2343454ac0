//! Work on arguments that is done once: patterns, paths and intervals.

use std::cell::RefCell;
use std::rc::Rc;

use super::shape::Row;
use crate::columns::Column;
use crate::error::Result;

/// Keeps what was last made of some arguments of a call. Constants are not even looked at again.
pub(super) struct Memo<T>(RefCell<Vec<Option<Made<T>>>>);

struct Made<T> {
    /// The values of those arguments that are no constants.
    of: Vec<Column>,
    value: Rc<T>,
}

impl<T> Default for Memo<T> {
    fn default() -> Self {
        Self(RefCell::default())
    }
}

impl<T> Memo<T> {
    /// The result of `make`, which depends on these `arguments` alone. Each first argument has a
    /// result of its own; later arguments that the call lacks do not count.
    pub(super) fn of(
        &self,
        row: Row<'_>,
        arguments: &[usize],
        make: impl FnOnce() -> Result<T>,
    ) -> Result<Rc<T>> {
        let varying = || {
            let given = arguments.iter().filter(|argument| **argument < row.len());
            given.map(|argument| row.place(*argument)).filter(|(values, _)| !values.is_constant())
        };
        let mut all = self.0.borrow_mut();
        if all.len() <= arguments[0] {
            all.resize_with(row.len(), || None);
        }
        let slot = &mut all[arguments[0]];
        if let Some(made) = slot
            && varying().zip(&made.of).all(|((own, at), of)| own.column().is_copy(at, of, 0))
        {
            return Ok(made.value.clone());
        }
        *slot = None;
        let value = Rc::new(make()?);
        let of = varying().map(|(values, at)| values.column().pick(&[at as u32])).collect();
        *slot = Some(Made { of, value: value.clone() });
        Ok(value)
    }
}
