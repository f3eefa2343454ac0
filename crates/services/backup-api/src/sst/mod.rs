//! The table files of BR's backups: RocksDB's block-based tables (`table/format.cc`).
//!
//! ```text
//!   data blocks ... │ index │ properties │ names of these │ footer: where names and index lie
//!     ▲                │
//!     └── in order ────┘ (an index in parts leads to others first)
//! ```
//!
//! RocksDB's bindings read a table only as a part of a database, which costs more than a small file
//! is worth, and the engine is built with one codec. A table that is read from start to end, or
//! written for others, needs little of RocksDB. The engine's own tables are not made here.

mod block;
mod reader;
#[cfg(test)]
mod tests;
mod writer;

pub(crate) use self::block::Codec;
pub(crate) use self::reader::{Source, TableReader};
pub(crate) use self::writer::TableWriter;
