//! Keyspaces as the placement driver's pages have them.

use client::remote::http::{refusal, request_over, segment};
use client::remote::{CALL_TIMEOUT, Placement};
use client::{ApiVersion, ClientError};
use serde_json::Value;

use crate::CommandError;
use crate::connection::Connection;
use crate::table::Table;

pub(crate) const PATH: &str = "/pd/api/v2/keyspaces";

pub(crate) const NEEDS_V2: &str = "keyspaces need a cluster that was founded with --api-version 2";

/// The page of a keyspace, or of all if the name is empty.
pub(crate) async fn ask(connection: &Connection, name: &str) -> Result<Value, CommandError> {
    page(with_keyspaces(connection).await?, name).await
}

/// The placement driver, once it has a leader: a timestamp waits for one, and a page does not.
async fn with_keyspaces(connection: &Connection) -> Result<&Placement, CommandError> {
    if connection.version != ApiVersion::V2 {
        return Err(CommandError::new(NEEDS_V2));
    }
    match Box::pin(connection.db.timestamp()).await {
        // The page explains a refusal itself.
        Ok(_) | Err(ClientError::Refused { .. }) => Ok(connection.db.link().placement()),
        Err(error) => Err(error.into()),
    }
}

async fn page(placement: &Placement, name: &str) -> Result<Value, CommandError> {
    let path = if name.is_empty() { PATH.to_owned() } else { format!("{PATH}/{}", segment(name)) };
    let address = net::host_and_port(placement.answered());
    let answer = request_over(placement.dialer(), address, "GET", &path, None, CALL_TIMEOUT).await;
    match answer.map_err(CommandError::new)? {
        answer if answer.status == 200 => Ok(answer.body),
        answer if [401, 403, 503].contains(&answer.status) => {
            Err(CommandError::new(refusal(address, &answer)))
        }
        _ => Err(unknown(name)),
    }
}

fn unknown(name: &str) -> CommandError {
    let hint = "`pontoon ctl keyspaces` lists and creates them";
    CommandError::new(format!("the cluster has no keyspace {name:?}: {hint}"))
}

/// The id of a keyspace that clients may use.
pub(crate) async fn id_of(connection: &Connection, name: &str) -> Result<u32, CommandError> {
    usable_id(with_keyspaces(connection).await?, name).await
}

/// The same in a cluster that is known to have keyspaces.
pub(crate) async fn usable_id(placement: &Placement, name: &str) -> Result<u32, CommandError> {
    let page = page(placement, name).await?;
    let id = page["id"].as_u64().and_then(|id| id.try_into().ok()).ok_or_else(|| unknown(name))?;
    match page["state"].as_str() {
        Some("ENABLED") | None => Ok(id),
        Some("DISABLED") => Err(CommandError::new(format!(
            "the keyspace {name:?} is DISABLED: `pontoon ctl keyspaces enable` opens it again"
        ))),
        Some(state) => Err(CommandError::new(format!("the keyspace {name:?} is {state}"))),
    }
}

/// The page of all keyspaces, for people.
pub(crate) fn table(page: &Value) -> Table {
    let mut table = Table::new(&["id", "name", "state"]);
    for keyspace in page["keyspaces"].as_array().into_iter().flatten() {
        let text = |field: &str| keyspace[field].as_str().unwrap_or("-").to_owned();
        table.row(vec![keyspace["id"].to_string(), text("name"), text("state")]);
    }
    table
}
