//! Writes of data in an entry: the hottest path, so the bytes of protobuf are made and read by
//! hand.

use base::{Epoch, Index};
use bytes::Bytes;
use proto::raft_cmdpb;
use storage::engine::Cf;

use super::{CommandError, header};

pub(super) const HEADER: u8 = 0x0a;
pub(super) const REQUEST: u8 = 0x12;
pub(super) const CMD_TYPE: u8 = 0x08;
const PUT: u8 = 0x22;
const DELETE: u8 = 0x2a;
const DELETE_RANGE: u8 = 0x42;
const FIRST_BYTES: u8 = 0x0a;
const SECOND_BYTES: u8 = 0x12;
const THIRD_BYTES: u8 = 0x1a;
/// One write of an entry, borrowed from it. Keys are in the form in which regions are split; the
/// applier adds the prefix of the engine's key space.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Write<'a> {
    /// Sets a key.
    Put {
        /// Column family.
        cf: Cf,
        /// The key.
        key: &'a [u8],
        /// The value.
        value: &'a [u8],
    },
    /// Removes a key; a missing one is fine.
    Delete {
        /// Column family.
        cf: Cf,
        /// The key.
        key: &'a [u8],
    },
    /// Removes the keys of `[start, end)`. An empty `end` is unbounded.
    DeleteRange {
        /// Column family.
        cf: Cf,
        /// First key to remove.
        start: &'a [u8],
        /// First key to keep again.
        end: &'a [u8],
    },
}

/// The writes of one proposal, encoded.
#[derive(Clone, Debug, Default)]
pub struct Writes {
    /// Behind room for the header of their entry, if there are any.
    encoded: Vec<u8>,
    allowed_on_full_disk: bool,
    adds_data: bool,
    planned_at: Option<Index>,
}

impl Writes {
    /// None yet.
    pub fn new() -> Self {
        Self::default()
    }

    /// None yet, with room for `bytes` of keys, values and their framing.
    pub fn with_capacity(bytes: usize) -> Self {
        Self { encoded: Vec::with_capacity(HEADER_SIZE_MAX + bytes), ..Self::default() }
    }

    /// Lets the writes pass a full disk or an engine that lags. Such writes are few, and finish
    /// work that other clients wait for.
    pub fn allow_on_full_disk(&mut self) {
        self.allowed_on_full_disk = true;
    }

    /// Whether the writes may pass a full disk.
    pub fn allowed_on_full_disk(&self) -> bool {
        self.allowed_on_full_disk
    }

    /// Declares that the deleted ranges held no value of a transaction when entry `applied` was
    /// applied. The leader refuses the writes as stale if a later entry may have put one there.
    pub fn spare_values_after(&mut self, applied: Index) {
        self.planned_at = Some(applied);
    }

    /// The index that [`spare_values_after`](Self::spare_values_after) was given.
    pub(crate) fn planned_at(&self) -> Option<Index> {
        self.planned_at
    }

    /// Whether the writes put no value. A full disk takes such writes from its reserve.
    pub fn only_delete(&self) -> bool {
        !self.adds_data
    }

    /// Declares that the puts so far hold no values, but locks and records of deletions.
    pub fn count_as_deletions(&mut self) {
        self.adds_data = false;
    }

    /// Bytes these writes add to an entry.
    pub fn byte_size(&self) -> usize {
        self.body().len()
    }

    /// Whether writes of so many bytes stay alone: joining them would copy them, and save nothing.
    pub fn is_long(bytes: usize) -> bool {
        bytes >= LONG_BYTES
    }

    fn body(&self) -> &[u8] {
        self.encoded.get(HEADER_SIZE_MAX..).unwrap_or_default()
    }

    /// Whether there is nothing to write.
    pub fn is_empty(&self) -> bool {
        self.encoded.is_empty()
    }

    /// The writes, in order.
    pub fn iter(&self) -> impl Iterator<Item = Write<'_>> {
        let writes = WriteIter { fields: Fields::new(self.body()) };
        writes.map(|write| write.expect("it was encoded here"))
    }

    /// Sets `key` to `value`.
    pub fn put(&mut self, cf: Cf, key: &[u8], value: &[u8]) {
        self.adds_data = true;
        self.request(raft_cmdpb::CmdType::Put, PUT, cf, key, Some(value));
    }

    /// Removes `key`.
    pub fn delete(&mut self, cf: Cf, key: &[u8]) {
        self.request(raft_cmdpb::CmdType::Delete, DELETE, cf, key, None);
    }

    /// Removes the keys of `[start, end)`; an empty `end` is unbounded.
    pub fn delete_range(&mut self, cf: Cf, start: &[u8], end: &[u8]) {
        self.request(raft_cmdpb::CmdType::DeleteRange, DELETE_RANGE, cf, start, Some(end));
    }

    /// The buffer, if it is worth more than a copy: an entry stays in memory for a while, with
    /// little more than its own bytes.
    fn take_long(&mut self) -> Option<Vec<u8>> {
        let len = self.encoded.len();
        let room = self.encoded.capacity();
        let is_worth_it = len >= LONG_BYTES && room - len <= len / 8;
        is_worth_it.then(|| std::mem::take(&mut self.encoded))
    }

    /// `Request { cmd_type, kind { cf, first, second } }`: all three kinds have the same shape.
    fn request(
        &mut self,
        cmd_type: raft_cmdpb::CmdType,
        kind: u8,
        cf: Cf,
        first: &[u8],
        second: Option<&[u8]>,
    ) {
        let cf = cf_name(cf);
        let cf_size = if cf.is_empty() { 0 } else { field_size(cf.len()) };
        let inner = cf_size + field_size(first.len()) + second.map_or(0, |s| field_size(s.len()));
        let outer = 2 + field_size(inner);
        if self.encoded.is_empty() {
            self.encoded.reserve(HEADER_SIZE_MAX + field_size(outer));
            self.encoded.extend_from_slice(&[0; HEADER_SIZE_MAX]);
        }
        self.encoded.reserve(field_size(outer));
        self.length_delimited(REQUEST, outer);
        self.encoded.extend_from_slice(&[CMD_TYPE, cmd_type as u8]);
        self.length_delimited(kind, inner);
        if !cf.is_empty() {
            self.bytes(FIRST_BYTES, cf.as_bytes());
        }
        self.bytes(SECOND_BYTES, first);
        if let Some(second) = second {
            self.bytes(THIRD_BYTES, second);
        }
    }

    fn length_delimited(&mut self, tag: u8, len: usize) {
        self.encoded.push(tag);
        prost::encoding::encode_varint(len as u64, &mut self.encoded);
    }

    fn bytes(&mut self, tag: u8, bytes: &[u8]) {
        self.length_delimited(tag, bytes.len());
        self.encoded.extend_from_slice(bytes);
    }
}

/// The default family goes without a name, as clients send it.
fn cf_name(cf: Cf) -> &'static str {
    if cf == Cf::Default { "" } else { cf.name() }
}

fn field_size(len: usize) -> usize {
    1 + prost::length_delimiter_len(len) + len
}

/// Bytes of an entry's header, at most.
pub(crate) const HEADER_SIZE_MAX: usize = 32;

/// Writes of so many bytes become an entry without being copied.
const LONG_BYTES: usize = 64 << 10;

/// The entry of `pieces` proposed under `epoch`, which are parts of a flashback or are not.
pub(crate) fn encode_writes(epoch: Epoch, flashback: bool, mut pieces: Vec<Writes>) -> Bytes {
    let long = match &mut pieces[..] {
        [only] => only.take_long(),
        _ => None,
    };
    let size: usize = pieces.iter().map(Writes::byte_size).sum();
    let mut entry = Vec::with_capacity(HEADER_SIZE_MAX + size);
    prost::encoding::message::encode(1, &header(epoch, flashback), &mut entry);
    assert!(entry.len() <= HEADER_SIZE_MAX, "the header outgrew its bound");
    if let Some(mut encoded) = long {
        let start = HEADER_SIZE_MAX - entry.len();
        encoded[start..HEADER_SIZE_MAX].copy_from_slice(&entry);
        return Bytes::from(encoded).slice(start..);
    }
    pieces.iter().for_each(|piece| entry.extend_from_slice(piece.body()));
    entry.into()
}

/// Walks the writes of an entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct WriteIter<'a> {
    pub(super) fields: Fields<'a>,
}

impl<'a> Iterator for WriteIter<'a> {
    type Item = Result<Write<'a>, CommandError>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.fields.rest.is_empty() {
            return None;
        }
        let request = self.fields.expect(REQUEST, "a request");
        let write = request.and_then(|(_, body)| decode_write(self.fields.inside(body)));
        if write.is_err() {
            self.fields.rest = &[];
        }
        Some(write)
    }
}

fn decode_write(mut fields: Fields<'_>) -> Result<Write<'_>, CommandError> {
    fields.expect_byte(CMD_TYPE, "a command type")?;
    fields.varint()?;
    let (kind, inner) = fields.next_bytes()?;
    let mut fields = fields.inside(inner);
    let mut cf = Cf::Default;
    let mut first = &[][..];
    let mut second = &[][..];
    while !fields.rest.is_empty() {
        match fields.next_bytes()? {
            (FIRST_BYTES, name) => {
                cf = cf_of_name(name)
                    .ok_or_else(|| fields.inside(name).error("a column family's name"))?
            }
            (SECOND_BYTES, bytes) => first = bytes,
            (THIRD_BYTES, bytes) => second = bytes,
            _ => return Err(fields.error("a field of a write")),
        }
    }
    match kind {
        PUT => Ok(Write::Put { cf, key: first, value: second }),
        DELETE => Ok(Write::Delete { cf, key: first }),
        DELETE_RANGE => Ok(Write::DeleteRange { cf, start: first, end: second }),
        _ => Err(fields.error("a write that this version knows")),
    }
}

fn cf_of_name(name: &[u8]) -> Option<Cf> {
    Cf::ALL.into_iter().find(|cf| cf.name().as_bytes() == name)
}

/// A cursor over protobuf fields of the length-delimited kind.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Fields<'a> {
    pub(super) rest: &'a [u8],
    /// Where `rest` ends, counted from the start of the entry's data.
    end: usize,
}

impl<'a> Fields<'a> {
    pub(super) fn new(data: &'a [u8]) -> Self {
        Self { rest: data, end: data.len() }
    }

    /// Where the cursor stands, counted from the start of the entry's data.
    pub(super) fn offset(&self) -> usize {
        self.end - self.rest.len()
    }

    /// A cursor over `field`, which this cursor has just passed.
    fn inside(&self, field: &'a [u8]) -> Self {
        assert!(field.len() <= self.offset(), "the field lies before the cursor");
        Self { rest: field, end: self.offset() }
    }

    fn error(&self, what: &'static str) -> CommandError {
        CommandError { what, offset: self.offset() }
    }

    fn expect_byte(&mut self, byte: u8, what: &'static str) -> Result<(), CommandError> {
        match self.rest.split_first() {
            Some((&first, rest)) if first == byte => self.rest = rest,
            _ => return Err(self.error(what)),
        }
        Ok(())
    }

    #[inline]
    fn varint(&mut self) -> Result<u64, CommandError> {
        match self.rest.split_first() {
            Some((&byte, rest)) if byte < 0x80 => {
                self.rest = rest;
                Ok(u64::from(byte))
            }
            _ => self.long_varint(),
        }
    }

    /// Out of line, so that the usual case is small enough to be inlined.
    #[inline(never)]
    fn long_varint(&mut self) -> Result<u64, CommandError> {
        prost::encoding::decode_varint(&mut self.rest)
            .map_err(|_| self.error("a variable-length number"))
    }

    #[inline]
    fn next_bytes(&mut self) -> Result<(u8, &'a [u8]), CommandError> {
        let (&tag, rest) = self.rest.split_first().ok_or_else(|| self.error("a field"))?;
        self.rest = rest;
        let len = self.varint()? as usize;
        let (bytes, rest) =
            self.rest.split_at_checked(len).ok_or_else(|| self.error("a field's bytes"))?;
        self.rest = rest;
        Ok((tag, bytes))
    }

    pub(super) fn expect(
        &mut self,
        tag: u8,
        what: &'static str,
    ) -> Result<(u8, &'a [u8]), CommandError> {
        match self.next_bytes() {
            Ok(field) if field.0 == tag => Ok(field),
            _ => Err(self.error(what)),
        }
    }
}

#[cfg(test)]
mod tests {
    use prost::Message;

    use super::super::{Command, decode};
    use super::*;

    const EPOCH: Epoch = Epoch { conf_ver: 3, version: 300 };

    #[test]
    fn an_error_counts_its_offset_from_the_start_of_the_entry() {
        let mut entry = encode_writes(EPOCH, false, vec![sample()]).to_vec();
        let name = entry.windows(4).position(|bytes| bytes == b"lock").expect("the second write");
        entry[name] = b'x';
        let Ok(Command::Writes { mut writes, .. }) = decode(&entry) else { panic!("no writes") };
        let error = CommandError { what: "a column family's name", offset: name };
        assert_eq!(writes.find_map(Result::err), Some(error));
    }

    fn sample() -> Writes {
        let mut writes = Writes::new();
        writes.put(Cf::Default, b"k", &[7; 300]);
        writes.put(Cf::Lock, b"", b"");
        writes.delete(Cf::Write, b"d");
        writes.delete_range(Cf::Default, b"a", b"");
        writes
    }

    #[test]
    fn writes_come_back_in_order() {
        let one = sample();
        let two = sample();
        let data = encode_writes(EPOCH, true, vec![one, two]);
        let Ok(Command::Writes { epoch, flashback, writes }) = decode(&data) else {
            panic!("no writes")
        };
        assert_eq!((epoch, flashback), (EPOCH, true));
        let writes: Vec<_> = writes.map(|write| write.expect("valid")).collect();
        assert_eq!(writes.len(), 8);
        assert_eq!(writes[0], Write::Put { cf: Cf::Default, key: b"k", value: &[7; 300] });
        assert_eq!(writes[1], Write::Put { cf: Cf::Lock, key: b"", value: b"" });
        assert_eq!(writes[2], Write::Delete { cf: Cf::Write, key: b"d" });
        assert_eq!(writes[3], Write::DeleteRange { cf: Cf::Default, start: b"a", end: b"" });
        assert_eq!(writes[..4], writes[4..]);
    }

    #[test]
    fn long_writes_become_the_same_entry() {
        let mut long = Writes::new();
        long.put(Cf::Default, b"k", &vec![7; LONG_BYTES]);
        let place = long.body().as_ptr();
        let entry = encode_writes(EPOCH, true, vec![long.clone(), Writes::new()]);
        let taken = encode_writes(EPOCH, true, vec![long]);
        assert_eq!(taken, entry);
        assert!(taken.as_ptr_range().contains(&place), "they were copied");
    }

    #[test]
    fn the_generated_type_reads_the_same() {
        let data = encode_writes(EPOCH, false, vec![sample()]);
        let command = raft_cmdpb::RaftCmdRequest::decode(&data[..]).expect("protobuf");
        assert_eq!(command.header.expect("set").region_epoch.expect("set").version, 300);
        let requests = command.requests;
        assert_eq!(requests.len(), 4);
        let put = requests[0].put.as_ref().expect("put");
        assert_eq!((&put.cf[..], &put.key[..], put.value.len()), ("", &b"k"[..], 300));
        assert_eq!(requests[1].put.as_ref().expect("put").cf, "lock");
        assert_eq!(requests[2].delete.as_ref().expect("delete").cf, "write");
        assert_eq!(requests[3].delete_range.as_ref().expect("range").start_key, "a");
        assert_eq!(requests[3].cmd_type, raft_cmdpb::CmdType::DeleteRange as i32);
    }

    #[test]
    fn damage_is_an_error_and_never_a_panic() {
        let data = encode_writes(EPOCH, false, vec![sample()]);
        for cut in 0..data.len() {
            walk(&data[..cut]);
        }
        for at in 0..data.len() {
            for bit in 0..8 {
                let mut damaged = data.to_vec();
                damaged[at] ^= 1 << bit;
                walk(&damaged);
            }
        }
        assert!(decode(b"").is_err());
    }

    fn walk(data: &[u8]) {
        if let Ok(Command::Writes { writes, .. }) = decode(data) {
            assert!(writes.count() <= 4);
        }
    }
}
