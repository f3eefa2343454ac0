//! How a command refuses.

use std::process::Output;

/// The one line that a refused command prints, on standard error.
pub fn refusal(args: &[&str], output: Output) -> String {
    let error = String::from_utf8(output.stderr).expect("it prints text");
    assert_eq!(output.status.code(), Some(1), "{args:?}: {error}");
    assert!(output.stdout.is_empty(), "{args:?} wrote to standard output");
    assert_eq!(error.lines().count(), 1, "{args:?}: {error}");
    assert!(error.starts_with("pontoon: "), "{args:?}: {error}");
    error
}
