//! Reads a `Setup` from a configuration file and from environment variables, by the same rules.
//!
//! `file` and `variables` read. `aliases` translates the keys of TiKV and PD. A key that remains
//! is a warning or an error, as `unknown_keys` and `protection` decide. Only `file` knows lines.

pub(crate) mod aliases;
mod file;
mod protection;
#[cfg(test)]
mod tests;
mod unknown_keys;
mod variables;

pub(crate) use self::file::known_keys;
pub use self::variables::Variables;
