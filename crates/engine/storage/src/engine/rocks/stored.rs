//! Reads a file of RocksDB without RocksDB, encrypted or not.

use std::fs::File;
use std::io::{self, ErrorKind};
use std::os::unix::fs::FileExt;
use std::path::Path;

use encryption::header::{self, Header};
use encryption::{KeyStream, Keyring};

/// An open file. Offsets count the header of an encrypted file.
pub(super) struct Stored {
    file: File,
    stream: Option<KeyStream>,
    /// Where the content begins.
    pub(super) start: u64,
    /// The length of the file when it was opened.
    pub(super) length: u64,
}

impl Stored {
    /// `None`: the key of the file is unknown, which RocksDB's error will say.
    pub(super) fn open(path: &Path, keys: Option<&Keyring>) -> io::Result<Option<Self>> {
        let file = File::open(path)?;
        let plain = Self { length: file.metadata()?.len(), file, stream: None, start: 0 };
        match header::decode(&plain.read_raw(0, header::BYTES as u64)?) {
            Header::Plain | Header::Cut => Ok(Some(plain)),
            Header::Sealed(seal) => {
                let (stream, start) = (keys.and_then(|it| it.stream(&seal).ok()), header::BYTES);
                Ok(stream.is_some().then_some(Self { stream, start: start as u64, ..plain }))
            }
            Header::Damaged => {
                let text = "the header of the encrypted file is damaged";
                Err(io::Error::new(ErrorKind::InvalidData, text))
            }
        }
    }

    /// The bytes as they lie on the disk: `most` of them, or fewer at the file's end.
    pub(super) fn read_raw(&self, offset: u64, most: u64) -> io::Result<Vec<u8>> {
        let mut bytes = vec![0; self.length.saturating_sub(offset).min(most) as usize];
        self.file.read_exact_at(&mut bytes, offset).map(|()| bytes)
    }

    /// The same bytes as RocksDB sees them.
    pub(super) fn read(&self, offset: u64, most: u64) -> io::Result<Vec<u8>> {
        let mut bytes = self.read_raw(offset, most)?;
        self.stream.iter().for_each(|stream| stream.apply(offset - self.start, &mut bytes));
        Ok(bytes)
    }
}

/// RocksDB's checksum of the bytes, as it is stored (`util/crc32c.h`).
pub(super) fn masked_crc(bytes: &[u8]) -> [u8; 4] {
    let crc = crc_fast::checksum(crc_fast::CrcAlgorithm::Crc32Iscsi, bytes) as u32;
    crc.rotate_right(15).wrapping_add(0xa282_ead8).to_le_bytes()
}
