//! The credential that a client shows with each call: a user's login, or a node's proof.

use std::fmt;
use std::sync::{Arc, PoisonError, RwLock};

use tonic::codegen::http::header::AUTHORIZATION;
use tonic::codegen::http::{HeaderMap, HeaderValue};
use tonic::transport::Channel;

/// The value of the header `authorization`, if there is one. Clones share the value, so a change
/// holds for connections that are open already.
#[derive(Clone, Default)]
pub struct Credential(Arc<RwLock<Option<HeaderValue>>>);

impl Credential {
    /// Shows this value from now on.
    pub fn set(&self, mut value: HeaderValue) {
        value.set_sensitive(true);
        *self.0.write().unwrap_or_else(PoisonError::into_inner) = Some(value);
    }

    /// The value.
    pub fn get(&self) -> Option<HeaderValue> {
        self.0.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Puts the value into the head of a call.
    pub fn show_in(&self, headers: &mut HeaderMap) {
        if let Some(value) = self.get() {
            headers.insert(AUTHORIZATION, value);
        }
    }
}

impl fmt::Debug for Credential {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Credential")
    }
}

/// A connection, and the credential that clients show on it. Cheap to clone.
#[derive(Clone, Debug)]
pub struct SignedChannel {
    /// The connection.
    pub channel: Channel,
    /// Shown with each call.
    pub credential: Credential,
}

impl From<Channel> for SignedChannel {
    fn from(channel: Channel) -> Self {
        Self { channel, credential: Credential::default() }
    }
}
