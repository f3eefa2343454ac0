//! `ctl roles`.

use base::KeyRange;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};

use super::{Shown, among, cell, edit, table};
use crate::ctl::cluster::{Cluster, list, number};
use crate::ctl::records::is_v2;
use crate::keyspaces::PATH;
use crate::remote::http::segment;
use crate::shell::{prefix_range, quote, read_key};
use crate::table::Table;
use crate::{CommandError, complain};

pub(super) const EXAMPLES: &str = "Examples:
  pontoon ctl roles add shop
  pontoon ctl roles grant shop readwrite --prefix shop/
  pontoon ctl roles grant shop read --keyspace catalog";

/// In etcd's messages: as a key, the first of all keys; as an end, no end.
const ZERO: &[u8] = &[0];

/// The first bytes of raw keys and of the keys of transactions in API V2.
const MODES: [u8; 2] = *b"rx";

#[derive(Clone, Debug, clap::Subcommand)]
pub(in crate::ctl) enum Change {
    /// Add a role without permissions.
    Add {
        /// The role.
        name: String,
    },
    /// Remove a role, also from its users.
    Remove {
        /// The role.
        name: String,
    },
    /// Give a role a permission, in place of any that it has on exactly these keys.
    Grant {
        /// The role.
        name: String,
        /// Writing does not include reading.
        #[arg(value_name = "USE")]
        to: Use,
        #[command(flatten)]
        keys: Keys,
    },
    /// Take a permission from a role; name the keys as they were granted.
    Revoke {
        /// The role.
        name: String,
        #[command(flatten)]
        keys: Keys,
    },
}

#[derive(Clone, Copy, Debug, clap::ValueEnum)]
pub(in crate::ctl) enum Use {
    Read,
    Write,
    Readwrite,
}

/// Keys are written as in the shell, such as "a\xfd".
#[derive(Clone, Debug, clap::Args)]
#[group(required = true, multiple = true)]
pub(in crate::ctl) struct Keys {
    /// The keys that begin so.
    #[arg(long, value_name = "KEY", conflicts_with_all = ["only", "from", "until", "all"])]
    prefix: Option<String>,
    /// A single key.
    #[arg(long, value_name = "KEY", conflicts_with_all = ["from", "until", "all"])]
    only: Option<String>,
    /// The keys from this key on.
    #[arg(long, value_name = "KEY", conflicts_with = "all")]
    from: Option<String>,
    /// The keys below this key.
    #[arg(id = "until", long = "to", value_name = "KEY", conflicts_with = "all")]
    until: Option<String>,
    /// All keys.
    #[arg(long)]
    all: bool,
    /// The raw keys and the transactions of this keyspace; the other flags choose among them.
    #[arg(long, value_name = "NAME")]
    keyspace: Option<String>,
}

impl Keys {
    /// Each `key` and `range_end` for etcd's messages.
    async fn bounds(&self, cluster: &mut Cluster) -> Result<Vec<(String, String)>, CommandError> {
        let Some(name) = &self.keyspace else { return Ok(vec![self.within(&[])?]) };
        let unknown = || CommandError::new(format!("the cluster has no keyspace {name:?}"));
        let page = cluster.find_one(&format!("{PATH}/{}", segment(name))).await?;
        let page = page.filter(|page| page["name"] == name[..]).ok_or_else(unknown)?;
        let [.., a, b, c] = number(&page["id"]).to_be_bytes();
        MODES.iter().map(|mode| self.within(&[*mode, a, b, c])).collect()
    }

    /// The bounds among the keys that begin with `space`.
    fn within(&self, space: &[u8]) -> Result<(String, String), CommandError> {
        let key = |text: &Option<String>| match text.as_deref().map(|text| read_key(text, false)) {
            // An unset variable of a script must not grant all keys.
            Some(Ok(key)) if key.is_empty() => Err(CommandError::new("a key is empty: see --all")),
            read => Ok(read.transpose()?.map(|key| [space, &key].concat())),
        };
        if let Some(only) = key(&self.only)? {
            return Ok((STANDARD.encode(only), String::new()));
        }
        let whole = prefix_range(&key(&self.prefix)?.unwrap_or(space.to_vec()));
        let start = key(&self.from)?.map_or(whole.start, Into::into);
        let range = KeyRange::new(start, key(&self.until)?.map_or(whole.end, Into::into));
        if range.is_empty() {
            return Err(CommandError::new("--to must be above --from"));
        }
        let bound = |key: &[u8]| STANDARD.encode(if key.is_empty() { ZERO } else { key });
        Ok((bound(&range.start), bound(&range.end)))
    }
}

pub(super) async fn run(cluster: &mut Cluster, change: Option<&Change>) -> Shown {
    let name = match change {
        Some(change) => Some(make(cluster, change).await?),
        None => None,
    };
    let table = table(cluster).await?;
    let roles = among(&table["roles"], name);
    if let Some(name) = name.filter(|_| roles.is_empty()) {
        return Ok((format!("role {name:?} is removed\n"), json!([])));
    }
    let mut shown = Table::new(&["role", "may"]);
    for role in roles.iter().filter(|role| name.is_some() || role["name"] != access::ROOT) {
        let permissions: Vec<_> = list(&role["permissions"]).iter().map(in_words).collect();
        let nothing = permissions.is_empty().then(|| "nothing".to_owned());
        for permission in permissions.into_iter().chain(nothing) {
            shown.row(vec![cell(&role["name"]), permission]);
        }
    }
    for role in access::READY_MADE.iter().filter(|_| name.is_none()) {
        shown.row(vec![role.name.to_owned(), role.purpose.to_owned()]);
    }
    Ok((shown.text(), json!(roles)))
}

/// Returns the role's name.
async fn make<'a>(cluster: &mut Cluster, change: &'a Change) -> Result<&'a str, CommandError> {
    let (name, call, requests) = match change {
        Change::Add { name } => (name, "role/add", vec![json!({ "name": name })]),
        Change::Remove { name } => (name, "role/delete", vec![json!({ "role": name })]),
        Change::Grant { name, to, keys } => {
            let kind = format!("{to:?}").to_uppercase();
            let request = |(key, end)| {
                let permission = json!({ "permType": kind, "key": key, "range_end": end });
                json!({ "name": name, "perm": permission })
            };
            (name, "role/grant", keys.bounds(cluster).await?.into_iter().map(request).collect())
        }
        Change::Revoke { name, keys } => {
            let request = |(key, end)| json!({ "role": name, "key": key, "range_end": end });
            (name, "role/revoke", keys.bounds(cluster).await?.into_iter().map(request).collect())
        }
    };
    if access::READY_MADE.iter().any(|role| role.name == name && name != access::ROOT) {
        return Err(CommandError::new(format!("role {name:?} is ready-made, and cannot change")));
    }
    for request in requests {
        edit(cluster, call, request).await?;
    }
    if let Change::Grant { keys: Keys { keyspace: None, all: false, .. }, .. } = change
        && is_v2(cluster).await?
    {
        complain("pontoon: in API version 2 a grant without --keyspace is for etcd's keys");
    }
    Ok(name)
}

/// A permission with the flags that name its keys.
fn in_words(permission: &Value) -> String {
    let bytes = |field| STANDARD.decode(permission[field].as_str().unwrap_or_default());
    let (key, end) = (bytes("key").unwrap_or_default(), bytes("range_end").unwrap_or_default());
    let keys = match &end[..] {
        [] => format!("--only {}", quote(&key)),
        ZERO if key == ZERO => "--all".to_owned(),
        ZERO => format!("--from {}", quote(&key)),
        _ if prefix_range(&key).end == end => format!("--prefix {}", quote(&key)),
        _ => format!("--from {} --to {}", quote(&key), quote(&end)),
    };
    format!("{} {keys}", cell(&permission["type"]).to_lowercase())
}
