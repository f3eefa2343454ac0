//! Deletes what no time of the last `--keep` needs.
//!
//! Files are found by listings, because an archived index cannot be read. A manifest goes first and
//! an index last, so that an interrupted run leaves nothing that passes for whole.

use std::time::Duration;

use backup::format::MANIFEST;
use backup::log::files::{self, NODE_REQUESTS};
use backup::log::full_backups::{self, Full};
use backup::log::index::IndexName;
use backup::log::segment::{folder_of, until_of};
use backup::storage::meant_name;
use backup::{BackupError, for_all};
use base::TimeStamp;

use super::{Maintenance, before};

/// A backup's timestamp is taken within so long after the time in its folder's name.
const NAMING_TIME: Duration = Duration::from_secs(600);

impl Maintenance<'_> {
    /// To be run after each full backup.
    pub(crate) async fn prune(&self, now: TimeStamp) -> Result<(), BackupError> {
        self.delete_unfinished(now).await?;
        let oldest = before(now, Duration::from_millis(self.schedule.keep_ms));
        let mut folders = self.folders_between("", Some(&full_backups::folder_at(oldest))).await?;
        let Some((kept, since)) = self.first_to_keep(&folders, oldest).await else { return Ok(()) };
        folders.truncate(kept);
        for folder in folders {
            match Full::read(&self.root, &folder).await {
                Full::Finished(head) if head.cluster_id != self.cluster_id => {}
                _ => self.delete_backup(&folder).await?,
            }
        }
        let (outdated, bound) =
            outdated(files::indexes(&self.log, TimeStamp(0), Some(since)).await?, since);
        self.delete_objects(bound).await?;
        self.delete_from_log(outdated.iter().map(IndexName::path).collect()).await
    }

    async fn folders_between(
        &self,
        after: &str,
        until: Option<&str>,
    ) -> Result<Vec<String>, BackupError> {
        let mut folders = full_backups::folders(self.root.entries_between("", after, until).await?);
        folders.retain(|it| {
            full_backups::time_in(it).is_some() && until.is_none_or(|until| it[..] <= *until)
        });
        Ok(folders)
    }

    /// The position of the last backup up to `oldest`, and a time from which it needs the log. An
    /// archived backup cannot be looked into, and counts by the time in its name.
    async fn first_to_keep(
        &self,
        folders: &[String],
        oldest: TimeStamp,
    ) -> Option<(usize, TimeStamp)> {
        let mut is_in_doubt = false;
        for (at, folder) in folders.iter().enumerate().rev() {
            match Full::read(&self.root, folder).await {
                Full::Finished(head)
                    if head.cluster_id == self.cluster_id && head.timestamp <= oldest.0 =>
                {
                    return Some((at, TimeStamp(head.timestamp)));
                }
                Full::Unreadable(why) => {
                    is_in_doubt = true;
                    let named = full_backups::time_in(folder).filter(|ts| {
                        why.0.contains(external::ARCHIVED) && *ts <= before(oldest, NAMING_TIME)
                    });
                    if let Some(ts) = named {
                        return Some((at, ts));
                    }
                }
                _ => {}
            }
        }
        // Without such a backup, no earlier part of the log is of use.
        (!is_in_doubt).then_some((0, oldest))
    }

    /// Deletes what failed runs have left between the last two backups. A later run may be another
    /// leader's.
    async fn delete_unfinished(&self, now: TimeStamp) -> Result<(), BackupError> {
        let recent = before(now, Duration::from_millis(self.schedule.every_ms.saturating_mul(2)));
        let mut finished = 0;
        for folder in
            self.folders_between(&full_backups::folder_at(recent), None).await?.iter().rev()
        {
            match (Full::read(&self.root, folder).await, finished) {
                (Full::Unfinished, 1) => self.delete_backup(folder).await?,
                (Full::Finished(_), 0) => finished = 1,
                (Full::Finished(_), _) => break,
                _ => {}
            }
        }
        Ok(())
    }

    async fn delete_backup(&self, folder: &str) -> Result<(), BackupError> {
        self.root.delete(&format!("{folder}/{MANIFEST}")).await?;
        let entries = self.root.entries_between(folder, "", None).await?;
        let paths = entries.iter().map(|entry| format!("{folder}/{}", entry.name)).collect();
        let delete = |path: String| async move { self.root.delete(&path).await };
        for_all(NODE_REQUESTS, paths, delete).await.map(drop)
    }

    /// Deletes the objects of the segments that end before `bound`, with or without an index.
    async fn delete_objects(&self, bound: TimeStamp) -> Result<(), BackupError> {
        let last = folder_of(bound, 0);
        let (last_hour, _) = last.rsplit_once('/').expect("the store follows the hour");
        let mut folders = vec!["v1".to_owned()];
        while let Some(folder) = folders.pop() {
            // Of the days, only the first are listed.
            let until = last_hour.split('/').nth(1).filter(|_| folder == "v1");
            let mut objects = Vec::new();
            for entry in self.log.entries_between(&folder, "", until).await? {
                let path = format!("{folder}/{}", entry.name);
                let until = until_of(meant_name(&entry.name).unwrap_or(&entry.name));
                // The folders of indexes and checkpoints begin with letters, and sort after days.
                let is_old = path[..] <= *last_hour || path.starts_with(last_hour);
                match entry.size {
                    None if is_old => folders.push(path),
                    Some(_) if until.is_some_and(|until| until < bound.0) => objects.push(path),
                    _ => {}
                }
            }
            self.delete_from_log(objects).await?;
        }
        Ok(())
    }

    pub(super) async fn delete_from_log(&self, paths: Vec<String>) -> Result<(), BackupError> {
        let delete = |path: String| async move { self.log.delete(&path).await };
        for_all(NODE_REQUESTS, paths, delete).await.map(drop)
    }
}

/// The indexes that end before the oldest full backup, and the bound that was used. The log's last
/// index is never among them: the next writer goes on from there, and the versions before it may be
/// collected.
fn outdated(mut indexes: Vec<IndexName>, oldest_full: TimeStamp) -> (Vec<IndexName>, TimeStamp) {
    let bound = indexes.iter().map(|index| index.until).max().unwrap_or_default().min(oldest_full);
    indexes.retain(|index| index.until < bound);
    (indexes, bound)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_log_that_lags_behind_the_oldest_full_backup_keeps_its_last_index() {
        let indexes = [(10, 20), (20, 30), (30, 40)].map(IndexName::of_span);
        for (oldest_full, count) in [(20, 0), (25, 1), (40, 2), (50, 2)] {
            assert_eq!(outdated(indexes.to_vec(), TimeStamp(oldest_full)).0, indexes[..count]);
        }
    }
}
