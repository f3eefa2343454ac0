//! Reads a table of versions 2 to 7 from a storage, some MiB at a time.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use backup::format::ctr::CtrKey;
use bytes::{Buf, Bytes};
use external::Storage;
use runtime::Runtime;

use super::block::{self, BLOCK_MAX, CONTENT, CUT_OFF, Checksums, FOOTER, Handle, MAGIC, TRAILER};

/// Bytes that are asked of the storage at once.
const WINDOW_BYTES: u64 = 4 << 20;

/// The blocks behind the data mostly lie within so many bytes of the end.
const TAIL_BYTES: u64 = 256 << 10;

type Named = BTreeMap<Vec<u8>, Vec<u8>>;

/// A file in a storage.
pub(crate) struct Source {
    pub(crate) storage: Arc<dyn Storage>,
    pub(crate) runtime: Runtime,
    pub(crate) name: String,
    /// The file's length as the client knows it; 0 if unknown.
    pub(crate) size: u64,
    /// The key and the iv of an encrypted file.
    pub(crate) cipher: Option<(CtrKey, Bytes)>,
}

/// A source, and the plain bytes that were read last.
struct Window {
    source: Source,
    offset: u64,
    bytes: Bytes,
}

impl Window {
    async fn fetch(&mut self, offset: u64, length: u64) -> Result<(), String> {
        let Source { storage, runtime, name, size, cipher } = &mut self.source;
        let part = storage.get(name, offset..offset + length).await.map_err(|it| it.to_string())?;
        if *size != 0 && *size != part.size {
            return Err(format!("it is {} bytes long, and the request says {size}", part.size));
        }
        (*size, self.offset) = (part.size, offset);
        let Some((key, iv)) = cipher.clone() else {
            self.bytes = part.bytes;
            return Ok(());
        };
        let decrypt = move || {
            let mut bytes = Vec::from(part.bytes);
            key.apply(&iv, offset, &mut bytes).map(|()| bytes)
        };
        self.bytes = runtime.block(decrypt).await.ok_or("the request was not finished")??.into();
        Ok(())
    }

    fn held(&self, start: u64, end: u64) -> Option<Bytes> {
        let (start, end) = (start.checked_sub(self.offset)?, end - self.offset);
        (end <= self.bytes.len() as u64).then(|| self.bytes.slice(start as usize..end as usize))
    }

    /// A block with its trailer.
    async fn stored(&mut self, handle: Handle) -> Result<Bytes, String> {
        if handle.size > BLOCK_MAX || handle.end() > self.source.size {
            return Err(format!("the file is damaged: a block of {} bytes", handle.size));
        }
        if self.held(handle.offset, handle.end()).is_none() {
            self.fetch(handle.offset, WINDOW_BYTES.max(handle.size + TRAILER)).await?;
        }
        Ok(self.held(handle.offset, handle.end()).ok_or(CUT_OFF)?)
    }

    async fn footer(&mut self) -> Result<Option<Bytes>, String> {
        // The length of a file comes with any of its bytes.
        if self.source.size <= WINDOW_BYTES {
            self.fetch(0, WINDOW_BYTES).await?;
        }
        let size = self.source.size;
        if size > WINDOW_BYTES {
            self.fetch(size - TAIL_BYTES, TAIL_BYTES).await?;
        }
        Ok(size.checked_sub(FOOTER as u64).and_then(|start| self.held(start, size)))
    }
}

/// A table that is open for reading.
pub(crate) struct TableReader {
    window: Window,
    checksums: Checksums,
    /// The data blocks that are not read yet.
    blocks: VecDeque<Handle>,
    /// The kind of the rows, if the table is of Pontoon.
    pub(crate) content: Option<String>,
}

/// Data blocks that were read together, still packed.
pub(crate) struct Blocks {
    checksums: Checksums,
    stored: Vec<(u64, Bytes)>,
}

impl TableReader {
    /// Opens a table. Blocks whose keys all lie below `start` are left out.
    pub(crate) async fn open(source: Source, start: &[u8]) -> Result<Self, String> {
        let no_table = match source.cipher {
            Some(_) => "it is no table file, or is not encrypted with this key and iv",
            None => "it is no table file, or is encrypted",
        };
        let mut window = Window { source, offset: 0, bytes: Bytes::new() };
        let footer = window.footer().await?.filter(|it| it.ends_with(&MAGIC.to_le_bytes()));
        let (checksums, names, index) = read_footer(&footer.ok_or(no_table)?, window.source.size)?;
        let mut table = Self { window, checksums, blocks: VecDeque::new(), content: None };
        let names = table.named(names).await?;
        let place = |name: &str| match names.get(name.as_bytes()) {
            Some(handle) => Handle::take(&mut &handle[..]),
            None => Err(format!("the file is damaged: it has no block {name}")),
        };
        let properties = table.named(place("rocksdb.properties")?).await?;
        let is = |name: &str, byte: u8| {
            properties.get(name.as_bytes()).is_some_and(|it| it.starts_with(&[byte]))
        };
        let has_deltas = is("rocksdb.index.value.is.delta.encoded", 1);
        let mut indexes = vec![index.map_or_else(|| place("rocksdb.index"), Ok)?];
        if is("rocksdb.block.based.table.index.type", 2) {
            indexes = handles(&table.block(indexes[0]).await?, has_deltas, start)?;
        }
        for index in indexes {
            let handles = handles(&table.block(index).await?, has_deltas, start)?;
            table.blocks.extend(handles);
        }
        table.content = properties.get(CONTENT).map(|it| String::from_utf8_lossy(it).into_owned());
        Ok(table)
    }

    /// The next data blocks; `None` at the end.
    pub(crate) async fn next_blocks(&mut self) -> Result<Option<Blocks>, String> {
        let Some(first) = self.blocks.pop_front() else { return Ok(None) };
        let mut stored = vec![(first.offset, self.window.stored(first).await?)];
        while let Some(next) = self.blocks.front()
            && let Some(bytes) = self.window.held(next.offset, next.end())
        {
            stored.push((next.offset, bytes));
            self.blocks.pop_front();
        }
        Ok(Some(Blocks { checksums: self.checksums, stored }))
    }

    async fn block(&mut self, handle: Handle) -> Result<Vec<u8>, String> {
        self.checksums.unpack(&self.window.stored(handle).await?, handle.offset)
    }

    async fn named(&mut self, handle: Handle) -> Result<Named, String> {
        let mut named = Named::new();
        block::for_each(&self.block(handle).await?, |name, value| {
            named.insert(name.to_vec(), value.to_vec());
            Ok(true)
        })?;
        Ok(named)
    }
}

impl Blocks {
    /// Shows `visit` the keys and values in their order. Returns false once `visit` has.
    pub(crate) fn for_each(
        &self,
        mut visit: impl FnMut(&[u8], &[u8]) -> Result<bool, String>,
    ) -> Result<bool, String> {
        for (offset, stored) in &self.stored {
            let goes_on =
                block::for_each(&self.checksums.unpack(stored, *offset)?, |key, value| {
                    // The kind of the entry, and RocksDB's own number.
                    let (key, end) = key.split_last_chunk::<8>().ok_or("a key is too short")?;
                    match end[0] {
                        1 => visit(key, value),
                        kind => Err(format!("the file has an entry of kind {kind}")),
                    }
                })?;
            if !goes_on {
                return Ok(false);
            }
        }
        Ok(true)
    }
}

/// How blocks are checked, where the names of blocks lie, and before version 6 the index.
fn read_footer(footer: &[u8], size: u64) -> Result<(Checksums, Handle, Option<Handle>), String> {
    let mut checksums = Checksums { kind: footer[0], context: 0 };
    let mut rest = &footer[1..];
    match (&footer[41..]).get_u32_le() {
        2..=5 => Ok((checksums, Handle::take(&mut rest)?, Some(Handle::take(&mut rest)?))),
        6 | 7 => {
            // A second magic number, and the footer's own checksum.
            rest.advance(8);
            checksums.context = rest.get_u32_le();
            let names = u64::from(rest.get_u32_le());
            let offset = size.checked_sub(FOOTER as u64 + TRAILER + names).ok_or(CUT_OFF)?;
            Ok((checksums, Handle { offset, size: names }, None))
        }
        version => Err(format!("stores read no tables of version {version}")),
    }
}

/// The blocks to which an index, or a part of an index, leads. With `has_deltas` most handles tell
/// only how their size differs from that of the block before.
fn handles(index: &[u8], has_deltas: bool, start: &[u8]) -> Result<Vec<Handle>, String> {
    let mut rest = block::entries(index)?;
    let mut key = Vec::new();
    let mut last = None::<Handle>;
    let mut handles = Vec::new();
    while !rest.is_empty() {
        let (shared, more) = (block::varint(&mut rest)?, block::varint(&mut rest)?);
        if !has_deltas {
            block::varint(&mut rest)?;
        }
        block::next_key(&mut key, shared, more, &mut rest)?;
        let handle = match last.filter(|_| has_deltas && shared > 0) {
            None => Handle::take(&mut rest)?,
            Some(before) => {
                let change = block::varint(&mut rest)?;
                let change = (change >> 1) as i64 ^ -((change & 1) as i64);
                Handle { offset: before.end(), size: before.size.wrapping_add_signed(change) }
            }
        };
        last = Some(handle);
        // No key of a block is above its key in the index.
        if !handles.is_empty() || &key[..] >= start {
            handles.push(handle);
        }
    }
    Ok(handles)
}
