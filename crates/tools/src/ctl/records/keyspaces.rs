//! `ctl keyspaces`.

use client::remote::http::segment;
use serde_json::json;

use super::{Shown, is_v2};
use crate::CommandError;
use crate::ctl::cluster::{Cluster, Repeat};
use crate::keyspaces::{NEEDS_V2, PATH, table};

pub(super) const EXAMPLES: &str = "Examples:
  pontoon ctl keyspaces create shop
  pontoon shell --keyspace shop -e 'put a 1'";

#[derive(Clone, Debug, clap::Subcommand)]
pub(in crate::ctl) enum Change {
    /// Create a keyspace.
    Create {
        /// Up to 20 letters, digits, - and _.
        name: String,
    },
    /// Let clients open a disabled keyspace again.
    Enable {
        /// The keyspace.
        name: String,
    },
    /// Keep clients from opening a keyspace. No key is deleted.
    Disable {
        /// The keyspace.
        name: String,
    },
}

pub(super) async fn run(cluster: &mut Cluster, change: Option<&Change>) -> Shown {
    if !is_v2(cluster).await? {
        return Err(CommandError::new(NEEDS_V2));
    }
    let switch = |name, state: &str| {
        ("PUT", format!("{PATH}/{}/state", segment(name)), json!({ "state": state }))
    };
    if let Some(change) = change {
        let (method, path, body) = match change {
            Change::Create { name } => ("POST", PATH.to_owned(), json!({ "name": name })),
            Change::Enable { name } => switch(name, "ENABLED"),
            Change::Disable { name } => switch(name, "DISABLED"),
        };
        cluster.ask(method, &path, Some(&body), Repeat::Yes).await?;
    }
    let page = cluster.get(PATH).await?;
    Ok((table(&page).text(), page))
}
