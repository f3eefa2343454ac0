//! The Rust program of docs/clients.md, which `build.rs` extracts.

include!(concat!(env!("OUT_DIR"), "/tour.rs"));
