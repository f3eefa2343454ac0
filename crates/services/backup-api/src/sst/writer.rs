//! Writes a table in memory: version 2 with CRC-32C, which every release of TiKV reads.

use prost::encoding::encode_varint;

use super::block::{CONTENT, CRC32C, Checksums, Codec, FOOTER, Handle, MAGIC};

/// Bytes of a data block before packing. TiKV's default for its own tables.
const BLOCK_BYTES: usize = 32 << 10;

/// Every so many entries of a data block have their whole key.
const RESTART_INTERVAL: usize = 16;

/// Behind each key: "a value", and the number 0 that all entries of an external file have.
const KEY_END: [u8; 8] = [1, 0, 0, 0, 0, 0, 0, 0];

/// A table that is being written.
pub(crate) struct TableWriter {
    codec: Codec,
    file: Vec<u8>,
    data: BlockWriter,
    index: BlockWriter,
    key: Vec<u8>,
    entries: u64,
    key_bytes: u64,
    value_bytes: u64,
}

impl TableWriter {
    pub(crate) fn new(codec: Codec) -> Self {
        Self {
            codec,
            file: Vec::new(),
            data: BlockWriter::new(RESTART_INTERVAL),
            index: BlockWriter::new(1),
            key: Vec::new(),
            entries: 0,
            key_bytes: 0,
            value_bytes: 0,
        }
    }

    /// Adds an entry. Keys must ascend.
    pub(crate) fn put(&mut self, key: &[u8], value: &[u8]) {
        let last = self.key.strip_suffix(&KEY_END);
        assert!(last.is_none_or(|last| last < key), "the keys of a table ascend");
        self.key.clear();
        self.key.extend_from_slice(key);
        self.key.extend_from_slice(&KEY_END);
        self.data.add(&self.key, value);
        self.entries += 1;
        self.key_bytes += self.key.len() as u64;
        self.value_bytes += value.len() as u64;
        if self.data.bytes.len() >= BLOCK_BYTES {
            self.end_block();
        }
    }

    /// Bytes of the file so far.
    pub(crate) fn size(&self) -> usize {
        self.file.len()
    }

    /// The file, which says that its rows are `content`; `None` without an entry.
    pub(crate) fn finish(mut self, content: &str) -> Option<Vec<u8>> {
        if self.entries == 0 {
            return None;
        }
        self.end_block();
        let (data_size, blocks) = (self.file.len() as u64, self.index.count as u64);
        let index = self.index.finish();
        let index = self.append(&index, None);
        let mut properties = BlockWriter::new(usize::MAX);
        // By name. A reader of external files wants their version and their number.
        for (name, value) in [
            (CONTENT, content.as_bytes().to_vec()),
            (b"rocksdb.block.based.table.index.type", vec![0; 4]),
            (b"rocksdb.column.family.id", number(i32::MAX as u64)),
            (b"rocksdb.comparator", b"leveldb.BytewiseComparator".to_vec()),
            (b"rocksdb.compression", self.codec.name().into()),
            (b"rocksdb.data.size", number(data_size)),
            (b"rocksdb.external_sst_file.global_seqno", vec![0; 8]),
            (b"rocksdb.external_sst_file.version", 2u32.to_le_bytes().into()),
            (b"rocksdb.index.size", number(index.end() - index.offset)),
            (b"rocksdb.num.data.blocks", number(blocks)),
            (b"rocksdb.num.entries", number(self.entries)),
            (b"rocksdb.raw.key.size", number(self.key_bytes)),
            (b"rocksdb.raw.value.size", number(self.value_bytes)),
        ] {
            properties.add(name, &value);
        }
        let mut names = BlockWriter::new(1);
        names.add(b"rocksdb.properties", &self.append(&properties.finish(), None).encode());
        let mut footer =
            [vec![CRC32C], self.append(&names.finish(), None).encode(), index.encode()].concat();
        footer.resize(FOOTER - 12, 0);
        footer.extend(2u32.to_le_bytes().into_iter().chain(MAGIC.to_le_bytes()));
        self.file.extend(footer);
        Some(self.file)
    }

    fn end_block(&mut self) {
        if self.data.count > 0 {
            let block = self.data.finish();
            let handle = self.append(&block, Some(self.codec));
            self.index.add(&self.key, &handle.encode());
        }
    }

    fn append(&mut self, block: &[u8], codec: Option<Codec>) -> Handle {
        let packed = codec.and_then(|codec| codec.pack(block));
        let (content, codec) = packed.as_ref().map_or((block, 0), |(bytes, it)| (bytes, *it));
        let handle = Handle { offset: self.file.len() as u64, size: content.len() as u64 };
        let sum = Checksums { kind: CRC32C, context: 0 }.of(content, codec, handle.offset);
        self.file.extend_from_slice(content);
        self.file.push(codec);
        self.file.extend(sum.ok().flatten().expect("the kind is known").to_le_bytes());
        handle
    }
}

fn number(value: u64) -> Vec<u8> {
    let mut bytes = Vec::new();
    encode_varint(value, &mut bytes);
    bytes
}

struct BlockWriter {
    restart_interval: usize,
    bytes: Vec<u8>,
    /// The offsets of the entries that have their whole key.
    restarts: Vec<u32>,
    last: Vec<u8>,
    count: usize,
}

impl BlockWriter {
    fn new(restart_interval: usize) -> Self {
        Self {
            restart_interval,
            bytes: Vec::new(),
            restarts: Vec::new(),
            last: Vec::new(),
            count: 0,
        }
    }

    fn add(&mut self, key: &[u8], value: &[u8]) {
        if self.count.is_multiple_of(self.restart_interval) {
            self.restarts.push(self.bytes.len() as u32);
            self.last.clear();
        }
        let shared = self.last.iter().zip(key).take_while(|(a, b)| a == b).count();
        for length in [shared, key.len() - shared, value.len()] {
            encode_varint(length as u64, &mut self.bytes);
        }
        self.bytes.extend_from_slice(&key[shared..]);
        self.bytes.extend_from_slice(value);
        self.last.clear();
        self.last.extend_from_slice(key);
        self.count += 1;
    }

    /// The block. The next entry begins another block.
    fn finish(&mut self) -> Vec<u8> {
        let Self { mut bytes, restarts, .. } =
            std::mem::replace(self, Self::new(self.restart_interval));
        let count = restarts.len() as u32;
        bytes.extend(restarts.into_iter().chain([count]).flat_map(u32::to_le_bytes));
        bytes
    }
}
