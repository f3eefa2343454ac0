//! Runs scripts that say what a state machine does.

use std::panic::{AssertUnwindSafe, catch_unwind};

use goldenscript::Runner;

/// Runs all scripts of `folder`, each with a new runner. There must be `least` at least.
pub fn run_all<R: Runner>(folder: &str, least: usize, begin: impl Fn() -> R) {
    let mut paths: Vec<_> = std::fs::read_dir(folder)
        .expect("the scripts are there")
        .map(|entry| entry.expect("readable").path())
        .collect();
    paths.sort();
    assert!(paths.len() >= least, "only {} scripts", paths.len());
    let mut failed = Vec::new();
    for path in paths {
        let mut runner = begin();
        let run = AssertUnwindSafe(|| goldenscript::run(&mut runner, &path));
        let name = path.file_name().expect("a file").to_owned();
        match catch_unwind(run) {
            Ok(Ok(())) => {}
            Ok(Err(error)) => failed.push(format!("{}: {error}", name.display())),
            Err(_) => failed.push(format!("{}: says something else", name.display())),
        }
    }
    assert!(failed.is_empty(), "{}", failed.join("\n"));
}
