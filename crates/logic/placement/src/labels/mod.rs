//! The labels of stores: their syntax, the labels with a meaning of their own, and locations.
//!
//! Keys follow PD's rule. Values are freer than in PD, because places have names in every script;
//! a value only has to stay one item of a list and one line of a table.
//!
//! The limit on the number of a store's labels is in `cluster/admission.rs`.

mod location;

use proto::metapb::{self, StoreLabel};

pub(crate) use self::location::Location;
use crate::PlacementError;

/// The label under which a store tells the API version of its raw data.
pub const API_VERSION_LABEL: &str = "api-version";

/// The label under which a store tells the life time that its node was given.
pub const GC_LIFE_TIME_LABEL: &str = "gc-life-time";

/// The label of a store on which a tool has switched collection off.
pub const GC_PAUSED_LABEL: &str = "gc-paused";

/// The label by which a store tells that it is TiFlash: it learns and never votes.
pub(crate) const ENGINE_LABEL: &str = "engine";

/// The value of a store's label. Names are the same in any case of letters.
pub(crate) fn value_of<'a>(labels: &'a [StoreLabel], key: &str) -> Option<&'a str> {
    let label = labels.iter().find(|label| label.key.eq_ignore_ascii_case(key))?;
    Some(&label.value)
}

/// Whether a store with this label is kept from all rules that do not name it: as in PD.
pub(crate) fn is_exclusive(label: &StoreLabel) -> bool {
    let is = |name: &str| label.key.eq_ignore_ascii_case(name);
    is(ENGINE_LABEL) || is("exclusive") || label.key.starts_with('$')
}

/// Whether the store can hold nothing but learners.
pub(crate) fn only_learns(labels: &[StoreLabel]) -> bool {
    value_of(labels, ENGINE_LABEL).is_some_and(|engine| engine.starts_with("tiflash"))
}

/// Whether a store tells this of itself.
pub(crate) fn is_own_label(key: &str) -> bool {
    let own = [API_VERSION_LABEL, ENGINE_LABEL, GC_LIFE_TIME_LABEL, GC_PAUSED_LABEL];
    own.iter().any(|own| own.eq_ignore_ascii_case(key))
}

/// The API version that a store tells.
pub fn api_version(store: &metapb::Store) -> Option<&str> {
    let label = store.labels.iter().find(|label| label.key == API_VERSION_LABEL)?;
    Some(&label.value)
}

/// Whether this is the key of the label of the life time.
pub(crate) fn is_life_time(key: &str) -> bool {
    key.eq_ignore_ascii_case(GC_LIFE_TIME_LABEL)
}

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
    known: &[StoreLabel],
    label: &StoreLabel,
    store_id: u64,
) -> Result<(), PlacementError> {
    if label.value.is_empty() || known.contains(label) {
        return Ok(());
    }
    let refused = |why| PlacementError::refused(format!("store {store_id}: {why}"));
    check_label(&label.key, &label.value).map_err(refused)
}

/// The labels that a store reports, without the malformed labels that are not `known`.
pub(crate) fn usable_labels(known: &[StoreLabel], store: &metapb::Store) -> Vec<StoreLabel> {
    let is_usable = |label: &&StoreLabel| {
        let checked = check_new_label(known, label, store.id);
        checked.inspect_err(|error| tracing::warn!(%error, "a label is ignored")).is_ok()
    };
    store.labels.iter().filter(is_usable).cloned().collect()
}
