//! Finds the files that a history has lost, by listings. Damage within a file needs `verify`.

use std::collections::BTreeSet;

use super::history::History;
use super::index::{Index, IndexName};
use super::segment::{SCHEMAS, folder_of, until_of};
use crate::backup::GivenKeys;
use crate::backup::job::{BackupError, Chain, Places};

impl History {
    /// Leaves out the backups and segments that lack a file, so that the spans end before those.
    /// Returns the number of the files that were looked for.
    pub async fn leave_out_missing(
        &mut self,
        places: &dyn Places,
        keys: &GivenKeys,
    ) -> Result<usize, BackupError> {
        let (mut files, keys) = (self.indexes.len(), &keys.clone().allowing_plain(true));
        for full in std::mem::take(&mut self.fulls) {
            // Nothing is known of a backup under another key.
            if let Ok(chain) = Chain::open(places, &[self.root.child(&full.1)], keys).await {
                files += chain.file_count();
                if let Some(why) = chain.lacks().await? {
                    self.missing = Some(why);
                    continue;
                }
            }
            self.fulls.push(full);
        }
        let stored = self.stored_segments(places).await?;
        for name in std::mem::take(&mut self.indexes) {
            if self.is_needed(name)
                && !stored.contains(&name.until.0)
                && let Some(why) = self.lacks(name).await?
            {
                self.missing = Some(why);
                continue;
            }
            self.indexes.push(name);
        }
        Ok(files)
    }

    /// The last timestamps of the segments that have an object.
    async fn stored_segments(&self, places: &dyn Places) -> Result<BTreeSet<u64>, BackupError> {
        let needed = self.indexes.iter().filter(|name| self.is_needed(**name));
        let folders: BTreeSet<_> = needed.map(|name| folder_of(name.until, name.store)).collect();
        let mut stored = BTreeSet::new();
        for folder in folders {
            for path in [format!("{folder}/{SCHEMAS}"), folder] {
                let entries = places.open(&self.log.child(&path))?.entries().await?;
                stored.extend(entries.iter().filter_map(|entry| until_of(&entry.name)));
            }
        }
        Ok(stored)
    }

    /// A segment may need no object, and a network file system lists late.
    async fn lacks(&self, name: IndexName) -> Result<Option<String>, BackupError> {
        let index = match Index::read(&self.log, name).await {
            Ok(index) => index,
            Err(BackupError(why)) => return Ok(Some(why)),
        };
        for group in index.metadata.file_groups {
            if self.log.peek(&group.path).await?.is_none() {
                return Ok(Some(self.log.failed(format_args!("{} is missing", group.path)).0));
            }
        }
        Ok(None)
    }
}
