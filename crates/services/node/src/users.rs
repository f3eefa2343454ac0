//! The caller of a call, and the node's copy of the table by which callers are judged.
//!
//! The host finds out a caller's name, and puts an [`AuthInfo`] among the extensions of each call.
//! A call without a caller comes from this process, and may do everything.
//!
//! A caller keeps the name, not the permissions, so an open stream follows each edit of the table.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use access::{Denied, Grant, Right, Table};
use bytes::Bytes;
use proto::Credential;
use tokio::sync::watch;
use tonic::Extensions;
use tonic::codegen::http::header::AUTHORIZATION;
use tonic::codegen::http::{HeaderMap, HeaderName, HeaderValue};

/// The header in which a node names the client whose call it passes on: in hex digits, and empty
/// for a client without a name. Believed only beside a node's proof.
pub const ON_BEHALF: HeaderName = HeaderName::from_static("pontoon-caller");

/// The header in which etcd's clients show a token, if not in `authorization`.
pub const TOKEN: HeaderName = HeaderName::from_static("token");

/// The table as this node knows it. Cheap to clone.
#[derive(Clone, Default)]
pub struct TableCopy(Arc<Shared>);

#[derive(Default)]
struct Shared {
    table: watch::Sender<Arc<Table>>,
    /// The table's version, for a look without a lock.
    version: AtomicU64,
    /// The copy is from the disk, and the placement driver has not been heard since the start.
    is_doubtful: watch::Sender<bool>,
}

impl TableCopy {
    /// The table.
    pub fn table(&self) -> Arc<Table> {
        self.0.table.borrow().clone()
    }

    /// The table's version.
    pub fn version(&self) -> u64 {
        self.0.version.load(Ordering::Acquire)
    }

    /// Returns when the table has another version than this.
    pub async fn changed_from(self, version: u64) {
        let _ = self.0.table.subscribe().wait_for(|table| table.version() != version).await;
    }

    /// Returns when the node has had its chance to hear of the edits during its absence.
    pub async fn settled(&self) {
        if *self.0.is_doubtful.borrow() {
            let _ = self.0.is_doubtful.subscribe().wait_for(|is_doubtful| !is_doubtful).await;
        }
    }

    pub(crate) fn set(&self, table: Table) {
        // Under the table's lock: a reader that is woken finds the version too.
        self.0.table.send_modify(|own| {
            self.0.version.store(table.version(), Ordering::Release);
            *own = Arc::new(table);
        });
    }

    pub(crate) fn set_doubtful(&self, is_doubtful: bool) {
        self.0.is_doubtful.send_if_modified(|own| std::mem::replace(own, is_doubtful) != *own);
    }
}

/// The name under which a caller is judged.
#[derive(Clone, PartialEq, Eq)]
pub enum Identity {
    /// A node that has proved to know this secret, and is a node while the table has that secret.
    Node(Bytes),
    /// The name of a certificate or a login, which need not be a user's.
    Named(Arc<str>),
    /// The caller has shown nothing.
    Nameless,
}

impl Identity {
    /// The name, if the caller is a client with a name.
    pub fn name(&self) -> Option<&str> {
        match self {
            Self::Named(name) => Some(name),
            Self::Node(_) | Self::Nameless => None,
        }
    }
}

/// Hears of refusals, for the audit log.
pub trait AuditSink: Send + Sync {
    /// A request of this call was refused.
    fn refused(&self, call: &str, denied: &Denied);

    /// The caller has asked for an administrative act, with this outcome.
    fn acted(&self, identity: &Identity, act: &str, outcome: &str);
}

/// The caller of a call. Cheap to clone.
#[derive(Clone)]
pub struct AuthInfo(Arc<Inner>);

struct Inner {
    identity: Identity,
    copy: TableCopy,
    witness: Arc<dyn AuditSink>,
    /// With the version of the table that the grant is of.
    grant: Mutex<Option<(u64, Arc<Grant>)>>,
}

impl AuthInfo {
    /// A caller that is judged by `copy`.
    pub fn new(identity: Identity, copy: TableCopy, witness: Arc<dyn AuditSink>) -> Self {
        Self(Arc::new(Inner { identity, copy, witness, grant: Mutex::default() }))
    }

    /// The caller of a call with these extensions, unless the call is from this process.
    pub fn of(extensions: &Extensions) -> Option<&Self> {
        extensions.get()
    }

    /// Whether the call with these extensions may use a right.
    pub fn may(extensions: &Extensions, right: Right) -> bool {
        Self::of(extensions).is_none_or(|caller| caller.grant().has(right))
    }

    /// The caller's name.
    pub fn identity(&self) -> &Identity {
        &self.0.identity
    }

    /// The copy by which the caller is judged.
    pub fn copy(&self) -> &TableCopy {
        &self.0.copy
    }

    /// The audit log, as it knows the caller's connection.
    pub fn witness(&self) -> &dyn AuditSink {
        &*self.0.witness
    }

    /// All that the caller may do now.
    pub fn grant(&self) -> Arc<Grant> {
        let Inner { identity, copy, grant, .. } = &*self.0;
        let mut known = grant.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((_, grant)) = known.as_ref().filter(|(version, _)| *version == copy.version()) {
            return grant.clone();
        }
        let table = copy.table();
        let grant = Arc::new(match identity {
            Identity::Node(secret) if secret == table.secret() => Grant::everything(),
            client => table.grant(client.name()),
        });
        known.insert((table.version(), grant)).1.clone()
    }

    /// The grant, if the caller's requests must be judged by their keys.
    pub fn restriction(&self) -> Option<Arc<Grant>> {
        Some(self.grant()).filter(|grant| !grant.has_all_keys())
    }
}

/// Prepares the head of a call that a node passes on for `caller`, or makes for itself. The
/// client's own login stays behind, and the node's credential takes its place.
pub fn pass_on(caller: Option<&AuthInfo>, credential: &Credential, headers: &mut HeaderMap) {
    for name in [AUTHORIZATION, TOKEN, ON_BEHALF] {
        headers.remove(name);
    }
    credential.show_in(headers);
    if let Some(client) =
        caller.map(AuthInfo::identity).filter(|it| !matches!(it, Identity::Node(_)))
    {
        let name = client.name().unwrap_or_default().bytes().map(|byte| format!("{byte:02x}"));
        let name = HeaderValue::try_from(name.collect::<String>()).expect("digits are printable");
        headers.insert(ON_BEHALF, name);
    }
}

/// The client that a value of [`ON_BEHALF`] names.
pub fn passed_on(name: &HeaderValue) -> Identity {
    let byte = |digits| u8::from_str_radix(std::str::from_utf8(digits).ok()?, 16).ok();
    let bytes: Option<Vec<u8>> = name.as_bytes().chunks(2).map(byte).collect();
    let name = bytes.and_then(|bytes| String::from_utf8(bytes).ok()).filter(|it| !it.is_empty());
    name.map_or(Identity::Nameless, |name| Identity::Named(name.into()))
}
