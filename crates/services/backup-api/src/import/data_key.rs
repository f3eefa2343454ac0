//! The key of an encrypted part of a log backup.

use backup::format::ctr::CtrKey;
use backup::format::from_hex;
use bytes::Bytes;
use proto::backup::CipherInfo;
use proto::encryptionpb::file_encryption_info::Mode;
use proto::encryptionpb::{EncryptedContent, FileEncryptionInfo, MasterKey, master_key};
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey};
use storage::disk::Disk;

/// The keys that a request brings.
#[derive(Clone, Default)]
pub(super) struct GivenKeys {
    pub(super) data_key: Option<CipherInfo>,
    /// The contents of master key files, or why one cannot be used.
    master_keys: Vec<Result<Vec<u8>, String>>,
}

impl GivenKeys {
    /// Reads the master keys, which lie in files of this store.
    pub(super) fn read(data_key: Option<CipherInfo>, keys: &[MasterKey], disk: &dyn Disk) -> Self {
        let read = |key: &MasterKey| match &key.backend {
            Some(master_key::Backend::File(file)) => {
                let text = disk.open_to_read(file.path.as_ref()).and_then(|it| it.read_vec(0, 256));
                let text = text.map_err(|error| format!("master key {}: {error}", file.path))?;
                let key =
                    from_hex(String::from_utf8_lossy(&text).trim()).filter(|it| it.len() == 32);
                key.ok_or_else(|| format!("master key {}: it is not 64 hex digits", file.path))
            }
            _ => Err("stores take master keys from files only".to_owned()),
        };
        Self { data_key, master_keys: keys.iter().map(read).collect() }
    }

    /// `None` if the part is plain. An error is a text for the client.
    pub(super) fn key_of(&self, part: &FileEncryptionInfo) -> Result<Option<CtrKey>, String> {
        let key = match &part.mode {
            _ if part.encryption_method <= 1 => return Ok(None),
            Some(Mode::MasterKeyBased(wrapped)) => {
                self.unwrap_any(&wrapped.data_key_encrypted_content)?
            }
            _ => {
                let given = self.data_key.as_ref().filter(|key| !key.cipher_key.is_empty());
                given
                    .ok_or("the changes are encrypted, and the request has no key")?
                    .cipher_key
                    .clone()
            }
        };
        CtrKey::new(part.encryption_method, &key)
    }

    fn unwrap_any(&self, wrapped: &[EncryptedContent]) -> Result<Bytes, String> {
        let mut why = "the changes are encrypted, and the request has no master key";
        for master in &self.master_keys {
            match master.as_ref().map(|master| wrapped.iter().find_map(|it| unwrap(master, it))) {
                Ok(Some(key)) => return Ok(key),
                Ok(None) => why = "wrong master key: the changes are encrypted with another",
                Err(unusable) => why = unusable,
            }
        }
        Err(why.to_owned())
    }
}

/// AES-256-GCM without associated data; iv and tag are in the metadata.
fn unwrap(master: &[u8], wrapped: &EncryptedContent) -> Option<Bytes> {
    let key = LessSafeKey::new(UnboundKey::new(&AES_256_GCM, master).ok()?);
    let nonce = Nonce::try_assume_unique_for_key(wrapped.metadata.get("iv")?).ok()?;
    let mut sealed = [&wrapped.content[..], wrapped.metadata.get("aes_gcm_tag")?].concat();
    Some(Bytes::copy_from_slice(key.open_in_place(nonce, Aad::empty(), &mut sealed).ok()?))
}

#[cfg(test)]
mod tests {
    use proto::encryptionpb::MasterKeyBased;

    use super::*;

    /// Test case 14 of the specification of GCM: key, iv and plain text are zeros.
    #[test]
    fn a_data_key_is_unwrapped_by_the_master_key_that_fits() {
        let hex = |digits| Bytes::from(from_hex(digits).expect("digits"));
        let metadata =
            [("iv", vec![0; 12].into()), ("aes_gcm_tag", hex("d0d1c8a799996bf0265b98b5d48ab919"))];
        let wrapped = EncryptedContent {
            content: hex("cea7403d4d606b6e074ec5d3baf39d18"),
            metadata: metadata.into_iter().map(|(name, value)| (name.to_owned(), value)).collect(),
            ..Default::default()
        };
        let mode =
            Mode::MasterKeyBased(MasterKeyBased { data_key_encrypted_content: vec![wrapped] });
        let part =
            FileEncryptionInfo { mode: Some(mode), encryption_method: 2, ..Default::default() };
        let with = |master_keys| GivenKeys { data_key: None, master_keys }.key_of(&part);
        assert!(with(vec![Ok(vec![1; 32]), Ok(vec![0; 32])]).is_ok_and(|key| key.is_some()));
        assert!(with(vec![Ok(vec![1; 32])]).is_err_and(|why| why.starts_with("wrong master key")));
        assert!(with(Vec::new()).is_err_and(|why| why.contains("no master key")));
    }
}
