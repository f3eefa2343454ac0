//! The filter of the log, in which the modules of earlier releases keep their names.

use tracing::level_filters::LevelFilter;
use tracing_subscriber::EnvFilter;

/// Modules that log and have moved: the earlier path and today's, both without `pontoon_`.
const MOVED: [(&str, &str); 29] = [
    ("placement::chosen", "placement::config"),
    ("placement::controls", "placement::config"),
    ("placement::label_syntax", "placement::labels"),
    ("placement::look", "placement::schedule"),
    ("placement::operators", "placement::schedule"),
    ("placement::rules::calls", "placement::rules"),
    ("placement::scatter", "placement::calls::schedule"),
    ("placement::standing", "placement::schedule"),
    ("placement::store_removal", "placement::cluster::removal"),
    ("server::runtime::disk_thread", "server::runtime::job_threads"),
    ("server::services::backup", "service::backup::export"),
    ("service::gc", "service::background::gc"),
    ("service::gc_handle", "service::local::gc_handle"),
    ("service::hand_over", "service::node::hand_over"),
    ("service::import", "service::backup::import"),
    ("service::placement_host", "service::driver::host"),
    ("service::placement_host::etcd", "service::etcd::queue"),
    ("service::placement_link", "service::driver::link"),
    ("service::quiet", "service::background::quiet"),
    ("service::reporter", "service::background::reporter"),
    ("service::reporter::rescue", "service::background::reporter::recovery"),
    ("service::safe_ts", "service::kv::safe_ts"),
    ("service::splitter", "service::kv::splitter"),
    ("service::stall", "service::admission::stall"),
    ("service::start_up", "service::node::start_up"),
    ("service::txn", "service::kv::txn"),
    ("store::claims", "store::read::claims"),
    ("store::replica::rescue", "store::replica::unsafe_recovery"),
    ("store::shard", "store::coordinator"),
];

/// Crates that log, and whose names could be taken for a misspelt level.
const ONE_WORD: [&str; 8] = ["pontoon", "axum", "h2", "hyper", "rustls", "tokio", "tonic", "tower"];

/// Reads a filter such as `info,pontoon_store=debug`.
pub(super) fn parse(text: &str) -> Result<EnvFilter, String> {
    let text = &renamed(text)[..];
    // To `EnvFilter` any word is a target, and a filter of one unknown target silences the log.
    let is_word = !text.is_empty() && text.chars().all(char::is_alphanumeric);
    if is_word && text.parse::<LevelFilter>().is_err() && !ONE_WORD.contains(&text) {
        return Err("a level is trace, debug, info, warn, error or off".to_owned());
    }
    EnvFilter::try_new(text).map_err(|error| error.to_string())
}

/// The filter with today's paths, and with our names for the levels of TiKV and PD.
pub(super) fn renamed(text: &str) -> String {
    match text {
        "warning" => "warn".to_owned(),
        "critical" | "fatal" | "panic" => "error".to_owned(),
        _ => text.split(',').flat_map(todays).collect::<Vec<_>>().join(","),
    }
}

/// The directive with today's path, and more directives for modules that have left that path.
fn todays(directive: &str) -> Vec<String> {
    let Some(ours) = directive.strip_prefix("pontoon_") else { return vec![directive.to_owned()] };
    let (target, rest) = ours.split_at(ours.find(['=', '[']).unwrap_or(ours.len()));
    let moved = MOVED.iter().filter_map(|(old, new)| Some((below(target, old)?, new)));
    let today = match moved.min_by_key(|(tail, _)| tail.len()) {
        Some((tail, new)) => format!("{new}{tail}"),
        None => target.to_owned(),
    };
    let has_left =
        |(old, new): &&(&str, &str)| below(old, target).is_some() && below(new, &today).is_none();
    let paths = MOVED.iter().filter(has_left).map(|(_, new)| *new);
    [&today[..]].into_iter().chain(paths).map(|path| format!("pontoon_{path}{rest}")).collect()
}

/// The rest of `path`, if the path is `module` or lies in that module.
fn below<'a>(path: &'a str, module: &str) -> Option<&'a str> {
    path.strip_prefix(module).filter(|tail| tail.is_empty() || tail.starts_with("::"))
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
             node::local_store::gc_handle,gc=warn"
        );
        assert_eq!(
            renamed("pontoon_service::placement_host=debug,pontoon_store::replica::rescue=off"),
            "pontoon_service::driver::host=debug,pontoon_service::etcd::queue=debug,\
             pontoon_store::replica::unsafe_recovery=off"
        );
        for (_, new) in MOVED {
            let (name, path) = new.split_once("::").expect("a module of a crate");
            let sources = Path::new("..").join(name).join("src");
            let module = sources.join(path.replace("::", "/"));
            assert!(module.is_dir() || module.with_extension("rs").is_file(), "{module:?}");
        }
    }

    #[test]
    fn a_misspelt_level_is_refused() {
        assert!(parse("debgu").is_err_and(|why| why.contains("trace, debug, info")));
        for filter in ["debug", "WARN", "fatal", "pontoon_store", "h2", "info,raft=debug", "3"] {
            assert!(parse(filter).is_ok(), "{filter}");
        }
    }
}
