//! An empty node takes the place of the store that the cluster has on record at its address.
//!
//! The removal of that store cannot be undone, and an empty folder may only be a volume that was
//! not mounted. So the store is removed only while every region has a majority without it: then no
//! acknowledged write depends on the old disk.

use std::time::Duration;

use base::ClusterId;
use net::Dialer;
use serde_json::Value;

use super::endpoint::{refusal, request_of};

/// The page of health comes after a probe of all stores, and perhaps from another node.
const TIMEOUT: Duration = Duration::from_secs(10);

/// Has the cluster of the node at `member` remove the store, or says why not.
pub(super) async fn remove(
    dialer: &Dialer,
    (cluster, member): (ClusterId, &str),
    store: u64,
) -> Result<(), String> {
    let ask = async |line: String| match request_of(Some(cluster), dialer, member, &line, TIMEOUT)
        .await
    {
        Ok((200, page)) => Ok(page),
        Ok((status, page)) => Err(format!("{member}: {}", refusal(status, &page))),
        Err(cause) => Err(format!("{member}: {cause}")),
    };
    if let Some(objection) = objection(&ask("GET /cluster/health".to_owned()).await?, store) {
        return Err(objection.to_owned());
    }
    ask(format!("DELETE /pd/api/v1/store/{store}?force=true")).await.map(drop)
}

/// Why the store must stay, by the cluster's page of health.
fn objection(health: &Value, store: u64) -> Option<&'static str> {
    let mut stores = health["stores"].as_array().into_iter().flatten();
    if health["has_placement_driver"] != true || health["is_settling"] != false {
        Some("the placement driver does not know all regions yet")
    } else if !stores.any(|it| it["id"] == store && it["missing"].is_string()) {
        Some("the cluster does not miss that store")
    } else if health["regions"]["unavailable"] != 0 {
        Some(
            "some regions have no majority, and may need its disk: bring the disk back, or see \
             pontoon ctl health",
        )
    } else {
        None
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_store_is_given_up_only_if_it_is_missing_and_no_region_needs_it() {
        let health = json!({
            "has_placement_driver": true,
            "is_settling": false,
            "stores": [{ "id": 1, "missing": null }, { "id": 4, "missing": "refused" }],
            "regions": { "unavailable": 0 },
        });
        assert_eq!(objection(&health, 4), None);
        assert!(objection(&health, 1).is_some() && objection(&Value::Null, 4).is_some());
        for (field, value) in [
            ("/has_placement_driver", json!(false)),
            ("/is_settling", json!(true)),
            ("/regions/unavailable", json!(1)),
            ("/regions", json!({})),
        ] {
            let mut health = health.clone();
            *health.pointer_mut(field).unwrap() = value;
            assert!(objection(&health, 4).is_some(), "{field}");
        }
    }
}
