//! Human-readable descriptions of the placement driver's actions.

use ::placement::{Operator, Order, Step};
use base::{PeerChange, StoreId};

/// Describes the operator for a region.
pub(super) fn operator(operator: &Operator) -> String {
    match operator {
        Operator::AddPeer(to) | Operator::AddLearner(to) => format!("add a replica on store {to}"),
        Operator::RemovePeer(from) => format!("drop the replica on store {from}"),
        Operator::TransferLeader(to) => format!("lead on store {to}"),
        Operator::TransferPeer(from, to) | Operator::TransferLearner(from, to) => {
            format!("move a replica from store {from} to store {to}")
        }
        Operator::TransferRegion(to) => format!("have replicas on stores {}", list(to)),
        Operator::Scatter(to, leader) => {
            format!("spread over stores {}, led on store {leader}", list(to))
        }
        Operator::Split(_) => "split in two".to_owned(),
        Operator::Merge(target) | Operator::Join(target) => format!("join region {target}"),
    }
}

fn list(stores: &[StoreId]) -> String {
    stores.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
}

/// Describes an order to a leader.
pub(super) fn order(order: &Order) -> String {
    let changes = match &order.step {
        Step::TransferLeader(to) => return format!("lead on store {}", to.store_id),
        Step::Split(_) => return "split in two".to_owned(),
        Step::Merge(target) => return format!("join region {}", target.id),
        Step::ChangePeers(changes) => changes,
    };
    match changes.first() {
        None => "finish a change of replicas".to_owned(),
        Some(PeerChange::AddLearner(peer)) => format!("add a replica on store {}", peer.store_id),
        Some(PeerChange::AddVoter(peer)) => {
            format!("let the replica on store {} vote", peer.store_id)
        }
        Some(PeerChange::Remove(_)) => "drop a replica".to_owned(),
    }
}

/// The reason for an order, by the name of its scheduler.
pub(super) fn reason(by: &str) -> &str {
    match by {
        "admin" => "somebody asked for it by hand",
        "balance-leader-scheduler" => "stores should lead about as much",
        "balance-region-scheduler" => "stores should hold about as much",
        "balance-hot-region-scheduler" => "busy regions are spread over stores",
        "evict-slow-store-scheduler" => "the disk of its leader is slow",
        "evict-leader-scheduler" => "a store is to lead nothing",
        "split-checker" => "a rule or label begins within it",
        "replica-checker" => "it has too few or too many replicas",
        "location-checker" => "its replicas could be farther apart",
        "merge-checker" => "small neighbours become one",
        "scatter-region" => "a client asked to spread it",
        // Of a later version.
        other => other,
    }
}
