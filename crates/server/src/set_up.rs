//! Starts a node with the settings of a [`Setup`] that are not in its `Config`.

use std::collections::BTreeMap;

use placement::PlacementError;
use proto::pdpb::ErrorType;

use crate::config::{ConfigError, Setup};
use crate::data_folder::DataFolder;
use crate::placement_host::HostError;
use crate::{Node, StartError, gc};

impl Node {
    /// Like [`open`](Self::open), with all settings of a file.
    pub async fn open_with(setup: Setup) -> Result<Self, StartError> {
        let config = setup.settled()?;
        let founds = config.join.is_empty() && !DataFolder::holds_data(&config.data_dir);
        let node = Self::open_on(config, setup.cores()).await?;
        if let Err(error) = node.obey(&setup, founds).await {
            node.stop().await;
            return Err(error.into());
        }
        if let Some(warning) = setup.cores_warning() {
            tracing::warn!("{warning}");
        }
        Ok(node)
    }

    /// The checks of a start that change nothing and ask no other node. Returns the warnings.
    pub fn check(setup: &Setup) -> Result<Vec<String>, StartError> {
        let config = setup.settled()?;
        let advertise = config.advertise.clone().unwrap_or_else(|| config.listen.to_string());
        let (_, of_names) = config.security.open(&advertise)?;
        let ignored = setup.ignored().iter().map(ToString::to_string);
        let sizes = config.memory_warnings().into_iter().chain(setup.cores_warning());
        Ok(ignored.chain(sizes).chain(of_names).collect())
    }

    async fn obey(&self, setup: &Setup, founds: bool) -> Result<(), ConfigError> {
        let rule = "cannot be set now";
        let failed = |key| move |value| ConfigError::Range { key, value, rule };
        if let Some(ratio) = setup.gc_ratio {
            self.set_gc_ratio(ratio).await.map_err(failed("gc.ratio-threshold"))?;
        }
        let calls = self.calls();
        let host = calls.host();
        let changes = setup.cluster_settings();
        if founds && !changes.is_empty() {
            let written = host.write(|p| p.change_settings(&changes)).await;
            written.map_err(|error| error.to_string()).map_err(failed("the cluster's settings"))?;
        }
        self.tell_differences(&changes);
        for name in &setup.cluster.keyspaces {
            let wall_ms = host.wall_ms();
            match host.write(|p| p.create_keyspace(name, &BTreeMap::new(), wall_ms)).await {
                Ok(_)
                | Err(HostError::Placement(PlacementError::Refused {
                    kind: ErrorType::DuplicatedEntry,
                    ..
                })) => {}
                Err(HostError::NotLeader(_)) => {
                    tracing::info!(
                        name,
                        "keyspace.pre-alloc counts where the placement driver runs"
                    );
                }
                Err(error) => tracing::warn!(name, %error, "a keyspace of the file is not made"),
            }
        }
        Ok(())
    }

    /// A restore switches collection off, and a restart meanwhile must not switch it on.
    async fn set_gc_ratio(&self, ratio: f64) -> Result<(), String> {
        let store = self.calls().host().store().clone();
        let state = store.gc().state();
        if state.is_paused() && ratio >= 0.0 {
            tracing::warn!("gc.ratio-threshold stays negative until POST /config sets it");
        } else if state.ratio_threshold() != ratio {
            gc::set_ratio_threshold(&store, ratio).await?;
        }
        Ok(())
    }

    fn tell_differences(&self, changes: &[(&str, &str)]) {
        const KEPT: &str = "a cluster keeps its settings from its first start: pontoon ctl set \
                            changes them";
        for (key, value) in changes {
            match self.calls().host().read(|p| p.has_setting(key, value)) {
                Ok(true) => {}
                Ok(false) => tracing::warn!(key, value, "the cluster has another value; {KEPT}"),
                Err(_) => {
                    return tracing::warn!(
                        "the cluster's settings in the file are ignored; {KEPT}"
                    );
                }
            }
        }
    }
}
