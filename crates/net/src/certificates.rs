//! A certificate, its key and the authority, from files that may be renewed while the process runs.

use std::fs::{self, File};
use std::io::{self, Read};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

use tokio_rustls::rustls;

use rustls::client::danger::HandshakeSignatureValid;
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::CryptoProvider;
use rustls::pki_types::pem::{PemObject, SectionKind};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{NoServerSessionStorage, ParsedCertificate, WebPkiClientVerifier};
use rustls::{
    AlertDescription as Alert, CertificateError as Invalid, ClientConfig, DigitallySignedStruct,
    DistinguishedName, RootCertStore, ServerConfig, SignatureScheme,
};

use crate::address;
use crate::names::AllowedNames;

/// Certificates of authorities and their chains take a few KiB each.
const FILE_BYTES_MAX: u64 = 4 << 20;

/// The protocols that are spoken within TLS, as ALPN names them. Go's gRPC gives up a connection
/// for which none was agreed on.
const HTTP2: &[u8] = b"h2";
const HTTP1: &[u8] = b"http/1.1";

/// Where the certificates lie: PEM files, as TiKV and PD take them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CertificateFiles {
    /// Certificates of the authorities that the other side may have its own from.
    pub ca: PathBuf,
    /// The own certificate, followed by those between it and the authority, and its key.
    pub own: Option<(PathBuf, PathBuf)>,
}

/// The purpose of a set of certificates.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Use {
    /// A node: serves clients whose certificate has an allowed name, and connects to other nodes.
    Node(AllowedNames),
    /// A program that only connects.
    Client,
}

/// Why the files cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum CertificateError {
    /// A file cannot be read or written.
    #[error("{path}: {cause}")]
    File {
        /// The file.
        path: PathBuf,
        /// Why not.
        cause: io::Error,
    },
    /// A file holds something else, or a certificate that nobody would accept.
    #[error("{path}: {why}")]
    Unusable {
        /// The file.
        path: PathBuf,
        /// The defect.
        why: String,
    },
}

/// The certificates as they are now. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Certificates(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    files: CertificateFiles,
    purpose: Use,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    /// Of the files when they were last read, successfully or not.
    stamps: Vec<Option<Stamp>>,
    loaded: Arc<Loaded>,
}

/// Changes when a file is written or replaced: time, length, number of the file.
type Stamp = (i64, i64, u64, u64);

/// The settings of TLS made from the files.
#[derive(Debug)]
pub(crate) struct Loaded {
    /// For gRPC.
    pub(crate) client: Arc<ClientConfig>,
    /// For pages.
    pub(crate) http_client: Arc<ClientConfig>,
    /// Of a node.
    pub(crate) server: Option<Arc<ServerConfig>>,
    own: Option<CertificateDer<'static>>,
}

impl Certificates {
    /// Reads the files and checks that they fit together and that the other side can accept them.
    pub fn open(files: CertificateFiles, purpose: Use) -> Result<Self, CertificateError> {
        let stamps = stamps(&files);
        let loaded = Arc::new(Loaded::read(&files, &purpose)?);
        let state = Mutex::new(State { stamps, loaded });
        Ok(Self(Arc::new(Shared { files, purpose, state })))
    }

    /// The certificates for a new connection. Reloads the files if a file has changed.
    pub(crate) fn current(&self) -> Arc<Loaded> {
        let Shared { files, purpose, state } = &*self.0;
        let stamps = stamps(files);
        let mut state = state.lock().unwrap_or_else(PoisonError::into_inner);
        if stamps != state.stamps {
            // Updated on failure too, so that a broken file is reported only once.
            state.stamps = stamps;
            match Loaded::read(files, purpose) {
                Ok(loaded) => {
                    tracing::info!("new certificates, for all new connections");
                    state.loaded = Arc::new(loaded);
                }
                Err(error) => {
                    tracing::warn!(%error, "new certificates are no use, the old ones stay");
                }
            }
        }
        state.loaded.clone()
    }

    /// Whether clients that connect to this address, `host:port`, find its host in the own
    /// certificate.
    pub fn name(&self, address: &str) -> bool {
        let loaded = self.current();
        let certificate = loaded.own.as_ref().map(ParsedCertificate::try_from);
        match (certificate, ServerName::try_from(address::host(address))) {
            (Some(Ok(certificate)), Ok(name)) => verify_server_name(&certificate, &name).is_ok(),
            _ => false,
        }
    }

    /// The names of our own certificate, if a node with the same settings would refuse it.
    pub fn refused_by_own_names(&self) -> Option<String> {
        let Use::Node(allowed) = &self.0.purpose else { return None };
        allowed.refusal(self.current().own.as_ref()?)
    }
}

fn stamps(files: &CertificateFiles) -> Vec<Option<Stamp>> {
    let own = files.own.iter().flat_map(|(certificate, key)| [certificate, key]);
    let stamp = |path: &PathBuf| {
        let file = fs::metadata(path).ok()?;
        Some((file.mtime(), file.mtime_nsec(), file.len(), file.ino()))
    };
    std::iter::once(&files.ca).chain(own).map(stamp).collect()
}

impl Loaded {
    fn read(files: &CertificateFiles, purpose: &Use) -> Result<Self, CertificateError> {
        let provider = Arc::new(provider());
        let roots = Arc::new(roots(&files.ca)?);
        let own = files.own.as_ref().map(|(certificate, key)| {
            let own = Own { chain: certificates(certificate)?, key: private_key(key)? };
            own.check(&roots, &provider, purpose).map_err(|why| unusable(certificate, why))?;
            Ok::<_, CertificateError>(own)
        });
        let own = own.transpose()?;
        let unfit = |error| match (&files.own, error) {
            (Some((certificate, key)), rustls::Error::InconsistentKeys(_)) => {
                unusable(key, format!("this is not the key of {}", certificate.display()))
            }
            (Some((_, key)), error) => unusable(key, error.to_string()),
            (None, error) => unusable(&files.ca, error.to_string()),
        };
        let mut client = client_config(&provider, &roots, own.as_ref()).map_err(unfit)?;
        let server = match (&own, purpose) {
            (Some(own), Use::Node(allowed)) => {
                let server = server_config(&provider, &roots, own, allowed);
                Some(Arc::new(server.map_err(unfit)?))
            }
            (None, _) | (_, Use::Client) => None,
        };
        let http_client = Arc::new(client.clone());
        client.alpn_protocols = vec![HTTP2.to_vec()];
        let own = own.map(|own| own.chain.into_iter().next().expect("checked when it was read"));
        Ok(Self { client: Arc::new(client), http_client, server, own })
    }
}

/// The library that encrypts. It has no key exchange that withstands quantum computers, for which
/// rustls calls it outdated; the one that has needs cmake, and minutes to compile.
#[allow(deprecated, reason = "newer releases of rustls say so, and older ones do not")]
pub(crate) fn provider() -> CryptoProvider {
    rustls::crypto::ring::default_provider()
}

/// The certificate of this side.
struct Own {
    /// Not empty.
    chain: Vec<CertificateDer<'static>>,
    key: PrivateKeyDer<'static>,
}

impl Own {
    /// Looks at the certificate as the other side will. The authority of a client's own certificate
    /// is known to the server alone.
    fn check(
        &self,
        roots: &Arc<RootCertStore>,
        provider: &Arc<CryptoProvider>,
        purpose: &Use,
    ) -> Result<(), String> {
        let (own, rest) = self.chain.split_first().expect("checked when it was read");
        let now = UnixTime::now();
        let verifier = WebPkiClientVerifier::builder_with_provider(roots.clone(), provider.clone())
            .build()
            .map_err(|error| error.to_string())?;
        let as_client = verifier.verify_client_cert(own, rest, now).map(drop);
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
}

fn is_out_of_date(error: &rustls::Error) -> bool {
    let rustls::Error::InvalidCertificate(error) = error else { return false };
    let has_times =
        matches!(error, Invalid::ExpiredContext { .. } | Invalid::NotValidYetContext { .. });
    has_times || matches!(error, Invalid::Expired | Invalid::NotValidYet)
}

/// Describes why a server ended TLS with `alert`, for the user of the client. The alert's name
/// stays in the text, because other programs print only that name.
pub(crate) fn explain_refusal(alert: Alert) -> String {
    let why = match alert {
        Alert::CertificateRequired => "requires a client certificate: give --cert and --key",
        Alert::CertificateExpired => "refuses the client certificate as expired or not yet valid",
        Alert::AccessDenied => {
            "refuses the name in the client certificate: see its cert-allowed-cn and \
             cert-allowed-san"
        }
        // A signature fails to verify if another authority has the same name.
        Alert::UnknownCA | Alert::DecryptError => {
            "refuses the client certificate as signed by another authority"
        }
        Alert::UnsupportedCertificate => "refuses the client certificate as not made for clients",
        Alert::BadCertificate | Alert::CertificateUnknown | Alert::CertificateRevoked => {
            "refuses the client certificate; the server's log has the reason"
        }
        _ => "refuses TLS",
    };
    format!("the server {why} ({alert:?})")
}

/// Describes a certificate error in human-readable form.
pub(crate) fn explain(error: &rustls::Error) -> String {
    let ago = |later: &UnixTime, earlier: &UnixTime| {
        let seconds = later.as_secs().saturating_sub(earlier.as_secs());
        match seconds / 86_400 {
            0 => format!("{seconds} s"),
            days => format!("{days} days"),
        }
    };
    let rustls::Error::InvalidCertificate(invalid) = error else { return error.to_string() };
    match invalid {
        Invalid::ExpiredContext { time, not_after } => {
            format!("the certificate has expired {} ago", ago(time, not_after))
        }
        Invalid::NotValidYetContext { time, not_before } => {
            format!("the certificate is not valid for another {}", ago(not_before, time))
        }
        Invalid::Expired => "the certificate has expired".to_owned(),
        Invalid::NotValidYet => "the certificate is not valid yet".to_owned(),
        // rustls has no variant for this error, and passes the verifier's name for it on.
        Invalid::Other(other) if format!("{other:?}").contains("CaUsedAsEndEntity") => {
            "the certificate is an authority's (CA:TRUE), and not signed for a node or a client"
                .to_owned()
        }
        // An authority that was made anew mostly has the name of the one before.
        Invalid::UnknownIssuer | Invalid::BadSignature => {
            "the certificate is signed by another authority".to_owned()
        }
        Invalid::InvalidPurposeContext { required, .. } => {
            format!("the certificate is not made for {required}, and nodes do both")
        }
        other => other.to_string(),
    }
}

fn client_config(
    provider: &Arc<CryptoProvider>,
    roots: &Arc<RootCertStore>,
    own: Option<&Own>,
) -> Result<ClientConfig, rustls::Error> {
    let config = ClientConfig::builder_with_provider(provider.clone())
        .with_safe_default_protocol_versions()?
        .with_root_certificates(roots.clone());
    match own {
        Some(own) => config.with_client_auth_cert(own.chain.clone(), own.key.clone_key()),
        None => Ok(config.with_no_client_auth()),
    }
}

fn server_config(
    provider: &Arc<CryptoProvider>,
    roots: &Arc<RootCertStore>,
    own: &Own,
    allowed: &AllowedNames,
) -> Result<ServerConfig, rustls::Error> {
    let signed = WebPkiClientVerifier::builder_with_provider(roots.clone(), provider.clone())
        .build()
        .map_err(|error| rustls::Error::General(error.to_string()))?;
    let clients = Arc::new(AllowedClients { signed, allowed: allowed.clone() });
    let mut config = ServerConfig::builder_with_provider(provider.clone())
        .with_safe_default_protocol_versions()?
        .with_client_cert_verifier(clients)
        .with_single_cert(own.chain.clone(), own.key.clone_key())?;
    config.alpn_protocols = vec![HTTP2.to_vec(), HTTP1.to_vec()];
    // A client that comes again shows its certificate again: it may have expired meanwhile.
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
    Ok(config)
}

/// Clients whose certificate is signed, and has a name that is allowed.
#[derive(Debug)]
struct AllowedClients {
    signed: Arc<dyn ClientCertVerifier>,
    allowed: AllowedNames,
}

impl ClientCertVerifier for AllowedClients {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.signed.root_hint_subjects()
    }

    fn verify_client_cert(
        &self,
        own: &CertificateDer<'_>,
        rest: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, rustls::Error> {
        let verified = self.signed.verify_client_cert(own, rest, now)?;
        match self.allowed.refusal(own) {
            None => Ok(verified),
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
        self.signed.verify_tls12_signature(message, certificate, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.signed.verify_tls13_signature(message, certificate, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.signed.supported_verify_schemes()
    }
}

fn unusable(path: &Path, why: impl Into<String>) -> CertificateError {
    CertificateError::Unusable { path: path.to_owned(), why: why.into() }
}

/// The sections of a PEM file.
fn sections(path: &Path) -> Result<Vec<(SectionKind, Vec<u8>)>, CertificateError> {
    let read = || {
        let mut bytes = Vec::new();
        File::open(path)?.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes)?;
        Ok::<_, io::Error>(bytes)
    };
    let bytes = read().map_err(|cause| CertificateError::File { path: path.to_owned(), cause })?;
    if bytes.len() as u64 > FILE_BYTES_MAX {
        return Err(unusable(path, "too large for a file of certificates"));
    }
    let sections = <(SectionKind, Vec<u8>)>::pem_slice_iter(&bytes).collect::<Result<Vec<_>, _>>();
    sections.map_err(|error| unusable(path, format!("no PEM file: {error}")))
}

fn certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, CertificateError> {
    let sections = sections(path)?;
    let has_key = sections.iter().any(|(kind, _)| is_key(*kind));
    let certificates = sections.into_iter().filter(|(kind, _)| *kind == SectionKind::Certificate);
    let certificates: Vec<_> = certificates.map(|(_, bytes)| bytes.into()).collect();
    match (certificates.is_empty(), has_key) {
        (false, _) => Ok(certificates),
        (true, true) => Err(unusable(path, "a certificate is needed here, this is a private key")),
        (true, false) => Err(unusable(path, "there is no certificate in it")),
    }
}

fn private_key(path: &Path) -> Result<PrivateKeyDer<'static>, CertificateError> {
    let sections = sections(path)?;
    let has_certificate = sections.iter().any(|(kind, _)| *kind == SectionKind::Certificate);
    let key = sections.into_iter().find(|(kind, _)| is_key(*kind));
    let key = key.and_then(|(kind, bytes)| PrivateKeyDer::from_pem(kind, bytes));
    key.ok_or_else(|| match has_certificate {
        true => unusable(path, "a private key is needed here, this is a certificate"),
        false => unusable(path, "there is no private key in it that is not encrypted"),
    })
}

fn is_key(kind: SectionKind) -> bool {
    use SectionKind::{EcPrivateKey, PrivateKey, RsaPrivateKey};
    matches!(kind, EcPrivateKey | PrivateKey | RsaPrivateKey)
}

fn roots(path: &Path) -> Result<RootCertStore, CertificateError> {
    let mut roots = RootCertStore::empty();
    for certificate in certificates(path)? {
        roots.add(certificate).map_err(|error| unusable(path, explain(&error)))?;
    }
    Ok(roots)
}
