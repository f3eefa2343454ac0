//! Authentication, authorization (RBAC) and the audit log. Every gRPC call and HTTP request passes
//! here before anything reads its body.
//!
//! ```text
//!   connection ── certificate ───────┐
//!   head ── proof, token, password ──┴─> AuthInfo ── required permission ──┬─> AdmittedCall
//!                                                                  audit <─┴─ refusal
//! ```
//!
//! Crate `access` has the rules, and the services check the keys of a request. While authentication
//! is off, the user is only noted, so that open streams can be checked when it is turned on.
//!
//! | module | what |
//! | --- | --- |
//! | `authentication`, `passwords`, `tokens` | who calls |
//! | `grpc_permissions`, `http_permissions` | the permission that each call and path requires |
//! | `admitted`, `audit` | a call after its admission; the audit log |
//! | [`restricted`] | routes the calls of users who may access only some keys |
//! | [`service`] | the gRPC services that manage users and roles |
//!
//! Invariants:
//! 1. While authentication is on, a call or path that the tables here do not list is not served.
//! 2. Only a node that proves to know the table's secret may call in another's name.
//! 3. A stream ends as soon as its user lacks the stream's permission (`admitted`).
//!
//! Layer `server`: it may use all lower layers. Of its own layer it uses `config`.
//!
//! Where to start: [`Authenticator::visit`], then [`Visit::admit_call`].

mod admitted;
mod audit;
mod authentication;
mod grpc_permissions;
mod http_permissions;
mod passwords;
pub mod restricted;
pub mod service;
mod tokens;

use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;

use access::{Denied, Lack, Need, Right};
use axum::Json;
use axum::http::header::WWW_AUTHENTICATE;
use axum::http::{Request, StatusCode};
use axum::response::{IntoResponse, Response};
use node::users::{AuthInfo, Identity, ON_BEHALF, TableCopy};
use tonic::{Code, Status};

use self::audit::{Audit, Trail};
use self::authentication::Proven;
use self::grpc_permissions::Rule;
use self::passwords::Passwords;
use self::tokens::Tokens;

pub(crate) use self::authentication::BadLogin;
pub(crate) use self::passwords::random_bytes;

pub use self::admitted::AdmittedCall;
pub use self::authentication::{is_shown_proof, show_proof};
pub use self::http_permissions::is_listed;

/// Whether the call at this path is a stream in either direction.
pub fn is_stream(path: &str) -> bool {
    grpc_permissions::rule_of(path).is_some_and(|rule| rule.is_stream)
}

/// The refusal of a client without a certificate, which only a password would let in.
const NEEDS_CERTIFICATE: &str = "permission denied: logins are off, so a certificate is needed";

/// Authenticates and authorizes the requests to a node. Cheap to clone.
#[derive(Clone)]
pub struct Authenticator(Arc<Shared>);

struct Shared {
    copy: TableCopy,
    audit: Arc<Audit>,
    passwords: Passwords,
    tokens: Tokens,
}

/// A client's connection, with what it has proved so far.
pub struct Visit {
    gate: Authenticator,
    address: SocketAddr,
    /// The caller of the calls that show no login.
    own: AuthInfo,
    /// The connection is over TLS, and the client has shown no certificate.
    lacks_certificate: bool,
    trail: Arc<Trail>,
    proven: Proven,
}

/// Why a call or a page is refused.
enum Refusal {
    Login(BadLogin),
    Denied(Denied),
    NoCertificate,
}

impl Authenticator {
    /// `folder` is the node's data folder.
    pub fn new(copy: TableCopy, folder: &Path) -> Self {
        let (audit, passwords) = (Arc::new(Audit::new(folder)), Passwords::new(folder));
        Self(Arc::new(Shared { copy, audit, passwords, tokens: Tokens::default() }))
    }

    /// Takes a new connection from `address`.
    pub fn visit(&self, address: SocketAddr, stream: &net::Stream) -> Visit {
        let name = stream.peer_name();
        let lacks_certificate = name.is_none() && matches!(stream, net::Stream::Tls(_));
        let name = name.filter(|name| !name.is_empty());
        let identity = name.map_or(Identity::Nameless, |name| Identity::Named(name.into()));
        let trail = Arc::new(Trail::new(self.0.audit.clone(), address));
        let own = AuthInfo::new(identity, self.0.copy.clone(), trail.clone());
        Visit { gate: self.clone(), address, own, lacks_certificate, trail, proven: <_>::default() }
    }

    /// The hash of a new password.
    pub(crate) async fn hash(&self, password: String) -> Result<bytes::Bytes, String> {
        self.0.passwords.hash(password).await
    }

    /// The pages `/access` and `/audit`.
    pub fn routes(&self) -> axum::Router {
        http_permissions::routes(self.0.copy.clone(), self.0.audit.clone())
    }
}

impl Visit {
    /// Admits a gRPC call, and puts its caller among its extensions. A call that the node makes to
    /// itself may have its caller there already.
    pub async fn admit_call<B>(&self, request: &mut Request<B>) -> Result<AdmittedCall, Status> {
        let (uri, is_on) = (request.uri().clone(), self.is_on());
        let rule = match grpc_permissions::rule_of(uri.path()) {
            Some(rule) => rule,
            None if is_on => return Err(Status::unimplemented("")),
            None => Rule::of(Need::Right(Right::Node)),
        };
        let admitted = self.admit(request, rule, uri.path()).await;
        admitted.map_err(|refusal| refusal.status(uri.path(), rule.need))
    }

    /// The same for a page.
    pub async fn admit_page<B>(&self, request: &mut Request<B>) -> Result<AdmittedCall, Response> {
        let rule = http_permissions::rule_of(request.method(), request.uri().path());
        let name =
            format!("{} {}", request.method(), http_permissions::without_key(request.uri().path()));
        self.admit(request, rule, &name).await.map_err(Refusal::page)
    }

    /// The same for a request of the HTTP API, which checks the keys itself. The audit log gets
    /// `name` in place of the path.
    pub async fn admit_api<B>(
        &self,
        request: &mut Request<B>,
        name: &str,
    ) -> Result<(), HttpRefusal> {
        self.admit(request, Rule::of(Need::Keys), name).await.map(drop).map_err(Refusal::over_http)
    }

    /// Whether a request on this connection is served only with a certificate or a login.
    pub fn needs_login(&self) -> bool {
        self.own.identity().name().is_some() || self.own.grant().meets(Need::User).is_err()
    }

    /// The same for a request that makes a wire of the connection.
    pub async fn admit_wire<B>(&self, request: &mut Request<B>) -> Result<AdmittedCall, Response> {
        let rule = Rule { is_stream: true, ..Rule::of(Need::Right(Right::Node)) };
        self.admit(request, rule, "GET /raft").await.map_err(Refusal::page)
    }

    /// The node itself, as the caller of its own checks.
    pub fn node(&self) -> AuthInfo {
        self.caller(Identity::Node(self.gate.0.copy.table().secret().clone()))
    }

    async fn admit<B>(
        &self,
        request: &mut Request<B>,
        rule: Rule,
        name: &str,
    ) -> Result<AdmittedCall, Refusal> {
        let is_open = rule.need == Need::Nothing;
        let caller = match request.extensions_mut().remove::<AuthInfo>() {
            Some(caller) => caller,
            None => self.identify(request.headers(), is_open).await.map_err(|bad| {
                self.trail.failed_login(name, &bad);
                Refusal::Login(bad)
            })?,
        };
        let is_node = matches!(caller.identity(), Identity::Node(_));
        if !is_open && !is_node {
            self.gate.0.copy.settled().await;
            if self.lacks_certificate && !self.is_on() {
                return Err(Refusal::NoCertificate);
            }
        }
        let is_left_to_service = matches!(caller.identity(), Identity::Nameless)
            && grpc_permissions::FOR_NAMELESS.contains(&name)
            && caller.grant().meets(rule.need).is_err();
        let rule = if is_left_to_service { Rule { need: Need::Nothing, ..rule } } else { rule };
        caller.grant().meets(rule.need).map_err(|denied| {
            caller.witness().refused(name, &denied);
            Refusal::Denied(denied)
        })?;
        // The node that the client came to knows the client's address, and keeps the record.
        let is_act = rule.is_act && !is_node && !request.headers().contains_key(ON_BEHALF);
        let act = (is_act && self.is_on()).then(|| name.to_owned());
        let pass = AdmittedCall::new(&caller, rule, name, act, self.lacks_certificate);
        request.extensions_mut().insert(caller);
        Ok(pass)
    }

    fn is_on(&self) -> bool {
        let copy = &self.gate.0.copy;
        copy.version() != 0 && copy.table().is_on()
    }

    fn caller(&self, identity: Identity) -> AuthInfo {
        AuthInfo::new(identity, self.gate.0.copy.clone(), self.trail.clone())
    }
}

impl Refusal {
    /// etcd's calls get etcd's words, which clients compare.
    fn status(self, path: &str, need: Need) -> Status {
        let is_contest = path.starts_with("/v3lockpb.") || path.starts_with("/v3electionpb.");
        let is_of_etcd =
            is_contest || path.starts_with("/etcdserverpb.") || path.starts_with("/pontoonpb.Etcd");
        let status = match self {
            Self::NoCertificate => Status::permission_denied(NEEDS_CERTIFICATE),
            Self::Login(bad) if is_of_etcd => bad.for_etcd(),
            // The call may have been signed just before the secret changed.
            Self::Login(BadLogin::Proof) => Status::unavailable(BadLogin::Proof.to_string()),
            Self::Login(bad) => Status::permission_denied(bad.to_string()),
            Self::Denied(denied) if !is_of_etcd => Status::permission_denied(denied.to_string()),
            Self::Denied(Denied { user: Some(_), lack: Lack::User })
                if matches!(need, Need::Right(_)) =>
            {
                Status::failed_precondition(access::AccessError::UserNotFound.to_string())
            }
            Self::Denied(denied) => etcd_api::denied(&denied),
        };
        if is_contest { Status::new(Code::Unknown, status.message()) } else { status }
    }

    fn over_http(self) -> HttpRefusal {
        match self {
            Self::NoCertificate => {
                HttpRefusal { may_log_in: false, message: NEEDS_CERTIFICATE.into() }
            }
            Self::Login(bad) => HttpRefusal { may_log_in: true, message: bad.to_string() },
            Self::Denied(denied) => denied.into(),
        }
    }

    fn page(self) -> Response {
        let HttpRefusal { may_log_in, message } = self.over_http();
        let challenge = [(WWW_AUTHENTICATE, CHALLENGE)];
        match may_log_in {
            true => (StatusCode::UNAUTHORIZED, challenge, Json(message)).into_response(),
            false => (StatusCode::FORBIDDEN, Json(message)).into_response(),
        }
    }
}

/// The `WWW-Authenticate` of a 401, with which a browser asks for a name and a password.
pub const CHALLENGE: &str = r#"Basic realm="Pontoon", charset="UTF-8""#;

/// Why an HTTP request is refused.
#[derive(Debug)]
#[non_exhaustive]
pub struct HttpRefusal {
    /// Credentials are missing or wrong: status 401, not 403.
    pub may_log_in: bool,
    /// For the user.
    pub message: String,
}

impl From<Denied> for HttpRefusal {
    fn from(denied: Denied) -> Self {
        let is_anonymous = denied.user.as_deref() == Some(access::ANONYMOUS);
        Self { may_log_in: denied.lack == Lack::User || is_anonymous, message: denied.to_string() }
    }
}
