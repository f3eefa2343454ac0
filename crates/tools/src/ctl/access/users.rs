//! `ctl users`. The server limits the length of passwords, in `auth/passwords.rs`.

use serde_json::json;

use super::{Shown, among, cell, edit, table};
use crate::ctl::cluster::{Cluster, list};
use crate::login::new_password;
use crate::table::Table;
use crate::{CommandError, complain};

pub(super) const EXAMPLES: &str = "Examples:
  pontoon ctl users add alice --role pontoon:operator
  pontoon ctl users add shop --no-password --role shop";

#[derive(Clone, Debug, clap::Subcommand)]
pub(in crate::ctl) enum Change {
    /// Add a user. The password is asked for, or is the first line of standard input.
    Add {
        /// The name, which is also the common name of the user's certificates.
        name: String,
        /// The user is known by a certificate only.
        #[arg(long)]
        no_password: bool,
        /// A role for the user; may be repeated.
        #[arg(long, value_name = "ROLE")]
        role: Vec<String>,
    },
    /// Remove a user, and end the user's streams.
    Remove {
        /// The user.
        name: String,
    },
    /// Give a user a new password, which is read as for `add`.
    Password {
        /// The user.
        name: String,
    },
    /// Give a user a role.
    Grant {
        /// The user.
        name: String,
        /// The role, as `ctl roles` lists it.
        role: String,
    },
    /// Take a role from a user.
    Revoke {
        /// The user.
        name: String,
        /// The role.
        role: String,
    },
}

pub(super) async fn run(cluster: &mut Cluster, change: Option<&Change>) -> Shown {
    let name = match change {
        Some(change) => Some(make(cluster, change).await?),
        None => None,
    };
    let table = match (table(cluster).await, name) {
        // The change is made, and may have ended the caller's own login or right.
        (Err(_), Some(name)) => return Ok((format!("user {name:?} is changed\n"), json!([]))),
        (table, _) => table?,
    };
    let users = among(&table["users"], name);
    // As in etcd, the call succeeds for such a user, and changes nothing.
    if let Some(Change::Password { name }) = change
        && users.iter().any(|user| user["has_password"] == false)
    {
        let text = "was added with --no-password: remove the user, and add it again";
        return Err(CommandError::new(format!("user {name:?} {text}")));
    }
    if let Some(name) = name.filter(|_| users.is_empty()) {
        return Ok((format!("user {name:?} is removed\n"), json!([])));
    }
    let mut shown = Table::new(&["user", "password", "roles"]);
    for user in &users {
        let roles: Vec<_> = list(&user["roles"]).iter().map(cell).collect();
        let roles = if roles.is_empty() { "none".to_owned() } else { roles.join(", ") };
        let password = if user["has_password"] == true { "yes" } else { "no" };
        shown.row(vec![cell(&user["name"]), password.to_owned(), roles]);
    }
    Ok((shown.text(), json!(users)))
}

/// Returns the user's name.
async fn make<'a>(cluster: &mut Cluster, change: &'a Change) -> Result<&'a str, CommandError> {
    let (name, call, request) = match change {
        Change::Add { name, no_password, role } => {
            return add(cluster, name, *no_password, role).await.map(|()| &name[..]);
        }
        Change::Remove { name } => (name, "user/delete", json!({ "name": name })),
        Change::Password { name } => {
            (name, "user/changepw", json!({ "name": name, "password": new_password(name)? }))
        }
        Change::Grant { name, role } => (name, "user/grant", json!({ "user": name, "role": role })),
        Change::Revoke { name, role } => {
            (name, "user/revoke", json!({ "name": name, "role": role }))
        }
    };
    edit(cluster, call, request).await?;
    Ok(name)
}

/// Looks at the roles first, so that a misspelt role leaves no user behind.
async fn add(
    cluster: &mut Cluster,
    name: &str,
    no_password: bool,
    roles: &[String],
) -> Result<(), CommandError> {
    let table = table(cluster).await?;
    let is_known = |role: &&String| {
        access::READY_MADE.iter().any(|it| it.name == *role)
            || !among(&table["roles"], Some(role)).is_empty()
    };
    if let Some(role) = roles.iter().find(|role| !is_known(role)) {
        let text = format!("there is no role {role:?}: `pontoon ctl roles` lists and adds roles");
        return Err(CommandError::new(text));
    }
    let password = if no_password { String::new() } else { new_password(name)? };
    let options = json!({ "no_password": no_password });
    let request = json!({ "name": name, "password": password, "options": options });
    edit(cluster, "user/add", request).await?;
    if name.contains(':') && !no_password {
        complain("pontoon: the tools and the web page cannot log in under a name with a colon");
    }
    for role in roles {
        edit(cluster, "user/grant", json!({ "user": name, "role": role })).await?;
    }
    Ok(())
}
