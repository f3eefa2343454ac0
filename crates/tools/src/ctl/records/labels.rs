//! `ctl labels`: the labels of stores, and the rules that label key ranges.

use std::path::PathBuf;

use client::remote::http::segment;
use serde_json::{Value, json};

use super::{Shown, joined, read_rules};
use crate::CommandError;
use crate::ctl::cluster::{Cluster, Repeat, list, text};
use crate::ctl::show::keys;
use crate::table::Table;

pub(super) const EXAMPLES: &str = r#"Examples:
  pontoon ctl labels set 1 zone=a disk=ssd
  pontoon ctl labels remove 1 disk
  echo '{"id": "frozen", "labels": [{"key": "schedule", "value": "deny"}],
         "data": [{"start_key": "", "end_key": ""}]}' | pontoon ctl labels set-rule -
  pontoon ctl labels remove-rule frozen"#;

const RULES: &str = "/pd/api/v1/config/region-label/rules";

#[derive(Clone, Debug, clap::Subcommand)]
pub(in crate::ctl) enum Change {
    /// Add or change labels of a store.
    Set {
        /// The store.
        store: u64,
        /// The labels.
        #[arg(value_name = "KEY=VALUE", required = true, value_delimiter = ',',
              value_parser = label)]
        labels: Vec<(String, String)>,
    },
    /// Remove a label of a store.
    Remove {
        /// The store.
        store: u64,
        /// The label's key.
        #[arg(value_name = "KEY")]
        name: String,
    },
    /// Add or replace rules that label key ranges.
    SetRule {
        /// A rule or a list of rules in PD's JSON; - is standard input.
        file: PathBuf,
    },
    /// Remove such a rule.
    RemoveRule {
        /// The rule's id.
        id: String,
    },
}

fn label(text: &str) -> Result<(String, String), String> {
    let label = text.split_once('=').filter(|(key, value)| !key.is_empty() && !value.is_empty());
    label.map(|(key, value)| (key.into(), value.into())).ok_or_else(|| "KEY=VALUE is needed".into())
}

async fn carry_out(cluster: &mut Cluster, change: &Change) -> Result<Value, CommandError> {
    let of_store = |store| format!("/pd/api/v1/store/{store}/label");
    let (method, path, body) = match change {
        Change::Set { store, labels } => {
            ("POST", of_store(store), Some(labels.iter().cloned().collect()))
        }
        Change::Remove { store, name } => {
            let page = cluster.get(&format!("/pd/api/v1/store/{store}")).await?;
            let is_named = |label: &Value| text(&label["key"]).eq_ignore_ascii_case(name);
            if !list(&page["store"]["labels"]).iter().any(is_named) {
                return Err(CommandError::new(format!("store {store} has no label {name:?}")));
            }
            ("DELETE", of_store(store), Some(json!(name)))
        }
        Change::SetRule { file } => {
            ("PATCH", format!("{RULES}?strict"), Some(json!({ "sets": read_rules(file)? })))
        }
        Change::RemoveRule { id } => {
            ("DELETE", format!("/pd/api/v1/config/region-label/rule/{}", segment(id)), None)
        }
    };
    cluster.ask(method, &path, body.as_ref(), Repeat::Yes).await
}

pub(super) async fn run(cluster: &mut Cluster, change: Option<&Change>) -> Shown {
    if let Some(change) = change {
        carry_out(cluster, change).await?;
    }
    let (stores, rules) = (cluster.get("/pd/api/v1/stores").await?, cluster.get(RULES).await?);
    let stores = list(&stores["stores"]).iter().map(|store| &store["store"]);
    let pair = |label: &Value| format!("{}={}", text(&label["key"]), text(&label["value"]));
    let labels = |of: &Value| joined(list(&of["labels"]).iter().map(pair));
    let mut of_stores = Table::new(&["store", "address", "labels"]);
    for store in stores.clone() {
        of_stores.row(vec![text(&store["id"]), text(&store["address"]), labels(store)]);
    }
    let mut of_ranges = Table::new(&["rule", "labels", "keys"]);
    for rule in list(&rules) {
        let ranges = joined(list(&rule["data"]).iter().map(keys));
        of_ranges.row(vec![text(&rule["id"]), labels(rule), ranges]);
    }
    let of_ranges = (!list(&rules).is_empty()).then(|| format!("\n{}", of_ranges.text()));
    let stores: Value = stores
        .map(|store| json!({ "id": store["id"], "labels": list(&store["labels"]) }))
        .collect();
    let page = json!({ "stores": stores, "rules": rules });
    Ok((of_stores.text() + &of_ranges.unwrap_or_default(), page))
}
