//! The limits of CONTRIBUTING.md that Cargo, clippy and rustfmt cannot check.
//!
//! A rule is a function from files, read as text, to findings. [`check`] lists all rules: start
//! there. `layers` says what a crate's path implies, and `exceptions` has the places to which a
//! rule does not apply. `tests/it` runs the rules on the repository.
//!
//! This crate has no dependencies, so it reports before anything else is compiled.

mod code_rules;
mod crate_rules;
mod effect_rules;
mod exceptions;
mod layers;
mod manifest;
mod module_rules;
mod mutation_rules;
mod path_rules;
mod source;
mod tree;

use std::fmt;
use std::path::Path;

/// Runs all rules on the repository at `root`, and returns the findings that have no exception.
///
/// Panics if a file cannot be read or `git` cannot be run: an unchecked limit must not pass.
pub fn check(root: &Path) -> Vec<Finding> {
    let files = tree::read(root);
    let rust = tree::scan(&files);
    let found = [
        crate_rules::layers(&files),
        crate_rules::large_crates(&rust),
        crate_rules::lints(&files),
        crate_rules::dependency_counts(&files),
        crate_rules::dependency_reasons(&files),
        module_rules::full_directories(&files),
        module_rules::import_cycles(&rust),
        code_rules::long_files(&rust),
        code_rules::long_functions(&rust),
        code_rules::wide_lines(&rust),
        code_rules::allowed_unsafe(&rust),
        code_rules::sleeping_tests(&rust),
        code_rules::compiled_paths(&rust),
        effect_rules::impure_core(&rust),
        effect_rules::hash_order(&rust),
        effect_rules::unsimulated_effects(&rust),
        effect_rules::undeclared_waits(&rust),
        mutation_rules::stale_patches(root, &files),
        mutation_rules::switches(&files),
        path_rules::outside_paths(&files),
        path_rules::dead_paths(&files, |path| root.join(path).exists()),
    ];
    exceptions::subtract(exceptions::EXCEPTIONS, found.concat())
}

/// The directory of each crate and its lines in `src/` without tests, as the size limit counts.
pub fn crate_sizes(root: &Path) -> Vec<(String, usize)> {
    crate_rules::sizes(&tree::scan(&tree::read(root))).into_iter().collect()
}

/// A violation of a rule at a place in the tree.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    /// Path from the root of the repository.
    pub path: String,
    /// Line, counted from 1; 0 when the whole file or directory is meant.
    pub line: usize,
    /// The rule's name, as in the list of exceptions.
    pub rule: &'static str,
    /// The problem and the suggested fix.
    pub why: String,
}

impl Finding {
    fn new(path: &str, line: usize, rule: &'static str, why: impl Into<String>) -> Finding {
        Finding { path: path.to_owned(), line, rule, why: why.into() }
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}: [{}] {}", self.path, self.line, self.rule, self.why)
    }
}

#[cfg(test)]
mod testing {
    use crate::Finding;
    use crate::tree::File;

    /// A made-up tree, from paths and texts.
    pub fn tree(files: &[(&str, &str)]) -> Vec<File> {
        let file = |&(path, text): &(&str, &str)| File { path: path.into(), text: text.into() };
        files.iter().map(file).collect()
    }

    pub fn lines(found: Vec<Finding>) -> Vec<usize> {
        found.iter().map(|finding| finding.line).collect()
    }
}
