//! The kinds of keys and signatures that `ring` has, and names for the kinds that it lacks.
//!
//! Nothing is accepted here: the TLS library decides. This module finds the words for a refusal.

use x509_parser::prelude::{FromDer, X509Certificate};
use x509_parser::public_key::PublicKey;

/// The keys that sign. `ring` verifies with RSA keys of up to 8,192 bits, too.
pub(crate) const KEYS: &str = "RSA of 2048 to 4096 bits, ECDSA P-256 or P-384, or Ed25519";

/// The signatures that are verified.
pub(crate) const SIGNATURES: &str = "SHA-256 or SHA-384 (openssl: -sha256)";

/// Identifiers of keys and curves (RFC 3279, 4055, 5480, 8410).
const RSA: &str = "1.2.840.113549.1.1.1";
const RSA_PSS: &str = "1.2.840.113549.1.1.10";
const CURVE: &str = "1.2.840.10045.2.1";
const ED25519: &str = "1.3.101.112";
const ED448: &str = "1.3.101.113";
const P256: &str = "1.2.840.10045.3.1.7";
const P384: &str = "1.3.132.0.34";
const P521: &str = "1.3.132.0.35";

/// Signatures that OpenSSL makes and `ring` does not verify.
const OTHER_SIGNATURES: [(&str, &str); 6] = [
    ("1.2.840.113549.1.1.4", "MD5"),
    ("1.2.840.113549.1.1.5", "SHA-1"),
    ("1.2.840.113549.1.1.14", "SHA-224"),
    ("1.2.840.10045.4.1", "SHA-1"),
    ("1.2.840.10045.4.3.1", "SHA-224"),
    ("1.2.840.10045.4.3.4", "ECDSA with SHA-512"),
];

/// The fields of a certificate, if `der` is exactly one certificate.
pub(crate) fn parse(der: &[u8]) -> Option<X509Certificate<'_>> {
    let (rest, certificate) = X509Certificate::from_der(der).ok()?;
    rest.is_empty().then_some(certificate)
}

/// The kind of the certificate's key, if no signature by that key can be verified.
pub(crate) fn unsupported_key(der: &[u8]) -> Option<String> {
    let certificate = parse(der)?;
    let key = certificate.public_key();
    let curve = key.algorithm.parameters.as_ref().and_then(|curve| curve.as_oid().ok());
    let curve = curve.map(|curve| curve.to_id_string());
    let kind = match (&key.algorithm.algorithm.to_id_string()[..], curve.as_deref()) {
        (ED25519, _) | (CURVE, Some(P256 | P384)) => return None,
        (RSA, _) => {
            let Ok(PublicKey::RSA(key)) = key.parsed() else { return None };
            let bits = 8 * key.modulus.iter().skip_while(|byte| **byte == 0).count();
            return (!(2_048..=8_192).contains(&bits)).then(|| format!("RSA of {bits} bits"));
        }
        (CURVE, Some(P521)) => "ECDSA P-521",
        (CURVE, Some(_)) => "ECDSA on a rare curve",
        (CURVE, None) => "ECDSA on a curve without a name",
        (RSA_PSS, _) => "RSA-PSS",
        (ED448, _) => "Ed448",
        _ => "of a rare kind",
    };
    Some(kind.to_owned())
}

/// The kind of the signature on a certificate, if it is known to be unsupported.
pub(crate) fn unsupported_signature(der: &[u8]) -> Option<&'static str> {
    let algorithm = parse(der)?.signature_algorithm.algorithm.to_id_string();
    OTHER_SIGNATURES.iter().find(|(known, _)| *known == algorithm).map(|(_, name)| *name)
}
