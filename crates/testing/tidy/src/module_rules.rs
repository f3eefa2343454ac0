//! Limits on modules: a folder holds one subject, and the subjects of a crate have no import cycle.

use std::collections::{BTreeMap, BTreeSet};

use crate::Finding;
use crate::code_rules::Scanned;
use crate::tree::File;

/// Source files directly in one folder.
pub const FOLDER_FILES_MAX: usize = 20;

/// The module that holds a crate's public calls, which all subjects of the crate may import.
const CALLS: &str = "calls";

/// Crates whose modules have no import cycle. Add a crate once its cycles are gone.
const WITHOUT_CIRCLES: [&str; 21] = [
    "access",
    "base",
    "checkers",
    "client",
    "coprocessor",
    "external",
    "net",
    "placement",
    "pontoon",
    "proto",
    "raft",
    "server",
    "service",
    "sim",
    "soak",
    "storage",
    "store",
    "tidy",
    "tools",
    "txn",
    "web",
];

/// The modules that each module of a crate imports from.
type Imports = BTreeMap<String, BTreeSet<String>>;

/// Finds folders with too many source files.
pub fn full_folders(files: &[File]) -> Vec<Finding> {
    let mut counts = BTreeMap::<&str, usize>::new();
    for file in files.iter().filter(|file| file.is_rust() && file.path.contains("/src/")) {
        let (folder, _) = file.path.rsplit_once('/').expect("the path has a folder");
        *counts.entry(folder).or_default() += 1;
    }
    let full = counts.into_iter().filter(|(_, count)| *count > FOLDER_FILES_MAX);
    full.map(|(folder, count)| {
        let why = format!("{count} files, at most {FOLDER_FILES_MAX}: give a subject its folder");
        Finding { path: folder.to_owned(), line: 0, rule: "folder-size", why }
    })
    .collect()
}

/// Finds import cycles between the subjects of a crate, which are the modules directly below its
/// root. Cycles inside a subject's folder are allowed, and so are those through a folder `calls`.
pub fn import_circles(files: &[Scanned<'_>]) -> Vec<Finding> {
    let mut found = Vec::new();
    for name in WITHOUT_CIRCLES {
        let root = format!("crates/{name}/src/");
        let of_crate = files.iter().filter(|file| file.file.path.starts_with(&root));
        let modules = of_crate.filter_map(|file| {
            let path = file.file.path.strip_prefix(&root)?.trim_end_matches(".rs");
            let (module, inner) = path.split_once('/').unwrap_or((path, ""));
            (module != CALLS || inner.is_empty()).then(|| (module.to_owned(), file))
        });
        let modules: Vec<_> = modules.collect();
        let imports = imports(&modules);
        let circle: Vec<_> = imports.keys().filter(|at| reaches(&imports, at, at)).collect();
        if !circle.is_empty() {
            let why = format!("these import each other in a circle: {circle:?}");
            found.push(Finding { path: root, line: 0, rule: "import-circle", why });
        }
    }
    found
}

fn imports(modules: &[(String, &Scanned<'_>)]) -> Imports {
    let names: BTreeSet<&str> = modules.iter().map(|(name, _)| name.as_str()).collect();
    // An item that the root re-exports counts for the module that defines the item.
    let roots = modules.iter().filter(|(name, _)| is_root(name));
    let offered: BTreeMap<String, String> = roots
        .flat_map(|(_, file)| file.source.imports())
        .filter_map(|(_, path)| {
            let path = path.trim_start_matches("crate::").trim_start_matches("self::");
            let module = path.split("::").next()?;
            let item = path.rsplit("::").next()?;
            names.contains(module).then(|| (item.to_owned(), module.to_owned()))
        })
        .collect();
    let mut imports = Imports::new();
    for (name, file) in modules.iter().filter(|(name, _)| !is_root(name)) {
        let of_module = imports.entry(name.clone()).or_default();
        let used = file.source.imports().into_iter().map(|(_, path)| path);
        let code = file
            .source
            .program()
            .flat_map(|(_, line)| line.match_indices("crate::").map(move |(at, _)| &line[at..]));
        for path in used.chain(code.map(str::to_owned)) {
            let Some(path) = path.strip_prefix("crate::") else { continue };
            let first = path.split(|c: char| !c.is_alphanumeric() && c != '_').next();
            let first = first.unwrap_or_default();
            let module = offered.get(first).map_or(first, String::as_str);
            if names.contains(module) && module != name && !is_root(module) {
                of_module.insert(module.to_owned());
            }
        }
    }
    imports
}

fn is_root(name: &str) -> bool {
    ["lib", "main"].contains(&name)
}

/// Whether imports lead from one module to another.
fn reaches(imports: &Imports, from: &str, to: &str) -> bool {
    let mut seen = BTreeSet::new();
    let mut left = vec![from];
    while let Some(module) = left.pop() {
        for next in imports.get(module).into_iter().flatten() {
            if next == to {
                return true;
            }
            if seen.insert(next) {
                left.push(next);
            }
        }
    }
    false
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::code_rules;

    fn found(files: &[(&str, &str)]) -> usize {
        let file = |(path, text): &(&str, &str)| File {
            path: format!("crates/common/base/src/{path}"),
            text: (*text).to_owned(),
        };
        let files: Vec<_> = files.iter().map(file).collect();
        import_circles(&code_rules::scan(&files)).len()
    }

    #[test]
    fn a_circle_is_found_through_the_root_and_through_other_modules() {
        let root = ("lib.rs", "mod a;\nmod b;\nmod c;\npub use a::Thing;\n");
        let a = ("a.rs", "use crate::b::{X, Y};\n");
        let b = ("b/mod.rs", "use crate::c;\n");
        assert_eq!(found(&[root, a, b, ("c.rs", "use base::Thing;\n")]), 0);
        assert_eq!(found(&[root, a, b, ("c.rs", "use crate::Thing;\n")]), 1);
        assert_eq!(found(&[root, a, b, ("c.rs", "fn f() { crate::a::g() }\n")]), 1);
        assert_eq!(found(&[root, a, ("b/part.rs", "use crate::b::Whole;\n")]), 0);
        let calls = ("calls/a.rs", "use crate::a::Thing;\n");
        assert_eq!(found(&[root, calls, ("a.rs", "use crate::calls::Call;\n")]), 0);
    }

    #[test]
    fn a_folder_beyond_the_limit_is_found() {
        let file = |at| File { path: format!("crates/common/base/src/a/{at}.rs"), text: String::new() };
        let files: Vec<_> = (0..FOLDER_FILES_MAX + 1).map(file).collect();
        assert_eq!(full_folders(&files).len(), 1);
        assert_eq!(full_folders(&files[1..]), []);
    }
}
