//! The pages of bbolt: B+trees, called buckets, below a root tree. Numbers are little endian.
//!
//! ```text
//!   page     id u64, kind u16, elements u16, further pages u32; elements; keys and values
//!   branch   offset u32, key length u32, child u64            an offset counts from its element
//!   leaf     flags u32, offset u32, key length u32, value length u32
//!   meta     magic u32, version u32, page size u32, flags u32, root u64, sequence u64,
//!            free list u64, pages u64, transaction u64, FNV-1a of all these
//!   bucket   a value in the root tree: root u64, sequence u64, and a leaf if the root is 0
//! ```

use std::io::{Read, Seek, SeekFrom};

use bytes::{Buf, BufMut, Bytes};

use crate::{FileError, damaged};

const MAGIC: u32 = 0xED0C_DAED;
const VERSION: u32 = 2;

const BRANCH: u16 = 1;
const LEAF: u16 = 2;
const META: u16 = 4;

/// The flag of a leaf's element whose value is a bucket.
const IS_BUCKET: u32 = 1;

const HEADER_BYTES: usize = 16;
const BUCKET_BYTES: usize = 16;
const META_BYTES: usize = 64;
pub(crate) const ELEMENT_BYTES: usize = 16;

/// The page size of written files. etcd takes the page size of the machine's memory.
pub(crate) const PAGE_BYTES: usize = 4_096;

/// The page of the root tree in written files, behind the two meta pages.
pub(crate) const ROOT_PAGE: u64 = 2;

/// Children of a written branch at most: so many of etcd's keys fit into one page.
const CHILDREN_MAX: usize = 100;

/// bbolt leaves up to four values in a leaf, however large.
const NODE_BYTES_MAX: u64 = 64 << 20;

/// A branch has two children or more, so no sound tree is deeper.
const DEPTH_MAX: usize = 64;

/// A key and its value.
pub(crate) type Pair = (Vec<u8>, Vec<u8>);

/// The first key of a node, and the node's page.
pub(crate) type Child = (Vec<u8>, u64);

fn fnv(bytes: &[u8]) -> u64 {
    let add = |hash: u64, byte: &u8| (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3);
    bytes.iter().fold(0xcbf2_9ce4_8422_2325, add)
}

/// The pages of a node whose elements, keys and values take so many bytes.
pub(crate) fn node_pages(bytes: usize) -> u64 {
    (HEADER_BYTES + bytes).div_ceil(PAGE_BYTES) as u64
}

/// The pages of all branches above so many leaves.
pub(crate) fn branch_pages(leaves: usize) -> u64 {
    let above = |nodes: &usize| (*nodes > 1).then(|| nodes.div_ceil(CHILDREN_MAX));
    std::iter::successors(above(&leaves), above).sum::<usize>() as u64
}

fn put_node(out: &mut Vec<u8>, id: u64, kind: u16, count: usize, body: &[u8]) -> u64 {
    let (pages, start) = (node_pages(body.len()), out.len());
    out.put_u64_le(id);
    out.put_u16_le(kind);
    out.put_u16_le(count.try_into().expect("a leaf ends long before"));
    out.put_u32_le(pages as u32 - 1);
    out.put_slice(body);
    out.resize(start + pages as usize * PAGE_BYTES, 0);
    pages
}

/// Appends pages 0 and 1 of a file of so many pages. bbolt rebuilds the missing free list.
pub(crate) fn put_metas(out: &mut Vec<u8>, pages: u64) {
    for id in 0..ROOT_PAGE {
        let mut meta = Vec::new();
        meta.extend([MAGIC, VERSION, PAGE_BYTES as u32, 0].map(u32::to_le_bytes).as_flattened());
        meta.extend([ROOT_PAGE, 0, u64::MAX, pages, id].map(u64::to_le_bytes).as_flattened());
        meta.put_u64_le(fnv(&meta));
        put_node(out, id, META, 0, &meta);
    }
}

/// Appends the root tree, from the names and root pages of the buckets.
pub(crate) fn put_root(out: &mut Vec<u8>, buckets: &[Child]) {
    let row = |(name, root): &Child| (name.clone(), [root.to_le_bytes(), [0; 8]].concat());
    let body = leaf_body(IS_BUCKET, &buckets.iter().map(row).collect::<Vec<_>>());
    assert_eq!(put_node(out, ROOT_PAGE, LEAF, buckets.len(), &body), 1);
}

/// Appends a leaf, and returns the number of its pages.
pub(crate) fn put_leaf(out: &mut Vec<u8>, id: u64, rows: &[Pair]) -> u64 {
    put_node(out, id, LEAF, rows.len(), &leaf_body(0, rows))
}

fn leaf_body(flags: u32, rows: &[Pair]) -> Vec<u8> {
    let (mut body, mut offset) = (Vec::new(), rows.len() * ELEMENT_BYTES);
    for (key, value) in rows {
        let element = [flags, (offset - body.len()) as u32, key.len() as u32, value.len() as u32];
        body.extend(element.map(u32::to_le_bytes).as_flattened());
        offset += key.len() + value.len();
    }
    for (key, value) in rows {
        body.put_slice(key);
        body.put_slice(value);
    }
    body
}

/// Appends the branches above the leaves, from page `first` on, and returns the number of their
/// pages. The root comes last.
pub(crate) fn put_branches(out: &mut Vec<u8>, first: u64, mut nodes: Vec<Child>) -> u64 {
    let mut id = first;
    while nodes.len() > 1 {
        let count = nodes.len().div_ceil(CHILDREN_MAX);
        let mut branches = Vec::with_capacity(count);
        for number in 0..count {
            // Equal shares, because bbolt panics at a branch with one child.
            let children = &nodes[nodes.len() * number / count..nodes.len() * (number + 1) / count];
            assert_eq!(put_node(out, id, BRANCH, children.len(), &branch_body(children)), 1);
            branches.push((children[0].0.clone(), id));
            id += 1;
        }
        nodes = branches;
    }
    id - first
}

fn branch_body(children: &[Child]) -> Vec<u8> {
    let (mut body, mut offset) = (Vec::new(), children.len() * ELEMENT_BYTES);
    for (key, page) in children {
        body.put_u32_le((offset - body.len()) as u32);
        body.put_u32_le(key.len() as u32);
        body.put_u64_le(*page);
        offset += key.len();
    }
    body.extend(children.iter().flat_map(|(key, _)| key));
    body
}

/// A row of a tree that is read.
#[derive(Clone)]
pub(crate) struct Row {
    pub(crate) key: Bytes,
    pub(crate) value: Bytes,
    /// Where the value begins in the file.
    pub(crate) offset: u64,
    pub(crate) is_bucket: bool,
}

/// The fields of a meta page that a reader needs.
#[derive(Clone, Copy)]
struct Meta {
    page_bytes: u64,
    root: u64,
    pages: u64,
    transaction: u64,
}

impl Meta {
    fn parse(page: &[u8]) -> Option<Self> {
        let mut meta = page.get(HEADER_BYTES..HEADER_BYTES + META_BYTES)?;
        let sum = fnv(&meta[..META_BYTES - 8]);
        let [magic, version, page_bytes, _] = [(); 4].map(|()| meta.get_u32_le());
        let [root, _, _, pages, transaction, stated] = [(); 6].map(|()| meta.get_u64_le());
        let is_size = page_bytes.is_power_of_two() && page_bytes >= 512;
        let meta = Self { page_bytes: page_bytes.into(), root, pages, transaction };
        (magic == MAGIC && version == VERSION && stated == sum && is_size).then_some(meta)
    }
}

/// A database to be read. No number in the file is trusted.
pub(crate) struct Database<R> {
    input: R,
    meta: Meta,
    /// The file's length.
    pub(crate) bytes: u64,
}

/// Where a walk through a tree stands.
pub(crate) struct Walk {
    /// The unvisited children of each branch on the way down, the next one last.
    branches: Vec<Vec<u64>>,
    rows: std::vec::IntoIter<Row>,
    last_key: Vec<u8>,
    /// No page is in a tree twice, so a longer walk runs in circles.
    pages_left: u64,
}

impl<R: Read + Seek> Database<R> {
    pub(crate) fn open(mut input: R) -> Result<Self, FileError> {
        let bytes = input.seek(SeekFrom::End(0))?;
        let mut head = |offset| {
            let mut head = Vec::new();
            input.seek(SeekFrom::Start(offset))?;
            input.by_ref().take((HEADER_BYTES + META_BYTES) as u64).read_to_end(&mut head)?;
            std::io::Result::Ok(head)
        };
        let start = head(0)?;
        if !start.get(HEADER_BYTES..).is_some_and(|it| it.starts_with(&MAGIC.to_le_bytes())) {
            return Err(FileError::Foreign(match start[..] {
                [] => "the file is empty",
                [0x1f, 0x8b, ..] => "the file is packed with gzip; unpack it first",
                [b'P', b'K', 3, 4, ..] => "the file is a zip archive; unpack it first",
                _ => "the file is no database of bbolt",
            }));
        }
        // bbolt goes back to the older state if one meta page is bad. A restore must not.
        let Some(first) = Meta::parse(&start) else { return damaged("page 0 is no meta page") };
        let second = Meta::parse(&head(first.page_bytes)?);
        let newer = second.filter(|second| second.transaction > first.transaction);
        let meta = newer.unwrap_or(first);
        let needs = meta.pages.saturating_mul(meta.page_bytes);
        if bytes < needs {
            return Err(FileError::CutOff { has: bytes, needs });
        }
        if second.is_none() {
            return damaged("page 1 is no meta page");
        }
        Ok(Self { input, meta, bytes })
    }

    /// The caller has bounded the length.
    pub(crate) fn read_at(&mut self, offset: u64, length: u64) -> Result<Bytes, FileError> {
        let mut bytes = vec![0; length as usize];
        self.input.seek(SeekFrom::Start(offset))?;
        self.input.read_exact(&mut bytes)?;
        Ok(bytes.into())
    }

    /// Begins a walk through a bucket, if there is one of this name.
    pub(crate) fn bucket(&mut self, name: &[u8]) -> Result<Option<Walk>, FileError> {
        let mut buckets = self.walk(vec![self.meta.root], Vec::new());
        while let Some(row) = self.next(&mut buckets)? {
            if row.key != name {
                continue;
            }
            let bad = || FileError::Damaged(format!("{} is no bucket", name.escape_ascii()));
            if !row.is_bucket || row.value.len() < BUCKET_BYTES {
                return Err(bad());
            }
            return Ok(Some(match (&row.value[..]).get_u64_le() {
                0 => {
                    let leaf = row.value.slice(BUCKET_BYTES..);
                    let rows = leaf_rows(&leaf, row.offset + BUCKET_BYTES as u64);
                    self.walk(Vec::new(), rows.ok_or_else(bad)?)
                }
                root => self.walk(vec![root], Vec::new()),
            }));
        }
        Ok(None)
    }

    fn walk(&self, pages: Vec<u64>, rows: Vec<Row>) -> Walk {
        let (branches, pages_left) = (vec![pages], self.meta.pages);
        Walk { branches, rows: rows.into_iter(), last_key: Vec::new(), pages_left }
    }

    /// The next row in key order.
    pub(crate) fn next(&mut self, walk: &mut Walk) -> Result<Option<Row>, FileError> {
        loop {
            if let Some(row) = walk.rows.next() {
                if row.key <= walk.last_key {
                    return damaged(format!("the row at byte {} is out of order", row.offset));
                }
                walk.last_key = row.key.to_vec();
                return Ok(Some(row));
            }
            let Some(children) = walk.branches.last_mut() else { return Ok(None) };
            let Some(id) = children.pop() else {
                walk.branches.pop();
                continue;
            };
            let node = self.node(id)?;
            let pages = node.len() as u64 / self.meta.page_bytes;
            if pages > walk.pages_left || walk.branches.len() > DEPTH_MAX {
                return damaged(format!("the tree runs in circles at page {id}"));
            }
            walk.pages_left -= pages;
            if let Some(rows) = leaf_rows(&node, id * self.meta.page_bytes) {
                walk.rows = rows.into_iter();
            } else if let Some(children) = elements(&node, BRANCH).filter(|it| it.len() > 0) {
                walk.branches.push(children.rev().map(|it| (&it[8..]).get_u64_le()).collect());
            } else {
                return damaged(format!("page {id} is neither a leaf nor a branch"));
            }
        }
    }

    /// A page with its further pages.
    fn node(&mut self, id: u64) -> Result<Bytes, FileError> {
        let Meta { page_bytes, pages, .. } = self.meta;
        if id >= pages {
            return damaged(format!("a tree leads to page {id} of {pages}"));
        }
        let header = self.read_at(id * page_bytes, HEADER_BYTES as u64)?;
        let length = u64::from((&header[12..]).get_u32_le()) + 1;
        if (&header[..]).get_u64_le() != id || length > pages - id {
            return damaged(format!("page {id} has a wrong header"));
        }
        if length * page_bytes > NODE_BYTES_MAX {
            let (has, limit) = ((length * page_bytes) >> 20, NODE_BYTES_MAX >> 20);
            let text = format!("page {id} holds {has} MiB of values, and the limit is {limit} MiB");
            return Err(FileError::TooLarge(text));
        }
        self.read_at(id * page_bytes, length * page_bytes)
    }
}

/// The elements of a node; `None` if the node is of another kind, or too short.
fn elements(node: &[u8], kind: u16) -> Option<std::slice::Chunks<'_, u8>> {
    let mut header = node.get(8..HEADER_BYTES)?;
    let (found, count) = (header.get_u16_le(), usize::from(header.get_u16_le()));
    let elements = node[HEADER_BYTES..].get(..count * ELEMENT_BYTES)?;
    (found == kind).then(|| elements.chunks(ELEMENT_BYTES))
}

/// The rows of a leaf that begins at `offset` in the file. Rows must not overlap, or a small file
/// could stand for a huge one.
fn leaf_rows(node: &Bytes, offset: u64) -> Option<Vec<Row>> {
    let elements = elements(node, LEAF)?;
    let mut end = HEADER_BYTES + elements.len() * ELEMENT_BYTES;
    let row = |(number, mut element): (usize, &[u8])| {
        let [flags, start, key, value] = [(); 4].map(|()| element.get_u32_le() as usize);
        let start = HEADER_BYTES + number * ELEMENT_BYTES + start;
        let middle = start + key;
        if start < end || middle + value > node.len() {
            return None;
        }
        end = middle + value;
        let (key, value) = (node.slice(start..middle), node.slice(middle..end));
        let is_bucket = flags & IS_BUCKET as usize != 0;
        Some(Row { key, value, offset: offset + middle as u64, is_bucket })
    };
    elements.enumerate().map(row).collect()
}
