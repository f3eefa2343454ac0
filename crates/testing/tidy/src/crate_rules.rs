//! Limits on crates: which may use which, their size, and their third-party dependencies.

use std::collections::{BTreeMap, BTreeSet};

use crate::Finding;
use crate::layers::{Crate, TESTING};
use crate::manifest::{self, Dependency};
use crate::tree::{File, Scanned};

/// Lines in `src/` without tests, of a crate outside `testing/`.
const CRATE_LINES_MAX: usize = 18_000;

/// Third-party dependencies of a core crate.
const CORE_DEPENDENCIES_MAX: usize = 5;

const SECTIONS: [&str; 3] = ["dependencies", "dev-dependencies", "build-dependencies"];

const LIST: &str = "docs/dependencies.md";

/// Crates outside the layers, and dependencies that a crate's layer does not allow.
///
/// A dependency must come from the workspace's manifest, whose path for it gives its layer.
pub fn layers(files: &[File]) -> Vec<Finding> {
    let workspace = workspace_dependencies(root_manifest(files));
    let ours =
        |name: &str| Crate::of(manifest::path(workspace.iter().find(|known| known.name == name)?)?);
    let mut found = Vec::new();
    for file in manifests(files) {
        let mut report = |line, why| found.push(Finding::new(&file.path, line, "layer", why));
        let directory = file.path.trim_end_matches("/Cargo.toml");
        let Some(user) = Crate::of(directory).filter(|it| it.directory == directory) else {
            report(0, "the crate is in no layer: docs/ARCHITECTURE.md lists them".to_owned());
            continue;
        };
        for section in SECTIONS {
            for dependency in manifest::section(&file.text, section) {
                let Some(name) = manifest::workspace_name(&dependency) else {
                    let why = format!("`{}`: take it from the workspace", dependency.name);
                    report(dependency.line, why);
                    continue;
                };
                let Some(used) = ours(name) else { continue };
                let for_tests = section == "dev-dependencies" && used.is_in(&[TESTING]);
                if !user.layer.may_use(used.layer) && !for_tests {
                    let why = format!("{}/ must not use {}", user.layer.name, used.directory);
                    report(dependency.line, why);
                }
            }
        }
    }
    found
}

/// The lines in `src/` without tests, by the directory of the crate.
pub fn sizes(files: &[Scanned<'_>]) -> BTreeMap<String, usize> {
    let mut sizes = BTreeMap::new();
    for Scanned { file, source } in files {
        if let Some(owner) = Crate::of_source(&file.path) {
            *sizes.entry(owner.directory.to_owned()).or_default() += source.length();
        }
    }
    sizes
}

/// Crates that hold more than one subject.
pub fn large_crates(files: &[Scanned<'_>]) -> Vec<Finding> {
    let mut found = Vec::new();
    for (directory, lines) in sizes(files) {
        let is_limited = Crate::of(&directory).is_some_and(|it| !it.is_in(&[TESTING]));
        if is_limited && lines > CRATE_LINES_MAX {
            let why = format!("{lines} lines without tests, at most {CRATE_LINES_MAX}: split it");
            found.push(Finding::new(&directory, 0, "crate-size", why));
        }
    }
    found
}

/// Crates without the workspace's lints, and so without its ban on unsafe code.
pub fn lints(files: &[File]) -> Vec<Finding> {
    let inherits = |file: &File| {
        let section = manifest::section(&file.text, "lints");
        section.iter().any(|line| line.name == "workspace" && line.value == "true")
    };
    let without = manifests(files).filter(|file| !inherits(file));
    without
        .map(|file| Finding::new(&file.path, 0, "lints", "add [lints] workspace = true"))
        .collect()
}

/// Core crates with too many third-party dependencies.
pub fn dependency_counts(files: &[File]) -> Vec<Finding> {
    let foreign = foreign(root_manifest(files));
    let mut found = Vec::new();
    for file in manifests(files).filter(|file| Crate::of(&file.path).is_some_and(|it| it.is_core()))
    {
        let names = manifest::section(&file.text, "dependencies");
        let names = names.iter().filter_map(manifest::workspace_name);
        let count = names.filter(|name| foreign.iter().any(|known| known.name == *name)).count();
        if count > CORE_DEPENDENCIES_MAX {
            let why = format!("{count} third-party crates, at most {CORE_DEPENDENCIES_MAX}");
            found.push(Finding::new(&file.path, 0, "dependency-count", why));
        }
    }
    found
}

/// Dependencies without a reason in docs/dependencies.md, reasons without a dependency, and
/// dependencies that no crate uses.
pub fn dependency_reasons(files: &[File]) -> Vec<Finding> {
    let root = root_manifest(files);
    let list = files.iter().find(|file| file.path == LIST);
    let list = list.unwrap_or_else(|| panic!("{LIST} is missing"));
    let listed = listed_names(&list.text);
    let used: BTreeSet<String> = manifests(files)
        .flat_map(|file| SECTIONS.iter().flat_map(|name| manifest::section(&file.text, name)))
        .filter_map(|dependency| manifest::workspace_name(&dependency).map(str::to_owned))
        .collect();
    let mut found = Vec::new();
    for dependency in foreign(root) {
        let name = &dependency.name;
        if !listed.iter().any(|(_, listed)| listed == name) {
            let why = format!("`{name}` has no row in {LIST}");
            found.push(Finding::new(&root.path, dependency.line, "dependency-reason", why));
        }
        if !used.contains(name) {
            let why = format!("`{name}` is used by no crate: take it out");
            found.push(Finding::new(&root.path, dependency.line, "dependency-reason", why));
        }
    }
    for (line, name) in listed {
        if !foreign(root).iter().any(|dependency| dependency.name == name) {
            let why = format!("`{name}` is not a dependency: take its row out");
            found.push(Finding::new(LIST, line, "dependency-reason", why));
        }
    }
    found
}

/// The names in the first column of the tables: rows that begin with a name in backquotes.
fn listed_names(list: &str) -> Vec<(usize, String)> {
    let rows = list.lines().enumerate();
    rows.filter_map(|(i, row)| {
        let (name, _) = row.strip_prefix("| `")?.split_once('`')?;
        Some((i + 1, name.to_owned()))
    })
    .collect()
}

fn workspace_dependencies(root: &File) -> Vec<Dependency> {
    manifest::section(&root.text, "workspace.dependencies")
}

fn foreign(root: &File) -> Vec<Dependency> {
    workspace_dependencies(root).into_iter().filter(|it| manifest::path(it).is_none()).collect()
}

fn root_manifest(files: &[File]) -> &File {
    files.iter().find(|file| file.path == "Cargo.toml").expect("the workspace has a manifest")
}

fn manifests(files: &[File]) -> impl Iterator<Item = &File> {
    files
        .iter()
        .filter(|file| file.path.starts_with("crates/") && file.path.ends_with("/Cargo.toml"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{lines, tree};
    use crate::tree::scan;

    /// Whether the crate in `crates/{user}` may name the one in `crates/{used}` in `section`.
    fn allows(user: &str, section: &str, used: &str) -> bool {
        let root = format!("[workspace.dependencies]\nb = {{ path = \"crates/{used}\" }}\n");
        let text = format!("[{section}]\nb.workspace = true\n");
        let path = format!("crates/{user}/Cargo.toml");
        layers(&tree(&[("Cargo.toml", &root), (&path, &text)])).is_empty()
    }

    #[test]
    fn the_path_decides_what_a_crate_may_use() {
        for section in SECTIONS {
            assert!(allows("engine/a", section, "engine/b"));
            assert!(allows("logic/a", section, "engine/b"));
            assert!(allows("testing/a", section, "pontoon"));
            assert!(!allows("engine/a", section, "logic/b"));
            assert!(!allows("client", section, "engine/b"));
            assert!(!allows("tools", section, "services/b"));
            assert!(!allows("server/a", section, "tools"));
            assert_eq!(allows("pontoon", section, "testing/b"), section == "dev-dependencies");
        }
    }

    #[test]
    fn a_crate_lies_in_a_layer() {
        for directory in ["new", "new/a", "engine/a/b", "client/a"] {
            assert!(!allows(directory, "dependencies", "common/b"), "{directory}");
        }
    }

    #[test]
    fn dependencies_and_lints_come_from_the_workspace() {
        let text = "[dependencies]\nbytes = \"1\"\nb = { path = \"../b\" }\n";
        let files = tree(&[
            ("Cargo.toml", ""),
            ("crates/client/Cargo.toml", text),
            ("crates/tools/Cargo.toml", "[lints]\nworkspace = true\n"),
        ]);
        assert_eq!(lines(layers(&files)), [2, 3]);
        assert_eq!(lints(&files).len(), 1);
    }

    #[test]
    fn a_crate_is_measured_without_its_tests() {
        let found = |directory: &str, length: usize| {
            let path = |file| format!("crates/{directory}/{file}");
            let files = tree(&[
                (&path("src/lib.rs"), "mod a;\n#[cfg(test)]\nmod b;\n"),
                (&path("src/a.rs"), &"\n".repeat(length - 1)),
                (&path("src/b.rs"), "fn b() {}\n"),
                (&path("build.rs"), "fn main() {}\n"),
            ]);
            large_crates(&scan(&files)).len()
        };
        assert_eq!(found("logic/a", CRATE_LINES_MAX), 0);
        assert_eq!(found("logic/a", CRATE_LINES_MAX + 1), 1);
        assert_eq!(found("testing/a", CRATE_LINES_MAX + 1), 0);
    }

    #[test]
    fn a_core_crate_has_few_dependencies() {
        let found = |layer: &str, count: usize| {
            let rows = |end: &str| (0..count).map(|at| format!("d{at}{end}\n")).collect::<String>();
            let root = format!("[workspace.dependencies]\n{}", rows(" = \"1\""));
            let text = format!("[dependencies]\n{}", rows(".workspace = true"));
            let path = format!("crates/{layer}/a/Cargo.toml");
            dependency_counts(&tree(&[("Cargo.toml", &root), (&path, &text)])).len()
        };
        assert_eq!([found("logic", 5), found("logic", 6), found("server", 6)], [0, 1, 0]);
    }

    #[test]
    fn every_dependency_has_its_reason() {
        let root =
            "[workspace.dependencies]\nbase = { path = \"x\" }\nbytes = \"1\"\nrand = \"1\"\n";
        let files = tree(&[
            ("Cargo.toml", root),
            ("docs/dependencies.md", "| `bytes` | why |\n| `serde` | why |\n"),
            ("crates/engine/raft/Cargo.toml", "[dependencies]\nbytes.workspace = true\n"),
        ]);
        let found: Vec<_> = dependency_reasons(&files).iter().map(Finding::to_string).collect();
        assert_eq!(found.len(), 3, "{found:?}");
        assert!(found[0].contains("`rand` has no row") && found[1].contains("used by no crate"));
        assert!(found[2].contains("`serde` is not a dependency"));
    }
}
