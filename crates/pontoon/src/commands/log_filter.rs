//! The filter of the log, in which the modules of earlier releases keep their names.

use tracing_subscriber::EnvFilter;

/// Modules that log and have moved: the crate, the earlier path, and today's path.
const MOVED: [(&str, &str, &str); 21] = [
    ("placement", "chosen", "config"),
    ("placement", "controls", "config"),
    ("placement", "label_syntax", "labels"),
    ("placement", "look", "schedule"),
    ("placement", "operators", "schedule"),
    ("placement", "scatter", "calls::schedule"),
    ("placement", "standing", "schedule"),
    ("placement", "store_removal", "cluster::removal"),
    ("service", "gc", "background::gc"),
    ("service", "gc_handle", "local::gc_handle"),
    ("service", "hand_over", "node::hand_over"),
    ("service", "import", "backup::import"),
    ("service", "placement_host", "driver::host"),
    ("service", "placement_link", "driver::link"),
    ("service", "quiet", "background::quiet"),
    ("service", "reporter", "background::reporter"),
    ("service", "safe_ts", "kv::safe_ts"),
    ("service", "splitter", "kv::splitter"),
    ("service", "stall", "admission::stall"),
    ("service", "start_up", "node::start_up"),
    ("service", "txn", "kv::txn"),
];

/// Reads a filter such as `info,pontoon_store=debug`.
pub(super) fn parse(text: &str) -> Result<EnvFilter, String> {
    EnvFilter::try_new(renamed(text)).map_err(|error| error.to_string())
}

/// The filter with today's paths.
pub(super) fn renamed(text: &str) -> String {
    let rename = |directive: &str| {
        let moved = MOVED.iter().find_map(|(name, old, new)| {
            let rest = directive.strip_prefix(&format!("pontoon_{name}::{old}"))?;
            let is_whole = rest.is_empty() || rest.starts_with(['=', ':', '[']);
            is_whole.then(|| format!("pontoon_{name}::{new}{rest}"))
        });
        moved.unwrap_or_else(|| directive.to_owned())
    };
    text.split(',').map(rename).collect::<Vec<_>>().join(",")
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;

    #[test]
    fn earlier_names_lead_to_modules_that_exist() {
        assert_eq!(
            renamed("info,pontoon_service::gc::poll=debug,pontoon_service::gc_handle,gc=warn"),
            "info,pontoon_service::background::gc::poll=debug,\
             pontoon_service::local::gc_handle,gc=warn"
        );
        for (name, _, new) in MOVED {
            let sources = Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("../{name}/src"));
            let module = sources.join(new.replace("::", "/"));
            assert!(module.is_dir() || module.with_extension("rs").is_file(), "{module:?}");
        }
    }
}
