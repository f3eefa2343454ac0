//! The HTTP paths. A router does not list its paths, so they are read from the sources of the crate
//! `web` and of etcd's gateway, together with the words that their handlers may look for.

use std::path::Path;
use std::sync::LazyLock;

/// A method on a path.
pub struct Route {
    pub method: &'static str,
    /// With parameters such as `{id}`.
    pub path: String,
    /// The short texts and the names of fields in the route's file.
    pub words: Vec<String>,
}

const METHODS: [&str; 5] = ["GET", "POST", "PUT", "PATCH", "DELETE"];

static ROUTES: LazyLock<Vec<Route>> = LazyLock::new(|| {
    let sources = sources(Path::new("../../server/web/src"));
    let mut routes = Vec::new();
    for (_, source) in &sources {
        for other in [".nest(", ".nest_service(", ".route_service("] {
            assert!(!source.contains(other), "the paths behind {other} would be missed");
        }
        for call in source.split(".route(").skip(1).map(arguments) {
            let (path, handlers) = call.split_once(',').expect("a path and its handlers");
            let path = resolve(path.trim(), source, &sources);
            let handles = |method: &&str| {
                let mut calls = handlers.split(['.', ' ', ':']);
                let own = format!("{}(", method.to_lowercase());
                calls.any(|call| call.starts_with(&own) || call.starts_with("any("))
            };
            let methods: Vec<_> = METHODS.into_iter().filter(handles).collect();
            assert!(!methods.is_empty(), "{path} has no method that this test knows");
            let route = |method| Route { method, path: path.clone(), words: words(source) };
            routes.extend(methods.into_iter().map(route));
        }
    }
    routes.extend(gateway());
    routes.extend(http_api());
    routes
});

/// The paths of etcd's gateway and of its probes, which are tables.
fn gateway() -> Vec<Route> {
    let table = |source: &'static str, name: &str| {
        let table = source.split_once(name).and_then(|(_, rest)| rest.split_once("];"));
        table.expect("a table of paths").0.split('"').skip(1).step_by(2)
    };
    let calls =
        table(include_str!("../../../../../server/etcd-gateway/src/paths.rs"), "const CALLS");
    let probes = include_str!("../../../../../server/etcd-gateway/src/probes.rs");
    let fields = words(include_str!("examples.txt"));
    let post = |path| Route { method: "POST", path: format!("/v3/{path}"), words: fields.clone() };
    let get = |path: &str| Route { method: "GET", path: path.to_owned(), words: words(probes) };
    calls.step_by(2).map(post).chain(table(probes, "const PATHS").map(get)).collect()
}

/// The operations of the HTTP API's description.
fn http_api() -> Vec<Route> {
    let text = include_str!("../../../../../server/http-api/src/openapi.json");
    let description: serde_json::Value = serde_json::from_str(text).expect("it is JSON");
    let names = words(include_str!("../../../../../server/http-api/src/route.rs"));
    let mut routes = Vec::new();
    for (path, operations) in description["paths"].as_object().expect("it has paths") {
        let methods = METHODS.into_iter().filter(|it| operations[it.to_lowercase()].is_object());
        let route = |method| Route { method, path: path.clone(), words: names.clone() };
        routes.extend(methods.map(route));
    }
    routes
}

pub fn all() -> &'static [Route] {
    &ROUTES
}

/// The names and texts of all files below `folder`, without their tests.
fn sources(folder: &Path) -> Vec<(String, String)> {
    let entries = folder.read_dir().expect("the sources of the crate web");
    let mut paths: Vec<_> = entries.map(|entry| entry.expect("an entry").path()).collect();
    paths.sort();
    let mut found = Vec::new();
    for path in paths {
        if path.is_dir() {
            found.extend(sources(&path));
        } else if path.extension().is_some_and(|it| it == "rs") {
            let text = std::fs::read_to_string(&path).expect("a source is text");
            let name = path.file_name().unwrap_or_default().display().to_string();
            found.extend(text.split("\nmod tests {").next().map(|text| (name, text.to_owned())));
        }
    }
    found
}

/// The text up to the bracket that closes a call.
fn arguments(rest: &str) -> &str {
    let mut depth = 1;
    let end = rest.find(|c| {
        depth += i32::from(c == '(') - i32::from(c == ')');
        depth == 0
    });
    &rest[..end.expect("a call ends")]
}

/// The path that a literal or a constant stands for.
fn resolve(path: &str, source: &str, sources: &[(String, String)]) -> String {
    if path.starts_with('"') {
        return path.trim_matches('"').to_owned();
    }
    let constant = format!("const {}: &str =", path.rsplit(':').next().unwrap_or(path));
    // Each module is a file, and a name without a module is of the route's own file.
    let module = path.rsplit("::").nth(1).map(|module| format!("{module}.rs"));
    let named = sources.iter().filter(|(file, _)| Some(file) == module.as_ref());
    let others = sources.iter().map(|(_, text)| &text[..]);
    let mut sources = named.map(|(_, text)| &text[..]).chain([source]).chain(others);
    let found = sources.find_map(|source| source.split_once(&constant)?.1.split('"').nth(1));
    found.unwrap_or_else(|| panic!("the path {path} is no literal and no constant")).to_owned()
}

fn words(source: &str) -> Vec<String> {
    let texts = source.split('"').skip(1).step_by(2);
    let fields = source.lines().filter_map(|line| Some(line.trim().split_once(": ")?.0));
    let is_word = |word: &&str| {
        (1..50).contains(&word.len())
            && word.chars().all(|c| c.is_ascii_alphanumeric() || "-_".contains(c))
    };
    let mut words: Vec<String> = texts.chain(fields).filter(is_word).map(str::to_owned).collect();
    words.push("a".to_owned());
    words.sort();
    words.dedup();
    words
}
