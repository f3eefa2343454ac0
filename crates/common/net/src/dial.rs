//! Opens connections.

use std::error::Error;
use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use hyper_util::rt::TokioIo;
use proto::connection::outbound;
use proto::{Credential, SignedChannel};
use tokio::net::TcpStream;
use tokio_rustls::rustls::client::ClientConfig;
use tokio_rustls::rustls::pki_types::ServerName;
use tokio_rustls::rustls::{self, InvalidMessage};
use tokio_rustls::{TlsConnector, TlsStream};
use tonic::codegen::http::Uri;
use tonic::transport::{Channel, Endpoint};

use crate::address::{host, host_and_port};
use crate::certificates::{Certificates, explain, explain_refusal};
use crate::lookup;
use crate::stream::Stream;

/// The next address of a name is tried when the last has been silent for so long (RFC 8305).
const NEXT_ADDRESS_WAIT: Duration = Duration::from_millis(250);

/// Opens connections to nodes: over TLS if it has certificates, else in plain text. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub struct Dialer {
    certificates: Option<Certificates>,
    credential: Credential,
}

/// Why there is no connection.
#[derive(Debug, thiserror::Error)]
pub enum DialError {
    /// No connection can have such an address.
    #[error("{0:?} is no address")]
    Address(String),
    /// The other side, or the way to it.
    #[error("{0}")]
    Connect(String),
}

impl Dialer {
    /// Creates a dialer that uses TLS with `certificates`, or plain text with `None`.
    pub fn new(certificates: Option<Certificates>) -> Self {
        Self { certificates, credential: Credential::default() }
    }

    /// Has this dialer, and its clones, show a user's password from now on (RFC 7617). The name
    /// must have no colon.
    pub fn log_in(&self, user: &str, password: &str) {
        let login = format!("Basic {}", STANDARD.encode(format!("{user}:{password}")));
        self.credential.set(login.try_into().expect("base64 is printable"));
    }

    /// The credential for calls and pages.
    pub fn credential(&self) -> &Credential {
        &self.credential
    }

    /// A [`channel`](Self::channel) whose clients show the credential.
    pub async fn signed_channel(
        &self,
        address: &str,
        settle: impl FnOnce(Endpoint) -> Endpoint,
    ) -> Result<SignedChannel, DialError> {
        let channel = self.channel(address, settle).await?;
        Ok(SignedChannel { channel, credential: self.credential.clone() })
    }

    /// The certificates of this side.
    pub fn certificates(&self) -> Option<&Certificates> {
        self.certificates.as_ref()
    }

    /// The URL of a node at `host:port`, as a node that is reached by this dialer has it.
    pub fn url(&self, address: &str) -> String {
        let scheme = if self.certificates.is_some() { "https" } else { "http" };
        format!("{scheme}://{}", host_and_port(address))
    }

    /// A connection for gRPC to `host:port` or a URL, whose scheme does not matter: nodes and
    /// clients know by themselves whether they speak TLS. `settle` sets time-outs and the like.
    pub async fn channel(
        &self,
        address: &str,
        settle: impl FnOnce(Endpoint) -> Endpoint,
    ) -> Result<Channel, DialError> {
        let endpoint = Endpoint::from_shared(self.url(address))
            .map_err(|_| DialError::Address(address.to_owned()))?;
        let endpoint = settle(outbound(endpoint));
        // The time of the name server is no part of a connection's.
        let address = host_and_port(address);
        let is_name = address.parse::<SocketAddr>().is_err() && endpoint.uri().port().is_some();
        if is_name {
            lookup::addresses(address).await.map_err(|why| DialError::Connect(why.to_string()))?;
        }
        let channel = match self.certificates.clone() {
            None if is_name => {
                let address = address.to_owned();
                let connector = tower::service_fn(move |_: Uri| {
                    let address = address.clone();
                    async move { open(&address).await.map(TokioIo::new) }
                });
                endpoint.connect_with_connector(connector).await
            }
            None => endpoint.connect().await,
            Some(certificates) => {
                // Called again for each new connection of the channel.
                let connector = tower::service_fn(move |url: Uri| {
                    let certificates = certificates.clone();
                    async move {
                        let client = certificates.current().await.client.clone();
                        let address = url.authority().map_or("", |authority| authority.as_str());
                        connect(address, client).await.map(TokioIo::new)
                    }
                });
                endpoint.connect_with_connector(connector).await
            }
        };
        channel.map_err(|error| DialError::Connect(root_cause(&error)))
    }

    /// A connection for HTTP/1 to `host:port`.
    pub async fn stream(&self, address: &str) -> Result<Stream, DialError> {
        let connected = match &self.certificates {
            None => open(address).await.map(Stream::Plain),
            Some(certificates) => {
                connect(address, certificates.current().await.http_client.clone()).await
            }
        };
        connected.map_err(|error| DialError::Connect(error.to_string()))
    }
}

async fn open(address: &str) -> io::Result<TcpStream> {
    let mut left = lookup::addresses(address).await?.into_iter();
    let (mut tries, mut failure) = (FuturesUnordered::new(), io::Error::other("no address"));
    loop {
        tries.extend(left.next().map(TcpStream::connect));
        let tried = match left.len() {
            0 => Ok(tries.next().await),
            _ => tokio::time::timeout(NEXT_ADDRESS_WAIT, tries.next()).await,
        };
        match tried {
            Ok(Some(Ok(stream))) => return stream.set_nodelay(true).map(|()| stream),
            Ok(Some(Err(error))) => failure = error,
            Ok(None) => return Err(failure),
            Err(_) => {}
        }
    }
}

async fn connect(address: &str, config: std::sync::Arc<ClientConfig>) -> io::Result<Stream> {
    let name = ServerName::try_from(host(address).to_owned()).map_err(io::Error::other)?;
    let connected = TlsConnector::from(config).connect(name, open(address).await?).await;
    let stream = connected.map_err(|error| io::Error::new(error.kind(), why(&error)))?;
    Ok(Stream::Tls(Box::new(TlsStream::Client(stream))))
}

/// Why the two sides do not understand each other, as far as this one can tell.
fn why(error: &io::Error) -> String {
    let tls = error.get_ref().and_then(|error| error.downcast_ref::<rustls::Error>());
    match tls {
        Some(rustls::Error::InvalidMessage(InvalidMessage::InvalidContentType)) => {
            "it speaks plain text, and TLS is asked for here".to_owned()
        }
        Some(rustls::Error::AlertReceived(alert)) => explain_refusal(*alert),
        Some(error) => explain(error),
        None if error.kind() == io::ErrorKind::UnexpectedEof => {
            "it closed the connection when TLS began".to_owned()
        }
        None => error.to_string(),
    }
}

/// The error that began it: the outer ones only say "transport error".
fn root_cause(error: &dyn Error) -> String {
    let mut cause = error;
    while let Some(inner) = cause.source() {
        cause = inner;
    }
    cause.to_string()
}
