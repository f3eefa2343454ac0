//! The way to the placement driver: its `host` on the node that leads the system region, the `link`
//! by which any node calls it, its `members`, and its errors as a gRPC `status`. `control` has the
//! tasks of backups and subscribers, among them a `split` at keys and the record of `rewrites`.
//! `holds` limits how far a user holds GC back.
//! `etcd_replica` has etcd's keys at each replica of the system region, and warns of the quota.

pub mod control;
pub mod etcd_replica;
pub mod holds;
pub mod host;
pub mod link;
pub mod members;
pub mod rewrites;
pub mod split;
pub mod status;
