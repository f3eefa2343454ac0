//! TODO

pub mod bucket;
pub mod kms;
