//! Where a node listens, where others reach it, and how it speaks with them.

use std::net::SocketAddr;

use config::Config;
use net::Dialer;
use tokio::net::TcpSocket;

use super::{StartError, listen_error};

/// The addresses of a node, and its certificates.
pub(super) struct NodeAddresses {
    pub(super) listen: SocketAddr,
    /// `host:port`.
    pub(super) advertise: String,
    /// Speaks TLS if the node does.
    pub(super) dialer: Dialer,
    /// An empty node may found a cluster together with the nodes of `join`.
    pub(super) gathers: bool,
    /// No API version was chosen, so that of the data folder counts.
    pub(super) takes_recorded_version: bool,
}

/// The port of a node, bound and not yet listening.
pub(super) struct Port {
    pub(super) socket: TcpSocket,
    pub(super) etcd_quota: config::EtcdQuota,
    pub(super) etcd_progress: Option<std::time::Duration>,
    pub(super) gathers: bool,
    pub(super) takes_recorded_version: bool,
}

impl NodeAddresses {
    pub(super) fn has_port(&self) -> bool {
        self.listen.port() != 0
    }

    /// A node without a socket is reached by nobody, and reaches nobody.
    pub(super) fn open(config: &Config, port: Option<&Port>) -> Result<Self, StartError> {
        let Some(Port { socket, gathers, takes_recorded_version, .. }) = port else {
            let listen = SocketAddr::from(([127, 0, 0, 1], 0));
            let advertise = config.advertise.clone().unwrap_or_else(|| listen.to_string());
            return Ok(Self {
                listen,
                advertise,
                dialer: Dialer::default(),
                gathers: false,
                takes_recorded_version: false,
            });
        };
        let listen = socket.local_addr().map_err(|cause| listen_error(config.listen, cause))?;
        let advertise = config.advertise.clone().unwrap_or_else(|| listen.to_string());
        let (certificates, warnings) = config.security.open(&advertise)?;
        for warning in warnings {
            tracing::warn!("{warning}");
        }
        Ok(Self {
            listen,
            advertise,
            dialer: Dialer::new(certificates),
            gathers: *gathers,
            takes_recorded_version: *takes_recorded_version,
        })
    }
}
