//! The filter of the log, in which the modules of earlier releases keep their names.

use tracing::level_filters::LevelFilter;
use tracing_subscriber::EnvFilter;

/// Modules that log and have moved: the earlier path and the later, both without `pontoon_`.
type Moves = &'static [(&'static str, &'static str)];

/// The moves within crates. Those between crates came after them.
const WITHIN_CRATES: Moves = &[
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

const BETWEEN_CRATES: Moves = &[
    ("net::kms", "cloud::kms"),
    ("server::data_folder", "data_dir"),
    ("server::disk_watch", "resources::disk_space"),
    ("server::encrypted", "data_dir::key_manager"),
    ("server::gate", "auth"),
    ("server::gathering", "membership::bootstrap"),
    ("server::memory", "resources::memory"),
    ("server::memory::machine", "config::machine"),
    ("server::node::reach", "server::node::addresses"),
    ("server::placement_link", "membership"),
    ("server::placement_link::greeting", "membership::announce"),
    ("server::placement_link::known", "membership::known_members"),
    ("server::placement_link::remote", "membership::remote_pd"),
    ("server::placement_link::strangers", "membership::foreign_clusters"),
    ("server::placement_link::strangers", "membership::brake"),
    ("server::rejoin", "membership::rejoin"),
    ("server::runtime", "threads"),
    ("server::services::contest", "etcd_gateway::lock_service"),
    ("server::services::contest::line", "etcd_gateway::lock_service::queue"),
    ("server::services::raft", "transport::service"),
    ("server::services::to_leader", "proxy::to_leader"),
    ("server::services::users", "auth::service"),
    ("server::set_up", "server::setup"),
    ("server::side_port", "connection::side_port"),
    ("server::transport", "transport"),
    ("service", "node"),
    ("service::background::access_follower", "node::background::user_sync"),
    ("service::background::gc", "gc"),
    ("service::background::quiet", "node::background::idle_flush"),
    ("service::background::reporter", "node::background::heartbeat"),
    ("service::backup", "backup_api"),
    ("service::driver", "node::pd"),
    ("service::etcd", "etcd_api"),
    ("service::etcd::snapshot::serve", "etcd_api::snapshot"),
    ("service::kv", "kv"),
    ("service::kv::feed", "feed"),
    ("service::kv::feed::rounds", "feed::resolved_ts"),
    ("service::kv::splitter", "node::splitter"),
    ("service::local", "node::local_store"),
    ("service::node", "node::lifecycle"),
    ("service::node::hand_over", "node::lifecycle::transfer_leaders"),
    ("service::node::start_up", "node::lifecycle::startup"),
    ("service::runtime", "runtime"),
    ("web::borders", "web::boundaries"),
    ("web::page", "web::console"),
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
        _ => after(BETWEEN_CRATES, &after(WITHIN_CRATES, text)),
    }
}

/// The filter with the paths after these moves.
fn after(moves: Moves, text: &str) -> String {
    let mut directives: Vec<_> = text.split(',').map(parts).collect();
    // Two directives may lead to one path. The last wins, and that must be the more specific one.
    directives.sort_by_key(|(target, _)| target.matches("::").count());
    let ours = |(target, _): &(&str, &str)| Some(target.strip_prefix("pontoon_")?.to_owned());
    let written: Vec<_> = directives.iter().filter_map(ours).collect();
    let moved = |directive @ (target, rest): (&str, &str)| match ours(&directive) {
        Some(target) => {
            let paths = paths(moves, &target, &written);
            paths.iter().map(|path| format!("pontoon_{path}{rest}")).collect()
        }
        None => vec![format!("{target}{rest}")],
    };
    directives.into_iter().flat_map(moved).collect::<Vec<_>>().join(",")
}

/// The target of a directive, and the rest.
fn parts(directive: &str) -> (&str, &str) {
    directive.split_at(directive.find(['=', '[']).unwrap_or(directive.len()))
}

/// The later path of `target`, and the paths of the modules that have left it, unless another
/// of the `written` targets names their new place.
fn paths(moves: Moves, target: &str, written: &[String]) -> Vec<String> {
    let moved = moves.iter().filter_map(|(old, new)| Some((below(target, old)?, new)));
    let own = match moved.min_by_key(|(tail, _)| tail.len()) {
        Some((tail, new)) => format!("{new}{tail}"),
        None => target.to_owned(),
    };
    let mut paths = vec![own];
    for (_, new) in moves.iter().filter(|(old, _)| below(old, target).is_some()) {
        let names_it =
            |other: &String| below(new, other).is_some() && below(target, other).is_none();
        // A path below another would override a more specific directive for its parent.
        if !written.iter().any(names_it) && paths.iter().all(|path| below(new, path).is_none()) {
            paths.retain(|path| below(path, new).is_none());
            paths.push((*new).to_owned());
        }
    }
    paths
}

/// The rest of `path`, if the path is `module` or lies in that module.
fn below<'a>(path: &'a str, module: &str) -> Option<&'a str> {
    path.strip_prefix(module).filter(|tail| tail.is_empty() || tail.starts_with("::"))
}

#[cfg(test)]
mod tests {
    use std::path::PathBuf;

    use tracing::{Level, enabled};
    use tracing_subscriber::layer::SubscriberExt;

    use super::*;

    #[test]
    fn earlier_names_become_todays() {
        assert_eq!(
            renamed("info,gc=warn,pontoon_service::gc_handle,pontoon_service::gc::poll=debug"),
            "info,gc=warn,pontoon_node::local_store::gc_handle,pontoon_gc::poll=debug"
        );
        assert_eq!(
            renamed("pontoon_service::placement_host=debug,pontoon_store::replica::rescue=off"),
            "pontoon_node::pd::host=debug,pontoon_etcd_api::queue=debug,\
             pontoon_store::replica::unsafe_recovery=off"
        );
        assert_eq!(renamed("pontoon_kv::txn=debug"), "pontoon_kv::txn=debug");
    }

    #[test]
    fn a_directive_for_a_module_wins_over_that_for_its_earlier_crate() {
        let filter = parse("pontoon_service::kv::feed=debug,pontoon_service=warn").unwrap();
        let subscriber = tracing_subscriber::registry().with(filter);
        tracing::subscriber::with_default(subscriber, || {
            assert!(enabled!(target: "pontoon_feed::resolved_ts", Level::DEBUG));
            assert!(enabled!(target: "pontoon_kv::txn", Level::WARN));
            assert!(!enabled!(target: "pontoon_kv::txn", Level::INFO));
            assert!(!enabled!(target: "pontoon_transport", Level::WARN));
        });
    }

    #[test]
    fn a_directive_for_a_new_crate_wins_over_that_for_server() {
        let filter = parse("pontoon_resources=debug,pontoon_server=warn").unwrap();
        let subscriber = tracing_subscriber::registry().with(filter);
        tracing::subscriber::with_default(subscriber, || {
            assert!(enabled!(target: "pontoon_resources::memory", Level::DEBUG));
            assert!(enabled!(target: "pontoon_transport", Level::WARN));
        });
    }

    #[test]
    fn earlier_names_lead_to_modules_that_exist() {
        let layers = ["common", "engine", "logic", "services", "server"];
        for (old, _) in [WITHIN_CRATES, BETWEEN_CRATES].concat() {
            for target in renamed(&format!("pontoon_{old}")).split(',') {
                let mut names = target.trim_start_matches("pontoon_").split("::");
                let name = names.next().expect("a crate").replace('_', "-");
                let mut sources =
                    layers.iter().map(|it| PathBuf::from(format!("../{it}/{name}/src")));
                let mut module = sources.find(|it| it.is_dir()).unwrap_or_default();
                module.extend(names);
                assert!(module.is_dir() || module.with_extension("rs").is_file(), "{target}");
            }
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
