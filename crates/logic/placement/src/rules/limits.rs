//! Limits on rules and labels. They bound the memory of the compiled rules, the time for which a
//! change holds up other writes, and the cost of fitting a region to its rules.
//!
//! Only changes that add something are checked, so a cluster with more from an earlier release
//! loads them, and can delete them.
//!
//! The limit on the labels and values in one rule is in `changes`.

use base::limits::check_borders;
use prost::Message;

use super::book::Book;
use super::rule::PlacementRule;

/// Placement rules, rule groups, and rules of region labels: so many of each.
const RULES_MAX: usize = 20_000;
/// Key ranges of all rules of region labels.
const LABEL_RANGES_MAX: usize = 50_000;
/// Bytes of all rules, groups and labels; and again of the different demands.
const BYTES_MAX: usize = 16 << 20;
/// Placement rules whose ranges hold the same key, overridden rules included.
const RULES_OF_KEY_MAX: usize = 32;
/// Replicas that the rules of one key ask for.
const REPLICAS_OF_KEY_MAX: u32 = 32;

fn at_most(count: usize, limit: usize, what: &str) -> Result<(), String> {
    if count > limit {
        return Err(format!("there would be {count} {what}: {limit} can be"));
    }
    Ok(())
}

/// Checks the number and the size of the rules.
pub(crate) fn check_size(book: &Book) -> Result<(), String> {
    at_most(book.rules.len(), RULES_MAX, "placement rules")?;
    at_most(book.groups.len(), RULES_MAX, "groups of placement rules")?;
    at_most(book.labels.len(), RULES_MAX, "rules of region labels")?;
    let ranges = book.labels.values().map(|rule| rule.ranges.len()).sum();
    at_most(ranges, LABEL_RANGES_MAX, "key ranges with region labels")?;
    check_borders(book.rules.values().flat_map(|rule| [&rule.start, &rule.end]))?;
    let labelled = book.labels.values().flat_map(|rule| &rule.ranges);
    check_borders(labelled.flat_map(|range| [&range.start, &range.end]))?;
    let bytes = book.rules.values().map(Message::encoded_len);
    let bytes = bytes.chain(book.groups.values().map(Message::encoded_len));
    let bytes = bytes.chain(book.labels.values().map(Message::encoded_len));
    at_most(bytes.sum(), BYTES_MAX, "bytes of rules and region labels")
}

/// Checks one key: `valid` rules hold the key, and `applied` are those that are not overridden.
pub(crate) fn check_key(valid: usize, applied: &[&PlacementRule]) -> Result<(), String> {
    at_most(valid, RULES_OF_KEY_MAX, "placement rules for one key")?;
    let replicas: u32 = applied.iter().map(|rule| rule.count).sum();
    at_most(replicas as usize, REPLICAS_OF_KEY_MAX as usize, "replicas of one key")
}

/// Checks the bytes of the different combinations of rules.
pub(crate) fn check_demands(bytes: usize) -> Result<(), String> {
    at_most(bytes, BYTES_MAX, "bytes of different combinations of placement rules")
}
