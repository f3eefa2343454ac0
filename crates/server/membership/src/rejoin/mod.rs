//! A node whose damage cannot be repaired in place sets its data aside, and rejoins as a new store.
//!
//! ```text
//!   the start fails ──────────────────────┐
//!   the store fails ──────────────────────┤
//!   a file cannot be dropped ── `watch` ──┴─> stopped ─> `consent` ─> file `rejoin`
//!       ─> remove the old store ─> decide to move (`data_dir::aside`) ─> a new process
//!       ─> move the data ─> join ─> delete `rejoin` ─> `identity` of the new store
//! ```
//!
//! Invariants, which hold after a crash at any step:
//! 1. Nothing changes before the cluster has agreed.
//! 2. The old store is removed before its data move. Until then it may serve again, and each start
//!    that finds the file `rejoin` asks anew.
//! 3. A directory with that file, or with data set aside, never bootstraps a cluster.
//!
//! Where to start: [`Damage::leave`]; then `consent`, which decides.

mod consent;
mod files;
mod history;
mod identity;
mod watch;

use std::fmt::Display;
use std::io;
use std::path::Path;
use std::time::{Duration, Instant};

use config::data_files::{IDENTITY, MEMBERS, REJOIN, is_rejoining};
use config::{Config, Setup};
use data_dir::{DataDir, aside};
use net::Dialer;
use store::StoreIdent;

use self::consent::{Asker, Objection, Stage};
use self::history::{Event, History};
pub use self::identity::Identity;
pub use self::watch::Watch;
use crate::{JoinError, Joiner, KnownMembers};

const RETRY_INTERVAL: Duration = Duration::from_millis(250);

/// A store that can still serve stays stopped so long for an answer: its regions may need it.
const STOPPED_MAX: Duration = Duration::from_secs(10);

const RESTORE: &str = "restore a backup into an empty directory";

/// Damage that only a new store can repair.
#[derive(Clone, Debug)]
pub struct Damage {
    /// Names the damaged file.
    text: String,
    /// The nodes that the running store knew.
    others: Vec<String>,
    can_serve: bool,
}

/// Why a damaged node does not rejoin.
#[derive(Debug)]
struct Refusal {
    why: String,
    remedy: String,
}

impl Refusal {
    /// The node cannot take the steps by itself.
    fn local(why: impl Display) -> Self {
        let remedy = format!(
            "if the other nodes are healthy, run `pontoon ctl remove-store STORE --destroyed` and \
             start the node with --join on an empty directory; else {RESTORE}"
        );
        Self { why: why.to_string(), remedy }
    }

    fn failing(folder: &Path) -> Self {
        Self { why: history::verdict(), remedy: history::remedy(folder) }
    }
}

impl From<Objection> for Refusal {
    fn from(objection: Objection) -> Self {
        let (why, remedy) = match objection {
            Objection::Passing(why) => {
                (why, format!("start it again when the other nodes are healthy, or {RESTORE}"))
            }
            Objection::Needed(why) => (why, RESTORE.to_owned()),
            Objection::Removed => (
                "an operator has removed its store".to_owned(),
                "to add the node again, start it with --join on an empty directory".to_owned(),
            ),
        };
        Self { why, remedy }
    }
}

impl Damage {
    /// The damage that has failed a start; `text` names the file.
    pub fn at_start(text: String) -> Self {
        Self { text, others: Vec::new(), can_serve: false }
    }

    /// Has the cluster remove the stopped store, if all its regions have a healthy majority
    /// elsewhere. After `Ok` the caller starts the node again, in a new process. That start joins
    /// as a new store, or serves on if the cluster has changed its mind about a store that can.
    ///
    /// An error is one line with the damage, the obstacle and the remedy. The data are untouched.
    pub async fn leave(&self, setup: &Setup) -> Result<(), String> {
        let config = setup.settled().map_err(|error| error.to_string())?;
        let Err(Refusal { why, remedy }) = Box::pin(self.try_to_leave(&config)).await else {
            return Ok(());
        };
        if self.can_serve {
            tracing::warn!(damage = self.text, "the old store serves on, because {why}");
            return Ok(());
        }
        let line = format!(
            "{}; the node does not rejoin as a new store, because {why}: {remedy}",
            self.text
        );
        Err(line.replace('\n', " "))
    }

    async fn try_to_leave(&self, config: &Config) -> Result<(), Refusal> {
        let path = &config.data_dir;
        let advertise = config.advertise.clone().unwrap_or_else(|| config.listen.to_string());
        let known = KnownMembers::open(Some(path.join(MEMBERS)), &config.join);
        let mut addresses = [self.others.clone(), known.addresses()].concat();
        addresses.retain(|address| *address != advertise);
        let identity = check_directory(path, &addresses)?;
        let folder = DataDir::open(config).await.map_err(Refusal::local)?;
        let (certificates, _) = config.security.open(&advertise).map_err(Refusal::local)?;
        let dialer = Dialer::new(certificates);
        log_in(&dialer, config, &folder, &identity);
        let asker = Asker { dialer: &dialer, ident: identity.ident() };
        let timeout = Duration::from_secs(config.join_timeout_s.into());
        let deadline = Instant::now() + if self.can_serve { STOPPED_MAX } else { timeout };
        let unwritten = |error| Refusal::local(format!("{}: {error}", path.display()));
        loop {
            let stage = if is_rejoining(path) { Stage::Leaving } else { Stage::Stopped };
            let removed = match asker.ask(&addresses, stage).await {
                Ok(consent) => {
                    files::replace(path, REJOIN, &self.text).map_err(unwritten)?;
                    known.add(consent.others.clone());
                    asker.remove(&consent).await
                }
                Err(objection) => Err(objection),
            };
            match removed {
                Ok(()) => break,
                Err(Objection::Passing(why)) if Instant::now() < deadline => {
                    tracing::debug!(why, "the cluster cannot spare the damaged store yet");
                }
                Err(objection) => return Err(objection.into()),
            }
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
        let store = asker.ident.store_id;
        aside::begin(path, store).map_err(unwritten)?;
        tracing::warn!(%store, damage = self.text, "the store is removed: a new store replaces it");
        let mut history = History::read(path);
        history.add(Event::Rejoin, history::now_seconds());
        if let Err(error) = history.write(path) {
            tracing::warn!(%error, "the rejoin is missing in the history of the disk");
        }
        Ok(())
    }
}

/// The identity of the store, unless the node itself is the obstacle.
fn check_directory(folder: &Path, others: &[String]) -> Result<Identity, Refusal> {
    if others.is_empty() {
        let why = "it knows no other node".to_owned();
        return Err(Refusal { why, remedy: RESTORE.to_owned() });
    }
    if History::read(folder).is_failing() {
        return Err(Refusal::failing(folder));
    }
    if let Some(path) = aside::immovable(folder) {
        return Err(Refusal::local(format!("{} is a link or a mount point", path.display())));
    }
    let identity = Identity::read(folder).filter(|it| !aside::is_done(folder, it.ident().store_id));
    identity.ok_or_else(|| Refusal::local(unknown_store(folder)))
}

/// The error text for a data directory whose file `identity` cannot be read.
pub fn unknown_store(folder: &Path) -> String {
    format!("{} is missing or damaged", folder.join(IDENTITY).display())
}

/// A node shows its proof, as it did before. Without a proof a login may serve, or a certificate.
fn log_in(dialer: &Dialer, config: &Config, folder: &DataDir, identity: &Identity) {
    if let Some(proof) = identity.proof(folder.encryption.keyring().as_deref()) {
        dialer.credential().set(proof);
    } else if let Ok(Some((user, password))) = config.security.join_login() {
        dialer.log_in(&user, &password);
    }
}

/// Whether a process has ended between its request for the store's removal and the move.
fn was_interrupted(folder: &Path) -> bool {
    let is_decided = |identity: Identity| aside::is_begun(folder, identity.ident().store_id);
    is_rejoining(folder) && Identity::read(folder).is_some_and(|it| !is_decided(it))
}

/// Goes on with a removal that was interrupted. Called before the directory is opened.
pub async fn resume(config: &Config) {
    if was_interrupted(&config.data_dir) {
        let text = files::read(&config.data_dir, REJOIN).replace(char::is_control, "");
        let damage = Damage { text, others: Vec::new(), can_serve: true };
        if let Err(Refusal { why, .. }) = Box::pin(damage.try_to_leave(config)).await {
            tracing::debug!(why, "the old store starts again");
        }
    }
}

/// Whether an empty engine in this directory must join, and never bootstrap a cluster.
pub fn has_left(folder: &Path) -> io::Result<bool> {
    let is_aside = match Identity::read(folder) {
        Some(identity) => aside::is_begun(folder, identity.ident().store_id),
        None => !aside::places(folder)?.is_empty(),
    };
    Ok(is_aside || is_rejoining(folder))
}

/// The identity of a new store in the cluster of the `old` store.
pub async fn join(
    (config, folder): (&Config, &DataDir),
    old: &Identity,
    joiner: Joiner<'_>,
) -> Result<StoreIdent, JoinError> {
    log_in(joiner.dialer, config, folder, old);
    let addresses = KnownMembers::open(folder.members(), joiner.targets).addresses();
    let asker = Asker { dialer: joiner.dialer, ident: old.ident() };
    let deadline = Instant::now() + joiner.timeout;
    let members = loop {
        match asker.members(&addresses).await {
            Ok(members) => break members,
            Err(last) if Instant::now() >= deadline => {
                let (targets, seconds) = (addresses.join(","), joiner.timeout.as_secs());
                return Err(JoinError::Nobody { targets, seconds, last });
            }
            Err(_) => tokio::time::sleep(RETRY_INTERVAL).await,
        }
    };
    let new = Joiner { targets: &members, ..joiner }.run().await?;
    let StoreIdent { cluster_id: ours, store_id: store, .. } = asker.ident;
    if new.cluster_id != ours {
        let (target, theirs) = (members.join(","), new.cluster_id);
        return Err(JoinError::OtherCluster { store, ours, target, theirs });
    }
    tracing::info!(old = %store, new = %new.store_id, "the node rejoins as a new store");
    Ok(new)
}

#[cfg(test)]
mod tests {
    use base::{ClusterId, StoreId};

    use super::*;

    #[test]
    fn after_a_crash_at_any_step_the_node_asks_again_or_joins_and_never_bootstraps() {
        let root = tempfile::tempdir().unwrap();
        let folder = root.path();
        let ident =
            |id| StoreIdent { cluster_id: ClusterId(7), store_id: StoreId(id), api_version: 0 };
        let state = || (was_interrupted(folder), has_left(folder).unwrap());
        let may_leave = || check_directory(folder, &["a:1".to_owned()]).is_ok();
        Identity::keep(folder, &ident(1)).unwrap();
        assert_eq!(state(), (false, false));
        files::replace(folder, REJOIN, "\0\0").unwrap();
        assert_eq!(state(), (true, true));
        aside::begin(folder, StoreId(1)).unwrap();
        assert_eq!(state(), (false, true));
        std::fs::rename(folder.join("damaged-1.part"), folder.join("damaged-1")).unwrap();
        assert_eq!((state(), may_leave()), ((false, true), false));
        files::remove(folder, REJOIN).unwrap();
        assert_eq!(state(), (false, true));
        files::replace(folder, IDENTITY, "\0\0").unwrap();
        assert_eq!((state(), may_leave()), ((false, true), false));
        Identity::keep(folder, &ident(9)).unwrap();
        assert_eq!((state(), may_leave()), ((false, false), true));
    }

    #[test]
    fn a_node_on_a_failing_disk_does_not_rejoin() {
        let root = tempfile::tempdir().unwrap();
        let mut history = History::default();
        (0..5).for_each(|second| history.add(Event::Rejoin, second));
        history.write(root.path()).unwrap();
        let refusal = check_directory(root.path(), &["a:1".to_owned()]).unwrap_err();
        assert!(refusal.why.contains("keeps failing") && refusal.remedy.contains("disk-history"));
    }
}
