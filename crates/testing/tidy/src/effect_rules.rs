//! Limits on effects: which layers may read a clock, start a thread, or touch a socket or a file.
//!
//! The simulator replays a seed only if all code that it runs takes these from outside.

use crate::Finding;
use crate::layers::Crate;
use crate::source::contains_word;
use crate::tree::Scanned;

/// A name that must not be used, and what to do instead.
type Ban = (&'static str, &'static str);

const NO_FILES: Ban = ("std::fs", "files are reached through storage::disk or the engine");

/// The modules of the core that wrap the file system.
const FILE_MODULES: [&str; 2] =
    ["crates/engine/storage/src/disk", "crates/engine/storage/src/engine"];

const REAL_DISK: &str = "crates/engine/storage/src/disk/real.rs";

/// Clocks, threads, sockets and files in the crates that only decide.
pub fn impure_core(files: &[Scanned<'_>]) -> Vec<Finding> {
    let bans = [
        ("Instant::now", "time is given to a core crate: take a base::Instant"),
        ("SystemTime", "time is given to a core crate: take a base::Instant"),
        ("std::thread", "a core crate is driven and starts nothing"),
        ("std::net", "a core crate hands out messages and sends none"),
        ("tokio", "async code belongs in the services"),
        ("async fn", "async code belongs in the services"),
    ];
    let mut found = Vec::new();
    for file in sources(files, |owner| owner.is_core()) {
        found.extend(banned(file, "impure-core", &bans));
        if !FILE_MODULES.iter().any(|module| file.file.path.starts_with(module)) {
            found.extend(banned(file, "impure-core", &[NO_FILES]));
        }
    }
    found
}

/// Collections in the core whose order depends on a random seed.
pub fn hash_order(files: &[Scanned<'_>]) -> Vec<Finding> {
    let bans = [
        ("HashMap", "its order differs from run to run: take a BTreeMap"),
        ("HashSet", "its order differs from run to run: take a BTreeSet"),
    ];
    let core = sources(files, |owner| owner.is_core());
    core.flat_map(|file| banned(file, "hash-order", &bans)).collect()
}

/// Real clocks, threads, sockets and files in the async code that the simulator runs.
pub fn unsimulated_effects(files: &[Scanned<'_>]) -> Vec<Finding> {
    let bans = [
        ("Instant::now", "ask the Runtime for the time"),
        ("SystemTime", "ask the Runtime for the time"),
        ("TimeZone::system", "ask the Runtime for the time zone"),
        ("tokio::time", "the Runtime has timers"),
        ("std::thread", "the Runtime has tasks and threads"),
        ("tokio::spawn", "the Runtime has tasks and threads"),
        ("spawn_blocking", "the Runtime has tasks and threads"),
        ("std::net", "other nodes are reached through the Network"),
        NO_FILES,
    ];
    let simulated = sources(files, |owner| owner.is_in(&["client", "backup", "services"]));
    simulated.flat_map(|file| banned(file, "unsimulated", &bans)).collect()
}

/// Functions of a node that touch files without `base::may_wait()`, which fails the tests on a
/// thread that serves clients. The layers between `common` and `server` go through `RealDisk`.
pub fn undeclared_waits(files: &[Scanned<'_>]) -> Vec<Finding> {
    let real_disk = files.iter().filter(|it| it.file.path == REAL_DISK);
    let of_node = sources(files, |owner| owner.is_in(&["common", "server"])).chain(real_disk);
    let mut found = Vec::new();
    for Scanned { file, source } in of_node {
        let text: Vec<&str> = file.text.lines().collect();
        for function in source.functions() {
            let (line, last) = function.lines.into_inner();
            let code = &source.code[line - 1..last];
            // The kernel answers for these paths from its memory.
            let reads_proc = text[line - 1..last].iter().any(|text| text.contains("\"/proc/"));
            let declares = code.iter().any(|code| code.contains("may_wait()"));
            if code.iter().any(|code| touches_files(code)) && !declares && !reads_proc {
                let why = format!("`{}` touches files: call base::may_wait() first", function.name);
                found.push(Finding::new(&file.path, line, "undeclared-wait", why));
            }
        }
    }
    found
}

fn touches_files(code: &str) -> bool {
    let names = ["fs", "File", "OpenOptions", "DirBuilder"];
    let methods = [".exists()", ".is_dir()", ".is_file()", ".canonicalize(", ".read_dir("];
    let calls = |name: &&str| contains_word(code, name) && code.contains(&format!("{name}::"));
    names.iter().any(calls) || methods.iter().any(|method| code.contains(method))
}

/// The files in `src/` of the crates that `is_covered` chooses.
fn sources<'a>(
    files: &'a [Scanned<'a>],
    is_covered: fn(Crate<'_>) -> bool,
) -> impl Iterator<Item = &'a Scanned<'a>> {
    files.iter().filter(move |it| Crate::of_source(&it.file.path).is_some_and(is_covered))
}

/// The uses of banned names outside tests, also through a grouped import.
fn banned(file: &Scanned<'_>, rule: &'static str, bans: &[Ban]) -> Vec<Finding> {
    let imports = file.source.imports();
    let mut found = Vec::new();
    for (line, code) in file.source.program() {
        let paths = imports.iter().filter(|(at, _)| *at == line).map(|(_, path)| path.as_str());
        for (name, why) in bans {
            if paths.clone().chain([code]).any(|code| contains_word(code, name)) {
                found.push(Finding::new(&file.file.path, line, rule, format!("`{name}`: {why}")));
            }
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{lines, tree};
    use crate::tree::scan;

    fn found(rule: fn(&[Scanned<'_>]) -> Vec<Finding>, directory: &str, text: &str) -> Vec<usize> {
        lines(rule(&scan(&tree(&[(&format!("crates/{directory}/a.rs"), text)]))))
    }

    #[test]
    fn the_core_is_pure() {
        let text = "use std::{thread, fs};\nfn a() { std::net::x(); }\n// tokio\n\
                    let a = \"tokio\";\n#[cfg(test)]\nmod tests { use std::fs; }\n";
        for directory in ["common/base/src", "engine/a/src", "logic/a/src"] {
            assert_eq!(found(impure_core, directory, text), [1, 2, 1], "{directory}");
        }
        assert_eq!(found(impure_core, "engine/storage/src/disk", text), [1, 2]);
        assert_eq!(found(impure_core, "server/a/src", text), []);
    }

    #[test]
    fn the_core_has_no_hash_maps() {
        let text = "use std::collections::HashMap;\n";
        assert_eq!(found(hash_order, "logic/a/src", text), [1]);
        assert_eq!(found(hash_order, "services/a/src", text), []);
    }

    #[test]
    fn simulated_code_asks_the_runtime() {
        let text = "use tokio::{sync, time};\nasync fn a() {}\nfn b() { Instant::now(); }\n";
        for directory in ["client/src", "backup/a/src", "services/a/src"] {
            assert_eq!(found(unsimulated_effects, directory, text), [1, 3], "{directory}");
        }
        assert_eq!(found(unsimulated_effects, "common/runtime/src", text), []);
    }

    #[test]
    fn a_function_of_a_node_declares_its_wait() {
        let count = |directory: &str, body: &str| {
            found(undeclared_waits, directory, &format!("fn a() {{\n    {body}\n}}\n")).len()
        };
        for body in ["std::fs::read(p);", "File::open(p);", "p.exists();"] {
            assert_eq!([count("server/a/src", body), count("tools/src", body)], [1, 0], "{body}");
            assert_eq!(count("server/a/src", &format!("base::may_wait(); {body}")), 0, "{body}");
        }
        assert_eq!(count("server/a/src", "fs::read(\"/proc/self/status\");"), 0);
        assert_eq!(count("server/a/src", "NewFile::new();"), 0);
    }
}
