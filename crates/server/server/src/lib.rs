//! A Pontoon node, assembled. This crate only puts together the other crates of its layer and the
//! services: it starts them in order, connects them to the port, and stops them.
//!
//! ```text
//!   clients ── one port ──> listener ── gRPC ──> services ──> `kv`, `pd-api`, ... ──> `threads`
//!                               │                                  └──> network ──> other nodes
//!                               └────── HTTP ──> `http-api`, `web`, `etcd-gateway`
//!   other stores ── the same port ──> `transport` ──> `threads` ──> `transport` ──> other stores
//! ```
//!
//! | module | what |
//! | --- | --- |
//! | `node`, `setup` | start and stop |
//! | `listener` | the port; each request passes the crates `connection` and `auth` |
//! | `services`, `pages` | the list of gRPC services; what crate `web` shows of the process |
//! | `status_port` | probes and metrics without a certificate |
//! | `network` | the services' calls to other nodes |
//! | `settings` | settings that change while the node runs |
//! | [`mod@config`], [`http2`] | the stable part of `config` and `connection` |
//!
//! It is the top of layer `server`, and may use every crate of that layer and of the lower ones.
//! Its public items are a stable API; those of the other crates of the layer are not.
//!
//! Where to start: [`Node::open`], which lists the steps of a start; then `listener` for a request.

pub mod config;
pub mod http2;
mod listener;
mod network;
mod node;
mod pages;
mod services;
mod settings;
mod setup;
mod status_port;

pub use data_dir::FolderError;
pub use diagnostics::log::{keep_log_line, log_begins};
pub use membership::rejoin::Damage;
pub use membership::{JoinError, LinkError};
pub use resources::memory::{let_memory_go_back, spare_idle_memory};
pub use threads::time_locks;
pub use web::{SetLogLevel, let_log_level_change};

pub use self::config::{
    ApiVersionName, Config, ConfigError, GcLifeTime, Interval, MemoryLimit, SecurityConfig, Setup,
};
pub use self::node::{Node, StartError};
pub use self::services::Calls;
