//! Looks up the addresses of names.
//!
//! A name server may take longer than a connection is allowed to. So a lookup outlives its caller,
//! and while a name is looked up again, its last addresses are used.

use std::collections::HashMap;
use std::io;
use std::net::{SocketAddr, ToSocketAddrs};
use std::sync::{Arc, LazyLock, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use tokio::sync::watch;

/// A name with known addresses waits so long for newer ones.
const NEWER_WAIT: Duration = Duration::from_millis(100);

/// The addresses of a name that is not looked up for so long are forgotten.
const KEPT: Duration = Duration::from_secs(3_600);

/// A lookup that takes longer is logged.
const SLOW: Duration = Duration::from_secs(1);

/// glibc's and musl's words for a name server that gives no answer.
const NO_ANSWER: [&str; 2] = ["Temporary failure", "Try again"];

/// `None` while the lookup runs.
type Outcome = Option<Result<Vec<SocketAddr>, String>>;

struct Name {
    known: Option<Vec<SocketAddr>>,
    asked_at: Instant,
    last: watch::Receiver<Outcome>,
}

/// The names of a process.
struct Names {
    by_address: Mutex<HashMap<String, Name>>,
    /// Asks the system, and may wait for long.
    ask: fn(&str) -> io::Result<Vec<SocketAddr>>,
}

static NAMES: LazyLock<Arc<Names>> =
    LazyLock::new(|| Names::new(|address| Ok(address.to_socket_addrs()?.collect())));

/// The addresses of `host:port`. Waits for the name server only if the name is new.
pub async fn addresses(address: &str) -> io::Result<Vec<SocketAddr>> {
    match address.parse() {
        Ok(numbers) => Ok(vec![numbers]),
        Err(_) => NAMES.addresses(address).await,
    }
}

impl Names {
    fn new(ask: fn(&str) -> io::Result<Vec<SocketAddr>>) -> Arc<Self> {
        Arc::new(Self { by_address: Mutex::default(), ask })
    }

    fn by_address(&self) -> MutexGuard<'_, HashMap<String, Name>> {
        self.by_address.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn addresses(self: &Arc<Self>, address: &str) -> io::Result<Vec<SocketAddr>> {
        let (known, mut lookup) = self.begin(address)?;
        let ended = async move { lookup.wait_for(Option::is_some).await.ok()?.clone() };
        let outcome = match known {
            Some(known) => tokio::time::timeout(NEWER_WAIT, ended).await.unwrap_or(Some(Ok(known))),
            None => ended.await,
        };
        outcome.unwrap_or_else(|| Err("the lookup has failed".to_owned())).map_err(io::Error::other)
    }

    /// The known addresses, and the lookup that is under way from now on.
    fn begin(
        self: &Arc<Self>,
        address: &str,
    ) -> io::Result<(Option<Vec<SocketAddr>>, watch::Receiver<Outcome>)> {
        let mut names = self.by_address();
        if let Some(name) = names.get(address).filter(|name| name.last.borrow().is_none()) {
            return Ok((name.known.clone(), name.last.clone()));
        }
        names.retain(|_, name| name.asked_at.elapsed() < KEPT);
        let known = names.get(address).and_then(|name| name.known.clone());
        let ((tell, last), own, asked) = (watch::channel(None), self.clone(), address.to_owned());
        // The end of the process waits for no name server.
        let thread = std::thread::Builder::new().name("lookup".to_owned());
        thread.spawn(move || drop(tell.send(Some(own.look_up(&asked)))))?;
        let name = Name { known: known.clone(), asked_at: Instant::now(), last: last.clone() };
        names.insert(address.to_owned(), name);
        Ok((known, last))
    }

    fn look_up(&self, address: &str) -> Result<Vec<SocketAddr>, String> {
        let began = Instant::now();
        let found = (self.ask)(address).map_err(|error| error.to_string());
        if began.elapsed() > SLOW {
            tracing::warn!(address, took = ?began.elapsed(), "the name server is slow");
        }
        let mut names = self.by_address();
        let Some(name) = names.get_mut(address) else { return found };
        match found {
            Err(why) if NO_ANSWER.iter().any(|words| why.contains(words)) => {
                name.known.clone().ok_or(why)
            }
            found => {
                name.known = found.clone().ok();
                found
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use futures_util::FutureExt;

    use super::*;

    type Answer = io::Result<Vec<SocketAddr>>;

    /// The name server answers when the test says so.
    static SERVER: LazyLock<(mpsc::Sender<Answer>, Mutex<mpsc::Receiver<Answer>>)> =
        LazyLock::new(|| {
            let (send, receive) = mpsc::channel();
            (send, Mutex::new(receive))
        });

    #[tokio::test]
    async fn a_late_answer_is_kept_and_stands_in_while_the_server_is_slow_or_silent() {
        let names = Names::new(|_| SERVER.1.lock().unwrap().recv().unwrap());
        let at = |port| vec![SocketAddr::from(([127, 0, 0, 1], port))];
        let answer = async |answer| {
            let mut lookup = names.begin("db:1").unwrap().1;
            SERVER.0.send(answer).unwrap();
            lookup.wait_for(Option::is_some).await.unwrap().clone().unwrap()
        };
        assert!(names.addresses("db:1").now_or_never().is_none(), "the caller gives up");
        assert_eq!(answer(Ok(at(1))).await, Ok(at(1)));
        assert_eq!(names.addresses("db:1").await.unwrap(), at(1));
        assert_eq!(answer(Ok(at(2))).await, Ok(at(2)));
        assert_eq!(answer(Err(io::Error::other(NO_ANSWER[0]))).await, Ok(at(2)));
        assert!(answer(Err(io::Error::other("Name or service not known"))).await.is_err());
        assert_eq!(names.begin("db:1").unwrap().0, None);
    }
}
