//! `ctl auth`, `users`, `roles` and `audit`. A command shows its part of the table, and a
//! subcommand makes a change first, through etcd's gateway. This file has the warning that
//! `auth enable` locks clients out.

mod audit;
mod roles;
mod users;

use clap::Subcommand;
use serde_json::{Value, json};

use super::cluster::{Cluster, Repeat, list};
use super::show::{print, print_json};
use crate::CommandError;
use crate::backup::one_line;

const EXAMPLES: &str = "Example:
  pontoon ctl users add root --role root
  pontoon ctl auth enable";

const LOCKS_OUT: &str = "warning: TiKV's clients, TiDB and JuiceFS are refused from now on, as \
    they authenticate only by a certificate, and the cluster has no TLS. To admit them, set up \
    TLS, or grant roles to the user pontoon:anonymous; `pontoon ctl --user root auth disable` \
    undoes this";

#[derive(Clone, Debug, Subcommand)]
pub(super) enum Command {
    /// Show whether logins are on, or switch them.
    #[command(after_help = EXAMPLES)]
    Auth {
        /// Without an action the command only looks.
        #[arg(value_name = "ACTION")]
        action: Option<Switch>,
    },
    /// Show, add or remove users, and give them roles.
    #[command(after_help = users::EXAMPLES)]
    Users {
        #[command(subcommand)]
        change: Option<users::Change>,
    },
    /// Show, add or remove roles, and give them permissions on keys.
    #[command(after_help = roles::EXAMPLES)]
    Roles {
        #[command(subcommand)]
        change: Option<roles::Change>,
    },
    /// Show the latest refusals and administrative acts of all nodes.
    Audit {
        /// How many lines.
        #[arg(long, value_name = "COUNT", default_value_t = 50)]
        last: usize,
    },
}

#[derive(Clone, Copy, Debug, clap::ValueEnum)]
pub(super) enum Switch {
    /// Refuse all callers that are no users. Needs the user root, with the role root.
    Enable,
    /// Let every caller do everything. Users and roles stay.
    Disable,
}

/// The result of a command: for people, and as JSON.
type Shown = Result<(String, Value), CommandError>;

pub(super) async fn run(
    cluster: &mut Cluster,
    command: &Command,
    json: bool,
) -> Result<(), CommandError> {
    let (text, page) = match command {
        Command::Auth { action } => auth(cluster, *action).await?,
        Command::Users { change } => users::run(cluster, change.as_ref()).await?,
        Command::Roles { change } => roles::run(cluster, change.as_ref()).await?,
        Command::Audit { last } => return audit::run(cluster, *last, json).await,
    };
    if json { print_json(&page) } else { print(&text) }
}

async fn auth(cluster: &mut Cluster, action: Option<Switch>) -> Shown {
    let mut locks_out = false;
    if matches!(action, Some(Switch::Enable)) && cluster.entrances().0.certificates().is_none() {
        let (users, lacks) =
            (&table(cluster).await?["users"], |it: &&Value| it["has_password"] == false);
        locks_out = among(users, Some(access::ANONYMOUS)).is_empty();
        if among(users, Some(access::ROOT)).iter().any(lacks) {
            return Err(CommandError::new(
                "root has no password, and without TLS no certificate can name root: remove the \
                 user, and add it again with a password",
            ));
        }
    }
    let is_on = match action {
        Some(Switch::Enable) => edit(cluster, "enable", json!({})).await.map(|_| true)?,
        Some(Switch::Disable) => edit(cluster, "disable", json!({})).await.map(|_| false)?,
        None => edit(cluster, "status", json!({})).await?["enabled"] == true,
    };
    if locks_out {
        crate::complain(format_args!("pontoon: {LOCKS_OUT}"));
    }
    let text = format!("logins are {}\n", if is_on { "on" } else { "off" });
    Ok((text, json!({ "enabled": is_on })))
}

/// Makes a call of etcd's service Auth. etcd's words for a refused caller name neither the user nor
/// the lack, and a page's words do.
async fn edit(cluster: &mut Cluster, call: &str, request: Value) -> Result<Value, CommandError> {
    let path = format!("/v3/auth/{call}");
    match cluster.ask("POST", &path, Some(&request), Repeat::Yes).await {
        Ok(answer) => Ok(answer),
        Err(error) if error.to_string().starts_with("refused") => {
            table(cluster).await?;
            let text = error.to_string().replace("etcdserver: ", "");
            let rule = "while logins are on, the user root stays, with the role root";
            Err(CommandError::new(text.replace("invalid auth management", rule)))
        }
        Err(error) => Err(error),
    }
}

async fn table(cluster: &mut Cluster) -> Result<Value, CommandError> {
    let older = || CommandError::new("the node runs an earlier release, which does not know users");
    cluster.find_one("/access").await?.ok_or_else(older)
}

/// The users or the roles of the table; with a name, only that one.
fn among<'a>(all: &'a Value, name: Option<&str>) -> Vec<&'a Value> {
    list(all).iter().filter(|it| name.is_none_or(|name| it["name"] == name)).collect()
}

/// Names are any client's text. Quotes show blanks at their ends, and commas that divide no list.
fn cell(value: &Value) -> String {
    let name = super::cluster::text(value);
    if name.trim() == name && !name.contains(',') { one_line(&name) } else { format!("{name:?}") }
}
