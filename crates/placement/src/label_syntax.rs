//! The characters of store labels.
//!
//! Keys follow PD's rule. Values are freer than in PD, because places have names in every script;
//! a value only has to stay one item of a list and one line of a table.

use proto::metapb;

use crate::PlacementError;

/// Checks the key of a store label, or a name in `location-labels`. The error states the rule.
pub(crate) fn check_key(key: &str) -> Result<(), String> {
    let name = key.strip_prefix('$').unwrap_or(key);
    let is_plain = |letter: char| letter.is_ascii_alphanumeric();
    let is_allowed = |letter: char| is_plain(letter) || "-_./".contains(letter);
    if name.starts_with(is_plain) && name.ends_with(is_plain) && name.chars().all(is_allowed) {
        return Ok(());
    }
    Err(format!(
        "the label {key:?} has an invalid key: a key consists of ASCII letters and digits, with \
         '-', '_', '.' or '/' between them, and may begin with '$'"
    ))
}

/// Checks a store label. The error names the label and states the rule.
pub(crate) fn check_label(key: &str, value: &str) -> Result<(), String> {
    check_key(key)?;
    if value.contains(|letter: char| letter.is_control() || letter == ',') {
        return Err(format!(
            "the label {key:?} has the invalid value {value:?}: a value has no comma and no \
             control character"
        ));
    }
    Ok(())
}

/// Checks the syntax of a label, unless the label is among the `known` labels or is being removed.
pub(crate) fn check_new_label(
    known: &[metapb::StoreLabel],
    label: &metapb::StoreLabel,
    store_id: u64,
) -> Result<(), PlacementError> {
    if label.value.is_empty() || known.contains(label) {
        return Ok(());
    }
    let refused = |why| PlacementError::refused(format!("store {store_id}: {why}"));
    check_label(&label.key, &label.value).map_err(refused)
}

/// The labels that a store reports, without the malformed labels that are not `known`.
pub(crate) fn usable_labels(
    known: &[metapb::StoreLabel],
    store: &metapb::Store,
) -> Vec<metapb::StoreLabel> {
    let is_usable = |label: &&metapb::StoreLabel| {
        let checked = check_new_label(known, label, store.id);
        checked.inspect_err(|error| tracing::warn!(%error, "a label is ignored")).is_ok()
    };
    store.labels.iter().filter(is_usable).cloned().collect()
}
