//! The history on disk. Nothing is synced, and no failure stops the node: the files only serve
//! people who look.
//!
//! ```text
//!   curves-1    the slots of the curves; written whole once, so that a full disk leaves it room
//!   events      a line of JSON for each event; replaced as a whole
//! ```

use std::fs::{self, File};
use std::io::{self, Read};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use super::History;
use super::charts::{Charts, FILE_BYTES, Point};
use super::events::Events;

/// A change of the slots, or of an existing table, needs another name.
const CURVES: &str = "curves-1";
const EVENTS: &str = "events";

/// More is not read of a file.
const FILE_BYTES_MAX: u64 = 1 << 20;

/// The news of one look.
pub(super) struct Changes {
    pub(super) points: Vec<(usize, Point)>,
    /// The whole list, if an event is new.
    pub(super) events: Option<String>,
}

pub(super) struct Files {
    folder: PathBuf,
    /// Events that could not be written yet.
    unsaved: Option<String>,
    is_failing: bool,
}

impl Files {
    /// Returns the history of earlier runs, as far as it can be read.
    pub(super) async fn open(folder: PathBuf) -> (Self, History) {
        let path = folder.clone();
        let history = tokio::task::spawn_blocking(move || History {
            curves: Charts::decode(&read(&path.join(CURVES))),
            events: Events::decode(&read(&path.join(EVENTS))),
        });
        (Self { folder, unsaved: None, is_failing: false }, history.await.unwrap_or_default())
    }

    pub(super) async fn save(&mut self, Changes { points, events }: Changes) {
        self.unsaved = events.or(self.unsaved.take());
        let (folder, events) = (self.folder.clone(), self.unsaved.clone());
        let written = tokio::task::spawn_blocking(move || write(&folder, &points, events));
        let written = written.await.unwrap_or_else(|error| Err(error.into()));
        match &written {
            Ok(()) => self.unsaved = None,
            Err(_) if self.is_failing => {}
            Err(error) => {
                let folder = self.folder.display();
                tracing::warn!(%folder, %error, "curves and events are not saved for a restart");
            }
        }
        self.is_failing = written.is_err();
    }
}

fn read(path: &Path) -> Vec<u8> {
    base::may_wait();
    let mut bytes = Vec::new();
    // Of a missing or damaged file, the part that was read counts.
    let _ = File::open(path).and_then(|file| file.take(FILE_BYTES_MAX).read_to_end(&mut bytes));
    bytes
}

/// Makes the folder and the files anew if somebody has deleted them.
fn write(folder: &Path, points: &[(usize, Point)], events: Option<String>) -> io::Result<()> {
    base::may_wait();
    if !folder.is_dir() {
        fs::create_dir(folder)?;
    }
    let path = folder.join(CURVES);
    let curves = File::options().write(true).create(true).truncate(false).open(path)?;
    let length = curves.metadata()?.len();
    let missing = (FILE_BYTES as u64).saturating_sub(length);
    curves.write_all_at(&vec![0; missing as usize], length)?;
    for (offset, row) in points.iter().flat_map(|(slot, point)| point.encode(*slot)) {
        curves.write_all_at(&row, offset as u64)?;
    }
    let Some(events) = events else { return Ok(()) };
    let new = folder.join(EVENTS).with_extension("new");
    fs::write(&new, events)?;
    fs::rename(new, folder.join(EVENTS))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn events_that_could_not_be_written_are_written_later() {
        let root = tempfile::tempdir().unwrap();
        let folder = root.path().join("history");
        fs::write(&folder, "in the way").unwrap();
        let (mut files, mut history) = Files::open(folder.clone()).await;
        history.events.stop(7);
        files.save(Changes { points: Vec::new(), events: history.events.take_changed() }).await;
        assert!(files.is_failing);
        fs::remove_file(&folder).unwrap();
        files.save(Changes { points: Vec::new(), events: None }).await;
        assert_eq!(Files::open(folder).await.1.events.all().len(), 1);
    }
}
