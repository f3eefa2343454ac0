//! Encryption of a backup, with AES-256-GCM.
//!
//! ```text
//!   the user's key ──HMAC(id, timestamp)──▶ the backup's key ──HMAC(name)──▶ a file's key
//! ```
//!
//! Stores get the backup's key alone. No name is written twice with different rows, so a file's key
//! seals one message, and the nonce can be fixed. A file cannot pass for another.

use bytes::Bytes;
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey};
use ring::hmac;

use super::hex::{from_hex, to_hex};

/// Bytes that sealing adds.
pub(super) const TAG_BYTES: usize = 16;

/// A key is not stretched, so a short one could be guessed.
const SECRET_BYTES: std::ops::RangeInclusive<usize> = 32..=4_096;

/// The key in a user's file.
#[derive(Clone)]
pub struct MasterKey(Vec<u8>);

impl MasterKey {
    /// The key in a file of random bytes, or of random text as editors and shells save text: the
    /// encoding, blanks, line ends and the case of hex digits do not count.
    pub fn parse(file: &[u8]) -> Result<Self, String> {
        let text = text_of(file);
        let secret = text.as_deref().map_or(file, str::as_bytes);
        if !SECRET_BYTES.contains(&secret.len()) {
            let (least, most) = SECRET_BYTES.into_inner();
            let length = if secret.len() > most { "more".into() } else { secret.len().to_string() };
            return Err(format!(
                "a key has {least} to {most} random bytes or characters, and the file has \
                 {length}: `openssl rand -hex 32` makes a key"
            ));
        }
        let digits = text.as_deref().and_then(from_hex);
        Ok(Self(digits.unwrap_or_else(|| secret.to_vec())))
    }

    /// The key as a schedule keeps it.
    pub fn secret(&self) -> Bytes {
        self.0.clone().into()
    }

    /// Takes the bytes as they are; the keys of backups are derived from them.
    pub fn of_secret(secret: &[u8]) -> Self {
        Self(secret.to_vec())
    }

    pub(crate) fn for_backup(&self, id: &str, timestamp: u64) -> Cipher {
        Cipher(derive(&self.0, format!("backup {id} {timestamp}")))
    }
}

/// The keys with which backups are read. A key is required once it is given: with the right to
/// write to a place, anybody could put a plain backup where an encrypted one was.
#[derive(Clone, Default)]
pub struct GivenKeys {
    keys: Vec<MasterKey>,
    allows_plain: bool,
}

impl GivenKeys {
    /// Without a key, plain backups are read.
    pub fn new(keys: impl IntoIterator<Item = MasterKey>) -> Self {
        Self { keys: keys.into_iter().collect(), allows_plain: false }
    }

    /// The same keys, with which plain backups are read or not.
    pub fn allowing_plain(self, allows_plain: bool) -> Self {
        Self { allows_plain, ..self }
    }

    /// The keys, in the order in which they were given.
    pub fn iter(&self) -> impl Iterator<Item = &MasterKey> {
        self.keys.iter()
    }

    pub(crate) fn refuses_plain(&self) -> bool {
        !self.keys.is_empty() && !self.allows_plain
    }
}

/// The text without blanks. ASCII in UTF-16 or UTF-32 is ASCII among zeros.
fn text_of(file: &[u8]) -> Option<String> {
    let narrow: Vec<u8> = file.iter().copied().filter(|byte| *byte != 0).collect();
    let ([0xff, 0xfe, text @ ..] | [0xfe, 0xff, text @ ..] | [0xef, 0xbb, 0xbf, text @ ..] | text) =
        &narrow[..];
    Some(std::str::from_utf8(text).ok()?.split_whitespace().collect())
}

fn derive(key: &[u8], purpose: impl AsRef<[u8]>) -> Bytes {
    let tag = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key), purpose.as_ref());
    Bytes::copy_from_slice(tag.as_ref())
}

/// The key of one backup.
#[derive(Clone)]
pub struct Cipher(pub Bytes);

impl Cipher {
    /// Tells a wrong key from a damaged file, and gives nothing of the key away.
    pub(crate) fn check(&self) -> String {
        to_hex(&derive(&self.0, "check")[..8])
    }

    /// Vouches for bytes that stay plain.
    pub(crate) fn sign(&self, bytes: &[u8]) -> Bytes {
        derive(&derive(&self.0, "sign"), bytes)
    }

    fn of_file(&self, name: &str) -> (LessSafeKey, Nonce) {
        let key = UnboundKey::new(&AES_256_GCM, &derive(&self.0, format!("file {name}")));
        let key = LessSafeKey::new(key.expect("SHA-256 gives 32 bytes"));
        (key, Nonce::assume_unique_for_key([0; 12]))
    }

    /// Encrypts `body`. The plain `head` cannot be changed unnoticed either.
    pub(super) fn seal(&self, name: &str, head: &[u8], body: Bytes) -> [Bytes; 2] {
        let (key, nonce) = self.of_file(name);
        let mut body = Vec::from(body);
        let tag = key.seal_in_place_separate_tag(nonce, Aad::from(head), &mut body);
        let tag = tag.expect("a file is far below the 64 GiB that GCM allows");
        [body.into(), Bytes::copy_from_slice(tag.as_ref())]
    }

    /// Decrypts a file whose first `head` bytes are plain. `None` if any byte was changed.
    pub(super) fn open(&self, name: &str, file: Bytes, head: usize) -> Option<Bytes> {
        let (key, nonce) = self.of_file(name);
        let mut file = Vec::from(file);
        let (plain, sealed) = file.split_at_mut_checked(head)?;
        let length = key.open_in_place(nonce, Aad::from(&*plain), sealed).ok()?.len();
        Some(Bytes::from(file).slice(head..head + length))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DIGITS: &str = "00112233445566778899aabbccddeeff00112233445566778899aabbccddeeff";

    #[test]
    fn a_key_is_the_same_however_its_file_was_saved() {
        let key = |file: &[u8]| MasterKey::parse(file).expect("a key").0;
        let line = format!("\u{feff}{}\r\n", DIGITS.to_uppercase());
        let wide: Vec<u8> = line.encode_utf16().flat_map(u16::to_le_bytes).collect();
        let bytes = from_hex(DIGITS).expect("digits");
        let wider: Vec<u8> = line.chars().map(u32::from).flat_map(u32::to_be_bytes).collect();
        let wrapped = format!(" {}\n\n", DIGITS.replace('1', "1\r\n"));
        for file in [line.as_bytes(), &wide, &wide[2..], &wider, &bytes, wrapped.as_bytes()] {
            assert_eq!(key(file), key(DIGITS.as_bytes()));
        }
        for file in [&b""[..], b"secret\n", &[b' '; 40], &[0x80; 5_000]] {
            assert!(MasterKey::parse(file).is_err_and(|why| why.contains("openssl rand")));
        }
    }

    #[test]
    fn a_sealed_file_opens_only_whole_and_under_its_name() {
        let master = MasterKey::parse(DIGITS.as_bytes()).expect("a key");
        let cipher = master.for_backup("a", 1);
        let file = [b"head", &cipher.seal("f", b"head", "body".into()).concat()[..]].concat();
        assert_eq!(cipher.open("f", file.clone().into(), 4), Some("body".into()));
        assert_eq!(cipher.open("g", file.clone().into(), 4), None);
        assert_eq!(master.for_backup("b", 1).open("f", file.clone().into(), 4), None);
        for at in 0..file.len() {
            let mut changed = file.clone();
            changed[at] ^= 1;
            assert_eq!(cipher.open("f", changed.into(), 4), None, "byte {at}");
        }
    }
}
