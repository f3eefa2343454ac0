//! TODO

pub mod disk_space;
pub mod memory;
pub mod open_files;
