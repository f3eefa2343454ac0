//! Places to which a limit does not apply, each with its reason.

use crate::Finding;

/// Rule and place. New rows need a reason that convinces a reviewer.
pub const EXCEPTIONS: &[(&str, &str)] = &[
    // The engine's snapshots and cursors borrow from their owner, which needs `self_cell` beside
    // the crates for RocksDB, checksums and files.
    ("dependency-count", "crates/engine/storage/Cargo.toml"),
    // The parts of the simulated world all extend one type.
    ("folder-size", "crates/testing/sim/src/cluster"),
    // The limits of control groups lie in the kernel's memory.
    ("undeclared-wait", "crates/server/server/src/memory/machine.rs"),
];

/// The findings without an exception. An exception that is no longer needed is itself a finding.
pub fn unexpected(rule: &'static str, found: Vec<Finding>) -> Vec<Finding> {
    subtract(EXCEPTIONS, rule, found)
}

fn subtract(
    exceptions: &[(&str, &str)],
    rule: &'static str,
    mut found: Vec<Finding>,
) -> Vec<Finding> {
    for (_, path) in exceptions.iter().filter(|(of, _)| *of == rule) {
        if found.extract_if(.., |finding| finding.path == *path).count() == 0 {
            let why = "the limit is kept: take the row out of EXCEPTIONS".to_owned();
            found.push(Finding { path: (*path).to_owned(), line: 0, rule, why });
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_exception_covers_its_place_and_goes_when_the_limit_is_kept() {
        let at = |path: &str| Finding { path: path.into(), line: 1, rule: "r", why: String::new() };
        let exceptions = [("r", "a"), ("other", "b")];
        assert_eq!(subtract(&exceptions, "r", vec![at("a"), at("b"), at("a")]), [at("b")]);
        let left = subtract(&exceptions, "r", Vec::new());
        assert_eq!(left.len(), 1);
        assert!(left[0].why.contains("take the row out"));
    }
}
