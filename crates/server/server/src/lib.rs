//! A node: threads, sockets, configuration. Calls are handled in crate `service`.
//!
//! ```text
//!   clients ── one port ──> listener ── gRPC ──> services ──> crate `service` ──> runtime: threads
//!                               │                                   └──> network ──> other nodes
//!                               └────── HTTP ──> crate `web`: status, metrics, the paths of PD
//!   other stores ── the same port ──> services/raft ──> runtime ──> transport ──> other stores
//! ```
//!
//! | files | what |
//! | --- | --- |
//! | `node`, `set_up`, `data_folder`, `layout`, `config`, `gathering` | start and stop |
//! | `rejoin` | a damaged store is replaced by a new store |
//! | `settings`, `log` | settings that change meanwhile; the latest lines of the log |
//! | `runtime` | the store's threads |
//! | `disk_watch`, `memory`, `open_files` | what it may use of the machine |
//! | `listener`, `http2`, `services`, `pages` | calls |
//! | `gate` | who calls, and whether the caller may; the audit log |
//! | `gateway` | etcd's API as JSON, and its probes |
//! | `status_port`, `side_port` | probes and metrics without a certificate |
//! | `placement_link`, `transport`, `network` | other nodes |
//!
//! Where to start: [`Node::open`], which is the page of start-up; then `runtime` for the threads.

pub mod listener;
mod network;
mod node;
mod pages;
mod services;
mod settings;
mod setup;
mod status_port;

pub use config::{
    self, ApiVersionName, Config, ConfigError, GcLifeTime, Interval, MemoryLimit, SecurityConfig,
    Setup,
};
pub use connection::http2;
pub use data_dir::FolderError;
pub use diagnostics::log::{keep_log_line, log_begins};
pub use membership::rejoin::Damage;
pub use membership::{JoinError, LinkError};
pub use resources::memory::{let_memory_go_back, spare_idle_memory};
pub use threads::time_locks;
pub use web::{SetLogLevel, let_log_level_change};

pub use self::node::{Node, StartError};
pub use self::services::Calls;
