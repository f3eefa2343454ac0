//! Reads certificates and keys as people have them: PEM as any editor or template left it, or DER.
//!
//! Invariant: an error holds no byte of a file. The PEM library quotes the line at which it stops,
//! which may be a whole key, so its errors are never passed on.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use base::text;
use tokio_rustls::rustls::pki_types::pem::{self, PemObject, SectionKind};
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer};

use super::{CertificateError, unusable};
use crate::{kinds, secret};

/// Certificates of authorities and their chains take a few KiB each.
const FILE_BYTES_MAX: u64 = 4 << 20;

const BEGIN: &str = "-----BEGIN ";

/// Marks of contents that are taken for a certificate or a key, and the remedy for each.
const OTHER_CONTENTS: [(&str, &str); 6] = [
    ("BEGIN ENCRYPTED PRIVATE KEY", ENCRYPTED),
    ("Proc-Type: 4,ENCRYPTED", ENCRYPTED),
    ("BEGIN OPENSSH PRIVATE KEY", "this is a key of SSH: the certificate's own key is needed"),
    ("CERTIFICATE REQUEST-----", "this is a request: the authority has yet to sign it"),
    ("BEGIN PKCS7", "this is PKCS#7: convert it with `openssl pkcs7 -print_certs`"),
    ("BEGIN TRUSTED CERTIFICATE", "this is OpenSSL's own form: convert it with `openssl x509`"),
];

const ENCRYPTED: &str =
    "the private key is encrypted: write it without a password with `openssl pkey`";

/// The contents of a file.
#[derive(Default)]
struct Contents {
    certificates: Vec<CertificateDer<'static>>,
    key: Option<PrivateKeyDer<'static>>,
    /// A description of contents that are neither.
    other: Option<&'static str>,
}

/// The certificates of a file, at least one.
pub(super) fn certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, CertificateError> {
    let Contents { certificates, key, other } = read(path)?;
    match (certificates.is_empty(), key) {
        (false, _) => Ok(certificates),
        (true, Some(_)) => {
            Err(unusable(path, "a certificate is needed here, this is a private key"))
        }
        (true, None) => Err(unusable(path, other.unwrap_or("there is no certificate in it"))),
    }
}

/// The first private key of a file.
pub(super) fn private_key(path: &Path) -> Result<PrivateKeyDer<'static>, CertificateError> {
    let Contents { certificates, key, other } = read(path)?;
    let why = match certificates.is_empty() {
        true => "there is no private key in it",
        false => "a private key is needed here, this is a certificate",
    };
    key.ok_or_else(|| unusable(path, other.unwrap_or(why)))
}

fn read(path: &Path) -> Result<Contents, CertificateError> {
    base::may_wait();
    if secret::is_pem(&path.to_string_lossy()) {
        let why = "the contents of a file are given where its name is needed";
        return Err(unusable(Path::new("a certificate or key"), why));
    }
    let read = || {
        let mut bytes = Vec::new();
        File::open(path)?.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes)?;
        Ok::<_, io::Error>(bytes)
    };
    let bytes = read().map_err(|cause| CertificateError::File { path: path.to_owned(), cause })?;
    if bytes.len() as u64 > FILE_BYTES_MAX {
        return Err(unusable(path, "too large for a file of certificates"));
    }
    // Remarks around the sections may be in any code page.
    let text = text::decode(&bytes).unwrap_or_else(|_| String::from_utf8_lossy(&bytes).into());
    match text.contains(BEGIN) {
        true => of_pem(&text).map_err(|why| unusable(path, why)),
        false if secret::is_pem(&text) => Err(unusable(
            path,
            "this is PEM encoded in base64 once more: decode it with `base64 -d`",
        )),
        false => Ok(of_der(bytes)),
    }
}

fn of_pem(text: &str) -> Result<Contents, &'static str> {
    // Files joined by `cat` bring their byte-order marks, and may lack their last line end.
    let text = text.replace('\u{feff}', "").replace("----------BEGIN ", "-----\n-----BEGIN ");
    let lines: Vec<_> = text.lines().map(str::trim).filter(|line| !line.is_empty()).collect();
    if lines.iter().any(|line| line.starts_with(BEGIN) && line.contains("-----END ")) {
        return Err("the line ends of this PEM file are lost, as by a variable without quotes: \
                    copy the file again");
    }
    let text = lines.join("\n") + "\n";
    let other = OTHER_CONTENTS.iter().find(|(mark, _)| text.contains(mark)).map(|(_, why)| *why);
    let mut contents = Contents { other, ..Contents::default() };
    for section in <(SectionKind, Vec<u8>)>::pem_slice_iter(text.as_bytes()) {
        match section {
            Ok((SectionKind::Certificate, bytes)) => contents.certificates.push(bytes.into()),
            Ok((kind, bytes)) => {
                contents.key = contents.key.or_else(|| PrivateKeyDer::from_pem(kind, bytes));
            }
            Err(pem::Error::MissingSectionEnd { .. }) => {
                return Err("this PEM file is cut off: an END line is missing");
            }
            Err(_) => {
                return Err(other.unwrap_or("this PEM file is damaged: copy the file again"));
            }
        }
    }
    Ok(contents)
}

fn of_der(bytes: Vec<u8>) -> Contents {
    if kinds::parse(&bytes).is_some() {
        return Contents { certificates: vec![bytes.into()], ..Contents::default() };
    }
    // A long sequence that begins with the version 3 (RFC 7292, 4).
    if matches!(bytes[..], [0x30, 0x82, _, _, 2, 1, 3, ..] | [0x30, 0x80, 2, 1, 3, ..]) {
        let other = Some("this is PKCS#12: convert it with `openssl pkcs12 -nodes`");
        return Contents { other, ..Contents::default() };
    }
    Contents { key: PrivateKeyDer::try_from(bytes).ok(), ..Contents::default() }
}
