//! Decides which clients a node serves.

use std::io;
use std::sync::Arc;

use tokio_rustls::rustls;

use rustls::client::danger::HandshakeSignatureValid;
use rustls::crypto::{CryptoProvider, WebPkiSupportedAlgorithms};
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{
    CertificateError as Invalid, DigitallySignedStruct, DistinguishedName, OtherError,
    RootCertStore, SignatureScheme,
};

use super::version1::{Version1, readable};
use crate::kinds;
use crate::names::AllowedNames;

/// Clients whose certificate is signed, and has a name that is allowed.
#[derive(Debug)]
pub(super) struct AllowedClients {
    signed: Arc<dyn ClientCertVerifier>,
    roots: Arc<RootCertStore>,
    algorithms: WebPkiSupportedAlgorithms,
    allowed: AllowedNames,
    is_mandatory: bool,
}

impl AllowedClients {
    pub(super) fn new(
        roots: &Arc<RootCertStore>,
        provider: &Arc<CryptoProvider>,
        allowed: &AllowedNames,
        is_mandatory: bool,
    ) -> Result<Self, rustls::Error> {
        let signed = WebPkiClientVerifier::builder_with_provider(roots.clone(), provider.clone())
            .build()
            .map_err(|error| rustls::Error::General(error.to_string()))?;
        let algorithms = provider.signature_verification_algorithms;
        Ok(Self {
            signed,
            roots: roots.clone(),
            algorithms,
            allowed: allowed.clone(),
            is_mandatory,
        })
    }
}

impl ClientCertVerifier for AllowedClients {
    fn client_auth_mandatory(&self) -> bool {
        self.is_mandatory
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.signed.root_hint_subjects()
    }

    fn verify_client_cert(
        &self,
        own: &CertificateDer<'_>,
        rest: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, rustls::Error> {
        match Version1::of(own) {
            Some(old) => old.verify(rest, &self.roots, now, self.algorithms.all)?,
            None => self.signed.verify_client_cert(own, rest, now).map(drop)?,
        }
        // The handshake would fail too, in the words for a forged signature.
        if let Some(kind) = kinds::unsupported_key(own) {
            let why = format!("its key is {kind}: a key that is {} is needed", kinds::KEYS);
            return Err(Invalid::Other(OtherError(Arc::new(io::Error::other(why)))).into());
        }
        match self.allowed.refusal(own) {
            None => Ok(ClientCertVerified::assertion()),
            Some(name) => {
                tracing::warn!(name, "a client was refused: its name is not allowed");
                // The client hears "access denied".
                Err(Invalid::ApplicationVerificationFailure.into())
            }
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.signed.verify_tls12_signature(message, &readable(certificate), signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.signed.verify_tls13_signature(message, &readable(certificate), signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.signed.supported_verify_schemes()
    }
}
