//! The identity of the store at a start: recorded, new, or new in the place of a damaged store.

use std::path::Path;

use config::{ApiVersionName, Config};
use data_dir::{DataDir, FolderError, unusable};
use membership::Joiner;
use membership::rejoin::{self, Identity};
use runtime::clock::Clock;
use storage::engine::{EngineError, EngineErrorKind};
use store::{StoreIdent, bootstrap};

use super::{Disk, NodeAddresses, StartError, join_timeout};

/// Also returns whether the store has just joined.
pub(super) async fn identify(
    disk: &Disk,
    config: &mut Config,
    folder: &DataDir,
    (clock, reach): (&Clock, &NodeAddresses),
) -> Result<(StoreIdent, bool), StartError> {
    let path = folder.path();
    let io = |cause| FolderError::Io { path: path.to_owned(), cause };
    let is_empty = !folder.is_in_memory() && bootstrap::store_ident(&*disk.engine)?.is_none();
    let rejoins = is_empty && rejoin::has_left(path).map_err(io)?;
    if rejoins {
        let ident = Box::pin(join_anew(config, folder, reach)).await?;
        bootstrap::bootstrap_store(&*disk.engine, &ident)?;
    } else if is_empty && let Some(old) = Identity::read(path) {
        // The identity was synced before its copy was written.
        let cause = format!("the engine has lost the records of store {}", old.ident().store_id);
        return Err(damaged(&folder.engine(), cause));
    }
    let (ident, joins) = disk.identity(config, folder, clock, reach).await?;
    if reach.has_port() {
        let kept = Identity::keep(path, &ident).map_err(io)?;
        // A new store has no copy of the users yet.
        if let Some(proof) = kept.proof(folder.encryption.keyring().as_deref()) {
            reach.dialer.credential().set(proof);
        }
    }
    Ok((ident, joins || rejoins))
}

async fn join_anew(
    config: &Config,
    folder: &DataDir,
    reach: &NodeAddresses,
) -> Result<StoreIdent, StartError> {
    if !reach.has_port() {
        return Err(StartError::Shared);
    }
    let Some(old) = Identity::read(folder.path()) else {
        let why = format!(
            "its damaged data were set aside, and {}: start the node with --join on an empty \
             directory",
            rejoin::unknown_store(folder.path())
        );
        return Err(unusable(folder.path(), why).into());
    };
    let number = old.ident().api_version;
    let names = [ApiVersionName::V1, ApiVersionName::V1Ttl, ApiVersionName::V2];
    let mut versions = names.into_iter().map(ApiVersionName::version);
    let recorded = versions.find(|version| i32::from(version.number()) == number);
    let joiner = Joiner {
        targets: &config.join,
        timeout: join_timeout(config),
        listen: reach.listen,
        advertise: &reach.advertise,
        dialer: &reach.dialer,
        api_version: recorded.ok_or(StartError::UnknownApiVersion(number))?,
    };
    Ok(rejoin::join((config, folder), &old, joiner).await?)
}

/// The error of a start that has met damage in the store at `path`.
pub(super) fn damaged(path: &Path, cause: String) -> StartError {
    let (kind, operation) = (EngineErrorKind::Corrupt, "start the store in");
    EngineError { kind, operation, path: path.to_owned(), cause }.into()
}
