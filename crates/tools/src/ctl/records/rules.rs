//! `ctl rules`: where the replicas of which keys belong.

use std::path::PathBuf;

use client::remote::http::segment;
use serde_json::Value;

use super::{Shown, joined, read_rules};
use crate::ctl::cluster::{Cluster, Repeat, list, text};
use crate::ctl::show::keys;
use crate::table::Table;

pub(super) const EXAMPLES: &str = r#"Examples:
  pontoon ctl labels set 1 zone=a
  echo '{"group_id": "app", "id": "copy", "role": "learner", "count": 1,
         "label_constraints": [{"key": "zone", "op": "in", "values": ["a"]}]}' > rule.json
  pontoon ctl rules set rule.json
  pontoon ctl rules remove app copy"#;

const PATH: &str = "/pd/api/v1/config/rules";

#[derive(Clone, Debug, clap::Subcommand)]
pub(in crate::ctl) enum Change {
    /// Add or replace rules, all or none.
    Set {
        /// A rule or a list of rules in PD's JSON, as `rules --json` prints them; - is standard
        /// input.
        file: PathBuf,
    },
    /// Remove a rule.
    Remove {
        /// The rule's group.
        group: String,
        /// The rule's id.
        id: String,
    },
}

pub(super) async fn run(cluster: &mut Cluster, change: Option<&Change>) -> Shown {
    match change {
        None => {}
        Some(Change::Set { file }) => {
            let rules = read_rules(file)?;
            cluster.ask("POST", &format!("{PATH}?strict"), Some(&rules), Repeat::Yes).await?;
        }
        Some(Change::Remove { group, id }) => {
            let path = format!("/pd/api/v1/config/rule/{}/{}", segment(group), segment(id));
            // The deletion of a missing rule succeeds, which would hide a slip in its name.
            cluster.get(&path).await?;
            cluster.ask("DELETE", &path, None, Repeat::Yes).await?;
        }
    }
    let rules = cluster.get(PATH).await?;
    let mut table = Table::new(&["group", "id", "keys", "role", "count", "on stores", "spread by"]);
    for rule in list(&rules) {
        table.row(vec![
            text(&rule["group_id"]),
            text(&rule["id"]),
            keys(rule),
            text(&rule["role"]),
            text(&rule["count"]),
            joined(list(&rule["label_constraints"]).iter().map(constraint)),
            joined(list(&rule["location_labels"]).iter().map(text)),
        ]);
    }
    Ok((table.text(), rules))
}

fn constraint(constraint: &Value) -> String {
    let values: Vec<_> = list(&constraint["values"]).iter().map(text).collect();
    let (key, op) = (text(&constraint["key"]), text(&constraint["op"]));
    format!("{key} {op} {}", values.join("|")).trim_end().to_owned()
}
