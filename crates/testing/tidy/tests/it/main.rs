//! The repository keeps its limits.

use std::path::PathBuf;

/// Cargo runs tests in the directory of their crate. The directory in which the crate was compiled
/// may be another clone's.
fn root() -> PathBuf {
    let here = std::env::current_dir().expect("the directory of this crate");
    here.ancestors().nth(3).expect("this crate lies in crates/testing/tidy").to_path_buf()
}

#[test]
fn the_tree_keeps_the_limits() {
    let found: Vec<_> = pontoon_tidy::check(&root()).iter().map(ToString::to_string).collect();
    assert!(found.is_empty(), "{} places break a limit:\n{}\n", found.len(), found.join("\n"));
}

/// With `--nocapture`, prints the sizes.
#[test]
fn crates_are_measured() {
    let sizes = pontoon_tidy::crate_sizes(&root());
    for (directory, lines) in &sizes {
        println!("{lines:>6} {directory}");
    }
    assert!(sizes.iter().any(|(directory, lines)| directory.ends_with("/tidy") && *lines > 0));
}
