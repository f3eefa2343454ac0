//! A reader can follow the paths that the tree names.

use std::path::Path;

use crate::Finding;
use crate::source::{contains_word, is_word};
use crate::tree::File;

/// Paths outside the repository, in pieces so that this file does not hold them.
const OUTSIDE: [&str; 3] =
    [concat!("../", "shared"), concat!("/work/", "shared"), concat!("/work/", "main")];

/// Paths that no reader of the repository has.
pub fn outside_paths(files: &[File]) -> Vec<Finding> {
    let mut found = Vec::new();
    for file in files {
        for (i, line) in file.text.lines().enumerate() {
            for path in OUTSIDE.iter().filter(|path| contains_word(line, path)) {
                let why = format!("`{path}` is outside the repository: give the fact in place");
                found.push(Finding::new(&file.path, i + 1, "outside-path", why));
            }
        }
    }
    found
}

/// Relative links, and paths `crates/...` in backquotes, that lead nowhere in a Markdown page.
/// `exists` is given a path from the root.
pub fn dead_paths(files: &[File], exists: impl Fn(&Path) -> bool) -> Vec<Finding> {
    // URLs, patterns and placeholders have other characters.
    let is_path = |text: &&str| text.chars().all(|c| is_word(c) || "/.-".contains(c));
    let mut found = Vec::new();
    for file in files.iter().filter(|file| file.path.ends_with(".md")) {
        let directory = Path::new(&file.path).parent().expect("a file lies in a directory");
        for (i, line) in file.text.lines().enumerate() {
            let links = line.split("](").skip(1).filter_map(|rest| rest.split([')', '#']).next());
            let links = links.filter(is_path).map(|link| (link, directory.join(link)));
            let quoted = line.split('`').skip(1).step_by(2).filter(|it| it.starts_with("crates/"));
            let quoted = quoted.filter(is_path).map(|path| (path, path.into()));
            for (written, _) in links.chain(quoted).filter(|(_, path)| !exists(path)) {
                let why = format!("`{written}` does not exist");
                found.push(Finding::new(&file.path, i + 1, "dead-path", why));
            }
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{lines, tree};

    #[test]
    fn a_path_out_of_the_repository_is_found() {
        let text = format!("{0}ness\nsee {0}/a.md\n", OUTSIDE[0]);
        assert_eq!(lines(outside_paths(&tree(&[("a.md", &text)]))), [2]);
    }

    #[test]
    fn links_and_paths_in_pages_exist() {
        let text = "[a](b.md#c), [a](#c), [a](https://example.com/a), `crates/a`, `crates/*/src`\n\
                    [a](gone.md)\n`crates/gone`\n";
        let exists = |path: &Path| ["docs", "docs/b.md", "crates/a"].map(Path::new).contains(&path);
        assert_eq!(lines(dead_paths(&tree(&[("docs/a.md", text)]), exists)), [2, 3]);
    }
}
