//! An operator in PD's words: what it is for, and its steps.

use base::StoreId;
use placement::{Operator, Record, RegionInfo};
use proto::metapb::PeerRole;

use crate::text;

/// A step as people see it. The placement driver finds each real step from the region's state.
enum Stage {
    AddLearner(StoreId),
    Promote(StoreId),
    Lead(StoreId),
    Remove(StoreId),
    /// A split or a merge, with its text. The operator ends with this step.
    Last(String),
}

pub(super) struct Story {
    pub(super) brief: String,
    pub(super) steps: Vec<String>,
    /// Steps that the region has behind it.
    pub(super) done: usize,
}

fn list(stores: &[StoreId]) -> String {
    format!("[{}]", Vec::from_iter(stores.iter().map(StoreId::to_string)).join(" "))
}

/// The stores that gain a replica by the operator, and the stores that lose a replica.
fn moves(Record { goal, origin, .. }: &Record) -> (Vec<StoreId>, Vec<StoreId>) {
    let without = |all: &[StoreId], some: &[StoreId]| {
        all.iter().filter(|store| !some.contains(store)).copied().collect()
    };
    match goal {
        Operator::AddPeer(to) | Operator::AddLearner(to) => (vec![*to], Vec::new()),
        Operator::RemovePeer(from) => (Vec::new(), vec![*from]),
        Operator::TransferPeer(from, to) | Operator::TransferLearner(from, to) => {
            (vec![*to], vec![*from])
        }
        Operator::TransferRegion(stores) | Operator::Scatter(stores, _) => {
            (without(stores, &origin.stores), without(&origin.stores, stores))
        }
        _ => (Vec::new(), Vec::new()),
    }
}

/// `region` is the region as it is now.
pub(super) fn of(record: &Record, region: Option<&RegionInfo>) -> Story {
    let (added, removed) = moves(record);
    let from = record.origin.leader.unwrap_or_default();
    let votes = !matches!(record.goal, Operator::AddLearner(_) | Operator::TransferLearner(..));
    let mut stages = Vec::new();
    for to in &added {
        stages.extend((!record.origin.stores.contains(to)).then_some(Stage::AddLearner(*to)));
        stages.extend(votes.then_some(Stage::Promote(*to)));
    }
    stages.extend(removed.iter().copied().map(Stage::Remove));
    let brief = match &record.goal {
        Operator::AddPeer(_) | Operator::AddLearner(_) => {
            format!("add peer: store {}", list(&added))
        }
        Operator::RemovePeer(_) => format!("rm peer: store {}", list(&removed)),
        Operator::TransferLeader(to) => format!("transfer leader: store {from} to {to}"),
        Operator::Split(keys) if keys.is_empty() => format!("split: region {}", record.region_id),
        Operator::Split(keys) => {
            let keys = Vec::from_iter(keys.iter().map(|key| text::hex(key))).join(" ");
            format!("split: region {} at keys [{keys}]", record.region_id)
        }
        Operator::Merge(into) | Operator::Join(into) => {
            format!("merge: region {} to {into}", record.region_id)
        }
        _ => format!("mv peer: store {} to {}", list(&removed), list(&added)),
    };
    stages.extend(match &record.goal {
        Operator::TransferLeader(to) | Operator::Scatter(_, to) => Some(Stage::Lead(*to)),
        Operator::Split(_) => Some(Stage::Last("split region".to_owned())),
        Operator::Merge(into) | Operator::Join(into) => {
            Some(Stage::Last(format!("merge region {} into region {into}", record.region_id)))
        }
        _ => None,
    });
    let is_done = |stage: &&Stage| region.is_some_and(|region| stage.is_done(region));
    let done = stages.iter().take_while(is_done).count();
    Story { brief, steps: stages.iter().map(|stage| stage.text(from)).collect(), done }
}

impl Stage {
    fn text(&self, leader: StoreId) -> String {
        match self {
            Self::AddLearner(store) => format!("add learner peer on store {store}"),
            Self::Promote(store) => format!("promote learner peer on store {store} to voter"),
            Self::Lead(store) => format!("transfer leader from store {leader} to store {store}"),
            Self::Remove(store) => format!("remove peer on store {store}"),
            Self::Last(text) => text.clone(),
        }
    }

    fn is_done(&self, region: &RegionInfo) -> bool {
        let on = |store: &StoreId| region.meta.peers.iter().find(|peer| peer.store_id == store.0);
        match self {
            Self::AddLearner(store) => on(store).is_some(),
            Self::Promote(store) => on(store).is_some_and(|peer| peer.role() == PeerRole::Voter),
            Self::Lead(store) => region.leader_store() == Some(*store),
            Self::Remove(store) => on(store).is_none(),
            Self::Last(_) => false,
        }
    }
}
