//! Nodes of a cluster in this process, asked through their sockets. One program, as linking a node
//! takes long.

#![expect(clippy::unwrap_used, reason = "a test says what it expects by unwrapping it")]

mod access;
mod authority;
mod cluster;
mod connections;
mod etcd;
mod etcd_replicas;
mod http;
mod http_api;
mod meta_storage;
mod page;
mod patience;
mod pd;
mod pd_examples;
mod pd_resolved;
mod pd_tools;
mod placement_rules;
mod reads;
mod resource_groups;
mod scheduling;
mod splits;
mod tls;
mod txn;
