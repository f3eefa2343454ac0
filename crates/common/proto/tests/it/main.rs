//! The messages and services against the protocol of the clients.

mod golden;
mod services;
mod wire;
