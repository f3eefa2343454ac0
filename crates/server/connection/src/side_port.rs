//! A port for a few small pages: one request of HTTP/1 a connection.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use hyper::server::conn::http1;
use hyper_util::rt::TokioIo;
use hyper_util::service::TowerToHyperService;
use net::Acceptor;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::{AbortHandle, JoinSet};

/// A further connection ends the oldest one, so that idle connections cannot keep a probe out.
const CONNECTIONS_MAX: usize = 64;

/// A connection ends after this time.
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(30);

/// The pause after a failed accept, as when no file can be opened.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// Serves until the future is dropped.
pub async fn serve(port: TcpListener, acceptor: Acceptor, pages: Router) -> Infallible {
    let acceptor = Arc::new(acceptor);
    let mut tasks = JoinSet::new();
    let mut open: VecDeque<AbortHandle> = VecDeque::new();
    loop {
        let Ok((stream, peer)) = port.accept().await else {
            tokio::time::sleep(ACCEPT_PAUSE).await;
            continue;
        };
        while tasks.try_join_next().is_some() {}
        open.retain(|task| !task.is_finished());
        if open.len() == CONNECTIONS_MAX {
            open.pop_front().expect("the list is full").abort();
        }
        let answering = answer(stream, peer, acceptor.clone(), pages.clone());
        open.push_back(tasks.spawn(tokio::time::timeout(CONNECTION_TIMEOUT, Box::pin(answering))));
    }
}

async fn answer(stream: TcpStream, peer: SocketAddr, acceptor: Arc<Acceptor>, pages: Router) {
    let mut first = [0];
    let Ok(1) = stream.peek(&mut first).await else { return };
    let Some(stream) = acceptor.accept(stream, peer, first[0]).await else { return };
    let (stream, pages) = (TokioIo::new(stream), TowerToHyperService::new(pages));
    let connection = http1::Builder::new().keep_alive(false).serve_connection(stream, pages);
    if let Err(error) = connection.await {
        tracing::debug!(%peer, %error, "connection ended");
    }
}
