//! Where a node listens, where others reach it, and how it speaks with them.

use std::net::SocketAddr;

use net::Dialer;
use tokio::net::TcpSocket;

use super::{StartError, listen_error};
use crate::config::Config;

/// The addresses of a node, and its certificates.
pub(super) struct Reach {
    pub(super) listen: SocketAddr,
    /// `host:port`.
    pub(super) advertise: String,
    /// Speaks TLS if the node does.
    pub(super) dialer: Dialer,
}

impl Reach {
    /// A node without a socket is reached by nobody, and reaches nobody.
    pub(super) fn open(config: &Config, socket: Option<&TcpSocket>) -> Result<Self, StartError> {
        let Some(socket) = socket else {
            let listen = SocketAddr::from(([127, 0, 0, 1], 0));
            let advertise = config.advertise.clone().unwrap_or_else(|| listen.to_string());
            return Ok(Self { listen, advertise, dialer: Dialer::default() });
        };
        let listen = socket.local_addr().map_err(|cause| listen_error(config.listen, cause))?;
        let advertise = config.advertise.clone().unwrap_or_else(|| listen.to_string());
        let (certificates, warnings) = config.security.open(&advertise)?;
        for warning in warnings {
            tracing::warn!("{warning}");
        }
        Ok(Self { listen, advertise, dialer: Dialer::new(certificates) })
    }
}
