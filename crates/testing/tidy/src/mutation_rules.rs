//! The patches of `./x sim mutations` fit the tree, and no `base::Rule` has lost its switch.

use std::collections::BTreeSet;
use std::io::Write;
use std::path::Path;
use std::process::{Command, Stdio};

use crate::Finding;
use crate::layers::{Crate, TESTING};
use crate::tree::File;

const PATCHES: &str = "crates/testing/sim/mutations/";

const RULES: &str = "crates/common/base/src/rule.rs";

/// Has a type `Rule` of its own.
const RAFT: &str = "crates/engine/raft";

/// Patches that `git apply` refuses in `root`.
pub fn stale_patches(root: &Path, files: &[File]) -> Vec<Finding> {
    let mut found = Vec::new();
    for patch in patches(files) {
        let mut git = Command::new("git");
        git.current_dir(root).args(["apply", "--check"]);
        let mut git = git.stdin(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("git runs");
        let mut input = git.stdin.take().expect("the input is piped");
        input.write_all(patch.text.as_bytes()).expect("git reads the patch");
        drop(input);
        let output = git.wait_with_output().expect("git ends");
        if !output.status.success() {
            let errors = String::from_utf8_lossy(&output.stderr);
            let why = format!("docs/simulation.md says how to change a patch\n{}", errors.trim());
            found.push(Finding::new(&patch.path, 0, "stale-patch", why));
        }
    }
    found
}

/// Rules that no list `OF_*` hunts, or whose switches are not where `IN_PRODUCT` says: in the
/// product if it lists the rule, and otherwise in a patch.
pub fn switches(files: &[File]) -> Vec<Finding> {
    let rules = files.iter().find(|file| file.path == RULES);
    let rules = &rules.unwrap_or_else(|| panic!("{RULES} is missing")).text;
    let all = names_in(rules, "pub enum Rule {", "\n}", "\n    ");
    let hunted = names_in(rules, "const OF_", "];", "Self::");
    let listed = names_in(rules, "const IN_PRODUCT", "];", "Self::");

    let is_product = |it: Crate<'_>| !it.is_in(&[TESTING]) && it.directory != RAFT;
    let product = files.iter().filter(|file| Crate::of_source(&file.path).is_some_and(is_product));
    let in_product: BTreeSet<_> =
        product.flat_map(|file| names_after(&file.text, "keep(Rule::")).collect();
    let added = patches(files).flat_map(|file| file.text.lines()).filter(|it| it.starts_with('+'));
    let in_patches: BTreeSet<_> = added.flat_map(|line| names_after(line, "Rule::")).collect();

    let mismatches = [
        (&all ^ &hunted, "must be a variant, and in a list OF_*"),
        (&listed ^ &in_product, "must be in IN_PRODUCT exactly if the product has its switch"),
        (&(&all - &in_product) ^ &in_patches, "must have a switch in the product or in a patch"),
    ];
    let mut found = Vec::new();
    for (names, why) in mismatches {
        let finding = |name| Finding::new(RULES, 0, "mutation-switch", format!("`{name}` {why}"));
        found.extend(names.into_iter().map(finding));
    }
    found
}

fn patches(files: &[File]) -> impl Iterator<Item = &File> {
    files.iter().filter(|file| file.path.starts_with(PATCHES))
}

/// The words that follow `prefix` in the parts of `text` from a `start` to the next `end`.
fn names_in<'a>(text: &'a str, start: &str, end: &str, prefix: &'a str) -> BTreeSet<&'a str> {
    let parts = text.split(start).skip(1).filter_map(|rest| rest.split(end).next());
    parts.flat_map(|part| names_after(part, prefix)).collect()
}

/// The words that follow `prefix` in `text`.
fn names_after<'a>(text: &'a str, prefix: &'a str) -> impl Iterator<Item = &'a str> {
    let name = |rest: &'a str| rest.split(|c: char| !c.is_alphanumeric()).next();
    text.split(prefix).skip(1).filter_map(name).filter(|name| !name.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::tree;

    const PATCH: &str = "crates/testing/sim/mutations/a.patch";

    #[test]
    fn a_patch_for_a_missing_file_is_stale() {
        let found = |patch| stale_patches(Path::new("."), &tree(&[(PATCH, patch)])).len();
        assert_eq!(found("--- /dev/null\n+++ b/made-up.rs\n@@ -0,0 +1 @@\n+b\n"), 0);
        assert_eq!(found("--- a/made-up.rs\n+++ b/made-up.rs\n@@ -1 +1 @@\n-a\n+b\n"), 1);
    }

    #[test]
    fn each_rule_is_hunted_and_has_its_switches_in_one_place() {
        let found = |hunted: &str, product: &str, patch: &str| {
            let rules = format!(
                "pub enum Rule {{\n    A,\n    B,\n}}\n\
                 const OF_X: &[Self] = &[{hunted}];\nconst IN_PRODUCT: &[Self] = &[Self::A];\n"
            );
            let product = ("crates/services/a/src/lib.rs", product);
            switches(&tree(&[(RULES, &rules), product, (PATCH, patch)])).len()
        };
        let (hunted, product, patch) = ("Self::A, Self::B", "keep(Rule::A)", "+keep(Rule::B)");
        assert_eq!(found(hunted, product, patch), 0);
        assert_eq!(found("Self::A", product, patch), 1);
        assert_eq!(found(hunted, "", patch), 2);
        assert_eq!(found(hunted, product, ""), 1);
        assert_eq!(found(hunted, product, "+keep(Rule::A) && keep(Rule::B)"), 1);
    }
}
