//! Finds the files that a history has lost, by listings. Damage within a file needs `verify`.

use std::collections::{BTreeMap, BTreeSet};

use super::files::COMMAND_REQUESTS;
use super::history::History;
use super::index::{Index, IndexName};
use super::segment::{SCHEMAS, folder_of, until_of};
use crate::chain::Chain;
use crate::destination::Destinations;
use crate::format::GivenKeys;
use crate::{BackupError, for_all};

/// Manifests that are in memory at a time.
const MANIFESTS: usize = 8;

impl History {
    /// Leaves out the backups and segments that lack a file, so that the spans end before those.
    /// Returns the number of the files that were looked for.
    pub async fn leave_out_missing(
        &mut self,
        places: &dyn Destinations,
        keys: &GivenKeys,
    ) -> Result<usize, BackupError> {
        let (mut files, keys) = (self.indexes.len(), &keys.clone().allowing_plain(true));
        let addresses = self.fulls.iter().map(|(_, folder)| self.root.child(folder)).collect();
        let look = |address| async move {
            // Nothing is known of a backup under another key.
            let Ok(chain) = Chain::open(places, &[address], keys).await else {
                return Ok((0, None));
            };
            Ok((chain.file_count(), chain.lacks().await?))
        };
        let looked = for_all(MANIFESTS, addresses, look).await?;
        for (full, (count, lack)) in std::mem::take(&mut self.fulls).into_iter().zip(looked) {
            files += count;
            match lack {
                Some(why) => self.missing = Some(why),
                None => self.fulls.push(full),
            }
        }
        let (stored, this) = (self.stored_segments().await?, &*self);
        let mut unseen = self.indexes.clone();
        unseen.retain(|name| self.is_needed(*name) && !stored.contains(&name.until.0));
        let look = |name| async move { Ok(this.lacks(name).await?.map(|why| (name, why))) };
        let mut lost: BTreeMap<_, _> =
            for_all(COMMAND_REQUESTS, unseen, look).await?.into_iter().flatten().collect();
        self.indexes.retain(|name| !lost.contains_key(name));
        self.missing = lost.pop_last().map(|(_, why)| why).or(self.missing.take());
        Ok(files)
    }

    /// The last timestamps of the segments that have an object.
    async fn stored_segments(&self) -> Result<BTreeSet<u64>, BackupError> {
        let mut folders = BTreeSet::new();
        for name in self.indexes.iter().filter(|name| self.is_needed(**name)) {
            let folder = folder_of(name.until, name.store);
            folders.extend(name.has_schemas().then(|| format!("{folder}/{SCHEMAS}")));
            folders.insert(folder);
        }
        let list = |folder: String| async move {
            let entries = self.log.entries_between(&folder, "", None).await?;
            Ok(entries.iter().filter_map(|entry| until_of(&entry.name)).collect::<Vec<_>>())
        };
        let stored = for_all(COMMAND_REQUESTS, Vec::from_iter(folders), list).await?;
        Ok(stored.into_iter().flatten().collect())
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
