//! Connections, opened and taken: in plain text or over TLS.
//!
//! ```text
//!   files: authority, certificate, key ──> Certificates ──┬─ Dialer ──> gRPC channels, streams
//!             read again when they change                 └─ Acceptor ──> streams
//! ```
//!
//! All who connect to a node, and the nodes among themselves, use [`Dialer`]; all that comes to a
//! node's port passes [`Acceptor`]. Without certificates both speak plain text, as they would
//! without this crate. With them, both sides show a certificate that the same authority has signed,
//! and the server looks whether the client's name is among those that it allows.
//!
//! [`http`] asks a node's pages over such a connection. Crate `cloud` has object storage and KMS.
//!
//! Invariant: a connection uses the files as they were when it was opened. A change of the files is
//! seen by the next connection. Files that make no sense are told in the log, and the ones before
//! them stay in use until a later try succeeds.
//!
//! Layer `common`: may use only crates of that layer.
//!
//! Where to start: [`Dialer`] and [`Acceptor`], then [`Certificates`].

mod accept;
pub mod address;
pub mod authority;
pub mod certificates;
mod dial;
pub mod http;
mod kinds;
pub mod lookup;
mod meant;
mod names;
pub mod secret;
mod status;
mod stream;

pub use self::accept::Acceptor;
pub use self::address::host_and_port;
pub use self::certificates::{CertificateError, CertificateFiles, Certificates, Standing, Use};
pub use self::dial::{DialError, Dialer};
pub use self::meant::Meant;
pub use self::names::AllowedNames;
pub use self::status::is_passing;
pub use self::stream::Stream;
