//! The layers, and the crate that a path lies in.

/// A directory of `crates/`.
#[derive(Debug)]
pub struct Layer {
    pub name: &'static str,
    /// Whether the directory is one crate. Otherwise each directory in it is a crate.
    is_crate: bool,
    /// The other layers that its crates may use.
    uses: &'static [&'static str],
}

/// Lowest first.
const LAYERS: [Layer; 10] = [
    group("common", &[]),
    single("client", &["common"]),
    group("engine", &["common"]),
    group("logic", &["common", "engine"]),
    group("backup", &["common", "client", "engine", "logic"]),
    single("tools", &["common", "client", "engine", "logic", "backup"]),
    group("services", &["common", "client", "engine", "logic", "backup"]),
    group("server", &["common", "client", "engine", "logic", "backup", "services"]),
    single(
        "pontoon",
        &["common", "client", "engine", "logic", "backup", "tools", "services", "server"],
    ),
    // May use every layer.
    group(TESTING, &[]),
];

pub const TESTING: &str = "testing";

const fn group(name: &'static str, uses: &'static [&'static str]) -> Layer {
    Layer { name, is_crate: false, uses }
}

const fn single(name: &'static str, uses: &'static [&'static str]) -> Layer {
    Layer { name, is_crate: true, uses }
}

impl Layer {
    pub fn may_use(&self, other: &Layer) -> bool {
        self.name == other.name || self.name == TESTING || self.uses.contains(&other.name)
    }
}

/// A crate of the workspace.
#[derive(Clone, Copy, Debug)]
pub struct Crate<'a> {
    /// Such as `crates/engine/raft`.
    pub directory: &'a str,
    pub layer: &'static Layer,
}

impl<'a> Crate<'a> {
    /// The crate at or above `path`. `None` outside the layers.
    pub fn of(path: &'a str) -> Option<Crate<'a>> {
        let name = path.strip_prefix("crates/")?.split('/').next()?;
        let layer = LAYERS.iter().find(|layer| layer.name == name)?;
        let depth = if layer.is_crate { 2 } else { 3 };
        let end = path.match_indices('/').nth(depth - 1).map_or(path.len(), |(at, _)| at);
        Some(Crate { directory: &path[..end], layer })
    }

    /// The crate in whose `src/` the file at `path` lies.
    pub fn of_source(path: &'a str) -> Option<Crate<'a>> {
        Crate::of(path).filter(|found| path[found.directory.len()..].starts_with("/src/"))
    }

    pub fn is_in(&self, layers: &[&str]) -> bool {
        layers.contains(&self.layer.name)
    }

    /// Whether the crate only decides: it is given the time, and others do its IO.
    pub fn is_core(&self) -> bool {
        self.is_in(&["engine", "logic"]) || self.directory == "crates/common/base"
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn layers_use_only_lower_layers() {
        for (at, layer) in LAYERS.iter().enumerate() {
            let is_lower = |name: &&str| LAYERS[..at].iter().any(|lower| lower.name == *name);
            assert!(layer.uses.iter().all(is_lower), "{layer:?}");
        }
    }

    #[test]
    fn a_path_names_its_crate() {
        let of = |path| Crate::of(path).map(|found| found.directory);
        assert_eq!(of("crates/engine/raft/src/lib.rs"), Some("crates/engine/raft"));
        assert_eq!(of("crates/engine/raft"), Some("crates/engine/raft"));
        assert_eq!(of("crates/client/src/lib.rs"), Some("crates/client"));
        assert_eq!([of("crates/new/src/lib.rs"), of("fuzz/src/lib.rs")], [None, None]);
        assert!(Crate::of_source("crates/client/tests/src/a.rs").is_none());
    }
}
