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

pub mod config;
mod data_folder;
mod disk_watch;
mod encrypted;
mod gate;
mod gateway;
mod gathering;
pub mod http2;
mod layout;
mod listener;
mod log;
mod memory;
mod network;
mod node;
mod open_files;
mod pages;
mod placement_link;
mod rejoin;
mod runtime;
mod services;
mod set_up;
mod settings;
mod side_port;
mod status_port;
mod transport;
mod weights;

pub use config::{
    ApiVersionName, Config, ConfigError, GcLifeTime, Interval, MemoryLimit, SecurityConfig, Setup,
};
pub use data_folder::FolderError;
pub use log::{keep_log_line, log_begins};
pub use memory::{let_memory_go_back, spare_idle_memory};
pub use node::{Node, StartError};
pub use placement_link::{JoinError, LinkError};
pub use rejoin::Damage;
pub use runtime::time_locks;
pub use services::Calls;
pub use web::{SetLogLevel, let_log_level_change};

use service::{COMPATIBLE_VERSION, clock, gc, metrics, placement_host, store_handle};
