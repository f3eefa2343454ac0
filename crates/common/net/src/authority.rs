//! A private certificate authority for trying TLS out, used by `pontoon dev --tls` and the tests.
//!
//! Only [`Authority::open`] stores the authority's key, to sign further certificates later.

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

/// The key of a stored authority, followed by its certificate.
const CA_KEY: &str = "ca.key";

/// The common names differ because OpenSSL looks an issuer up by name, and `ca.pem` may hold both.
const TRANSIENT_NAME: &str = "Pontoon, to try things out";
const STORED_NAME: &str = "Pontoon development CA";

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
        let (key, certificate) = generate(TRANSIENT_NAME).map_err(|it| not_made(folder, it))?;
        write(&folder.join(CA), &certificate, 0o644)?;
        Ok(Self { issuer: Issuer::new(ca_params(TRANSIENT_NAME), key), folder: folder.to_owned() })
    }

    /// Opens the authority that is stored in the directory, or creates and stores one. Other
    /// authorities stay in `ca.pem`, so their certificates remain valid.
    pub fn open(folder: &Path) -> Result<Self, CertificateError> {
        let path = folder.join(CA_KEY);
        let mut stored = read_or_empty(&path)?;
        if stored.is_empty() {
            let (key, certificate) = generate(STORED_NAME).map_err(|it| not_made(folder, it))?;
            stored = key.serialize_pem() + &certificate;
            write(&path, &stored, 0o600)?;
        }
        let (key, certificate) = stored.split_at(stored.find("-----BEGIN CERT").unwrap_or(0));
        let key = KeyPair::from_pem(key).map_err(|error| not_made(&path, error))?;
        let trusted = read_or_empty(&folder.join(CA))?;
        if !trusted.contains(certificate) {
            write(&folder.join(CA), &(trusted + certificate), 0o644)?;
        }
        Ok(Self { issuer: Issuer::new(ca_params(STORED_NAME), key), folder: folder.to_owned() })
    }

    /// Signs a certificate, for servers and clients, and writes it and its key.
    pub fn sign(&self, holder: &Holder<'_>) -> Result<CertificateFiles, CertificateError> {
        self.sign_into(holder.name, holder)
    }

    /// As [`sign`](Self::sign), into the files `stem.pem` and `stem.key`.
    pub fn sign_into(
        &self,
        stem: &str,
        holder: &Holder<'_>,
    ) -> Result<CertificateFiles, CertificateError> {
        let made = || {
            let mut params = CertificateParams::new(holder.hosts)?;
            params.distinguished_name.push(DnType::CommonName, holder.name);
            params.extended_key_usages =
                vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
            // Python requires this since 3.13.
            params.use_authority_key_identifier_extension = true;
            if let Some((year, month, day)) = holder.expires {
                params.not_after = date_time_ymd(year, month, day);
            }
            let key = KeyPair::generate()?;
            Ok((params.signed_by(&key, &self.issuer)?.pem(), key.serialize_pem()))
        };
        let (certificate, key) = made().map_err(|error| not_made(&self.folder, error))?;
        let files = files(&self.folder, stem);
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

fn ca_params(name: &str) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name.push(DnType::CommonName, name);
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    params
}

/// The key and the certificate of a new authority.
fn generate(name: &str) -> Result<(KeyPair, String), rcgen::Error> {
    let key = KeyPair::generate()?;
    let certificate = ca_params(name).self_signed(&key)?.pem();
    Ok((key, certificate))
}

fn read_or_empty(path: &Path) -> Result<String, CertificateError> {
    base::may_wait();
    match fs::read_to_string(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(String::new()),
        read => read.map_err(|cause| CertificateError::File { path: path.to_owned(), cause }),
    }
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
