//! A certificate, its key and the authority, from files that may be renewed while the process runs.

mod clients;
mod files;
mod own;
mod version1;
mod words;

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};
use std::{fs, io};

use rustls::client::verify_server_name;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::server::{NoServerSessionStorage, ParsedCertificate};
use rustls::sign::SingleCertAndKey;
use rustls::{ClientConfig, RootCertStore, ServerConfig};
use tokio_rustls::rustls;

use self::clients::AllowedClients;
use self::own::Own;
pub(crate) use self::words::{explain, explain_refusal};
use crate::names::AllowedNames;
use crate::{address, kinds};

/// Files that could not be used are read again after this time: a certificate becomes valid by
/// waiting, and a folder above a file may become readable.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// A new connection waits so long for the look at the files.
const LOOK_WAIT: Duration = Duration::from_secs(1);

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
    /// Held by the one thread that looks at the files.
    turn: Arc<tokio::sync::Mutex<()>>,
}

#[derive(Debug)]
struct State {
    /// Of the files when they were last read, successfully or not.
    stamps: Vec<Option<Stamp>>,
    /// The time of the last reading, if it failed.
    failed: Option<Instant>,
    /// When the look began that is under way.
    looks_since: Option<Instant>,
    loaded: Arc<Loaded>,
}

/// Changes when a file is written or replaced, or gets another owner or mode: time of the last
/// change of any kind, length, number of the file.
type Stamp = (i64, i64, u64, u64);

/// The state of the certificates in use, for monitoring.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Standing {
    /// When the own certificate, or an intermediate certificate, expires: seconds since 1970.
    pub expires: Option<i64>,
    /// When the authority of the own certificate expires.
    pub authority_expires: Option<i64>,
    /// The files hold other certificates, which cannot be used.
    pub files_fail: bool,
}

/// The settings of TLS made from the files.
#[derive(Debug)]
pub(crate) struct Loaded {
    /// For gRPC.
    pub(crate) client: Arc<ClientConfig>,
    /// For pages.
    pub(crate) http_client: Arc<ClientConfig>,
    /// Of a node.
    pub(crate) server: Option<Arc<ServerConfig>>,
    /// The same for a node that also takes clients without a certificate.
    pub(crate) lenient_server: Option<Arc<ServerConfig>>,
    own: Option<CertificateDer<'static>>,
    expires: Option<i64>,
    authority_expires: Option<i64>,
}

impl Certificates {
    /// Reads the files and checks that they fit together and that the other side can accept them.
    pub fn open(files: CertificateFiles, purpose: Use) -> Result<Self, CertificateError> {
        let stamps = stamps(&files);
        let loaded = Arc::new(Loaded::read(&files, &purpose)?);
        let state = Mutex::new(State { stamps, failed: None, looks_since: None, loaded });
        Ok(Self(Arc::new(Shared { files, purpose, state, turn: Arc::default() })))
    }

    /// The certificates for a new connection, after a look at the files. While their file system
    /// gives no answer, the old certificates serve.
    pub(crate) async fn current(&self) -> Arc<Loaded> {
        let is_stuck = self.state().looks_since.is_some_and(|at| at.elapsed() >= LOOK_WAIT);
        let look = async {
            let (turn, this) = (self.0.turn.clone().lock_owned().await, self.clone());
            tokio::task::spawn_blocking(move || (this.look(), turn).0).await
        };
        if !is_stuck && tokio::time::timeout(LOOK_WAIT, look).await.is_err() {
            tracing::warn!("the files of the certificates give no answer, the old ones stay");
        }
        self.loaded()
    }

    /// Reloads the files if a file has changed, or if they could not be used before.
    fn look(&self) {
        let Shared { files, purpose, .. } = &*self.0;
        self.state().looks_since = Some(Instant::now());
        let stamps = stamps(files);
        let has_changed = stamps != self.state().stamps;
        let is_due = self.state().failed.is_some_and(|at| at.elapsed() >= RETRY_INTERVAL);
        let read = (has_changed || is_due).then(|| Loaded::read(files, purpose));
        let mut state = self.state();
        (state.stamps, state.looks_since) = (stamps, None);
        match read {
            Some(Ok(loaded)) => {
                tracing::info!("new certificates, for all new connections");
                (state.loaded, state.failed) = (Arc::new(loaded), None);
            }
            Some(Err(error)) => {
                state.failed = Some(Instant::now());
                if has_changed {
                    tracing::warn!(%error, "new certificates are no use, the old ones stay");
                }
            }
            None => {}
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn loaded(&self) -> Arc<Loaded> {
        self.state().loaded.clone()
    }

    /// Takes up files that have changed, as each new connection does.
    pub async fn refresh(&self) {
        self.current().await;
    }

    /// The state of the certificates that a new connection would use. May wait for the files.
    pub fn standing(&self) -> Standing {
        self.look();
        self.last_standing()
    }

    /// The same as of the last look at the files.
    pub fn last_standing(&self) -> Standing {
        let state = self.state();
        let Loaded { expires, authority_expires, .. } = *state.loaded;
        Standing { expires, authority_expires, files_fail: state.failed.is_some() }
    }

    /// Whether clients that connect to this address, `host:port`, find its host in the own
    /// certificate.
    pub fn name(&self, address: &str) -> bool {
        let loaded = self.loaded();
        let certificate = loaded.own.as_ref().map(ParsedCertificate::try_from);
        match (certificate, ServerName::try_from(address::host(address))) {
            (Some(Ok(certificate)), Ok(name)) => verify_server_name(&certificate, &name).is_ok(),
            _ => false,
        }
    }

    /// The names of our own certificate, if a node with the same settings would refuse it.
    pub fn refused_by_own_names(&self) -> Option<String> {
        let Use::Node(allowed) = &self.0.purpose else { return None };
        allowed.refusal(self.loaded().own.as_ref()?)
    }
}

fn stamps(files: &CertificateFiles) -> Vec<Option<Stamp>> {
    base::may_wait();
    let own = files.own.iter().flat_map(|(certificate, key)| [certificate, key]);
    let stamp = |path: &PathBuf| {
        let file = fs::metadata(path).ok()?;
        Some((file.ctime(), file.ctime_nsec(), file.len(), file.ino()))
    };
    std::iter::once(&files.ca).chain(own).map(stamp).collect()
}

impl Loaded {
    fn read(files: &CertificateFiles, purpose: &Use) -> Result<Self, CertificateError> {
        let provider = Arc::new(provider());
        let authorities = files::certificates(&files.ca)?;
        let roots = Arc::new(roots(&authorities).map_err(|why| unusable(&files.ca, why))?);
        let read = |(certificate, key): &(PathBuf, PathBuf)| {
            Own::read(certificate, key, &roots, &provider, purpose)
        };
        let own = files.own.as_ref().map(read).transpose()?;
        let unfit = |error: rustls::Error| unusable(&files.ca, error.to_string());
        let mut client = client_config(&provider, &roots, own.as_ref()).map_err(unfit)?;
        let server = |is_mandatory| match (&own, purpose) {
            (Some(own), Use::Node(allowed)) => {
                let clients = AllowedClients::new(&roots, &provider, allowed, is_mandatory);
                let server = clients.and_then(|clients| server_config(&provider, own, clients));
                server.map(|server| Some(Arc::new(server))).map_err(unfit)
            }
            (None, _) | (_, Use::Client) => Ok(None),
        };
        let http_client = Arc::new(client.clone());
        client.alpn_protocols = vec![HTTP2.to_vec()];
        Ok(Self {
            client: Arc::new(client),
            http_client,
            server: server(true)?,
            lenient_server: server(false)?,
            own: own.as_ref().map(|own| own.certified.cert[0].clone()),
            expires: own.as_ref().and_then(Own::expires),
            authority_expires: own.and_then(|own| own.authority_expires(&authorities)),
        })
    }
}

fn roots(authorities: &[CertificateDer<'static>]) -> Result<RootCertStore, String> {
    // A list of many authorities may hold some that are of no use here.
    let kinds = authorities.iter().map(|authority| kinds::unsupported_key(authority));
    if let Some([kind, ..]) = kinds.collect::<Option<Vec<_>>>().as_deref() {
        let remedy = format!("make an authority whose key is {}", kinds::KEYS);
        return Err(format!("the authority's key is {kind}, which is not supported: {remedy}"));
    }
    let mut roots = RootCertStore::empty();
    for authority in authorities {
        roots.add(authority.clone()).map_err(|error| explain(&error))?;
    }
    Ok(roots)
}

/// The library that encrypts. It has no key exchange that withstands quantum computers, for which
/// rustls calls it outdated; the one that has needs cmake, and minutes to compile.
#[allow(deprecated, reason = "newer releases of rustls say so, and older ones do not")]
pub fn provider() -> CryptoProvider {
    rustls::crypto::ring::default_provider()
}

fn client_config(
    provider: &Arc<CryptoProvider>,
    roots: &Arc<RootCertStore>,
    own: Option<&Own>,
) -> Result<ClientConfig, rustls::Error> {
    let config = ClientConfig::builder_with_provider(provider.clone())
        .with_safe_default_protocol_versions()?
        .with_root_certificates(roots.clone());
    Ok(match own {
        Some(own) => config.with_client_cert_resolver(resolver(own)),
        None => config.with_no_client_auth(),
    })
}

fn resolver(own: &Own) -> Arc<SingleCertAndKey> {
    Arc::new(own.certified.clone().into())
}

fn server_config(
    provider: &Arc<CryptoProvider>,
    own: &Own,
    clients: AllowedClients,
) -> Result<ServerConfig, rustls::Error> {
    let mut config = ServerConfig::builder_with_provider(provider.clone())
        .with_safe_default_protocol_versions()?
        .with_client_cert_verifier(Arc::new(clients))
        .with_cert_resolver(resolver(own));
    config.alpn_protocols = vec![HTTP2.to_vec(), HTTP1.to_vec()];
    // A client that comes again shows its certificate again: it may have expired meanwhile.
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
    Ok(config)
}

fn unusable(path: &Path, why: impl Into<String>) -> CertificateError {
    CertificateError::Unusable { path: path.to_owned(), why: why.into() }
}
