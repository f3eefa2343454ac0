//! The keys of a log. A reader with a key insists on the seal of each index, or a forged plain log
//! would pass.

use bytes::Bytes;
use proto::backup::CipherInfo;
use proto::encryptionpb::file_encryption_info::Mode;
use proto::encryptionpb::{EncryptionMethod, FileEncryptionInfo, PlainTextDataKey};
use sha2::{Digest, Sha256};

use crate::format::ctr::CtrKey;
use crate::format::{Cipher, GivenKeys, MasterKey};

/// The key of a log's parts.
#[derive(Clone)]
pub struct LogKey {
    key: CtrKey,
    given: CipherInfo,
    /// The index names no keys of rows. BR could not restore such a log.
    pub(super) hides_keys: bool,
}

impl LogKey {
    /// The key of BR's task; `None` if the method is none.
    pub fn of_br(given: CipherInfo) -> Result<Option<Self>, String> {
        Ok(CtrKey::of(Some(&given))?.map(|key| Self { key, given, hides_keys: false }))
    }

    /// The key of a schedule's log.
    pub fn of_schedule(key: &MasterKey, cluster_id: u64) -> Self {
        let cipher_key = key.for_backup("log", cluster_id).0;
        let given = CipherInfo { cipher_type: EncryptionMethod::Aes256Ctr.into(), cipher_key };
        let key = CtrKey::of(Some(&given)).ok().flatten().expect("a derived key has 32 bytes");
        Self { key, given, hides_keys: true }
    }

    /// Encrypts or decrypts.
    pub(super) fn apply(&self, iv: &[u8], bytes: &mut [u8]) -> Result<(), String> {
        self.key.apply(iv, 0, bytes)
    }

    /// The seal of an index.
    pub(super) fn sign(&self, index: &[u8]) -> Bytes {
        Cipher(self.given.cipher_key.clone()).sign(index)
    }

    /// The iv follows from the key and the bytes, so no key stream meets two different texts.
    pub(super) fn seal(&self, bytes: &mut [u8]) -> FileEncryptionInfo {
        let hash =
            Sha256::new().chain_update(&self.given.cipher_key).chain_update(&*bytes).finalize();
        let file_iv = Bytes::copy_from_slice(&hash[..16]);
        self.apply(&file_iv, bytes).expect("the iv has 16 bytes");
        FileEncryptionInfo {
            mode: Some(Mode::PlainTextDataKey(PlainTextDataKey {})),
            encryption_method: self.given.cipher_type,
            checksum: Sha256::digest(bytes).to_vec().into(),
            file_iv,
        }
    }
}

/// The keys with which a log is read.
#[derive(Clone)]
pub struct LogKeys {
    /// One for each master key that was given.
    pub keys: Vec<LogKey>,
    pub(super) refuses_plain: bool,
}

impl LogKeys {
    /// Derives the keys of a cluster's log from the master keys.
    pub fn of_schedule(given: &GivenKeys, cluster_id: u64) -> Self {
        let keys = given.iter().map(|key| LogKey::of_schedule(key, cluster_id)).collect();
        Self { keys, refuses_plain: given.refuses_plain() }
    }
}
