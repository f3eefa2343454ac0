//! The house limits, as tests that read the tree.
//!
//! Clippy sees one crate at a time and rustfmt one line. Much of a code base's quality lies outside
//! their view: the length of files and functions, the dependencies between crates, the APIs that a
//! core crate must never use. These limits are checked here, on the sources as text.
//!
//! ```text
//!   tree ── finds and reads the files ──▶ source ── code, comments and tests told apart
//!                                            │
//!   manifest ── what a Cargo.toml names ─────┤
//!                                            ▼
//!   the modules `*_rules`, and `prose` ────────────────────── findings ──▶ exceptions ──▶ test
//! ```
//!
//! A place to which a limit does not apply stands in [`exceptions`], with the reason.
//!
//! Start with `tests/it/house_limits.rs`, which has a test per rule. This crate has no
//! dependencies.

pub mod code_rules;
pub mod crate_rules;
pub mod exceptions;
pub mod manifest;
pub mod module_rules;
pub mod prose;
pub mod source;
pub mod text_rules;
pub mod tree;
pub mod wait_rules;

use std::fmt;

/// A violation of a rule at a place in the tree.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Finding {
    /// Path from the root of the repository.
    pub path: String,
    /// Line, counted from 1; 0 when the whole file is meant.
    pub line: usize,
    /// The rule's name, as in the list of exceptions.
    pub rule: &'static str,
    /// The problem and the suggested fix.
    pub why: String,
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}: [{}] {}", self.path, self.line, self.rule, self.why)
    }
}
