//! The need of every page, and the gate's own pages.

use std::sync::Arc;

use access::{Need, Right};
use axum::http::{Method, StatusCode};
use axum::routing::get;
use axum::{Json, Router};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use node::users::TableCopy;
use proto::authpb::Permission;
use serde_json::{Value, json};

use crate::audit::Audit;
use crate::grpc_permissions::Rule;

const MONITOR: Need = Need::Right(Right::Monitor);
const OPERATE: Need = Need::Right(Right::Operate);
const ROOT: Need = Need::Right(Right::Root);

/// Paths, with their need to read and their need to change. A path that ends with `*` stands for
/// all paths that begin so, and the first row that fits counts. The paths of etcd's gateway are
/// calls, and etcd's probes are open.
const PAGES: &[(&str, Need, Need)] = &[
    // As on the status port.
    ("/status /ready /metrics", Need::Nothing, OPERATE),
    ("/pd/ping /pd/api/v1/ping /pd/api/v2/ready /pd/api/v2/livez", Need::Nothing, OPERATE),
    ("/pd/api/v2/readyz", Need::Nothing, OPERATE),
    // Clients find their way by these, and tools explain an outage.
    (
        "/config /cluster/health /pd/health /pd/api/v1/health* /pd/api/v1/members",
        Need::User,
        OPERATE,
    ),
    ("/pd/api/v1/leader /pd/api/v1/version /pd/api/v1/min-resolved-ts*", Need::User, OPERATE),
    ("/pd/api/v2/keyspaces/*", Need::User, OPERATE),
    // The key browser's files hold no data.
    ("/keys /keys/*", Need::User, OPERATE),
    // The log and the profiles may hold keys.
    ("/debug/*", OPERATE, OPERATE),
    ("/ /page/* /history/* /region/* /store/keys /engine_type /encryption*", MONITOR, OPERATE),
    ("/store/damage /pd/* /resource-manager/*", MONITOR, OPERATE),
    ("/access /audit", ROOT, ROOT),
];

/// Paths that go on with a key.
const WITH_KEYS: [&str; 2] = ["/pd/api/v1/region/key/", "/pd/api/v1/config/rules/key/"];

fn listed(path: &str) -> Option<(Need, Need)> {
    let fits = |listed: &str| match listed.strip_suffix('*') {
        Some(prefix) => path.starts_with(prefix),
        None => path == listed,
    };
    let (_, read, change) = PAGES.iter().find(|(paths, ..)| paths.split(' ').any(fits))?;
    Some((*read, *change))
}

pub(crate) fn rule_of(method: &Method, path: &str) -> Rule {
    let (read, change) = listed(path).unwrap_or((ROOT, ROOT));
    match *method {
        Method::GET | Method::HEAD => Rule::of(read),
        _ => Rule { is_act: true, ..Rule::of(change) },
    }
}

/// The path as the audit log may hold it.
pub(crate) fn without_key(path: &str) -> &str {
    WITH_KEYS.into_iter().find(|prefix| path.starts_with(prefix)).unwrap_or(path)
}

pub(crate) fn routes(copy: TableCopy, audit: Arc<Audit>) -> Router {
    let latest = move || async move {
        let read = tokio::task::spawn_blocking(move || audit.latest()).await;
        let read = read.map_err(std::io::Error::other).and_then(|lines| lines);
        let failed =
            |error| (StatusCode::INTERNAL_SERVER_ERROR, Json(format!("audit log: {error}")));
        read.map(Json).map_err(failed)
    };
    let table = move || std::future::ready(Json(shown(&copy.table())));
    Router::new().route("/access", get(table)).route("/audit", get(latest))
}

/// The table without hashes and the secret. Keys are in base64, as in etcd's gateway.
fn shown(table: &access::Table) -> Value {
    let user = |(name, user): (&String, &access::User)| {
        let has_password = !user.hash.is_empty();
        json!({ "name": name, "has_password": has_password, "roles": user.roles })
    };
    let permission = |it: &Permission| {
        let (key, range_end) = (STANDARD.encode(&it.key), STANDARD.encode(&it.range_end));
        json!({ "type": it.perm_type().as_str_name(), "key": key, "range_end": range_end })
    };
    let role = |(name, permissions): (&String, &Vec<Permission>)| {
        let permissions = Vec::from_iter(permissions.iter().map(permission));
        json!({ "name": name, "permissions": permissions })
    };
    json!({
        "enabled": table.is_on(),
        "revision": table.revision(),
        "users": Vec::from_iter(table.users().iter().map(user)),
        "roles": Vec::from_iter(table.roles().iter().map(role)),
    })
}

/// Whether the table has a rule for the path. Any other path needs the role root.
pub fn is_listed(path: &str) -> bool {
    listed(path).is_some()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_user_gets_the_key_browser_but_not_the_cluster() {
        let need = |path| rule_of(&Method::GET, path).need;
        assert_eq!(["/keys", "/keys/browser.js"].map(need), [Need::User; 2]);
        assert_eq!(["/page/cluster", "/page/slow"].map(need), [MONITOR; 2]);
    }

    #[test]
    fn an_unlisted_path_needs_root() {
        assert!(!is_listed("/new"));
        assert_eq!(rule_of(&Method::GET, "/new").need, ROOT);
    }
}
