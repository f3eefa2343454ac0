//! Takes connections. Has the timeout of the TLS handshake, and logs clients that fail it.

use std::io;
use std::net::SocketAddr;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_rustls::{TlsAcceptor, TlsStream, rustls};

use crate::certificates::{Certificates, explain};
use crate::stream::Stream;

/// The first byte of a client that speaks TLS (RFC 8446, 5.1: a record of the handshake). No
/// request of HTTP begins with it.
const HANDSHAKE: u8 = 0x16;

/// Both sides must be done with the handshake in this time.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

/// One who is not understood has so long to read why.
const FAREWELL_TIMEOUT: Duration = Duration::from_secs(1);

/// Clients that are not understood come again at once. So often one of them is told of.
const TELL_INTERVAL: Duration = Duration::from_secs(10);

/// A client that has connected sends its first request within this time, or has none.
const REQUEST_TIMEOUT: Duration = Duration::from_millis(500);

/// How a client of HTTP/2 begins.
const HTTP2: &[u8] = b"PRI";

/// The preface that an HTTP/2 client sends before its first frame (RFC 9113, 3.4).
const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

/// The frame with which a request begins (RFC 9113, 6.2).
const HEADERS: u8 = 1;

/// The frame that both sides send first, empty (RFC 9113, 6.5).
const SETTINGS: [u8; 9] = [0, 0, 0, 4, 0, 0, 0, 0, 0];

/// The answer to a plain-text client on a TLS port. JSON, like all refusals.
const TLS_ONLY: &str = "\"this port speaks TLS: https:// and a client certificate are needed, \
                        or --ca, --cert and --key\"";

/// Accepts the connections to a node's port.
#[derive(Debug, Default)]
pub struct Acceptor {
    certificates: Option<Certificates>,
    is_lenient: bool,
    told: Mutex<Option<Instant>>,
}

impl Acceptor {
    /// One that asks for certificates if it has some, and speaks plain text without.
    pub fn new(certificates: Option<Certificates>) -> Self {
        Self { certificates, is_lenient: false, told: Mutex::default() }
    }

    /// If `is_lenient`, a client may show no certificate. A certificate that is shown must be good.
    #[must_use]
    pub fn lenient(self, is_lenient: bool) -> Self {
        Self { is_lenient, ..self }
    }

    /// Negotiates TLS or plain text with the peer. `first` is the peer's first byte, which is still
    /// unread. Returns `None` if the negotiation fails; the log says why.
    pub async fn accept(&self, stream: TcpStream, peer: SocketAddr, first: u8) -> Option<Stream> {
        let speaks_tls = first == HANDSHAKE;
        let Some(certificates) = &self.certificates else {
            if speaks_tls {
                self.tell(peer, "it speaks TLS, which [security] does not switch on here");
            }
            // Answer in plain text, so that the client recognises the mismatch.
            return Some(Stream::Plain(stream));
        };
        if !speaks_tls {
            self.tell(peer, "it speaks plain text, and this node speaks TLS");
            // Best effort: the client may be gone already.
            let _ = tokio::time::timeout(FAREWELL_TIMEOUT, refuse(stream)).await;
            return None;
        }
        let loaded = certificates.current().await;
        let server = if self.is_lenient { &loaded.lenient_server } else { &loaded.server };
        let server = server.clone().expect("a node has a certificate");
        let accepted = TlsAcceptor::from(server).accept(stream).into_fallible();
        match tokio::time::timeout(HANDSHAKE_TIMEOUT, accepted).await {
            Ok(Ok(stream)) => return Some(Stream::Tls(Box::new(TlsStream::Server(stream)))),
            Ok(Err((error, stream))) => {
                self.tell(peer, &why(&error));
                let _ = tokio::time::timeout(FAREWELL_TIMEOUT, leave(stream)).await;
            }
            Err(_) => self.tell(peer, "it takes too long to begin with TLS"),
        }
        None
    }

    fn tell(&self, peer: SocketAddr, why: &str) {
        let mut told = self.told.lock().unwrap_or_else(PoisonError::into_inner);
        if told.is_some_and(|at| at.elapsed() < TELL_INTERVAL) {
            tracing::debug!(%peer, why, "a client is not understood");
        } else {
            tracing::warn!(%peer, why, "a client is not understood");
            *told = Some(Instant::now());
        }
    }
}

fn why(error: &io::Error) -> String {
    let tls = error.get_ref().and_then(|error| error.downcast_ref::<rustls::Error>());
    match tls {
        Some(rustls::Error::NoCertificatesPresented) => "it shows no certificate".to_owned(),
        Some(rustls::Error::AlertReceived(alert)) => {
            format!("it does not accept the certificate of this node: {alert:?}")
        }
        Some(rustls::Error::InvalidCertificate(
            rustls::CertificateError::ApplicationVerificationFailure,
        )) => "the name in its certificate is not allowed".to_owned(),
        Some(error) => explain(error),
        None => error.to_string(),
    }
}

/// Says in the other side's own words that it should speak TLS.
async fn refuse(mut stream: TcpStream) -> io::Result<()> {
    let mut begun = [0; HTTP2.len()];
    stream.read_exact(&mut begun).await?;
    if begun == HTTP2 {
        // Clients tell the reason of a lost connection to requests that were under way, and only
        // "closed" to later ones.
        stream.write_all(&SETTINGS).await?;
        let _ = tokio::time::timeout(REQUEST_TIMEOUT, read_to_request(&mut stream)).await;
        stream.write_all(&http2_farewell()).await?;
    } else {
        stream.write_all(&http1_farewell()).await?;
    }
    leave(stream).await
}

/// Reads frames up to the first one of a request.
async fn read_to_request(stream: &mut TcpStream) -> io::Result<()> {
    stream.read_exact(&mut [0; PREFACE.len() - HTTP2.len()]).await?;
    loop {
        let mut head = [0; 9];
        stream.read_exact(&mut head).await?;
        if head[3] == HEADERS {
            return Ok(());
        }
        let length = u32::from_be_bytes([0, head[0], head[1], head[2]]);
        let mut body = stream.take(u64::from(length));
        tokio::io::copy(&mut body, &mut tokio::io::sink()).await?;
    }
}

/// Ends a connection so that the other side reads what was sent last: what is unread at the end
/// would take it away.
async fn leave(mut stream: TcpStream) -> io::Result<()> {
    stream.shutdown().await?;
    tokio::io::copy(&mut stream, &mut tokio::io::sink()).await.map(drop)
}

fn http1_farewell() -> Vec<u8> {
    let length = TLS_ONLY.len();
    let head = "HTTP/1.1 400 Bad Request\r\nconnection: close\r\ncontent-type: application/json";
    format!("{head}\r\ncontent-length: {length}\r\n\r\n{TLS_ONLY}").into_bytes()
}

/// The frame GOAWAY (RFC 9113, 6.8): last stream, reason, text.
fn http2_farewell() -> Vec<u8> {
    const GOAWAY: [u8; 6] = [7, 0, 0, 0, 0, 0];
    const INADEQUATE_SECURITY: u32 = 0xc;
    let text = TLS_ONLY.trim_matches('"').as_bytes();
    let length = u32::try_from(8 + text.len()).expect("a short text").to_be_bytes();
    let reason = INADEQUATE_SECURITY.to_be_bytes();
    [&length[1..], &GOAWAY, &[0; 4], &reason, text].concat()
}
