//! `pontoon completions` and `pontoon man-pages`: both are made from the help texts.

use std::io::Write;
use std::path::Path;

use clap::Command;
use clap_complete::Shell;
use pontoon::commands::CommandError;

/// Prints the script that completes commands and flags in a shell.
pub(crate) fn completions(mut command: Command, shell: Shell) {
    // The library panics if a write fails.
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut command, "pontoon", &mut script);
    // The reader may have gone.
    let _ = std::io::stdout().write_all(&script);
}

/// Writes a page for each command into the folder.
pub(crate) fn man_pages(command: Command, folder: &Path) -> Result<(), CommandError> {
    std::fs::create_dir_all(folder)
        .and_then(|()| clap_mangen::generate_to(command, folder))
        .map_err(|error| CommandError::new(format_args!("{}: {error}", folder.display())))
}
