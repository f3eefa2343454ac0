//! Repairs requests whose `:authority` is not a valid authority.
//!
//! Clients of etcd put the endpoint into `:authority` as configured, and manuals write endpoints as
//! URLs: `http://10.0.0.1:2379`, or `#initially=[http://10.0.0.1:2379]`. Go servers accept any text
//! there. Our HTTP library resets such a stream before our code sees it, and has no setting to
//! prevent that. So the text is repaired before the library reads it.
//!
//! ```text
//!   socket ── frames of the first request ── authority is well-formed ──> all else passes as it is
//!                                         └─ it is not: the same in every request that follows
//! ```
//!
//! The new text is as long as the old one: both sides keep a table of recent headers (HPACK, RFC
//! 7541) and drop its oldest entries by their length. The node never reads the authority.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use hyper::http::uri::Authority;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// The connection preface of an HTTP/2 client.
const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

/// Length, type, flags, stream.
const FRAME_HEAD: usize = 9;

/// Maximum frame payload, unless the server allows more, which this server does not.
const FRAME_MAX: usize = 16 << 10;

const HEADERS: u8 = 1;
const FLAG_PADDED: u8 = 0x08;
const FLAG_PRIORITY: u8 = 0x20;

/// The place of `:authority` in the table that all clients share.
const AUTHORITY: usize = 1;

/// So much is read at once while frames are looked at.
const READ_BYTES: usize = 4 << 10;

/// The HPACK Huffman codes by length in bits: codes of equal length are consecutive, and are
/// followed by the codes of the next length. Longer codes do not occur in text.
const CODES: [(u32, &[u8]); 10] = [
    (5, b"012aceiost"),
    (6, b" %-./3456789=A_bdfghlmnpru"),
    (7, b":BCDEFGHIJKLMNOPQRSTUVWYjkqvwxyz"),
    (8, b"&*,;XZ"),
    (10, b"!\"()?"),
    (11, b"'+|"),
    (12, b"#>"),
    (13, b"\0$@[]~"),
    (14, b"^}"),
    (15, b"<`{"),
];

/// A connection on which every request has an authority that can be read.
pub struct Mended<S> {
    stream: S,
    filter: Filter,
    /// Filtered bytes for the reader; `taken` counts the bytes already read.
    ready: Vec<u8>,
    taken: usize,
}

impl<S> Mended<S> {
    /// Wraps a connection from which nothing has been read yet.
    pub fn new(stream: S) -> Self {
        Self { stream, filter: Filter::default(), ready: Vec::new(), taken: 0 }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Mended<S> {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        loop {
            let left = &this.ready[this.taken..];
            if !left.is_empty() {
                let count = left.len().min(buffer.remaining());
                buffer.put_slice(&left[..count]);
                this.taken += count;
                return Poll::Ready(Ok(()));
            }
            if this.filter.passes() {
                return Pin::new(&mut this.stream).poll_read(context, buffer);
            }
            let mut came = [0; READ_BYTES];
            let mut came = ReadBuf::new(&mut came);
            ready!(Pin::new(&mut this.stream).poll_read(context, &mut came))?;
            if came.filled().is_empty() {
                return Poll::Ready(Ok(()));
            }
            (this.ready, this.taken) = (this.filter.take(came.filled()), 0);
        }
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Mended<S> {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.get_mut().stream).poll_write(context, bytes)
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().stream).poll_flush(context)
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().stream).poll_shutdown(context)
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        parts: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.get_mut().stream).poll_write_vectored(context, parts)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }
}

/// The kind of connection, as detected so far.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Kind {
    /// Not yet known.
    #[default]
    New,
    /// HTTP/2, without a request so far.
    Http2,
    /// The connection's requests need repair.
    Malformed,
    /// Nothing is to be done.
    WellFormed,
}

/// The bytes of a client, mended.
#[derive(Debug, Default)]
struct Filter {
    kind: Kind,
    /// The beginning of a frame that has not come whole.
    waiting: Vec<u8>,
    /// Remaining bytes of a frame that passes through unchanged.
    passing: usize,
}

impl Filter {
    /// Whether the rest of the stream passes through unchanged, with no bytes buffered.
    fn passes(&self) -> bool {
        self.kind == Kind::WellFormed
    }

    /// Takes received bytes, and returns the new and buffered bytes that are ready to be read.
    fn take(&mut self, came: &[u8]) -> Vec<u8> {
        self.waiting.extend_from_slice(came);
        let mut bytes = std::mem::take(&mut self.waiting);
        let mut read = Vec::with_capacity(bytes.len());
        let mut at = 0;
        if self.kind == Kind::New {
            let known = bytes.len().min(PREFACE.len());
            if bytes[..known] != PREFACE[..known] {
                self.kind = Kind::WellFormed;
            } else if known == PREFACE.len() {
                (self.kind, self.passing) = (Kind::Http2, known);
            }
        }
        while !matches!(self.kind, Kind::New | Kind::WellFormed) {
            let passing = self.passing.min(bytes.len() - at);
            read.extend_from_slice(&bytes[at..at + passing]);
            (at, self.passing) = (at + passing, self.passing - passing);
            let Some(&[a, b, c, kind, flags, ..]) = bytes[at..].get(..FRAME_HEAD) else { break };
            let length = usize::from(a) << 16 | usize::from(b) << 8 | usize::from(c);
            if kind != HEADERS || length > FRAME_MAX {
                self.passing = FRAME_HEAD + length;
                continue;
            }
            let Some(frame) = bytes[at..].get(..FRAME_HEAD + length) else { break };
            let mended = mended(frame, flags);
            self.kind = match (&mended, self.kind) {
                (None, Kind::Http2) => Kind::WellFormed,
                _ => Kind::Malformed,
            };
            read.extend_from_slice(mended.as_deref().unwrap_or(frame));
            at += frame.len();
        }
        if self.kind == Kind::WellFormed {
            read.extend_from_slice(&bytes[at..]);
        } else {
            self.waiting = bytes.split_off(at);
        }
        read
    }
}

/// The frame of a request with an authority that can be read, unless it has one.
fn mended(frame: &[u8], flags: u8) -> Option<Vec<u8>> {
    let mut block = FRAME_HEAD;
    block += if flags & FLAG_PADDED != 0 { 1 } else { 0 };
    block += if flags & FLAG_PRIORITY != 0 { 5 } else { 0 };
    let (start, end, text) = authority(frame, block)?;
    if Authority::try_from(&text[..]).is_ok() {
        return None;
    }
    let is_plain = |byte: &u8| byte.is_ascii_alphanumeric() || b"-._".contains(byte);
    let text: Vec<u8> = text.iter().map(|byte| if is_plain(byte) { *byte } else { b'-' }).collect();
    let mut mended = frame[..start].to_vec();
    write_length(&mut mended, text.len());
    mended.extend(text);
    mended.extend_from_slice(&frame[end..]);
    // A header block that would overflow its frame is left unchanged: no client sends one.
    let length = mended.len() - FRAME_HEAD;
    let bytes = u32::try_from(length).ok().filter(|_| length <= FRAME_MAX)?.to_be_bytes();
    mended[..3].copy_from_slice(&bytes[1..]);
    Some(mended)
}

/// The position of the authority in a frame, including the length prefix, and its text. `None` if
/// the frame has no authority, or refers to the authority of an earlier request.
fn authority(frame: &[u8], block: usize) -> Option<(usize, usize, Vec<u8>)> {
    let mut at = block;
    while let Some(first) = frame.get(at) {
        let name = match first {
            0x80.. => {
                read_number(frame, &mut at, 7)?;
                continue;
            }
            0x40.. => read_number(frame, &mut at, 6)?,
            0x20.. => {
                read_number(frame, &mut at, 5)?;
                continue;
            }
            _ => read_number(frame, &mut at, 4)?,
        };
        if name == 0 {
            read_text(frame, &mut at)?;
        }
        let start = at;
        let (is_coded, text) = read_text(frame, &mut at)?;
        if name == AUTHORITY {
            let text = if is_coded { decode(text)? } else { text.to_vec() };
            return Some((start, at, text));
        }
    }
    None
}

/// A number that begins in the lower bits of a byte.
fn read_number(bytes: &[u8], at: &mut usize, bits: u32) -> Option<usize> {
    let mask = (1 << bits) - 1;
    let mut number = usize::from(*bytes.get(*at)?) & mask;
    *at += 1;
    if number < mask {
        return Some(number);
    }
    // No length of a frame needs more.
    for shift in [0, 7, 14] {
        let byte = usize::from(*bytes.get(*at)?);
        *at += 1;
        number += (byte & 0x7f) << shift;
        if byte < 0x80 {
            return Some(number);
        }
    }
    None
}

fn write_length(bytes: &mut Vec<u8>, length: usize) {
    let Some(mut rest) = length.checked_sub(0x7f) else {
        bytes.push(length as u8);
        return;
    };
    bytes.push(0x7f);
    while rest >= 0x80 {
        bytes.push(0x80 | (rest & 0x7f) as u8);
        rest >>= 7;
    }
    bytes.push(rest as u8);
}

/// Whether a text is coded, and its bytes.
fn read_text<'a>(bytes: &'a [u8], at: &mut usize) -> Option<(bool, &'a [u8])> {
    let is_coded = bytes.get(*at)? & 0x80 != 0;
    let length = read_number(bytes, at, 7)?;
    let text = bytes.get(*at..*at + length)?;
    *at += length;
    Some((is_coded, text))
}

/// Decodes a Huffman-coded string.
fn decode(coded: &[u8]) -> Option<Vec<u8>> {
    let mut text = Vec::new();
    let mut code = 0;
    let mut length = 0;
    for bit in coded.iter().flat_map(|byte| (0..8).rev().map(move |bit| u32::from(byte >> bit & 1)))
    {
        (code, length) = (code << 1 | bit, length + 1);
        if let Some(symbol) = symbol(code, length) {
            text.push(symbol);
            (code, length) = (0, 0);
        } else if length > 15 {
            return None;
        }
    }
    // The last byte is filled with ones.
    (length < 8).then_some(text)
}

fn symbol(code: u32, length: u32) -> Option<u8> {
    let mut first = 0;
    let mut shorter = 0;
    for (bits, symbols) in CODES {
        first <<= bits - shorter;
        if bits == length {
            return symbols.get(usize::try_from(code.checked_sub(first)?).ok()?).copied();
        }
        (first, shorter) = (first + symbols.len() as u32, bits);
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `http://127.0.0.1:2379` as clients in Go write it, with its length.
    const CODED: [u8; 16] = [
        0x8f, 0x9d, 0x29, 0xae, 0xe3, 0x0c, 0x04, 0x4e, 0xae, 0x05, 0xc0, 0xb8, 0x6e, 0x09, 0x97,
        0x5f,
    ];

    fn frame(kind: u8, flags: u8, payload: &[u8]) -> Vec<u8> {
        let length = u32::try_from(payload.len()).unwrap().to_be_bytes();
        [&length[1..], &[kind, flags, 0, 0, 0, 1], payload].concat()
    }

    /// `:method POST`, `:scheme http`, an authority, and a header that comes after it.
    fn head(authority: &[u8]) -> Vec<u8> {
        let length = u8::try_from(authority.len()).unwrap();
        [&[0x83, 0x86, 0x41, length], authority, &[0x00, 1, b'a', 1, b'b']].concat()
    }

    fn through(bytes: &[u8], piece: usize) -> Vec<u8> {
        let mut filter = Filter::default();
        bytes.chunks(piece).flat_map(|came| filter.take(came)).collect()
    }

    #[test]
    fn urls_become_authorities_of_the_same_length_in_every_request() {
        let url = frame(HEADERS, 4, &head(b"http://10.0.0.1:2379"));
        let list = frame(HEADERS, 4, &head(b"#initially=[http://a:1;http://b:1]"));
        let data = frame(0, 1, &[7; 9_000]);
        let settings = frame(4, 0, &[]);
        let sent = [PREFACE, &settings, &url, &data, &list, &data].concat();
        let mended = [
            PREFACE,
            &settings,
            &frame(HEADERS, 4, &head(b"http---10.0.0.1-2379")),
            &data,
            &frame(HEADERS, 4, &head(b"-initially--http---a-1-http---b-1-")),
            &data,
        ];
        for piece in [1, 7, 4_096, 1 << 20] {
            assert_eq!(through(&sent, piece), mended.concat(), "in pieces of {piece}");
        }
        Authority::try_from("-initially--http---a-1-http---b-1-").unwrap();
    }

    #[test]
    fn well_formed_requests_pass_unchanged() {
        let good = frame(HEADERS, 4, &head(b"10.0.0.1:2379"));
        // Nothing is looked at after a first request that is as it should be.
        let bad = frame(HEADERS, 4, &head(b"http://a"));
        let http1 = b"GET /status HTTP/1.1\r\nHost: a\r\n\r\n";
        for sent in [[PREFACE, &good, &bad].concat(), http1.to_vec(), b"PRI * HTTP/1".to_vec()] {
            for piece in [1, 30, 4_096] {
                assert_eq!(through(&sent, piece), sent);
            }
        }
    }

    #[test]
    fn coded_texts_and_padded_frames_are_read_as_well() {
        let text = decode(&CODED[1..]).unwrap();
        assert_eq!(text, b"http://127.0.0.1:2379");
        let coded = [&[0x83, 0x41][..], &CODED].concat();
        let plain = [&[0x83, 0x41, 21][..], b"http---127.0.0.1-2379"].concat();
        let padded = |block: &[u8]| [&[2, 0, 0, 0, 0, 9], block, &[0, 0]].concat();
        let flags = FLAG_PADDED | FLAG_PRIORITY;
        let sent = [PREFACE, &frame(HEADERS, flags, &padded(&coded))].concat();
        let mended = [PREFACE, &frame(HEADERS, flags, &padded(&plain))].concat();
        assert_eq!(through(&sent, 4_096), mended);
    }

    #[test]
    fn long_texts_have_a_length_of_several_bytes() {
        for length in [0, 126, 127, 128, 255, 256, 9_000] {
            let mut bytes = Vec::new();
            write_length(&mut bytes, length);
            assert_eq!(read_number(&bytes, &mut 0, 7), Some(length));
        }
    }

    #[test]
    fn malformed_header_blocks_are_left_to_the_library() {
        for block in
            [&[0x41, 9, b'a'][..], &[0x41], &[0x7f, 0xff, 0xff, 0xff, 0xff], &[0x41, 0x81, 0]]
        {
            let sent = [PREFACE, &frame(HEADERS, 4, block)].concat();
            assert_eq!(through(&sent, 4_096), sent);
        }
    }
}
