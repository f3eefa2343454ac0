//! Places to which a rule does not apply, each with its reason.

use std::path::Path;

use crate::Finding;

/// A rule, and a file or a directory. A new row needs a reason that convinces a reviewer.
pub const EXCEPTIONS: &[(&str, &str)] = &[
    // The engine's snapshots and cursors borrow from their owner, which needs `self_cell` beside
    // the crates for RocksDB, checksums and files.
    ("dependency-count", "crates/engine/storage/Cargo.toml"),
    // SQL's functions need hashes, character sets, time zones, JSON and regular expressions.
    ("dependency-count", "crates/logic/coprocessor/Cargo.toml"),
    // These tables are searched, never iterated.
    ("hash-order", "crates/logic/coprocessor/src/functions/json/path.rs"),
    ("hash-order", "crates/logic/coprocessor/src/functions/lists.rs"),
    // The gRPC link, which the simulator replaces with its own.
    ("unsimulated", "crates/client/src/remote"),
    // The limits of control groups lie in the kernel's memory.
    ("undeclared-wait", "crates/server/config/src/machine.rs"),
    // Runs in the sampler's own process, which serves no client.
    ("undeclared-wait", "crates/server/profile/src/sampler/code.rs"),
];

/// The findings without an exception. An exception that is no longer needed is itself a finding.
pub fn subtract(exceptions: &[(&'static str, &str)], mut found: Vec<Finding>) -> Vec<Finding> {
    for &(rule, place) in exceptions {
        let covers = |it: &mut Finding| it.rule == rule && Path::new(&it.path).starts_with(place);
        if found.extract_if(.., covers).count() == 0 {
            let why = "the rule is kept: take the row out of tidy's EXCEPTIONS";
            found.push(Finding::new(place, 0, rule, why));
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_exception_covers_its_place_and_goes_when_the_rule_is_kept() {
        let at = |path, rule| Finding::new(path, 1, rule, "");
        let found = vec![at("a", "r"), at("a/b", "r"), at("ab", "r"), at("a", "other")];
        assert_eq!(subtract(&[("r", "a")], found), [at("ab", "r"), at("a", "other")]);
        let left = subtract(&[("r", "a")], Vec::new());
        assert_eq!(left.len(), 1);
        assert!(left[0].why.contains("take the row out"));
    }
}
