//! `ctl locate`: the region of a client's key.

use client::remote::http::segment;
use client::{ApiVersion, Keys};

use super::{Shown, is_v2};
use crate::ctl::cluster::{Cluster, number};
use crate::ctl::show::table_of;
use crate::shell::{read_key, to_hex};
use crate::{CommandError, keyspaces};

pub(super) const EXAMPLES: &str = "Examples:
  pontoon ctl locate user:1
  pontoon ctl locate --txn --keyspace shop order:7";

#[derive(Clone, Debug, clap::Args)]
pub(in crate::ctl) struct Key {
    /// The key as a client has it, written as in the shell.
    #[arg(value_name = "KEY", allow_hyphen_values = true)]
    text: String,
    /// The key is given as hex digits.
    #[arg(long)]
    hex: bool,
    /// The key is a transaction's, and not a raw key.
    #[arg(long)]
    txn: bool,
    /// The key's keyspace, in API version 2 [default: DEFAULT].
    #[arg(long, value_name = "NAME")]
    keyspace: Option<String>,
}

pub(super) async fn run(cluster: &mut Cluster, key: &Key) -> Shown {
    let bytes = read_key(&key.text, key.hex)?;
    let version = if is_v2(cluster).await? { ApiVersion::V2 } else { ApiVersion::V1 };
    let mut keys = if key.txn { Keys::of_transactions(version) } else { Keys::raw(version) };
    if let Some(name) = &key.keyspace {
        if version != ApiVersion::V2 {
            return Err(CommandError::new(keyspaces::NEEDS_V2));
        }
        let page = cluster.get(&format!("{}/{}", keyspaces::PATH, segment(name))).await?;
        keys = keys.in_keyspace(number(&page["id"]) as u32);
    }
    let place = to_hex(&keys.placement_key(&keys.data_key(&bytes)));
    let path = format!("/pd/api/v1/region/key/{place}?format=hex");
    loop {
        // A new placement driver, or a split, leaves a hole until the leader reports.
        if let Some(region) = cluster.find_one(&path).await? {
            return Ok((table_of([&region].into_iter()), region));
        }
        cluster.check_time(|| "no region is known to hold the key".to_owned())?;
        cluster.pause().await;
    }
}
