//! `ctl roles`. Warns of a grant that reaches into keyspaces.

use std::collections::BTreeMap;

use access::keyspaces::{MODES, PREFIX_BYTES, holding, reaches_any};
use base::KeyRange;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use client::remote::http::segment;
use proto::authpb::Permission;
use serde_json::{Value, json};

use super::{Shown, among, cell, edit, table};
use crate::ctl::cluster::{Cluster, list, number};
use crate::ctl::records::is_v2;
use crate::keyspaces::PATH;
use crate::shell::{prefix_range, quote, read_key};
use crate::table::Table;
use crate::{CommandError, complain};

pub(super) const EXAMPLES: &str = "Examples:
  pontoon ctl roles add shop
  pontoon ctl roles grant shop readwrite --prefix shop/
  pontoon ctl roles grant shop read --keyspace catalog";

/// In etcd's messages: as a key, the first of all keys; as an end, no end.
const ZERO: &[u8] = &[0];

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
        let read = |text: &str| {
            if text.trim().is_empty() { Ok(Vec::new()) } else { read_key(text, false) }
        };
        let key = |text: &Option<String>| match text.as_deref().map(read) {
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
    let keyspaces = keyspace_names(cluster).await?;
    let mut shown = Table::new(&["role", "may"]);
    for role in roles.iter().filter(|role| name.is_some() || role["name"] != access::ROOT) {
        let permissions = in_words(list(&role["permissions"]), &keyspaces);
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
    // etcd's clients add the role root before they grant it.
    let is_like_etcd = name == access::ROOT && !matches!(change, Change::Grant { .. });
    if access::READY_MADE.iter().any(|role| role.name == name) && !is_like_etcd {
        return Err(CommandError::new(format!("role {name:?} is ready-made, and cannot change")));
    }
    for request in &requests {
        edit(cluster, call, request.clone()).await?;
    }
    if let Change::Grant { keys: Keys { keyspace: None, all: false, .. }, .. } = change
        && is_v2(cluster).await?
    {
        complain(match reaches_any(&permission(&requests[0]["perm"])) {
            false => "pontoon: in API version 2 a grant without --keyspace is for etcd's keys",
            true => {
                "pontoon: warning: this grant is not for etcd's keys alone: it reaches into \
                 keyspaces, whose keys begin with r or x"
            }
        });
    }
    Ok(name)
}

/// By id; empty for a cluster without keyspaces.
async fn keyspace_names(cluster: &mut Cluster) -> Result<BTreeMap<u32, String>, CommandError> {
    if !is_v2(cluster).await? {
        return Ok(BTreeMap::new());
    }
    let page = cluster.get(PATH).await?;
    let named = |keyspace: &Value| (number(&keyspace["id"]) as u32, cell(&keyspace["name"]));
    Ok(list(&page["keyspaces"]).iter().map(named).collect())
}

/// The keys of a permission in JSON.
fn permission(shown: &Value) -> Permission {
    let bytes =
        |field| STANDARD.decode(shown[field].as_str().unwrap_or_default()).unwrap_or_default();
    Permission { key: bytes("key").into(), range_end: bytes("range_end").into(), perm_type: 0 }
}

/// Permissions with the flags that name their keys. `--keyspace` stands for one in each mode.
fn in_words(permissions: &[Value], keyspaces: &BTreeMap<u32, String>) -> Vec<String> {
    let line =
        |shown: &Value, keys: String| format!("{} {keys}", cell(&shown["type"]).to_lowercase());
    let in_keyspace = |shown: &Value| {
        let keys = permission(shown);
        let name = keyspaces.get(&holding(&keys)?)?;
        Some(line(shown, format!("--keyspace {name}{}", flags_in_keyspace(&keys))))
    };
    let named: Vec<_> = permissions.iter().map(in_keyspace).collect();
    let mut counts = BTreeMap::<_, usize>::new();
    named.iter().flatten().for_each(|line| *counts.entry(line).or_default() += 1);
    let words = |(shown, named): (&Value, &Option<String>)| {
        let keys = permission(shown);
        match named.as_ref().filter(|named| counts[named] == MODES.len()) {
            Some(named) => (keys.key[0] == MODES[0]).then(|| named.clone()),
            None => Some(line(shown, flags(&keys.key, &keys.range_end))),
        }
    };
    permissions.iter().zip(&named).filter_map(words).collect()
}

/// For a permission that lies in one keyspace. Begins with a blank, unless it is empty.
fn flags_in_keyspace(Permission { key, range_end, .. }: &Permission) -> String {
    let (space, start) = key.split_at(PREFIX_BYTES);
    match range_end.strip_prefix(space) {
        _ if range_end.is_empty() => format!(" --only {}", quote(start)),
        None if start.is_empty() => String::new(),
        None => format!(" --from {}", quote(start)),
        Some(end) if start.is_empty() => format!(" --to {}", quote(end)),
        Some(end) => format!(" {}", flags(start, end)),
    }
}

fn flags(key: &[u8], end: &[u8]) -> String {
    match end {
        [] => format!("--only {}", quote(key)),
        ZERO if key == ZERO => "--all".to_owned(),
        ZERO => format!("--from {}", quote(key)),
        _ if prefix_range(key).end == end => format!("--prefix {}", quote(key)),
        _ => format!("--from {} --to {}", quote(key), quote(end)),
    }
}
