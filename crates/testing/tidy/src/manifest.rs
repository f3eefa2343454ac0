//! The part of a `Cargo.toml` that the limits ask for: which packages it names, where.
//!
//! Reads the shapes that this workspace uses, one dependency a line, and refuses others by
//! returning them as they stand, so that a rule trips over them instead of missing them.

/// One dependency as a manifest names it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Dependency {
    /// The name on the left.
    pub name: String,
    /// The text to the right of the first `=`.
    pub value: String,
    /// The line, counted from 1.
    pub line: usize,
}

/// The lines of one section, such as `dependencies` or `workspace.dependencies`, for any target.
pub fn section(manifest: &str, wanted: &str) -> Vec<Dependency> {
    let mut found = Vec::new();
    let mut inside = false;
    for (i, line) in manifest.lines().enumerate() {
        let line = line.trim();
        if let Some(header) = line.strip_prefix('[') {
            let header = header.trim_end_matches(']');
            let for_target =
                header.starts_with("target.") && header.rsplit('.').next() == Some(wanted);
            inside = header == wanted || for_target;
            if let Some(name) = header.strip_prefix(wanted).and_then(|rest| rest.strip_prefix('.'))
            {
                found.push(Dependency { name: name.to_owned(), value: String::new(), line: i + 1 });
            }
        } else if inside && !line.is_empty() && !line.starts_with('#') {
            let (name, value) = line.split_once('=').unwrap_or((line, ""));
            let name = name.trim();
            let value = value.trim().to_owned();
            found.push(Dependency { name: name.to_owned(), value, line: i + 1 });
        }
    }
    found
}

/// The name without the `.workspace` that follows it where the workspace decides the version.
pub fn workspace_name(dependency: &Dependency) -> Option<&str> {
    let inherits = dependency.value.replace(' ', "").starts_with("{workspace=true");
    match dependency.name.strip_suffix(".workspace") {
        Some(name) if dependency.value == "true" => Some(name),
        None if inherits => Some(&dependency.name),
        _ => None,
    }
}

/// The directory of a dependency that is given by its path.
pub fn path(dependency: &Dependency) -> Option<&str> {
    dependency.value.split_once("path = \"")?.1.split('"').next()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sections_are_told_apart() {
        let text =
            "[dependencies]\na.workspace = true\n# no\nb = \"1\"\n\n[lints]\nworkspace = true\n";
        let found = section(text, "dependencies");
        let names: Vec<_> = found.iter().map(|d| (d.line, workspace_name(d))).collect();
        assert_eq!(names, [(2, Some("a")), (4, None)]);
        assert_eq!(section(text, "lints")[0].name, "workspace");
    }

    #[test]
    fn other_shapes_are_not_missed() {
        let text = "[target.'cfg(unix)'.dependencies]\na.workspace = true\n[dependencies.b]\n";
        let found = section(text, "dependencies");
        assert_eq!(found.iter().map(workspace_name).collect::<Vec<_>>(), [Some("a"), None]);
    }
}
