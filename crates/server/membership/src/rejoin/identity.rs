//! A copy of the store's identity outside the engine, for a start that cannot read the engine.
//!
//! The file has a line of JSON, and a line with its CRC-32. With authentication it also holds the
//! proof that nodes show each other, because a node need not have a login of its own. The proof is
//! encrypted whenever the engine's files are.

use std::io;
use std::path::Path;

use axum::http::HeaderValue;
use base::{ClusterId, StoreId};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use config::data_files::{IDENTITY, REJOIN};
use encryption::Keyring;
use encryption::header::{self, Header};
use serde::{Deserialize, Serialize};
use store::StoreIdent;

use super::files;

/// The content of the file `identity`: cluster, store, API version and the node's proof.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Identity {
    cluster_id: u64,
    store_id: u64,
    api_version: i32,
    /// In base64, behind the header of an encrypted file if there is a data key.
    proof: Option<String>,
}

fn checksum(line: &str) -> String {
    let mut crc = flate2::Crc::new();
    crc.update(line.as_bytes());
    format!("{:08x}", crc.sum())
}

impl Identity {
    fn of(ident: &StoreIdent, proof: Option<String>) -> Self {
        let StoreIdent { cluster_id, store_id, api_version } = *ident;
        Self { cluster_id: cluster_id.0, store_id: store_id.0, api_version, proof }
    }

    /// `None` if the file is missing or damaged.
    pub fn read(folder: &Path) -> Option<Self> {
        let text = files::read(folder, IDENTITY);
        let (line, rest) = text.split_once('\n')?;
        serde_json::from_str(line).ok().filter(|_| rest.starts_with(&checksum(line)))
    }

    /// Brings the file up to date before the store serves. Fails only if a file of another store
    /// stays: on a full disk the node starts without the file.
    pub fn keep(folder: &Path, ident: &StoreIdent) -> io::Result<Self> {
        let old = Self::read(folder);
        if let Some(old) = old.clone().filter(|old| old.ident() == *ident) {
            return Ok(old);
        }
        // The request to rejoin is about the store that the file names.
        files::remove(folder, REJOIN)?;
        let of_cluster = old.filter(|old| old.cluster_id == ident.cluster_id.0);
        let new = Self::of(ident, of_cluster.and_then(|old| old.proof));
        if let Err(error) = new.write(folder) {
            files::remove(folder, IDENTITY)?;
            tracing::warn!(%error, "without the file {IDENTITY}, a damaged node cannot rejoin");
        }
        Ok(new)
    }

    pub(super) fn with_proof(ident: &StoreIdent, proof: &[u8], keys: Option<&Keyring>) -> Self {
        let mut bytes = proof.to_vec();
        if let Some(stream) = keys.and_then(Keyring::new_stream) {
            stream.apply(0, &mut bytes);
            bytes = [&header::encode(&stream.seal())[..], &bytes].concat();
        }
        Self::of(ident, Some(STANDARD.encode(bytes)))
    }

    pub(super) fn write(&self, folder: &Path) -> io::Result<()> {
        let line = serde_json::to_string(self).expect("text and numbers only");
        files::replace(folder, IDENTITY, &format!("{line}\n{}\n", checksum(&line)))
    }

    /// The identity in the form in which the engine records it.
    pub fn ident(&self) -> StoreIdent {
        let (cluster_id, store_id) = (ClusterId(self.cluster_id), StoreId(self.store_id));
        StoreIdent { cluster_id, store_id, api_version: self.api_version }
    }

    /// The value of the header `authorization`.
    pub fn proof(&self, keys: Option<&Keyring>) -> Option<HeaderValue> {
        let mut bytes = STANDARD.decode(self.proof.as_ref()?).ok()?;
        if let Header::Sealed(seal) = header::decode(&bytes) {
            bytes.drain(..header::BYTES);
            keys?.stream(&seal).ok()?.apply(0, &mut bytes);
        }
        HeaderValue::from_bytes(&bytes).ok()
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use encryption::Method;

    use super::*;

    fn ident(cluster: u64, store: u64) -> StoreIdent {
        StoreIdent { cluster_id: ClusterId(cluster), store_id: StoreId(store), api_version: 2 }
    }

    #[test]
    fn a_damaged_file_names_no_other_store() {
        let root = tempfile::tempdir().unwrap();
        let (folder, path) = (root.path(), root.path().join(IDENTITY));
        let kept = Identity::keep(folder, &ident(7, 4)).unwrap();
        let whole = fs::read(&path).unwrap();
        let read = |bytes: &[u8]| {
            fs::write(&path, bytes).unwrap();
            Identity::read(folder)
        };
        assert_eq!(read(&[&whole[..], &[0; 100_000]].concat()), Some(kept.clone()));
        for at in 0..whole.len() - 1 {
            let mut flipped = whole.clone();
            flipped[at] ^= 1;
            assert_eq!((read(&flipped), read(&whole[..at])), (None, None), "at {at}");
        }
        Identity::keep(folder, &ident(7, 4)).unwrap();
        assert_eq!(Identity::read(folder), Some(kept));
    }

    #[test]
    fn a_new_store_inherits_the_proof_and_not_the_request_to_rejoin() {
        let root = tempfile::tempdir().unwrap();
        let (folder, keys) = (root.path(), Keyring::default());
        keys.adopt(keys.rotated(Method::Aes256Ctr, 0));
        Identity::with_proof(&ident(7, 4), b"Node abc", Some(&keys)).write(folder).unwrap();
        files::replace(folder, REJOIN, "damage").unwrap();
        let same = Identity::keep(folder, &ident(7, 4)).unwrap();
        assert!(folder.join(REJOIN).exists());
        assert_eq!(same.proof(None), None, "it is encrypted");

        let new = Identity::keep(folder, &ident(7, 9)).unwrap();
        assert!(!folder.join(REJOIN).exists());
        assert_eq!(new.proof(Some(&keys)).unwrap(), "Node abc");
        assert_eq!(Identity::keep(folder, &ident(8, 1)).unwrap().proof(Some(&keys)), None);
    }
}
