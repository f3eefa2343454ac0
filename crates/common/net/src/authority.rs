//! A private certificate authority for trying TLS out, used by `pontoon dev --tls` and the tests.
//!
//! The authority's key is never stored, so no further certificates can be signed later.

use std::fs::{self, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose, date_time_ymd,
};

use crate::certificates::{CertificateError, CertificateFiles};

/// The authority's certificate.
const CA: &str = "ca.pem";

/// An authority, and the folder in which its certificates lie.
pub struct Authority {
    issuer: Issuer<'static, KeyPair>,
    folder: PathBuf,
}

/// The subject of a certificate.
#[derive(Clone, Copy, Debug)]
pub struct Holder<'a> {
    /// The common name, and that of the files.
    pub name: &'a str,
    /// Names and addresses at which it is reached.
    pub hosts: &'a [String],
    /// Year, month and day from which on the certificate is out of date; as good as never without.
    pub expires: Option<(i32, u8, u8)>,
}

impl Authority {
    /// Creates an authority and writes its certificate.
    pub fn create(folder: &Path) -> Result<Self, CertificateError> {
        let made = || {
            let mut params = CertificateParams::new([])?;
            params.distinguished_name.push(DnType::CommonName, "Pontoon, to try things out");
            params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
            params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
            let key = KeyPair::generate()?;
            Ok((params.self_signed(&key)?.pem(), Issuer::new(params, key)))
        };
        let (certificate, issuer) = made().map_err(|error| not_made(folder, error))?;
        write(&folder.join(CA), &certificate, 0o644)?;
        Ok(Self { issuer, folder: folder.to_owned() })
    }

    /// Signs a certificate, for servers and clients, and writes it and its key.
    pub fn sign(&self, holder: &Holder<'_>) -> Result<CertificateFiles, CertificateError> {
        let made = || {
            let mut params = CertificateParams::new(holder.hosts)?;
            params.distinguished_name.push(DnType::CommonName, holder.name);
            params.extended_key_usages =
                vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
            if let Some((year, month, day)) = holder.expires {
                params.not_after = date_time_ymd(year, month, day);
            }
            let key = KeyPair::generate()?;
            Ok((params.signed_by(&key, &self.issuer)?.pem(), key.serialize_pem()))
        };
        let (certificate, key) = made().map_err(|error| not_made(&self.folder, error))?;
        let files = files(&self.folder, holder.name);
        let (certificate_file, key_file) = files.own.as_ref().expect("with a certificate");
        // A reader between the two writes finds that key and certificate do not match, and retries.
        write(key_file, &key, 0o600)?;
        write(certificate_file, &certificate, 0o644)?;
        Ok(files)
    }
}

/// Where the certificate of this holder lies, if an authority has signed one in this folder.
pub fn files(folder: &Path, name: &str) -> CertificateFiles {
    let file = |end: &str| folder.join(format!("{name}{end}"));
    CertificateFiles { ca: folder.join(CA), own: Some((file(".pem"), file(".key"))) }
}

fn not_made(folder: &Path, error: rcgen::Error) -> CertificateError {
    CertificateError::File { path: folder.to_owned(), cause: io::Error::other(error) }
}

/// Writes a whole file at once, as those who read it while it is replaced need it.
fn write(path: &Path, text: &str, mode: u32) -> Result<(), CertificateError> {
    base::may_wait();
    let write = || {
        let new = path.with_added_extension("new");
        let mut file =
            OpenOptions::new().write(true).create(true).truncate(true).mode(mode).open(&new)?;
        file.write_all(text.as_bytes())?;
        fs::rename(&new, path)
    };
    write().map_err(|cause| CertificateError::File { path: path.to_owned(), cause })
}
