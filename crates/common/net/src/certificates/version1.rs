//! Client certificates of version 1. OpenSSL before release 3.2 makes such a certificate from a
//! request without extensions. The verifier of rustls reads version 3 only.
//!
//! Version 1 is version 3 without the version's field and without extensions. So the certificate is
//! restated with that field, and the same verifier makes all checks on the restated form: the path
//! to an authority, its constraints, the times, the handshake. Only the authority's signature is
//! over other bytes, and is checked against the body as it was signed.
//!
//! Invariant: only the client's own certificate is restated. It has no extensions, so it is no
//! authority, and a certificate that its key has signed is refused.

use std::sync::Arc;

use tokio_rustls::rustls;

use rustls::pki_types::{
    AlgorithmIdentifier, CertificateDer, InvalidSignature, SignatureVerificationAlgorithm, UnixTime,
};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError as Invalid, OtherError, RootCertStore};
use x509_parser::asn1_rs::{FromDer, Sequence, ToDer};
use x509_parser::x509::X509Version;

use crate::kinds;

/// The field `[0] INTEGER 2`, with which the body of version 3 begins (RFC 5280, 4.1).
const VERSION_3: &[u8] = &[0xa0, 3, 2, 1, 2];

/// A certificate of version 1.
#[derive(Debug)]
pub(super) struct Version1 {
    /// The same fields and signature as version 3.
    restated: CertificateDer<'static>,
    restated_body: Vec<u8>,
    signed_body: Vec<u8>,
}

impl Version1 {
    /// `None` for a certificate of a later version.
    pub(super) fn of(der: &CertificateDer<'_>) -> Option<Self> {
        if ParsedCertificate::try_from(der).is_ok() {
            return None;
        }
        let certificate = kinds::parse(der)?;
        if certificate.version() != X509Version::V1 || !certificate.extensions().is_empty() {
            return None;
        }
        let signed_body = certificate.tbs_certificate.as_ref();
        let (_, whole) = Sequence::from_der(der).ok()?;
        let signature = whole.content.strip_prefix(signed_body)?;
        let (_, fields) = Sequence::from_der(signed_body).ok()?;
        let sequence = |parts: [&[u8]; 2]| Sequence::new(parts.concat().into()).to_der_vec().ok();
        let restated_body = sequence([VERSION_3, &fields.content])?;
        let restated = sequence([&restated_body, signature])?.into();
        Some(Self { restated, restated_body, signed_body: signed_body.to_vec() })
    }

    /// Verifies the certificate as a client's.
    pub(super) fn verify(
        &self,
        rest: &[CertificateDer<'_>],
        roots: &RootCertStore,
        now: UnixTime,
        algorithms: &[&dyn SignatureVerificationAlgorithm],
    ) -> Result<(), rustls::Error> {
        let as_signed =
            algorithms.iter().map(|inner| AsSigned { certificate: self, inner: *inner });
        let as_signed: Vec<_> = as_signed.collect();
        let algorithms: Vec<&dyn SignatureVerificationAlgorithm> =
            as_signed.iter().map(|algorithm| algorithm as _).collect();
        let usage = webpki::KeyUsage::client_auth();
        let own = webpki::EndEntityCert::try_from(&self.restated).map_err(invalid)?;
        let path = own.verify_for_usage(&algorithms, &roots.roots, rest, now, usage, None, None);
        path.map(drop).map_err(invalid)
    }
}

/// The certificate in a form from which rustls reads the key.
pub(super) fn readable<'a>(der: &'a CertificateDer<'_>) -> CertificateDer<'a> {
    Version1::of(der).map_or_else(|| der.as_ref().into(), |old| old.restated)
}

/// An algorithm that takes the restated body for the signed body.
#[derive(Debug)]
struct AsSigned<'a> {
    certificate: &'a Version1,
    inner: &'a dyn SignatureVerificationAlgorithm,
}

impl SignatureVerificationAlgorithm for AsSigned<'_> {
    fn verify_signature(
        &self,
        key: &[u8],
        message: &[u8],
        signature: &[u8],
    ) -> Result<(), InvalidSignature> {
        let Version1 { restated_body, signed_body, .. } = self.certificate;
        let message = if message == restated_body { signed_body } else { message };
        self.inner.verify_signature(key, message, signature)
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        self.inner.public_key_alg_id()
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.inner.signature_alg_id()
    }
}

/// The error as rustls has it for version 3, so that the client gets the same alert.
fn invalid(error: webpki::Error) -> rustls::Error {
    use webpki::Error;
    let invalid = match error {
        Error::CertExpired { time, not_after } => Invalid::ExpiredContext { time, not_after },
        Error::CertNotValidYet { time, not_before } => {
            Invalid::NotValidYetContext { time, not_before }
        }
        Error::InvalidCertValidity => Invalid::Expired,
        Error::UnknownIssuer => Invalid::UnknownIssuer,
        Error::InvalidSignatureForPublicKey => Invalid::BadSignature,
        other => Invalid::Other(OtherError(Arc::new(other))),
    };
    invalid.into()
}
