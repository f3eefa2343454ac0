//! Extreme requests to real nodes, and the command line of the soak.

mod arguments;
mod requests;
