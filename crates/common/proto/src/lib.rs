//! The wire protocol: every message and service that clients of TiKV and PD speak.
//!
//! There is a module for each protobuf package, and a file in `proto/` for each module. The files
//! were written for Pontoon; names, numbers and types follow the public protocol, so that
//! unmodified clients understand every byte. This crate makes no decisions. Its types are for data
//! that crosses the wire or is stored on disk. The types that all crates share (regions, epochs,
//! replicas) are converted to and from Pontoon's own types in `nouns`; every other type is
//! converted in a single place in the crate that uses it.
//!
//! ```text
//!   clients ──▶ tikvpb ── kvrpcpb  coprocessor ─┐
//!           ──▶ pdpb  keyspacepb  etcdserverpb ─┼── metapb  errorpb
//!   stores  ──▶ tikvpb ── raft_serverpb ────────┤      nouns and region errors
//!               raft_cmdpb  deadlock            │
//!   tools   ──▶ debugpb  import_sstpb  cdcpb  backup ...
//!
//!   proto/*.proto ── protox ──▶ descriptors ──┬─ prost ─────▶ structs
//!                                             └─ build/*.rs ▶ x_server, x_client, calls
//! ```
//!
//! How the generated code looks:
//!
//! 1. A `bytes` field is [`bytes::Bytes`]. Decoding from a `Bytes` shares its memory, so a key or
//!    a value is not copied on the way in.
//! 2. An enum field is an `i32`; the getter of the same name gives the enum, or its first value
//!    for a number from the future. Keep the `i32` where such a number must survive.
//! 3. A message field is an `Option`. A oneof is an `Option` of an enum, in a module with the name
//!    of its message: `tikvpb::batch_commands_request::request::Cmd`.
//! 4. For each service there are `x_server` (a trait and the server for it) and `x_client`. A call
//!    that an implementation leaves out answers UNIMPLEMENTED, which clients expect of calls that
//!    a server does not know.
//! 5. Decoding ignores unknown fields and takes packed and unpacked repeated numbers: old and new
//!    clients differ in both.
//! 6. The gRPC layer limits a message to 4 MiB unless told otherwise, on both sides. That is too
//!    small for this protocol: whoever builds a server or a client raises it.
//!
//! Invariant: the descriptors equal the table `tests/it/wire.tsv`, message by message and call by
//! call. A change of a `.proto` file that changes the wire fails the test. `pontoonpb` is ours
//! alone, and not in the table.
//!
//! Where to start: `proto/kvrpcpb.proto` for data, `proto/pdpb.proto` for placement.

pub mod calls;
pub mod connection;
#[allow(missing_docs, deprecated, clippy::all, clippy::large_futures, clippy::unwrap_used)]
mod generated;
mod grpc;
mod nouns;
pub mod weight;

pub use self::calls::is_of_etcd;
pub use self::generated::pairs::{EncodedPairs, PairWriter};
pub use self::generated::{
    apipb, authpb, backup, cdcpb, coprocessor, deadlock, debugpb, diagnosticspb, disaggregated,
    disk_usage, encryptionpb, eraftpb, errorpb, etcdserverpb, gcpb, import_sstpb, keyspacepb,
    kvrpcpb, logbackup, meta_storagepb, metapb, mpp, mvccpb, pdpb, pontoonpb, raft_cmdpb,
    raft_serverpb, recover_data, replication_modepb, resource_manager, resource_usage_agent,
    routerpb, schedulingpb, tikvpb, tracepb, tsopb, v3electionpb, v3lockpb,
};
pub use self::grpc::{Credential, HEAD_BYTES, HeavyReply, Parcel, Routes, SignedChannel};
pub use self::nouns::{
    OWN_CALLER, epoch_from_proto, epoch_to_proto, peer_from_proto, peer_to_proto,
    region_from_proto, region_to_proto, request_header,
};

/// All packages as an encoded `google.protobuf.FileDescriptorSet`, without comments.
///
/// For weighing requests, for tests, and for tools that print messages which they do not know.
pub const FILE_DESCRIPTOR_SET: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/descriptors.bin"));
