//! The files of backups in their storages. Stores and commands run the same code, so either can do
//! the part of a task that needs the storage.

use std::collections::BTreeSet;
use std::sync::Arc;

use base::KeyRange;
use bytes::Bytes;
use external::{Storage, StorageError};
use proto::backup::StorageBackend;
use proto::pontoonpb::{self, WorkResponse};
use runtime::Runtime;

use super::cipher::Cipher;
use super::file::Listed;
use super::rows::{Rows, Sum, Tally};
use super::span::{Kind, Span};

/// A page of merged files ends here. One file is never cut for its size.
const MERGED_BYTES_MAX: usize = 24 << 20;

/// Why files gave no rows.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Unread {
    /// A file is missing or not as it was written.
    #[error("{0}")]
    Damaged(String),
    /// The storage failed, which says nothing about the files.
    #[error("{0}")]
    Failed(String),
}

/// The files of one backup.
#[derive(Clone)]
pub struct Archive {
    /// Where the files lie.
    pub storage: Arc<dyn Storage>,
    /// The storage as a store is told of it.
    pub backend: StorageBackend,
    /// `None`: the files are not encrypted.
    pub cipher: Option<Cipher>,
    /// Has the threads for work on files.
    pub runtime: Runtime,
    /// Stands before the name of a file in messages.
    pub label: String,
}

/// Rows of a span, or what is left of them once they are summed or written.
#[derive(Clone, Debug, Default)]
pub struct Page {
    /// The rows that travel with the page.
    pub rows: Rows,
    /// The sums of the rows.
    pub tally: Tally,
    /// The sum of the rows as of an earlier backup.
    pub before: Sum,
    /// The manifest's entry for the file, if one was written.
    pub file: Option<Listed>,
    /// The first key behind the page; `None` if the page reaches the span's end.
    pub next: Option<Bytes>,
}

impl Page {
    /// The page as a store's answer to a task.
    pub fn into_wire(self) -> WorkResponse {
        WorkResponse {
            next: self.next.unwrap_or_default(),
            lasting: self.tally.lasting.to_wire(),
            fleeting: self.tally.fleeting.to_wire(),
            first_key: self.tally.first_key,
            keyspaces: self.tally.keyspaces.into_iter().collect(),
            before: self.before.to_wire(),
            rows: self.rows.into_bytes(),
            file: self.file.as_ref().map(Listed::to_line).unwrap_or_default(),
            ..WorkResponse::default()
        }
    }

    /// `None` if the answer makes no sense.
    pub(crate) fn from_wire(answer: WorkResponse) -> Option<Self> {
        // Small fields would keep the memory of the whole answer.
        let own = |key: Bytes| Bytes::copy_from_slice(&key);
        Some(Self {
            rows: Rows::checked(answer.rows)?,
            tally: Tally {
                lasting: Sum::from_wire(answer.lasting),
                fleeting: Sum::from_wire(answer.fleeting),
                first_key: answer.first_key.map(own),
                keyspaces: answer.keyspaces.into_iter().collect(),
            },
            before: Sum::from_wire(answer.before),
            file: if answer.file.is_empty() { None } else { Some(Listed::parse(&answer.file)?) },
            next: Some(answer.next).filter(|next| !next.is_empty()).map(own),
        })
    }
}

async fn compute<T: Send + 'static>(
    runtime: &Runtime,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Unread> {
    runtime.block(work).await.ok_or_else(|| Unread::Failed("the program stops".to_owned()))
}

impl Archive {
    pub(crate) fn to_wire(&self) -> Option<pontoonpb::Archive> {
        let key = self.cipher.as_ref().map(|cipher| cipher.0.clone()).unwrap_or_default();
        Some(pontoonpb::Archive { backend: Some(self.backend.clone()), key })
    }

    /// Writes a file, unless there are no rows.
    pub async fn write(
        &self,
        name: String,
        kind: Kind,
        rows: Rows,
    ) -> Result<Option<Listed>, Unread> {
        if rows.bytes().is_empty() {
            return Ok(None);
        }
        let cipher = self.cipher.clone();
        let made = compute(&self.runtime, move || Listed::make(name, kind, rows, cipher.as_ref()));
        let Some((file, chunks)) = made.await? else { return Ok(None) };
        let written = self.storage.put(&file.name, chunks).await;
        written.map_err(|why| Unread::Failed(format!("{}{}: {why}", self.label, file.name)))?;
        Ok(Some(file))
    }

    pub(crate) async fn read(&self, file: &Listed) -> Result<Rows, Unread> {
        let named =
            |why: &dyn ToString| format!("{}{}: {}", self.label, file.name, why.to_string());
        // One byte more shows a file that is too long.
        let bytes =
            match self.storage.get(&file.name, 0..file.size(self.cipher.is_some()) + 1).await {
                Ok(part) => part.bytes,
                Err(why @ StorageError::Missing) => return Err(Unread::Damaged(named(&why))),
                Err(why) => return Err(Unread::Failed(named(&why))),
            };
        let (listed, cipher) = (file.clone(), self.cipher.clone());
        let rows = compute(&self.runtime, move || listed.open(bytes, cipher.as_ref())).await?;
        rows.map_err(|damage| Unread::Damaged(named(&damage)))
    }
}

/// Files of a backup in a chain.
pub struct Layer {
    /// Where that backup lies, and its key.
    pub archive: Archive,
    /// The entries of its manifest that are to be read.
    pub files: Vec<Listed>,
}

/// All files of a chain that have keys of a span.
pub struct Layers {
    /// In the cluster's keys.
    pub span: Span,
    /// Stands in the cluster before each key of the files.
    pub prefix: Bytes,
    /// The oldest backup first.
    pub layers: Vec<Layer>,
    /// Has the threads for work on files.
    pub runtime: Runtime,
}

impl Layers {
    pub(crate) fn to_wire(&self) -> Vec<pontoonpb::Layer> {
        let layer = |Layer { archive, files }: &Layer| pontoonpb::Layer {
            archive: archive.to_wire(),
            files: files.iter().map(Listed::to_line).collect(),
        };
        self.layers.iter().map(layer).collect()
    }

    /// Bytes of the files.
    pub(crate) fn bytes(&self) -> u64 {
        self.layers.iter().flat_map(|layer| &layer.files).map(|file| file.about.bytes).sum()
    }

    /// The newest row of each key from the span's start on, deleted keys included. One file is in
    /// memory at a time, however long the chain is.
    pub async fn page(&self) -> Result<Page, Unread> {
        let mut range = self.span.without(&self.prefix).range();
        let mut page = Page::default();
        for Layer { archive, files } in &self.layers {
            for file in files {
                if !file.touches(&range) {
                    continue;
                }
                let (older, newer) = (std::mem::take(&mut page.rows), archive.read(file).await?);
                let is_inside =
                    range.contains(&file.about.first) && range.contains(&file.about.last);
                let wanted = (!is_inside).then(|| range.clone());
                let merged = compute(&self.runtime, move || merge(older, newer, wanted));
                let cut;
                (page.rows, cut) = merged.await?;
                if let Some(key) = cut {
                    page.next = Some([&self.prefix[..], &key].concat().into());
                    range.end = key;
                }
            }
        }
        if !self.prefix.is_empty() {
            let (rows, prefix) = (page.rows, self.prefix.clone());
            page.rows = compute(&self.runtime, move || rows.behind(&prefix)).await?;
        }
        Ok(page)
    }

    /// Reads a page for its sums alone.
    pub async fn check(&self, horizon_s: u64, has_keyspaces: bool) -> Result<Page, Unread> {
        let Page { rows, next, .. } = self.page().await?;
        let tally = compute(&self.runtime, move || Tally {
            keyspaces: if has_keyspaces { keyspaces(&rows) } else { BTreeSet::new() },
            ..rows.tally(horizon_s)
        });
        Ok(Page { tally: tally.await?, next, ..Page::default() })
    }

    /// Turns a page with all rows of the span into a page with their differences from the files.
    pub async fn compare(mut self, found: Page) -> Result<Page, Unread> {
        self.span = self.span.until(found.next.as_ref());
        let known = self.page().await?;
        let range = self.span.until(known.next.as_ref()).range();
        compute(&self.runtime, move || {
            let rows = found.rows.within(&range);
            let tally = if known.next.is_some() { rows.tally(0) } else { found.tally };
            let next = known.next.or(found.next);
            Page { rows: known.rows.changes_to(&rows), tally, next, ..Page::default() }
        })
        .await
    }
}

/// Lays the wanted rows of `newer` over `older`. Returns the first key that had no room.
fn merge(older: Rows, newer: Rows, wanted: Option<KeyRange>) -> (Rows, Option<Bytes>) {
    let is_first = older.bytes().is_empty();
    let mut rows = older.under(wanted.map_or_else(|| newer.clone(), |range| newer.within(&range)));
    let cut = if is_first { None } else { rows.truncate(MERGED_BYTES_MAX) };
    (rows, cut)
}

/// The keyspaces of rows of API V2.
fn keyspaces(rows: &Rows) -> BTreeSet<u32> {
    let mut ids = Vec::new();
    for row in rows.iter().filter(|row| !row.is_deleted()) {
        if let [b'r' | b'x', a, b, c, ..] = *row.key
            && ids.last() != Some(&u32::from_be_bytes([0, a, b, c]))
        {
            ids.push(u32::from_be_bytes([0, a, b, c]));
        }
    }
    ids.into_iter().collect()
}
