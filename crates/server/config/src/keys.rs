//! Finds the values of a file by their dotted keys.

use toml::{Table, Value};

/// The value of a key such as `storage.block-cache.capacity`.
pub(crate) fn get<'a>(table: &'a Table, key: &str) -> Option<&'a Value> {
    match key.split_once('.') {
        Some((section, rest)) => get(table.get(section)?.as_table()?, rest),
        None => table.get(key),
    }
}

/// Takes a value out. An empty text counts as no value, as in TiKV and PD.
pub(crate) fn take(table: &mut Table, key: &str) -> Option<Value> {
    match key.split_once('.') {
        Some((section, rest)) => take(table.get_mut(section)?.as_table_mut()?, rest),
        None => table.remove(key).filter(|value| !is_empty(value)),
    }
}

/// Sets a key whose section is there.
pub(crate) fn set(table: &mut Table, key: &str, value: Value) {
    match key.split_once('.') {
        Some((section, rest)) => {
            let section = table.get_mut(section).and_then(Value::as_table_mut);
            set(section.expect("a configuration has all its sections"), rest, value);
        }
        None => drop(table.insert(key.to_owned(), value)),
    }
}

pub(crate) fn is_empty(value: &Value) -> bool {
    match value {
        Value::String(text) => text.trim().is_empty(),
        Value::Array(items) => items.is_empty(),
        Value::Table(table) => table.is_empty(),
        _ => false,
    }
}

/// A value without quotes; the items of a list with commas between them.
pub(crate) fn text(value: &Value) -> String {
    match value {
        Value::String(text) => text.trim().to_owned(),
        Value::Array(items) => items.iter().map(text).collect::<Vec<_>>().join(","),
        other => other.to_string(),
    }
}

/// Every value that is no table, with its key. A name with a dot in it stays in quotes: that name
/// opens no section.
pub(crate) fn leaves(table: &Table) -> Vec<(String, &Value)> {
    let mut found = Vec::new();
    for (name, value) in table {
        let name = if name.contains('.') { format!("{name:?}") } else { name.clone() };
        match value {
            Value::Table(section) => {
                let below = leaves(section).into_iter();
                found.extend(below.map(|(key, value)| (format!("{name}.{key}"), value)));
            }
            _ => found.push((name, value)),
        }
    }
    found
}
