//! Limits on all Rust files: lengths, unsafe code, and what tests must not do.

use crate::Finding;
use crate::source::contains_word;
use crate::tree::Scanned;

/// Lines of a file without its tests.
const FILE_LINES_MAX: usize = 600;

/// Lines of a function, from `fn` to its closing brace.
const FUNCTION_LINES_MAX: usize = 60;

const COLUMNS_MAX: usize = 100;

const SHIM: &str = "crates/engine/shim/";

/// Files that hold more than one subject.
pub fn long_files(files: &[Scanned<'_>]) -> Vec<Finding> {
    let mut found = Vec::new();
    for Scanned { file, source } in files {
        let lines = source.length();
        if lines > FILE_LINES_MAX {
            let why = format!("{lines} lines without tests, at most {FILE_LINES_MAX}: split it");
            found.push(Finding::new(&file.path, 0, "file-length", why));
        }
    }
    found
}

/// Functions that do not fit a page. A single `match` may be longer: cut in two, the `match` would
/// need a catch-all arm, and a forgotten variant would compile.
pub fn long_functions(files: &[Scanned<'_>]) -> Vec<Finding> {
    let mut found = Vec::new();
    for file in files {
        for function in file.source.functions() {
            let lines = function.lines.end() - function.lines.start() + 1;
            if lines > FUNCTION_LINES_MAX && !function.is_one_match {
                let why = format!(
                    "`{}` has {lines} lines, at most {FUNCTION_LINES_MAX}: let it decide, and move \
                     what it computes into functions of their own",
                    function.name
                );
                found.push(Finding::new(
                    &file.file.path,
                    *function.lines.start(),
                    "function-length",
                    why,
                ));
            }
        }
    }
    found
}

/// Tests that wait for time to pass and not for what they wait for.
pub fn sleeping_tests(files: &[Scanned<'_>]) -> Vec<Finding> {
    let mut found = Vec::new();
    for file in files {
        for (line, code) in file.source.tests() {
            let sleeps = contains_word(code, "sleep") || contains_word(code, "sleep_until");
            // A simulated clock defines the function.
            if sleeps && !code.contains("fn sleep(") {
                let why = "a test sleeps: wait for the state that it needs";
                found.push(Finding::new(&file.file.path, line, "sleeping-test", why));
            }
        }
    }
    found
}

/// Wide lines that rustfmt lets pass: comments, strings and macros.
pub fn wide_lines(files: &[Scanned<'_>]) -> Vec<Finding> {
    let why = format!("more than {COLUMNS_MAX} columns: break the line");
    find_lines(files, "line-width", &why, |text, _| text.chars().count() > COLUMNS_MAX)
}

/// Attributes outside the shim that lift the workspace's ban on unsafe code.
pub fn allowed_unsafe(files: &[Scanned<'_>]) -> Vec<Finding> {
    let others = files.iter().filter(|it| !it.file.path.starts_with(SHIM));
    let why = "unsafe code belongs in the crate `shim`";
    find_lines(others, "unsafe", why, |_, code| contains_word(code, "unsafe_code"))
}

/// Code that keeps the path of the clone in which it was compiled. Clones share their binaries, and
/// that clone may be gone.
pub fn compiled_paths(files: &[Scanned<'_>]) -> Vec<Finding> {
    let why = "tests run in the directory of their crate: take a relative path";
    find_lines(files, "compiled-path", why, |text, _| text.contains("env!(\"CARGO_MANIFEST_DIR\")"))
}

/// The lines for which `is_wrong` holds, given the line as written and its code alone.
fn find_lines<'a>(
    files: impl IntoIterator<Item = &'a Scanned<'a>>,
    rule: &'static str,
    why: &str,
    is_wrong: impl Fn(&str, &str) -> bool,
) -> Vec<Finding> {
    let mut found = Vec::new();
    for Scanned { file, source } in files {
        for (i, (text, code)) in file.text.lines().zip(&source.code).enumerate() {
            if is_wrong(text, code) {
                found.push(Finding::new(&file.path, i + 1, rule, why));
            }
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{lines, tree};
    use crate::tree::scan;

    fn found(rule: fn(&[Scanned<'_>]) -> Vec<Finding>, text: &str) -> Vec<usize> {
        lines(rule(&scan(&tree(&[("src/a.rs", text)]))))
    }

    #[test]
    fn a_file_is_measured_without_its_tests() {
        let text = format!("{}#[cfg(test)]\nmod tests {{\n}}\n", "a\n".repeat(600));
        assert_eq!(found(long_files, &text), []);
        assert_eq!(found(long_files, &format!("a\n{text}")), [0]);
    }

    #[test]
    fn a_long_function_is_found() {
        let function = |lines: usize| format!("fn a() {{\n{}}}\n", "x();\n".repeat(lines - 2));
        assert_eq!(found(long_functions, &function(60)), []);
        assert_eq!(found(long_functions, &function(61)), [1]);
    }

    #[test]
    fn a_single_match_may_be_long() {
        let arms = "        A => { x(); }\n".repeat(70);
        let count = |before: &str, after: &str| {
            let text = format!("fn a() {{\n{before}    match a {{\n{arms}    }}\n{after}}}\n");
            found(long_functions, &text).len()
        };
        assert_eq!([count("", ""), count("y();\n", ""), count("", "y();\n")], [0, 1, 1]);
    }

    #[test]
    fn only_tests_must_not_sleep() {
        let text = "fn a() { sleep(1); }\n#[cfg(test)]\nfn b() { thread::sleep(d); }\n";
        assert_eq!(found(sleeping_tests, text), [3]);
    }

    #[test]
    fn width_counts_characters() {
        assert_eq!(found(wide_lines, &format!("{0}\n{0}é\n", "é".repeat(100))), [2]);
    }

    #[test]
    fn only_the_shim_allows_unsafe_code() {
        let text = "// unsafe_code\n#![allow(unsafe_code)]\n";
        assert_eq!(found(allowed_unsafe, text), [2]);
        assert_eq!(allowed_unsafe(&scan(&tree(&[("crates/engine/shim/src/lib.rs", text)]))), []);
    }

    #[test]
    fn the_path_of_the_clone_is_not_compiled_in() {
        let text = "env::var(\"CARGO_MANIFEST_DIR\");\nenv!(\"CARGO_MANIFEST_DIR\");\n";
        assert_eq!(found(compiled_paths, text), [2]);
    }
}
