//! Loss of a majority: what is left of regions goes on without stores that are lost for ever.
//!
//! The plan is shown; with `--yes` it is carried out. If the placement driver's own region is among
//! those that lost their majority, it comes first: only then somebody knows of the others.

use client::remote::http::refusal;
use serde_json::{Value, json};

use super::cluster::{Cluster, list, text};
use super::show::print;
use crate::CommandError;

const PATH: &str = "/pd/api/v1/admin/unsafe/remove-failed-stores";

/// The placement driver's response when the recovery has begun.
const ACCEPTED: &str = "Request has been accepted.";

/// The end of a survivor's response once the system region is recovered.
const ASK_AGAIN: &str = " Ask again for the regions.";

const NOTHING: &str = "every region has a majority without these stores: nothing to do\n";

const WARNING: &str = "\
What only these stores had is lost: the latest writes, though they were acknowledged. Of\n\
transactions that were under way a part may be there. The stores must never start again with the\n\
data that they have: they would take the regions for theirs.\n";

pub(super) async fn run(
    cluster: &mut Cluster,
    stores: &[u64],
    yes: bool,
) -> Result<(), CommandError> {
    let named: Vec<String> = stores.iter().map(u64::to_string).collect();
    let named = named.join(" ");
    print(&format!("lost for ever: {named}\n{WARNING}\n"))?;
    let hint = format!("nothing was changed; ctl recover {named} --yes does it\n");
    if !begin(cluster, stores, yes).await? {
        return print(&hint);
    }
    let stages = wait_for(cluster, stores, yes, "Plan").await?;
    let plan = plan_in(&stages);
    print(&plan.concat())?;
    if !yes {
        return print(if plan.is_empty() { NOTHING } else { &hint });
    }
    // Later rounds may find more: a rescued region may split, as its log says.
    let all = plan_in(&wait_for(cluster, stores, yes, "Unsafe recovery Finished").await?);
    let subject = |line: &String| line.split(':').next().map(str::to_owned);
    let later = all.iter().filter(|line| plan.iter().all(|shown| subject(shown) != subject(line)));
    print(&later.cloned().collect::<String>())?;
    print(if all.is_empty() && plan.is_empty() { NOTHING } else { "all regions serve again\n" })
}

/// The lines of the plan.
fn plan_in(stages: &[Value]) -> Vec<String> {
    let plan = stages.iter().filter(|stage| stage["info"] == "Plan");
    plan.flat_map(|stage| list(&stage["details"])).map(|line| text(line) + "\n").collect()
}

/// Returns whether the placement driver has taken the request.
async fn begin(cluster: &mut Cluster, stores: &[u64], yes: bool) -> Result<bool, CommandError> {
    let body = json!({ "stores": stores, "plan-only": !yes });
    let mut told = false;
    loop {
        let mut said = None;
        let mut failed = String::new();
        // Each node that has a replica of the placement driver's data must hear of it.
        for address in cluster.nodes().to_vec() {
            match cluster.node(&address, None, ("POST", PATH, Some(&body))).await {
                Ok(answer) if answer.status == 503 => said = Some(refusal(&address, &answer)),
                Ok(answer) if answer.status >= 300 => {
                    return Err(CommandError::new(format!("refused: {}", text(&answer.body))));
                }
                Ok(answer) if answer.body == ACCEPTED => return Ok(true),
                Ok(answer) => {
                    let said = said.insert(text(&answer.body));
                    if !std::mem::replace(&mut told, true) {
                        // This command does the asking.
                        print(&format!("{}\n", said.trim_end_matches(ASK_AGAIN)))?;
                    }
                }
                Err(error) => failed = error.to_string(),
            }
        }
        if told && !yes {
            print("Which regions need these stores is known once there is a placement driver.\n")?;
            return Ok(false);
        }
        // The lost stores never answer: a survivor's words tell more.
        cluster.check_time(|| said.unwrap_or(failed))?;
        cluster.pause().await;
    }
}

/// The stages, once there is one of this name.
async fn wait_for(
    cluster: &mut Cluster,
    stores: &[u64],
    yes: bool,
    name: &str,
) -> Result<Vec<Value>, CommandError> {
    loop {
        let page = cluster.get(&format!("{PATH}/show")).await?;
        let stages = list(&page);
        if stages.iter().any(|stage| stage["info"] == name) {
            return Ok(stages.to_vec());
        }
        if stages.iter().all(|stage| stage["info"] == "No on-going recovery.") {
            // The placement driver has moved, and its successor knows of no recovery.
            begin(cluster, stores, yes).await?;
        }
        let now = stages.last().map_or_else(String::new, |last| {
            let details: Vec<String> = list(&last["details"]).iter().map(text).collect();
            format!("{}: {}", text(&last["info"]), details.join("; "))
        });
        if now.starts_with("Unsafe recovery Failed") {
            return Err(CommandError::new(now));
        }
        cluster.check_time(|| format!("{now}; it goes on"))?;
        cluster.pause().await;
    }
}
