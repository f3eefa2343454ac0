//! A function of a node that touches files says so by `base::may_wait()`, which fails the tests on
//! a thread that serves clients.

use crate::Finding;
use crate::code_rules::Scanned;
use crate::text_rules::contains_word;

/// The crates of a node that may name files by themselves. The others go through `RealDisk`.
const CRATES: [&str; 4] = ["server", "web", "net", "encryption"];
const REAL_DISK: &str = "crates/engine/storage/src/disk/real.rs";

const NAMES: [&str; 4] = ["fs", "File", "OpenOptions", "DirBuilder"];
const METHODS: [&str; 5] = [".exists()", ".is_dir()", ".is_file()", ".canonicalize(", ".read_dir("];

/// The kernel answers for these from its memory.
const OF_KERNEL: &str = "\"/proc/";

fn touches_files(code: &str) -> bool {
    let calls = |name: &&str| contains_word(code, name) && code.contains(&format!("{name}::"));
    NAMES.iter().any(calls) || METHODS.iter().any(|method| code.contains(method))
}

/// Functions that touch files without the call.
pub fn undeclared_waits(files: &[Scanned<'_>]) -> Vec<Finding> {
    let mut found = Vec::new();
    let is_of_node = |it: &&Scanned<'_>| it.file.is_source_of(&CRATES) || it.file.path == REAL_DISK;
    for Scanned { file, source } in files.iter().filter(is_of_node) {
        let text: Vec<&str> = file.text.lines().collect();
        for function in source.functions() {
            let (line, lines) = (*function.lines.start(), function.lines.map(|line| line - 1));
            if !source.in_tests[line - 1]
                && lines.clone().any(|at| touches_files(&source.code[at]))
                && !lines.clone().any(|at| source.code[at].contains("may_wait()"))
                && !lines.clone().any(|at| text[at].contains(OF_KERNEL))
            {
                let why = format!("`{}` touches files: call base::may_wait() first", function.name);
                found.push(Finding { path: file.path.clone(), line, rule: "undeclared-wait", why });
            }
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::code_rules::scan;
    use crate::tree::File;

    #[test]
    fn a_function_of_a_node_declares_its_wait() {
        let found = |name: &str, body: &str| {
            let text = format!("fn a() {{\n    {body}\n}}\n");
            undeclared_waits(&scan(&[File { path: format!("crates/{name}/src/a.rs"), text }])).len()
        };
        for body in
            ["std::fs::read(p);", "File::open(p);", "p.exists();", "rustix::fs::statvfs(p);"]
        {
            assert_eq!([found("server", body), found("tools", body)], [1, 0], "{body}");
            assert_eq!(found("server", &format!("base::may_wait(); {body}")), 0, "{body}");
        }
        assert_eq!(found("web", "fs::read(\"/proc/self/status\"); NewFile::new();"), 0);
    }
}
