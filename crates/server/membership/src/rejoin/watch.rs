//! The part of a running node: it keeps the files current, and finds the moment to stop.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use auth::is_shown_proof;
use data_dir::DataDir;
use encryption::Keyring;
use node::StoreHandle;
use store::StoreIdent;

use super::consent::{Asker, Stage};
use super::history::{self, Event, History};
use super::{Damage, Identity, Refusal, check_directory};
use crate::Remote;

const LOOK_INTERVAL: Duration = Duration::from_secs(1);

/// The pause after a refusal doubles up to this length: each question probes all stores.
const PAUSE_MAX: Duration = Duration::from_secs(8);

/// Keeps the files for a rejoin current, and watches for damage that needs one.
#[derive(Clone)]
pub struct Watch {
    folder: PathBuf,
    keys: Option<Arc<Keyring>>,
    store: StoreHandle,
    remote: Remote,
}

impl Watch {
    /// Prepares the watch of a running store; nothing is written yet.
    pub fn new(folder: &DataDir, store: &StoreHandle, remote: &Remote) -> Self {
        let (folder, keys) = (folder.path().to_owned(), folder.encryption.keyring());
        Self { folder, keys, store: store.clone(), remote: remote.clone() }
    }

    /// Tells the store whether its disk is failing, and returns the task that keeps the files.
    pub fn start(&self) -> impl Future<Output = ()> + use<> {
        let history = History::read(&self.folder);
        self.judge(&history);
        self.clone().keep_files(history)
    }

    fn judge(&self, history: &History) {
        if history.is_failing() && !self.store.damage().is_disk_failing() {
            self.store.damage().set_disk_failing(true);
            let (verdict, remedy) = (history::verdict(), history::remedy(&self.folder));
            tracing::error!("the store is drained and not repaired, because {verdict}: {remedy}");
        }
    }

    /// A file that cannot be written is tried again at the next look.
    async fn keep_files(self, mut history: History) {
        let (mut repairs, mut saved, mut saved_proof) = (0, history.clone(), None);
        loop {
            while repairs < self.store.damage().repairs() {
                history.add(Event::Repair, history::now_seconds());
                repairs += 1;
            }
            self.judge(&history);
            if history != saved {
                let (new, folder) = (history.clone(), self.folder.clone());
                if write(move || new.write(&folder)).await {
                    saved.clone_from(&history);
                }
            }
            let proof = self.remote.dialer().credential().get().filter(is_shown_proof);
            if let Some(new) = proof.filter(|new| saved_proof.as_ref() != Some(new)) {
                let keys = self.keys.as_deref();
                let identity = Identity::with_proof(&self.ident(), new.as_bytes(), keys);
                let folder = self.folder.clone();
                if write(move || identity.write(&folder)).await {
                    saved_proof = Some(new);
                }
            }
            tokio::time::sleep(LOOK_INTERVAL).await;
        }
    }

    fn ident(&self) -> StoreIdent {
        let api_version = i32::from(self.store.api_version().number());
        let (cluster_id, store_id) = (self.store.cluster_id(), self.store.store_id());
        StoreIdent { cluster_id, store_id, api_version }
    }

    /// Waits until the store has a file that it cannot drop, and the cluster can spare the store.
    pub async fn until_replaceable(&self) -> Damage {
        let (mut told, mut pause) = (String::new(), LOOK_INTERVAL);
        loop {
            if let Some(error) = self.store.damage().needs_new_store() {
                let (text, others) = (error.to_string(), self.remote.known_addresses());
                let Err(refusal) = self.ask(&others).await else {
                    tracing::warn!(damage = text, "the node stops, to rejoin as a new store");
                    return Damage { text, others, can_serve: true };
                };
                if refusal.why != told {
                    told = refusal.why;
                    tracing::error!(
                        damage = text,
                        "the node serves on, and does not rejoin as a new store, because {told}"
                    );
                }
                pause = PAUSE_MAX.min(2 * pause);
            }
            tokio::time::sleep(pause).await;
        }
    }

    async fn ask(&self, others: &[String]) -> Result<(), Refusal> {
        // The history's file may not have been written.
        if self.store.damage().is_disk_failing() {
            return Err(Refusal::failing(&self.folder));
        }
        let (folder, addresses) = (self.folder.clone(), others.to_vec());
        let checked = tokio::task::spawn_blocking(move || check_directory(&folder, &addresses));
        checked.await.map_err(Refusal::local)??;
        let asker = Asker { dialer: self.remote.dialer(), ident: self.ident() };
        asker.ask(others, Stage::Serving).await?;
        Ok(())
    }

    /// The damage behind a failure of the store, if there is any.
    pub fn damage_in(&self, failure: &str) -> Option<Damage> {
        let text = match failure.contains(store::DAMAGED) {
            true => failure.to_owned(),
            false => format!("{}; then: {failure}", self.store.damage().needs_new_store()?),
        };
        Some(Damage { text, others: self.remote.known_addresses(), can_serve: false })
    }
}

/// Whether the file was written.
async fn write(work: impl FnOnce() -> io::Result<()> + Send + 'static) -> bool {
    let written = tokio::task::spawn_blocking(work).await.unwrap_or_else(|it| Err(it.into()));
    written.inspect_err(|error| tracing::debug!(%error, "a file is not written yet")).is_ok()
}
