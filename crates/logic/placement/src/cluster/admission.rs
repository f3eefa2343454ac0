//! PutStore: which stores may join, and what a known one may change about itself.
//!
//! A store is let in if its version fits the cluster's and no other store has its address. The
//! cluster's version is the lowest among live stores; it decides which features may be used, so it
//! never goes down, and a store below it is let in only if major and minor agree. All stores that
//! say how their data is laid out (the label of [`API_VERSION_LABEL`]) must say the same.
//!
//! A joining store with a malformed label is refused. A known store always starts again, because
//! an earlier release may have accepted its labels: it keeps those, and new ones are ignored.

use std::collections::BTreeMap;

use base::StoreId;
use prost::Message;
use proto::metapb;
use semver::Version;

use super::{Cluster, StoreInfo, tombstone};
use crate::config::settings::Settings;
use crate::labels::{
    API_VERSION_LABEL, ENGINE_LABEL, GC_LIFE_TIME_LABEL, api_version, check_new_label,
    is_life_time, is_own_label, only_learns, usable_labels, value_of,
};
use crate::rows::RowKey;
use crate::{Change, PlacementError, RowChanges};

/// The version assumed for a store that reports no version.
const OLDEST: Version = Version::new(1, 0, 0);

/// Labels of a store. A merge of labels compares the labels pairwise.
const LABELS_MAX: usize = 256;

impl Cluster {
    /// Plans the row of a store that joins or changed, and the cluster's version. Returns
    /// the store as it will be.
    pub(crate) fn plan_store(
        &self,
        store: &metapb::Store,
        settings: &Settings,
        rows: &mut RowChanges,
    ) -> Result<metapb::Store, PlacementError> {
        if store.id == 0 {
            return Err(PlacementError::refused("invalid store: its id is zero"));
        }
        let id = StoreId(store.id);
        if self.stores.get(&id).is_some_and(StoreInfo::is_tombstone) {
            return Err(tombstone(store.id));
        }
        check_label_count(store.labels.len(), id)?;
        let merged = match self.store(id) {
            Some(known) => merge(&known.meta, store),
            None => joined(store)?,
        };
        assert_eq!(merged.id, store.id, "a store never changes its id");
        if self.store(id).is_some_and(|known| known.meta.labels.len() < merged.labels.len()) {
            check_label_count(merged.labels.len(), id)?;
        }
        let version = parse_version(&merged.version)?;
        self.check_version(&version)?;
        self.check_address(&merged)?;
        self.check_api_version(&merged)?;
        if self.store(id).is_none() {
            check_locations(&merged, settings)?;
        }
        rows.put(&RowKey::Store(id), merged.encode_to_vec());
        if let Some(version) = self.raised_version(id, version) {
            assert!(self.version.as_ref().is_none_or(|old| old < &version), "it falls");
            rows.put(&RowKey::ClusterVersion, version.to_string());
        }
        Ok(merged)
    }

    fn check_version(&self, version: &Version) -> Result<(), PlacementError> {
        let Some(cluster) = &self.version else {
            return Ok(());
        };
        let same_line = (version.major, version.minor) == (cluster.major, cluster.minor);
        if version > cluster || same_line {
            return Ok(());
        }
        let text = format!("version {version} does not fit the cluster's version {cluster}");
        Err(PlacementError::refused(text))
    }

    /// Plans labels of a store for a user; an empty value removes a label. With `replace`, unnamed
    /// labels are removed, except for the labels that the store reports itself.
    pub(crate) fn plan_labels(
        &self,
        id: StoreId,
        labels: &BTreeMap<String, String>,
        replace: bool,
        settings: &Settings,
    ) -> Result<Change<()>, PlacementError> {
        let store = self.live_store(id.0)?;
        check_label_count(labels.len(), id)?;
        let fixed = |key: &str| {
            [API_VERSION_LABEL, ENGINE_LABEL].iter().any(|fixed| fixed.eq_ignore_ascii_case(key))
        };
        if let Some(key) = labels.keys().find(|key| key.is_empty() || fixed(key)) {
            let text = format!("the label {key:?} of store {id} cannot be set");
            return Err(PlacementError::refused(text));
        }
        if labels.iter().any(|(key, value)| is_life_time(key) && value.is_empty()) {
            let text = format!("the label {GC_LIFE_TIME_LABEL} stays; the setting of this name");
            return Err(PlacementError::refused(format!("{text} changes the life time")));
        }
        let update: Vec<_> = labels
            .iter()
            .map(|(key, value)| metapb::StoreLabel { key: key.clone(), value: value.clone() })
            .collect();
        for label in &update {
            check_new_label(&store.meta.labels, label, id.0)?;
        }
        let mut meta = store.meta.clone();
        meta.labels.retain(|label| !replace || is_own_label(&label.key));
        meta.labels = merge_labels(&meta.labels, &update);
        if store.meta.labels.len() < meta.labels.len() {
            check_label_count(meta.labels.len(), id)?;
        }
        check_locations(&meta, settings)?;
        let mut rows = RowChanges::default();
        rows.put(&RowKey::Store(id), meta.encode_to_vec());
        Ok(Change { rows, reply: () })
    }

    fn check_address(&self, store: &metapb::Store) -> Result<(), PlacementError> {
        let others = self.stores().filter(|other| other.meta.id != store.id);
        let there = |other: &&StoreInfo| !other.is_tombstone() && !other.meta.physically_destroyed;
        for other in others.filter(there) {
            let other = &other.meta;
            let same_peer_address =
                !store.peer_address.is_empty() && other.peer_address == store.peer_address;
            if other.address == store.address || same_peer_address {
                let address = if same_peer_address { &store.peer_address } else { &store.address };
                let mut text =
                    format!("duplicated store address {address}, store {} has it", other.id);
                if store.physically_destroyed {
                    text += &format!(
                        ": store {} was removed as destroyed, and cannot come back. Start the node \
                         with the folder of store {}, or with an empty folder",
                        store.id, other.id
                    );
                }
                return Err(PlacementError::refused(text));
            }
        }
        Ok(())
    }

    fn check_api_version(&self, store: &metapb::Store) -> Result<(), PlacementError> {
        let Some(version) = api_version(store) else {
            return Ok(());
        };
        let others = self.stores().filter(|other| other.meta.id != store.id);
        for other in others.filter(|other| !other.is_tombstone()) {
            let id = other.meta.id;
            if let Some(other) = api_version(&other.meta).filter(|other| *other != version) {
                let text = format!(
                    "a store of API version {version} cannot join: store {id} is of API \
                     version {other}; start the node on an empty folder, with --api-version {other}"
                );
                return Err(PlacementError::refused(text));
            }
        }
        Ok(())
    }

    /// The cluster's version once store `id` has `version`; `None` if it stays what it is.
    fn raised_version(&self, id: StoreId, version: Version) -> Option<Version> {
        let others = self.stores().filter(|other| other.meta.id != id.0 && !other.is_tombstone());
        let versions = others.filter_map(|other| parse_version(&other.meta.version).ok());
        let lowest = versions.chain([version]).min().expect("there is one at least");
        let raised = self.version.as_ref().is_none_or(|cluster| &lowest > cluster);
        raised.then_some(lowest)
    }
}

/// A store that joins serves at once: there is nothing to prepare.
fn joined(store: &metapb::Store) -> Result<metapb::Store, PlacementError> {
    store.labels.iter().try_for_each(|label| check_new_label(&[], label, store.id))?;
    let mut joined = store.clone();
    joined.set_state(metapb::StoreState::Up);
    joined.set_node_state(metapb::NodeState::Serving);
    joined.labels.retain(|label| !label.value.is_empty());
    assert!(joined.id != 0, "callers refuse stores without an id");
    Ok(joined)
}

/// A known store may change every field except its state, which the store does not control. Empty
/// fields keep their old values.
fn merge(known: &metapb::Store, update: &metapb::Store) -> metapb::Store {
    assert_eq!(known.id, update.id, "two different stores");
    let text = |new: &String, old: &String| if new.is_empty() { old } else { new }.clone();
    // With a client address given, an empty peer address means that the two are equal.
    let peer_address = match update.address.is_empty() {
        true => text(&update.peer_address, &known.peer_address),
        false => update.peer_address.clone(),
    };
    let start_timestamp = match update.start_timestamp {
        0 => known.start_timestamp,
        start => start,
    };
    let mut labels = usable_labels(&known.labels, update);
    // A node that starts without its configuration file must not shorten the life time.
    labels.retain(|label| !(is_life_time(&label.key) && label.value.is_empty()));
    metapb::Store {
        address: text(&update.address, &known.address),
        status_address: text(&update.status_address, &known.status_address),
        peer_address,
        version: text(&update.version, &known.version),
        git_hash: text(&update.git_hash, &known.git_hash),
        deploy_path: text(&update.deploy_path, &known.deploy_path),
        start_timestamp,
        labels: merge_labels(&known.labels, &labels),
        ..known.clone()
    }
}

fn check_label_count(count: usize, store: StoreId) -> Result<(), PlacementError> {
    if count > LABELS_MAX {
        let text = format!("store {store} would have {count} labels: {LABELS_MAX} can be");
        return Err(PlacementError::refused(text));
    }
    Ok(())
}

/// New labels replace old ones of the same key (in any case of letters); an empty value removes.
fn merge_labels(
    known: &[metapb::StoreLabel],
    update: &[metapb::StoreLabel],
) -> Vec<metapb::StoreLabel> {
    let mut labels = known.to_vec();
    for label in update {
        match labels.iter_mut().find(|old| old.key.eq_ignore_ascii_case(&label.key)) {
            Some(old) => old.value.clone_from(&label.value),
            None => labels.push(label.clone()),
        }
    }
    labels.retain(|label| !label.value.is_empty());
    assert!(labels.len() <= known.len() + update.len(), "labels from nowhere");
    labels
}

/// Reads a version with or without a leading `v`.
fn parse_version(text: &str) -> Result<Version, PlacementError> {
    if text.is_empty() {
        return Ok(OLDEST);
    }
    let bad = |error| PlacementError::refused(format!("invalid version {text:?}: {error}"));
    Version::parse(text.strip_prefix('v').unwrap_or(text)).map_err(bad)
}

/// Whether a store has all labels that say where it is, and no others: with
/// `strictly-match-label` a store is let in only so.
fn check_locations(store: &metapb::Store, settings: &Settings) -> Result<(), PlacementError> {
    if !settings.strict_labels || only_learns(&store.labels) {
        return Ok(());
    }
    let names = &settings.location_labels;
    let has = |name: &&String| value_of(&store.labels, name).is_some();
    if let Some(name) = names.iter().find(|name| !has(name)) {
        let text = format!("store {} lacks the label {name}: strictly-match-label", store.id);
        return Err(PlacementError::refused(text));
    }
    let known = |key: &str| names.iter().any(|name| name.eq_ignore_ascii_case(key));
    let mut labels = store.labels.iter().map(|label| &label.key[..]);
    match labels.find(|key| !known(key) && !is_own_label(key)) {
        Some(key) => {
            let text = format!(
                "store {} has the label {key}, which is none of the location-labels: \
                     strictly-match-label",
                store.id
            );
            Err(PlacementError::refused(text))
        }
        None => Ok(()),
    }
}
