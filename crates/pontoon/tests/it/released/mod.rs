//! The promise to programs: source code and scripts that were written for a release keep working.
//!
//! The modules `*_api` use every public type and function of the release as a program may: they
//! name all fields, match all variants and implement the trait. The compiler is their check, so
//! they never run. An error there is a break, to be undone in the product. A new setting, command
//! or error needs a new type with private fields, or `#[non_exhaustive]` from its first day.
//!
//! Module `output` checks what scripts read.

#![allow(clippy::type_complexity, clippy::unit_arg, reason = "types are spelled out")]

#[allow(dead_code)]
mod client_api;
#[allow(dead_code)]
mod commands_api;
#[allow(dead_code)]
mod link_api;
mod output;
#[allow(dead_code)]
mod pontoon_api;
#[allow(dead_code)]
mod server_api;

/// Compiles if the value has the type.
fn is<T>(_: T) {}

/// Compiles if the future gives the type, and may be spawned.
fn later<T>(_: impl Future<Output = T> + Send) {}
