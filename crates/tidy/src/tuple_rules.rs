//! Tuples that only save lines or hide parameters from a limit.

use crate::Finding;
use crate::code_rules::Scanned;

/// Statements like `let (a, b) = (x, y);`. A refutable pattern with `else` tests its values
/// together, and is allowed.
pub fn tuple_lets(files: &[Scanned<'_>]) -> Vec<Finding> {
    find(files, "let (", "tuple-let", "give each value a `let` of its own", |rest| {
        let Some((_, rest)) = parts(rest) else { return false };
        let statement = rest.split(';').next().unwrap_or_default();
        let value = statement.find('=').map(|at| rest[at + 1..].trim_start());
        let tuple = value.and_then(|value| value.strip_prefix('(')).and_then(parts);
        tuple.is_some_and(|(values, rest)| values.len() > 1 && rest.starts_with(';'))
    })
}

/// Functions with a parameter like `(a, b): (A, B)`.
pub fn tuple_parameters(files: &[Scanned<'_>]) -> Vec<Finding> {
    find(files, "fn ", "tuple-parameter", "take separate parameters, or a named struct", |rest| {
        let parameters = rest.split_once('(').and_then(|(_, rest)| parts(rest));
        let is_tuple = |parameter: &&str| {
            let pattern = parameter.trim_start_matches('&').strip_prefix('(').and_then(parts);
            pattern.is_some_and(|(_, rest)| rest.starts_with(':'))
        };
        parameters.is_some_and(|(parameters, _)| parameters.iter().any(is_tuple))
    })
}

/// The places of `start` at which `breaks` holds for the code that follows.
fn find(
    files: &[Scanned<'_>],
    start: &str,
    rule: &'static str,
    why: &str,
    breaks: impl Fn(&str) -> bool,
) -> Vec<Finding> {
    let mut found = Vec::new();
    for file in files {
        let code = file.source.code.join("\n");
        for (at, _) in code.match_indices(start) {
            if breaks(&code[at + start.len()..]) {
                let line = code[..at].matches('\n').count() + 1;
                let path = file.file.path.clone();
                found.push(Finding { path, line, rule, why: why.to_owned() });
            }
        }
    }
    found
}

/// Splits the code behind an opening bracket at its commas. Also returns the code behind the
/// closing bracket.
fn parts(code: &str) -> Option<(Vec<&str>, &str)> {
    let mut found = Vec::new();
    let mut depth = 0usize;
    let mut start = 0;
    for (at, c) in code.char_indices() {
        match c {
            '(' | '[' | '{' => depth += 1,
            ')' | ']' | '}' if depth > 0 => depth -= 1,
            ',' | ')' if depth == 0 => {
                found.extend(Some(code[start..at].trim()).filter(|part| !part.is_empty()));
                start = at + 1;
                if c == ')' {
                    return Some((found, &code[start..]));
                }
            }
            _ => {}
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::code_rules::scan;
    use crate::tree::File;

    fn lines(rule: fn(&[Scanned<'_>]) -> Vec<Finding>, text: &[&str]) -> Vec<usize> {
        let files = [File { path: "a.rs".to_owned(), text: text.join("\n") }];
        rule(&scan(&files)).iter().map(|finding| finding.line).collect()
    }

    #[test]
    fn a_let_binds_one_value() {
        let text = [
            "let (a, b) = (f(1, 2), 3);",
            "let (a, b): (u8, u8) =\n (1, 2);",
            "let (a, b) = f(1, 2);",
            "let (a, b) = (0..9).partition(f);",
            "let (Some(a), Some(b)) = (a, b) else { return };",
            "if let (Some(a), true) = (a, b) { f(); }",
        ];
        assert_eq!(lines(tuple_lets, &text), [1, 2]);
    }

    #[test]
    fn a_parameter_has_one_name() {
        let text = [
            "fn f(&self, (a, b): (u8, u8)) {}",
            "fn f<T>((a, b): &(T, T)) {}",
            "fn f(map: Map<u8, (u8, u8)>) -> (u8, u8) { g(|(a, b): (u8, u8)| a) }",
        ];
        assert_eq!(lines(tuple_parameters, &text), [1, 2]);
    }
}
