//! The rules of the placement driver, each once, through the public interface.
//!
//! A fake host stands where the server does: it applies the rows of a plan to a map, commits them,
//! and can lose its memory and load it again from the rows.

#![expect(clippy::unwrap_used, reason = "a test says what it expects by unwrapping it")]

mod balance;
mod bootstrap;
mod checks;
mod config;
mod driver;
mod fit;
mod gc;
mod gc_keys;
mod gc_rounds;
mod health;
mod host;
mod keyspaces;
mod large;
mod leaving;
mod lookups;
mod members;
mod merging;
mod model;
mod operators;
mod recovery;
mod region_map;
mod region_model;
mod replicas;
mod resource_groups;
mod rules;
mod scenarios;
mod splits;
mod store_removal;
mod stores;
mod timestamps;
mod unsafe_recovery;
mod why;
