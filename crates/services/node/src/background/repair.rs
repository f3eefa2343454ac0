//! Watches the engine for damaged files, examines them, and tells the store, which repairs them
//! (`coordinator/repair.rs` of crate `store`).

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use base::{Instant, KeyRange};
use runtime::Task;
use storage::engine::{DamagedFile, EngineError, Removal};
use storage::keys;
use store::{Condition, RegionView, ShardInput};

pub use crate::local_store::damage::DamageState;
use crate::local_store::handle::StoreHandle;

/// Time between two looks at the engine's list, which reads no file.
const LOOK_INTERVAL: Duration = Duration::from_millis(200);

/// A file is examined again so often: clients may have replaced the unreadable values of a blob
/// file, and an SST file may have left level 0.
const EXAMINE_INTERVAL: Duration = Duration::from_secs(10);

/// Examinations of a file take at most one part in so many of the time.
const EXAMINE_PARTS: u32 = 20;

/// A file that is still there so long after all its replicas were lost cannot be dropped.
const DROP_TIMEOUT: Duration = Duration::from_secs(120);

/// The task that watches the store's engine.
pub fn task(store: StoreHandle) -> Task {
    Box::pin(async move {
        let mut watch = Watch { store, files: BTreeMap::new(), told: Vec::new() };
        loop {
            watch.store.runtime().sleep(LOOK_INTERVAL).await;
            if watch.look().await.is_none() {
                return;
            }
        }
    })
}

struct Watch {
    store: StoreHandle,
    files: BTreeMap<PathBuf, Watched>,
    /// The list that the store has.
    told: Vec<DamagedFile>,
}

#[derive(Default)]
struct Watched {
    found: Option<DamagedFile>,
    examine_at: Instant,
    /// Whether a key was unreadable at some time.
    has_cost_keys: bool,
    /// Since when no replica needs the file.
    free_since: Option<Instant>,
}

impl Watch {
    /// `None`: the node stops.
    async fn look(&mut self) -> Option<()> {
        let errors = self.store.engine().damage();
        if errors.is_empty() && self.files.is_empty() {
            return Some(());
        }
        let is_gone = |path: &PathBuf, _: &mut _| errors.iter().all(|error| error.path != *path);
        for (path, _) in self.files.extract_if(.., is_gone).filter(|(_, it)| it.has_cost_keys) {
            tracing::info!(file = %path.display(), "the damaged file is out of use");
            self.store.damage().count_repair();
        }
        for error in errors {
            self.examine(error).await?;
            self.tell()?;
        }
        self.tell()
    }

    async fn examine(&mut self, error: EngineError) -> Option<()> {
        let (runtime, engine) = (self.store.runtime(), self.store.engine().clone());
        let file = self.files.entry(error.path.clone()).or_default();
        let (began, path) = (runtime.now(), error.path.clone());
        if began < file.examine_at {
            return Some(());
        }
        let examined = runtime.block(move || engine.examine(&path)).await?;
        let pause = EXAMINE_INTERVAL.max(runtime.now().since(began) * EXAMINE_PARTS);
        file.examine_at = runtime.now() + pause;
        match examined {
            Ok(Some(found)) => {
                if file.found.is_none() {
                    tracing::error!(%error, "a file is damaged");
                }
                file.has_cost_keys |= !found.covers.is_empty();
                file.found = Some(found);
            }
            Ok(None) => {
                tracing::warn!(%error, "a read has failed, but its file is whole or gone");
                self.files.remove(&error.path);
            }
            Err(failure) => tracing::warn!(%error, %failure, "a damaged file cannot be examined"),
        }
        Some(())
    }

    /// Shows the files, and tells the store if they have changed.
    fn tell(&mut self) -> Option<()> {
        let (now, views) = (self.store.runtime().now(), self.store.views().all());
        let mut irremovable = None;
        for Watched { found, free_since, .. } in self.files.values_mut() {
            let Some(found) = found else { continue };
            let is_needed = views.iter().any(|view| needs(view, found));
            *free_since = (!is_needed).then(|| free_since.unwrap_or(now));
            let is_late = free_since.is_some_and(|since| now.since(since) >= DROP_TIMEOUT);
            if found.removal == Removal::Impossible || found.removal == Removal::Drop && is_late {
                irremovable.get_or_insert_with(|| found.error.clone());
            }
        }
        let mut files: Vec<_> = self.files.values().filter_map(|it| it.found.clone()).collect();
        self.store.damage().show(files.clone(), irremovable);
        if self.store.damage().is_disk_failing() {
            files.iter_mut().for_each(|file| file.removal = Removal::Impossible);
        }
        if files != self.told {
            self.told.clone_from(&files);
            self.store.tell(ShardInput::Damage(files)).ok()?;
        }
        Some(())
    }
}

/// Whether the replica has data in the file that it has not given up.
fn needs(view: &RegionView, file: &DamagedFile) -> bool {
    let (start, end) = keys::data_range(view.region.id, &view.region.range);
    let keys = KeyRange::new(start, end);
    view.condition != Condition::Lost && file.covers.iter().any(|range| range.overlaps(&keys))
}
