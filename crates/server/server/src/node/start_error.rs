//! Why a node does not start.

use std::net::SocketAddr;

use config::ConfigError;
use data_dir::FolderError;
use membership::{JoinError, LinkError};
use node::lifecycle::bootstrap::ClusterBootstrapError;
use node::lifecycle::startup::StartupError;
use storage::engine::{EngineError, EngineErrorKind};
use storage::log::LogError;
use store::RecoverError;
use store::bootstrap::BootstrapError;
use store::snapshot::SnapshotError;

const DAMAGE_REMEDY: &str = ": restore a backup into an empty directory, or, if other nodes have \
                             the data, run `pontoon start`, which rejoins as a new store";

/// Why a node does not start. Data is untouched.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// A value of the configuration is out of range.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// The port is in use, or not ours to take.
    #[error("listen address {address}: {cause}")]
    Listen {
        /// The address.
        address: SocketAddr,
        /// Why not.
        cause: std::io::Error,
    },
    /// The certificates cannot be used.
    #[error(transparent)]
    Certificates(#[from] net::CertificateError),
    /// The folder cannot be used.
    #[error(transparent)]
    Folder(#[from] FolderError),
    /// The engine cannot be opened.
    #[error("{0}{remedy}", remedy = self.remedy())]
    Engine(#[from] EngineError),
    /// The raft log cannot be opened.
    #[error("{0}{remedy}", remedy = self.remedy())]
    Log(#[from] LogError),
    /// The store's first records cannot be written or read.
    #[error("{0}{remedy}", remedy = self.remedy())]
    Identity(#[from] BootstrapError),
    /// The folder's data is of another API version.
    #[error(
        "the data folder holds data of API version {found}, but {asked} is asked for: leave \
         api-version out, or move the data into a new cluster with `pontoon ctl backup` and \
         `restore`, or with `pontoon export` and `import`"
    )]
    ApiVersion {
        /// The API version of the data.
        found: &'static str,
        /// The configured API version.
        asked: &'static str,
    },
    /// The folder's data is of an API version that this program does not know.
    #[error("the data folder holds data of the unknown API version {0}: use a later release")]
    UnknownApiVersion(i32),
    /// A node without a port cannot reach the others that have copies of its data.
    #[error(
        "the data folder is that of a node in a cluster of several: `pontoon start` can serve it, \
         a program on its own cannot"
    )]
    Shared,
    /// Engine and log do not go together.
    #[error("{0}{remedy}", remedy = self.remedy())]
    Recover(#[from] RecoverError),
    /// The folder of snapshots cannot be used.
    #[error(transparent)]
    Snapshots(#[from] SnapshotError),
    /// The operating system gives no threads.
    #[error("threads: {0}")]
    Threads(std::io::Error),
    /// Placement did not answer in time.
    #[error("the first region could not be bootstrapped: {0}")]
    Bootstrap(String),
    /// Placement refuses this store, or did not answer in time.
    #[error(transparent)]
    Placement(#[from] LinkError),
    /// The store cannot join.
    #[error(transparent)]
    Join(#[from] JoinError),
    /// The store stopped while the node was starting.
    #[error("the store stopped")]
    Stopped,
}

impl StartError {
    /// If a damaged file is the cause: one line that names the file.
    pub fn damage(&self) -> Option<String> {
        self.is_damage().then(|| self.to_string().replace(DAMAGE_REMEDY, ""))
    }

    fn remedy(&self) -> &'static str {
        if self.is_damage() { DAMAGE_REMEDY } else { "" }
    }

    fn is_damage(&self) -> bool {
        match self {
            Self::Engine(error)
            | Self::Identity(BootstrapError::Engine(error))
            | Self::Recover(RecoverError::Engine(error)) => error.kind == EngineErrorKind::Corrupt,
            Self::Log(error) | Self::Recover(RecoverError::Log(error)) => error.is_damage(),
            Self::Recover(RecoverError::LostEntry { .. } | RecoverError::Missing { .. }) => true,
            Self::Recover(RecoverError::State(_)) | Self::Identity(BootstrapError::State(_)) => {
                true
            }
            _ => false,
        }
    }
}

impl From<StartupError> for StartError {
    fn from(error: StartupError) -> Self {
        match error {
            StartupError::Bootstrap(error) => error.into(),
            StartupError::Placement(error) => Self::Placement(error),
        }
    }
}

impl From<ClusterBootstrapError> for StartError {
    fn from(error: ClusterBootstrapError) -> Self {
        match error {
            ClusterBootstrapError::Engine(error) => Self::Engine(error),
            ClusterBootstrapError::Log(error) => Self::Log(error),
            ClusterBootstrapError::Identity(error) => Self::Identity(error),
            ClusterBootstrapError::ApiVersion { found, asked } => Self::ApiVersion { found, asked },
            ClusterBootstrapError::UnknownApiVersion(version) => Self::UnknownApiVersion(version),
            ClusterBootstrapError::Bootstrap(cause) => Self::Bootstrap(cause),
            ClusterBootstrapError::Stopped => Self::Stopped,
        }
    }
}
