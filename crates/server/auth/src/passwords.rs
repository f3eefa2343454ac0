//! Passwords: hashed with bcrypt as in etcd, so users move between the two with their passwords.
//! Has the maximum length of a password, and the rate limit of failed logins. Reads the file with
//! a spare password for root.
//!
//! A hash takes a twentieth of a second, on one thread at most. A right password is remembered as a
//! keyed digest, so clients that log in often cost nothing. Each new guess at a user makes further
//! guesses from that address wait, *before* the guess is looked at: a caller that gives up early,
//! or sends many guesses at once, learns no faster. A connection that repeats the login that it has
//! proved is not guessing, and does not wait. Nor is a client that repeats a wrong password.

use std::collections::{HashMap, VecDeque};
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use access::{NAME_BYTES_MAX, ROOT, Table};
use bcrypt::{HashParts, Version};
use bytes::Bytes;
use config::data_files::ROOT_PASSWORD;
use ring::hmac;
use ring::rand::{SecureRandom, SystemRandom};
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep_until};

use crate::authentication::BadLogin;

/// etcd's default.
const COST: u32 = 10;

/// A hash from elsewhere with a higher cost would hold up all logins for many seconds.
const COST_MAX: u32 = 15;

/// bcrypt reads no more.
const PASSWORD_BYTES_MAX: usize = 72;

/// The wait after a first guess, which doubles with each further guess. It is longer than a hash
/// takes, so the time does not tell whether the user exists.
const WAIT_FIRST: Duration = Duration::from_millis(250);

/// Below the five seconds after which etcdctl gives up.
const WAIT_MAX: Duration = Duration::from_secs(4);

/// Guesses are forgotten after so long a pause.
const MEMORY: Duration = Duration::from_secs(60);

/// The wrong passwords that are remembered for an address and a user.
const WRONG_MAX: usize = 64;

type Digest = [u8; 32];

/// An address, and the user that is guessed at. Unknown users share the name `None`.
type Source = (IpAddr, Option<String>);

pub(crate) struct Passwords {
    spare_file: PathBuf,
    /// Of this process, for digests.
    key: hmac::Key,
    hashing: Arc<Semaphore>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// For each user the digest of the hash with its right password.
    right: HashMap<String, Digest>,
    brakes: HashMap<Source, Brake>,
}

struct Brake {
    wait: Duration,
    until: Instant,
    /// The last guesses that proved wrong, as clients with old passwords repeat them.
    wrong: VecDeque<Digest>,
    /// When a guess last came, new or repeated.
    used_at: Instant,
}

enum Turn {
    Known(bool),
    NotBefore(Instant),
    /// A wrong guess is answered at this time.
    Guess(Instant),
}

impl Passwords {
    pub(crate) fn new(folder: &Path) -> Self {
        Self {
            spare_file: folder.join(ROOT_PASSWORD),
            key: hmac::Key::new(hmac::HMAC_SHA256, &random_bytes::<32>()),
            hashing: Arc::new(Semaphore::new(1)),
            state: Mutex::default(),
        }
    }

    /// An error is etcd's text.
    pub(crate) async fn hash(&self, password: String) -> Result<Bytes, String> {
        if password.len() > PASSWORD_BYTES_MAX {
            return Err(format!("bcrypt: password length exceeds {PASSWORD_BYTES_MAX} bytes"));
        }
        let hash =
            self.slowly(move || bcrypt::hash_with_salt(password, COST, random_bytes())).await;
        let hash = hash.ok_or("the node stops")?.map_err(|error| error.to_string())?;
        Ok(hash.format_for_version(Version::TwoA).into())
    }

    /// Checks a user's password. Returns whether it is root's from the data folder.
    pub(crate) async fn check(
        &self,
        table: &Table,
        name: &str,
        password: &str,
        from: IpAddr,
        is_repeated: bool,
    ) -> Result<bool, BadLogin> {
        let user = table.users().get(name);
        let hash = user.map(|user| user.hash.clone()).unwrap_or_default();
        let spare = if name == ROOT { self.spare().await } else { None };
        let digest = self.digest(&[name.as_bytes(), &hash, password.as_bytes()]);
        let is_spare =
            spare.is_some_and(|it| self.digest(&[ROOT.as_bytes(), &hash, &it]) == digest);
        let bad = || match user {
            Some(user) if user.has_no_password => BadLogin::NoPassword(name.to_owned()),
            _ => BadLogin::Password(name[..name.floor_char_boundary(NAME_BYTES_MAX)].to_owned()),
        };
        if is_repeated && (is_spare || self.state().right.get(name) == Some(&digest)) {
            return Ok(is_spare);
        }
        let source = (from, user.map(|_| name.to_owned()));
        let until = loop {
            let turn = self.state().turn(&source, digest, is_spare);
            match turn {
                Turn::Known(is_right) => return is_right.then_some(is_spare).ok_or_else(bad),
                Turn::NotBefore(time) => sleep_until(time).await,
                Turn::Guess(until) => break until,
            }
        };
        if self.verify(password, hash).await {
            let mut state = self.state();
            state.brakes.entry(source).and_modify(|brake| {
                (brake.wait, brake.until) = (WAIT_FIRST / 2, Instant::now());
            });
            state.right.retain(|name, _| table.users().contains_key(name));
            state.right.insert(name.to_owned(), digest);
            return Ok(false);
        }
        self.state().brakes.entry(source).and_modify(|brake| {
            brake.wrong.truncate(WRONG_MAX - 1);
            brake.wrong.push_front(digest);
        });
        sleep_until(until).await;
        Err(bad())
    }

    async fn verify(&self, password: &str, hash: Bytes) -> bool {
        let Ok(hash) = String::from_utf8(hash.into()) else { return false };
        if !hash.parse::<HashParts>().is_ok_and(|parts| parts.get_cost() <= COST_MAX) {
            return false;
        }
        let password = password.as_bytes()[..password.len().min(PASSWORD_BYTES_MAX)].to_vec();
        matches!(self.slowly(move || bcrypt::verify(password, &hash)).await, Some(Ok(true)))
    }

    /// The thread holds the turn, also if the caller has gone.
    async fn slowly<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Option<T> {
        let turn = self.hashing.clone().acquire_owned().await;
        tokio::task::spawn_blocking(move || (work(), turn).0).await.ok()
    }

    /// The first line of the file, as an editor of any system saves it.
    async fn spare(&self) -> Option<Vec<u8>> {
        let file = self.spare_file.clone();
        let read = move || {
            base::may_wait();
            std::fs::read(file)
        };
        let bytes = tokio::task::spawn_blocking(read).await.ok()?.ok()?;
        let text = base::text::decode(&bytes).ok()?;
        let line = text.lines().next()?;
        (!line.is_empty()).then(|| line.into())
    }

    fn digest(&self, parts: &[&[u8]]) -> Digest {
        let mut digest = hmac::Context::with_key(&self.key);
        for part in parts {
            digest.update(&part.len().to_le_bytes());
            digest.update(part);
        }
        digest.sign().as_ref().try_into().expect("SHA-256 has 32 bytes")
    }

    fn state(&self) -> std::sync::MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl State {
    fn turn(&mut self, source: &Source, digest: Digest, is_spare: bool) -> Turn {
        let now = Instant::now();
        let wait = match self.brakes.get_mut(source) {
            Some(brake) if brake.wrong.contains(&digest) && !is_spare => {
                brake.used_at = now;
                return Turn::Known(false);
            }
            Some(brake) if now < brake.until => return Turn::NotBefore(brake.until),
            Some(brake) if now < brake.until + MEMORY => (2 * brake.wait).min(WAIT_MAX),
            _ => WAIT_FIRST,
        };
        if is_spare || source.1.as_ref().and_then(|name| self.right.get(name)) == Some(&digest) {
            return Turn::Known(true);
        }
        if self.brakes.len() == self.brakes.capacity() {
            self.brakes.retain(|_, brake| now < brake.until.max(brake.used_at) + MEMORY);
        }
        let wrong = self.brakes.remove(source).map(|brake| brake.wrong).unwrap_or_default();
        self.brakes.insert(source.clone(), Brake { wait, until: now + wait, wrong, used_at: now });
        Turn::Guess(now + wait)
    }
}

/// Bytes from the system's source of randomness.
pub(crate) fn random_bytes<const N: usize>() -> [u8; N] {
    let mut bytes = [0; N];
    SystemRandom::new().fill(&mut bytes).expect("Linux has given random bytes since 3.17");
    bytes
}
