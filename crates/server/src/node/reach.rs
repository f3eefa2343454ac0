//! Where a node listens, where others reach it, and how it speaks with them.

use std::net::SocketAddr;

use net::{Certificates, Dialer, Use};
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
        let purpose = || Use::Node(config.security.allowed_names());
        let certificates = config
            .security
            .files()
            .map(|files| Certificates::open(files, purpose()))
            .transpose()?;
        if let Some(certificates) = &certificates {
            warn_of_names(certificates, &advertise);
        }
        Ok(Self { listen, advertise, dialer: Dialer::new(certificates) })
    }
}

/// Both are the rule, and neither is needed by a node that is alone and whose clients do not look.
fn warn_of_names(certificates: &Certificates, advertise: &str) {
    if !certificates.name(advertise) {
        tracing::warn!(
            advertise,
            "the certificate does not name this address: clients and other nodes refuse it"
        );
    }
    if let Some(name) = certificates.refused_by_own_names() {
        tracing::warn!(name, "nodes with the same allowed names refuse this one");
    }
}
