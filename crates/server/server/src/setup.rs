//! Starts a node with the settings of a [`Setup`] that are not in its `Config`, and gives a running
//! node a new `Setup`. Warns of settings that need a restart, or that differ from the cluster's.

use std::collections::BTreeMap;

use config::{ConfigError, Setup, join_login_warning};
use data_dir::key_manager::check_master_key;
use data_dir::unusable;
use node::pd::host::HostError;
use placement::PlacementError;
use proto::pdpb::ErrorType;

use crate::settings::stays_paused;
use crate::status_port::StatusPort;
use crate::{Node, StartError};

impl Node {
    /// Like [`open`](Self::open), with all settings of a file.
    pub async fn open_with(setup: Setup) -> Result<Self, StartError> {
        let config = setup.settled()?;
        let open = |address| {
            StatusPort::open(address).map_err(|cause| StartError::Listen { address, cause })
        };
        let status_port = setup.status_listen.map(open).transpose()?;
        let mut node = Self::open_on(config, &setup).await?;
        if let Err(error) = node.obey(&setup).await {
            node.stop().await;
            return Err(error.into());
        }
        if let Some(warning) = setup.cores_warning() {
            tracing::warn!("{warning}");
        }
        if let Some(port) = status_port {
            node.show_on(port);
        }
        Ok(node)
    }

    /// The checks of a start that change nothing and ask no other node. Returns the warnings.
    pub fn check(setup: &Setup) -> Result<Vec<String>, StartError> {
        let config = setup.settled()?;
        let advertise = config.advertise.clone().unwrap_or_else(|| config.listen.to_string());
        let (_, of_names) = config.security.open(&advertise)?;
        check_master_key(&config.security.encryption)
            .map_err(|why| unusable(&config.data_dir, why))?;
        let ignored = setup.ignored().iter().map(ToString::to_string);
        let sizes = config.memory_warnings().into_iter().chain(setup.cores_warning());
        let of_keys = config.security.encryption.warning(&config.data_dir).map(str::to_owned);
        let of_login = config.security.join_login().err().map(|error| join_login_warning(&error));
        Ok(ignored.chain(sizes).chain(of_names).chain(of_keys).chain(of_login).collect())
    }

    /// Gives the settings that can change the values that a start with `now` would give them, all
    /// or none. The log tells what has changed, and which keys differ from `started` and need a
    /// restart.
    pub async fn reload(&self, started: &Setup, now: &Setup) -> Result<(), String> {
        let config = now.settled().map_err(|error| error.to_string())?;
        let encryption = self.settings.encryption();
        let keys = Box::pin(encryption.prepare(&config.security.encryption)).await?;
        let changed = self.settings.follow(now).await.map_err(|error| error.to_string())?;
        let mut fixed = started.fixed_differences(now);
        if let Some(keys) = keys {
            encryption.follow(keys).await?;
            fixed.retain(|key| !key.starts_with("security.encryption."));
        }
        for key in &fixed {
            tracing::warn!(key, "the new value of this setting needs a restart");
        }
        if now.cluster_settings() != started.cluster_settings() {
            self.tell_differences(&now.cluster_settings(), false);
        }
        tracing::info!(changed, need_restart = fixed.len(), "the configuration was read again");
        Ok(())
    }

    async fn obey(&self, setup: &Setup) -> Result<(), ConfigError> {
        let rule = "cannot be set now";
        let failed = |key| move |value| ConfigError::Range { key, value, rule };
        if let Some(ratio) = setup.gc_ratio {
            self.set_gc_ratio(ratio).await.map_err(failed("gc.ratio-threshold"))?;
        }
        let calls = self.calls();
        let host = calls.host();
        let changes = setup.cluster_settings();
        if self.has_founded && !changes.is_empty() {
            let written = host.write(|p| p.change_settings(&changes)).await;
            written.map_err(|error| error.to_string()).map_err(failed("the cluster's settings"))?;
        }
        self.tell_differences(&changes, setup.may_found_together());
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

    async fn set_gc_ratio(&self, ratio: f64) -> Result<(), String> {
        let store = self.calls().host().store().clone();
        if !stays_paused(&store, ratio) && store.gc().state().ratio_threshold() != ratio {
            gc::set_ratio_threshold(&store, ratio).await?;
        }
        Ok(())
    }

    /// With `is_shared` all nodes have these settings, and the placement driver's node tells.
    fn tell_differences(&self, changes: &[(&str, &str)], is_shared: bool) {
        const KEPT: &str = "a cluster keeps its settings from its first start: pontoon ctl set \
                            changes them";
        for (key, value) in changes {
            match self.calls().host().read(|p| p.has_setting(key, value)) {
                Ok(true) => {}
                Ok(false) => tracing::warn!(key, value, "the cluster has another value; {KEPT}"),
                Err(_) if is_shared => return,
                Err(_) => {
                    return tracing::warn!(
                        "the cluster's settings in the file are ignored; {KEPT}"
                    );
                }
            }
        }
    }
}
