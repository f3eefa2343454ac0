//! Asks the placement driver's page for the border at a raw key, as `pontoon ctl split` does. PD's
//! protocol has no call for that.

use std::time::Duration;

use base::ClusterId;
use membership::LocalMembers;
use net::Meant;
use net::http::{HttpFailure, exchange};
use serde_json::Value;

/// The placement driver asks all stores meanwhile.
const TIMEOUT: Duration = Duration::from_secs(10);

/// In hex. Any key that is not encoded will do.
const KEY: &str = "00";

pub(super) async fn allows_raw(
    members: &LocalMembers,
    cluster_id: ClusterId,
) -> Result<Option<bool>, String> {
    let leader = members.leader_elsewhere().await;
    let address = leader.as_deref().unwrap_or(members.advertise());
    let head = format!(
        "GET /pd/api/v1/regions/border?key={KEY} HTTP/1.1\r\nhost: {address}\r\n{}: {}\r\n\
         connection: close\r\n\r\n",
        Meant::HEADER,
        Meant::cluster(cluster_id.0),
    );
    let answer = match exchange(members.dialer(), address, &head, &[], TIMEOUT).await {
        Ok(answer) => answer,
        // A node need not reach itself by the address that it gives to others.
        Err(HttpFailure::Unreachable { .. }) if leader.is_none() => return Ok(None),
        Err(error) => return Err(error.to_string()),
    };
    let page: Value = serde_json::from_slice(&answer.body).unwrap_or_default();
    match answer.status {
        200 => Ok(Some(page["may_be_raw"].as_bool().unwrap_or(page["border"] == KEY))),
        // The cluster holds keys of both kinds.
        400 => Ok(Some(false)),
        // An earlier release.
        404 => Ok(None),
        _ => Err(page.to_string()),
    }
}
