//! Limits on modules: a directory holds one subject, and subjects import in one direction.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use crate::Finding;
use crate::layers::Crate;
use crate::source::is_word;
use crate::tree::{File, Scanned};

/// Source files directly in one directory.
const DIRECTORY_FILES_MAX: usize = 20;

/// The directory that holds a crate's public calls, which all subjects of the crate may import.
const CALLS: &str = "calls";

/// Modules that hold most of their crate, so that their children are subjects too.
const LARGE_MODULES: [(&str, &[&str]); 1] = [("crates/testing/sim", &["cluster"])];

/// The subjects that each subject imports from.
type Imports<'a> = BTreeMap<&'a str, BTreeSet<&'a str>>;

/// Directories with too many source files.
pub fn full_directories(files: &[File]) -> Vec<Finding> {
    let mut counts = BTreeMap::<&str, usize>::new();
    for file in files.iter().filter(|file| file.is_rust() && file.path.contains("/src/")) {
        let (directory, _) = file.path.rsplit_once('/').expect("the path has a directory");
        *counts.entry(directory).or_default() += 1;
    }
    let full = counts.into_iter().filter(|(_, count)| *count > DIRECTORY_FILES_MAX);
    full.map(|(directory, count)| {
        let why = format!("{count} files, at most {DIRECTORY_FILES_MAX}: group them by subject");
        Finding::new(directory, 0, "directory-size", why)
    })
    .collect()
}

/// Import cycles between the subjects of a crate, which are the modules directly below its root.
/// Cycles inside a subject are allowed, and so are those through a directory `calls`.
pub fn import_cycles(files: &[Scanned<'_>]) -> Vec<Finding> {
    let mut crates = BTreeMap::<&str, Vec<Module<'_>>>::new();
    for file in files {
        if let Some(owner) = Crate::of_source(&file.file.path) {
            crates.entry(owner.directory).or_default().push(Module::new(owner, file));
        }
    }
    let mut found = Vec::new();
    for (directory, modules) in &crates {
        let large = LARGE_MODULES.iter().filter(|(of, _)| of == directory).map(|(_, path)| *path);
        for parent in large.chain([&[][..]]) {
            let imports = imports(modules, parent);
            let cycles: Vec<_> = imports.keys().filter_map(|at| cycle(&imports, at)).collect();
            let Some(shortest) = cycles.iter().min_by_key(|cycle| cycle.len()) else { continue };
            let members: Vec<_> = cycles.iter().map(|cycle| cycle[0]).collect();
            let why = format!("{}; in cycles: {}", shortest.join(" -> "), members.join(", "));
            let path = [&[directory, "src"], parent].concat().join("/");
            found.push(Finding::new(&path, 0, "import-cycle", why));
        }
    }
    found
}

/// A file of a crate.
struct Module<'a> {
    /// Its path from the crate's root: `a/b.rs` and `a/b/mod.rs` are `["a", "b"]`.
    path: Vec<&'a str>,
    /// The paths that it imports, and those in its code that begin with `crate` or `super`.
    names: Vec<String>,
}

impl<'a> Module<'a> {
    fn new(owner: Crate<'_>, Scanned { file, source }: &'a Scanned<'a>) -> Module<'a> {
        let inside = &file.path[owner.directory.len() + "/src/".len()..];
        let mut path: Vec<_> = inside.trim_end_matches(".rs").split('/').collect();
        if matches!(path[..], ["lib" | "main"] | [.., "mod"]) {
            path.pop();
        }
        let words = source.program().flat_map(|(_, code)| code.split(|c| !is_word(c) && c != ':'));
        let in_code = words.filter(|it| it.starts_with("crate::") || it.starts_with("super::"));
        let imported = source.imports().into_iter().map(|(_, name)| name);
        Module { path, names: imported.chain(in_code.map(str::to_owned)).collect() }
    }

    /// The child of `parent` through which `name`, as written in this file, leads.
    fn child_of<'b>(&'b self, parent: &[&'b str], name: &'b str) -> Option<&'b str> {
        let mut path = self.path.clone();
        for part in name.split(' ').next()?.split("::") {
            match part {
                "crate" => path.clear(),
                "super" => path.truncate(path.len().saturating_sub(1)),
                "self" => {}
                _ => path.push(part),
            }
        }
        path.strip_prefix(parent)?.first().copied()
    }
}

/// The imports between the children of the module `parent`.
fn imports<'a>(modules: &'a [Module<'a>], parent: &[&'a str]) -> Imports<'a> {
    // An item that the parent imports counts for the child that defines the item.
    let mut offered = BTreeMap::new();
    for module in modules.iter().filter(|module| module.path == parent) {
        for name in &module.names {
            offered.extend(name.rsplit([':', ' ']).next().zip(module.child_of(parent, name)));
        }
    }
    let children = modules.iter().filter_map(|it| it.path.strip_prefix(parent)?.first());
    let mut imports: Imports<'a> = children.map(|child| (*child, BTreeSet::new())).collect();
    for module in modules {
        let Some([from, inner @ ..]) = module.path.strip_prefix(parent) else { continue };
        if *from == CALLS && !inner.is_empty() {
            continue;
        }
        for first in module.names.iter().filter_map(|name| module.child_of(parent, name)) {
            let to = if imports.contains_key(first) { Some(&first) } else { offered.get(first) };
            imports.entry(from).or_default().extend(to.filter(|to| *to != from));
        }
    }
    imports
}

/// The shortest chain of imports from `start` back to itself.
fn cycle<'a>(imports: &Imports<'a>, start: &'a str) -> Option<Vec<&'a str>> {
    let mut seen = BTreeSet::new();
    let mut chains = VecDeque::from([vec![start]]);
    while let Some(chain) = chains.pop_front() {
        for &next in imports.get(chain.last()?).into_iter().flatten() {
            let longer = [&chain[..], &[next]].concat();
            if next == start {
                return Some(longer);
            }
            if seen.insert(next) {
                chains.push_back(longer);
            }
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::tree;
    use crate::tree::scan;

    fn cycles(directory: &str, files: &[(&str, &str)]) -> Vec<String> {
        let mut files = tree(files);
        for file in &mut files {
            file.path = format!("crates/{directory}/{}", file.path);
        }
        import_cycles(&scan(&files)).into_iter().map(|finding| finding.why).collect()
    }

    #[test]
    fn a_cycle_is_found_however_its_path_is_written() {
        let root = ("lib.rs", "mod a;\nmod b;\nmod c;\npub use a::{Thing, Old as New};\n");
        let a = ("a.rs", "use crate::b::{X, Y};\n");
        let b = ("b/mod.rs", "use crate::c;\n");
        let with = |text| cycles("server/new/src", &[root, a, b, ("c.rs", text)]);
        for text in [
            "use crate::Thing;\n",
            "use crate::New;\n",
            "use super::a as other;\n",
            "fn f() { crate::a::g() }\n",
        ] {
            assert_eq!(with(text), ["a -> b -> c -> a; in cycles: a, b, c"], "{text}");
        }
        assert!(with("use base::Thing;\n#[cfg(test)]\nuse crate::a;\n").is_empty());
    }

    #[test]
    fn cycles_inside_a_subject_and_through_calls_are_allowed() {
        let inside = [("a/b.rs", "use super::c;\n"), ("a/c.rs", "use crate::a::b;\n")];
        assert!(cycles("client/src", &inside).is_empty());
        let calls = [("calls/a.rs", "use crate::a::Thing;\n"), ("a.rs", "use crate::calls::B;\n")];
        assert!(cycles("client/src", &calls).is_empty());
    }

    #[test]
    fn the_parts_of_the_simulated_cluster_are_subjects() {
        let files = [
            ("mod.rs", "use world::World;\n"),
            ("world.rs", "use crate::cluster::faults::Fault;\n"),
            ("faults/disk.rs", "use super::super::World;\n"),
        ];
        assert_eq!(cycles("testing/sim/src/cluster", &files).len(), 1);
    }

    #[test]
    fn a_full_directory_is_found() {
        let file = |at| File { path: format!("a/src/{at}.rs"), text: String::new() };
        let files: Vec<_> = (0..=DIRECTORY_FILES_MAX).map(file).collect();
        assert_eq!(full_directories(&files).len(), 1);
        assert_eq!(full_directories(&files[1..]), []);
    }
}
