//! Finds out who calls. The first of these counts, and a bad login does not fall back:
//!
//! | the head has | the caller is |
//! | --- | --- |
//! | `authorization: Node PROOF` | a node, or the client that the node names |
//! | `token`, or a token in `authorization` | the token's user |
//! | `authorization: Basic ...` | the user of the password |
//! | no header | the common name of the connection's certificate |

use std::sync::{Mutex, PoisonError};
use std::time::Instant;

use access::Table;
use axum::http::header::AUTHORIZATION;
use axum::http::{HeaderMap, HeaderValue};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use node::users::{AuthInfo, Identity, ON_BEHALF, TOKEN, passed_on};
use proto::Credential;
use ring::hmac;
use tonic::Status;

use crate::Visit;
use crate::tokens::{USE_GRAIN, key_of};

const NODE_SCHEME: &str = "Node ";

/// The text that a node signs with the secret.
const PROVEN_TEXT: &[u8] = b"node";

/// A login that is not accepted.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum BadLogin {
    #[error("permission denied: the token is invalid, or has expired")]
    Token,
    #[error("permission denied: the password of user {0:?} is wrong, or there is no such user")]
    Password(String),
    #[error("permission denied: user {0:?} has no password, and is known by a certificate")]
    NoPassword(String),
    #[error("permission denied: the node does not know this cluster's secret")]
    Proof,
}

impl BadLogin {
    /// In etcd's words.
    pub(crate) fn for_etcd(&self) -> Status {
        match self {
            Self::Token => Status::unauthenticated("etcdserver: invalid auth token"),
            Self::Password(_) => Status::invalid_argument(
                "etcdserver: authentication failed, invalid user ID or password",
            ),
            Self::NoPassword(_) => Status::unknown(
                "auth: authentication failed, password was given for no password user",
            ),
            Self::Proof => etcd_api::leader_changed(),
        }
    }
}

/// The last login that a connection has proved. A client shows the same login with each call.
#[derive(Default)]
pub(crate) struct Proven(Mutex<Option<Login>>);

struct Login {
    shown: HeaderValue,
    /// Of the table.
    version: u64,
    at: Instant,
    caller: AuthInfo,
}

/// Has a node show its proof from now on, once the table has a secret.
pub fn show_proof(credential: &Credential, table: &Table) {
    if let Some(key) = key_of(table) {
        let proof = format!("{NODE_SCHEME}{}", STANDARD.encode(hmac::sign(&key, PROVEN_TEXT)));
        credential.set(proof.try_into().expect("base64 is printable"));
    }
}

/// Whether a node's credential is its proof, and not a user's password.
pub fn is_shown_proof(credential: &HeaderValue) -> bool {
    credential.as_bytes().starts_with(NODE_SCHEME.as_bytes())
}

impl Visit {
    /// The caller of a call with this head. For a call that `is_open`, and while logins are off, no
    /// login is refused, and only a node's proof is looked at.
    pub(crate) async fn identify(
        &self,
        headers: &HeaderMap,
        is_open: bool,
    ) -> Result<AuthInfo, BadLogin> {
        let copy = &self.gate.0.copy;
        if copy.version() == 0 {
            return Ok(self.own.clone());
        }
        let caller = match headers.get(TOKEN).or_else(|| headers.get(AUTHORIZATION)) {
            None => self.own.clone(),
            Some(shown) => match self.proven.recall(shown, copy.version()) {
                Some(caller) => caller,
                // A box, so that every call does not have the size of a login.
                None => Box::pin(self.prove(shown, is_open)).await?,
            },
        };
        Ok(match (headers.get(ON_BEHALF), caller.identity()) {
            (None, _) => caller,
            (Some(name), Identity::Node(_)) => self.caller(passed_on(name)),
            (Some(_), _) => self.caller(Identity::Nameless),
        })
    }

    /// Checks a password, and returns a token for it.
    pub(crate) async fn authenticate(
        &self,
        name: &str,
        password: &str,
    ) -> Result<String, BadLogin> {
        let shared = &self.gate.0;
        shared.copy.settled().await;
        let table = shared.copy.table();
        let checked = self.check_password(&table, name, password, false).await;
        checked
            .inspect_err(|bad| self.trail.failed_login("/etcdserverpb.Auth/Authenticate", bad))?;
        Ok(shared.tokens.issue(&table, name))
    }

    async fn prove(&self, shown: &HeaderValue, is_open: bool) -> Result<AuthInfo, BadLogin> {
        let table = self.gate.0.copy.table();
        let (text, is_checked) = (shown.to_str().unwrap_or_default(), table.is_on() && !is_open);
        let identity = match text.strip_prefix(NODE_SCHEME) {
            Some(proof) if is_proof(proof, &table) => Identity::Node(table.secret().clone()),
            _ if !is_checked => return Ok(self.own.clone()),
            Some(_) => return Err(BadLogin::Proof),
            None => Identity::Named(self.user_of(text, &table).await?.into()),
        };
        let caller = self.caller(identity);
        // A copy: the header shares the connection's buffer.
        let shown = HeaderValue::from_bytes(shown.as_bytes()).expect("the bytes are a header's");
        let (version, at) = (table.version(), Instant::now());
        *self.proven.lock() = Some(Login { shown, version, at, caller: caller.clone() });
        Ok(caller)
    }

    async fn user_of(&self, shown: &str, table: &Table) -> Result<String, BadLogin> {
        let (scheme, rest) = shown.split_once(' ').unwrap_or(("bearer", shown));
        if scheme.eq_ignore_ascii_case("bearer") {
            return self.gate.0.tokens.user_of(table, rest).ok_or(BadLogin::Token);
        }
        let login = STANDARD.decode(rest).ok().filter(|_| scheme.eq_ignore_ascii_case("basic"));
        let login = login.and_then(|login| String::from_utf8(login).ok()).ok_or(BadLogin::Token)?;
        let (name, password) = login.split_once(':').ok_or(BadLogin::Token)?;
        let is_repeated = self.proven.lock().as_ref().is_some_and(|last| last.shown == shown);
        self.check_password(table, name, password, is_repeated).await.map(|()| name.to_owned())
    }

    async fn check_password(
        &self,
        table: &Table,
        name: &str,
        word: &str,
        is_repeated: bool,
    ) -> Result<(), BadLogin> {
        let (passwords, from) = (&self.gate.0.passwords, self.address.ip());
        let is_spare = passwords.check(table, name, word, from, is_repeated).await?;
        if is_spare {
            let root = Identity::Named(name.into());
            self.own.witness().acted(&root, "log in with the password in the data folder", "ok");
        }
        Ok(())
    }
}

fn is_proof(shown: &str, table: &Table) -> bool {
    let tag = STANDARD.decode(shown).unwrap_or_default();
    key_of(table).is_some_and(|key| hmac::verify(&key, PROVEN_TEXT, &tag).is_ok())
}

impl Proven {
    fn recall(&self, shown: &HeaderValue, version: u64) -> Option<AuthInfo> {
        let last = self.lock();
        let last = last.as_ref().filter(|last| last.version == version && last.shown == shown)?;
        (last.at.elapsed() < USE_GRAIN).then(|| last.caller.clone())
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, Option<Login>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
