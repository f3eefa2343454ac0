//! Keeps a node within the machine's memory, disk space and open files.
//!
//! | module | what |
//! | --- | --- |
//! | [`memory`] | above the limit, shrinks the block cache and then refuses calls |
//! | [`disk_space`] | refuses writes before the disk is full, and reclaims space |
//! | [`open_files`] | divides the limit of file descriptors |
//!
//! Layer `server`: it may use all lower layers. Of its own layer it uses `config`, `data-dir` and
//! `threads`.
//!
//! Where to start: [`memory::MemoryWatch`] and [`disk_space::DiskMonitor`].

pub mod disk_space;
pub mod memory;
pub mod open_files;
