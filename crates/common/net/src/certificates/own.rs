//! The certificate and the key of this side, checked as the other side will check them.

use std::path::Path;
use std::sync::Arc;

use tokio_rustls::rustls;

use rustls::client::verify_server_cert_signed_by_trust_anchor;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::server::danger::ClientCertVerifier;
use rustls::sign::CertifiedKey;
use rustls::{CertificateError as Invalid, RootCertStore};

use super::clients::AllowedClients;
use super::version1::readable;
use super::{CertificateError, Use, explain, files, unusable};
use crate::kinds::{self, KEYS, SIGNATURES};
use crate::names::AllowedNames;

/// The certificate of this side.
pub(super) struct Own {
    /// The chain is not empty, and the key is that of its first certificate.
    pub(super) certified: Arc<CertifiedKey>,
}

impl Own {
    pub(super) fn read(
        certificate: &Path,
        key: &Path,
        roots: &Arc<RootCertStore>,
        provider: &Arc<CryptoProvider>,
        purpose: &Use,
    ) -> Result<Self, CertificateError> {
        let chain = files::certificates(certificate)?;
        let signer = provider.key_provider.load_private_key(files::private_key(key)?);
        check(&chain, roots, provider, purpose).map_err(|why| unusable(certificate, why))?;
        let signer = signer.map_err(|_| {
            let kind = kinds::unsupported_key(&chain[0]);
            let kind = kind.unwrap_or_else(|| "damaged, or of a kind or size".to_owned());
            let remedy = format!("make a key that is {KEYS}, and a certificate for it");
            unusable(key, format!("the key is {kind}, which is not supported: {remedy}"))
        })?;
        let first = readable(&chain[0]).into_owned();
        match CertifiedKey::new(vec![first], signer.clone()).keys_match() {
            Ok(()) => Ok(Self { certified: Arc::new(CertifiedKey::new(chain, signer)) }),
            Err(rustls::Error::InconsistentKeys(_)) => {
                Err(unusable(key, format!("this is not the key of {}", certificate.display())))
            }
            Err(error) => Err(unusable(certificate, explain(&error))),
        }
    }

    /// The first time at which a certificate of the chain expires, in seconds since 1970.
    pub(super) fn expires(&self) -> Option<i64> {
        let chain = self.certified.cert.iter().filter_map(|der| kinds::parse(der));
        chain.map(|certificate| certificate.validity().not_after.timestamp()).min()
    }

    /// The same for the authority. A renewed authority may stand beside the old certificate.
    pub(super) fn authority_expires(&self, authorities: &[CertificateDer<'_>]) -> Option<i64> {
        let chain = self.certified.cert.iter().filter_map(|der| kinds::parse(der));
        let issuers: Vec<_> = chain.map(|signed| signed.issuer().as_raw().to_vec()).collect();
        let authorities = authorities.iter().filter_map(|der| kinds::parse(der));
        let ours =
            authorities.filter(|ca| issuers.iter().any(|name| name == ca.subject().as_raw()));
        ours.map(|authority| authority.validity().not_after.timestamp()).max()
    }
}

/// The authority of a client's own certificate is known to the server alone.
fn check(
    chain: &[CertificateDer<'_>],
    roots: &Arc<RootCertStore>,
    provider: &Arc<CryptoProvider>,
    purpose: &Use,
) -> Result<(), String> {
    let (own, rest) = chain.split_first().expect("checked when it was read");
    if let Some(kind) = kinds::unsupported_signature(own) {
        let remedy = format!("sign it with {SIGNATURES}");
        return Err(format!(
            "the certificate is signed by {kind}, which is not supported: {remedy}"
        ));
    }
    if kinds::unsupported_key(own).is_some() {
        // The error names the file of the key.
        return Ok(());
    }
    let now = UnixTime::now();
    let clients = AllowedClients::new(roots, provider, &AllowedNames::default(), true);
    let as_client = clients.and_then(|clients| clients.verify_client_cert(own, rest, now));
    let algorithms = provider.signature_verification_algorithms.all;
    let as_server = ParsedCertificate::try_from(own).and_then(|own| {
        verify_server_cert_signed_by_trust_anchor(&own, roots, rest, now, algorithms)
    });
    match (as_client.and(as_server), purpose) {
        (Ok(()), _) => Ok(()),
        (Err(error), Use::Client) if !is_out_of_date(&error) => Ok(()),
        (Err(error), _) => Err(explain(&error)),
    }
}

fn is_out_of_date(error: &rustls::Error) -> bool {
    let rustls::Error::InvalidCertificate(error) = error else { return false };
    let has_times =
        matches!(error, Invalid::ExpiredContext { .. } | Invalid::NotValidYetContext { .. });
    has_times || matches!(error, Invalid::Expired | Invalid::NotValidYet)
}
