//! Code shared by all generated servers and clients.
//!
//! tonic compiles its reading and writing of HTTP/2 bodies anew for each pair of messages, and
//! there are hundreds of pairs. Here the type of a message is erased on the way through tonic, so
//! that this code is compiled once:
//!
//! ```text
//!   body ──▶ Codec ──▶ Incoming ──▶ back to its type ──▶ method of the trait
//!   body ◀── Codec ◀── Outgoing ◀── its type is forgotten ◀───────┘
//! ```
//!
//! Each call needs only a row in the generated [`Serve::serve`], and a method of the client. A
//! server calls its service as `dyn Trait`, so this module is not compiled again for the crate that
//! implements the trait.
//!
//! An incoming stream keeps its type: methods take and return a [`tonic::Streaming`].

mod client;
mod codec;
mod credential;
mod parcel;
mod replies;
mod routes;
mod server;

pub use client::Client;
pub use codec::HeavyReply;
pub use credential::{Credential, SignedChannel};
pub use parcel::Parcel;
pub use routes::Routes;
pub use server::{Answer, Call, Serve, Server};

/// The head of a gRPC message: a flag for compression, and the length in four bytes.
pub const HEAD_BYTES: usize = 5;

#[cfg(test)]
mod tests;
