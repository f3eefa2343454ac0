//! The cloud services that a node or a tool calls: object storage and key management.
//!
//! | module | subject |
//! | --- | --- |
//! | [`bucket`] | a bucket of S3, GCS or Azure as an [`external::Storage`], for backups |
//! | [`kms`] | AWS KMS, for the master key of encryption at rest |
//!
//! Layer `common`: may use only crates of that layer. It is apart from `net` so that a client does
//! not compile the libraries of the clouds.
//!
//! Where to start: [`bucket::Bucket`], then [`kms::Kms`].

pub mod bucket;
pub mod kms;
