//! The files of the repository.

use std::fs;
use std::path::Path;

use crate::source::Source;

/// Directories that hold what was built, fetched or stored, not what was written.
const SKIPPED_DIRECTORIES: [&str; 6] =
    ["target", "pontoon-data", "node_modules", "__pycache__", "venv", "testscripts"];

/// Endings of the source and text files to check. Scripts have no ending.
const TEXT_ENDINGS: [&str; 10] =
    ["rs", "patch", "md", "sh", "toml", "py", "go", "proto", "txt", ""];

/// A file that was read.
#[derive(Clone, Debug)]
pub struct File {
    /// Path from the root of the repository, with `/`.
    pub path: String,
    /// The contents of the file.
    pub text: String,
}

impl File {
    /// Whether the file is Rust.
    pub fn is_rust(&self) -> bool {
        self.path.ends_with(".rs")
    }
}

/// A Rust file and its scan.
pub struct Scanned<'a> {
    /// The file.
    pub file: &'a File,
    /// The scanner's output for the file.
    pub source: Source,
}

/// Scans all Rust files. A module that is declared under `#[cfg(test)]` is tests throughout.
pub fn scan(files: &[File]) -> Vec<Scanned<'_>> {
    let rust = files.iter().filter(|file| file.is_rust());
    let scan = |file| Scanned { file, source: Source::scan(&file.path, &file.text) };
    let mut scanned: Vec<_> = rust.map(scan).collect();
    let of_tests: Vec<String> = scanned
        .iter()
        .flat_map(|file| file.source.test_modules().map(|name| module_path(&file.file.path, name)))
        .collect();
    for file in &mut scanned {
        let path = file.file.path.trim_end_matches(".rs");
        if of_tests.iter().any(|module| Path::new(path).starts_with(module)) {
            file.source.in_tests.fill(true);
        }
    }
    scanned
}

/// Where the module `name`, declared in the file at `path`, lies: without `.rs`.
fn module_path(path: &str, name: &str) -> String {
    let (directory, file) = path.rsplit_once('/').unwrap_or(("", path));
    match file {
        "lib.rs" | "main.rs" | "mod.rs" => format!("{directory}/{name}"),
        _ => format!("{}/{name}", path.trim_end_matches(".rs")),
    }
}

/// Every text file of the repository, by path. Panics with the path if one cannot be read: a limit
/// that was not checked must not pass.
pub fn read(root: &Path) -> Vec<File> {
    let mut files = Vec::new();
    read_directory(root, root, &mut files);
    files.sort_by(|a, b| a.path.cmp(&b.path));
    assert!(files.iter().any(|file| file.path == "Cargo.toml"), "no workspace in {root:?}");
    files
}

fn read_directory(root: &Path, directory: &Path, files: &mut Vec<File>) {
    let entries =
        fs::read_dir(directory).unwrap_or_else(|e| panic!("{}: {e}", directory.display()));
    for entry in entries {
        let path = entry.unwrap_or_else(|e| panic!("{}: {e}", directory.display())).path();
        let name = path.file_name().and_then(|name| name.to_str()).unwrap_or_default();
        let hidden = name.starts_with('.') && name != ".ci";
        if hidden || path.is_symlink() {
            continue;
        }
        if path.is_dir() {
            if !SKIPPED_DIRECTORIES.contains(&name) {
                read_directory(root, &path, files);
            }
        } else if is_text(&path) && name != "LICENSE" {
            files.push(read_file(root, &path));
        }
    }
}

fn is_text(path: &Path) -> bool {
    let ending = path.extension().and_then(|ending| ending.to_str()).unwrap_or_default();
    TEXT_ENDINGS.contains(&ending)
}

fn read_file(root: &Path, path: &Path) -> File {
    let bytes = fs::read(path).unwrap_or_else(|e| panic!("{}: {e}", path.display()));
    let inside = path.strip_prefix(root).expect("the walk started at the root");
    File {
        path: inside.to_string_lossy().replace('\\', "/"),
        text: String::from_utf8_lossy(&bytes).into_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::tree;

    #[test]
    fn a_module_for_tests_is_tests() {
        let files = tree(&[
            ("src/a/mod.rs", "#[cfg(test)]\npub(crate) mod b;\nmod c;\n"),
            ("src/a/b.rs", "use std::fs;\n"),
            ("src/a/b/d.rs", "use std::fs;\n"),
            ("src/a/c.rs", "#[cfg(test)] mod e;\nuse std::fs;\n"),
            ("src/a/c/e.rs", "use std::fs;\n"),
        ]);
        let lengths: Vec<_> = scan(&files).iter().map(|file| file.source.length()).collect();
        assert_eq!(lengths, [1, 0, 0, 1, 0]);
    }
}
