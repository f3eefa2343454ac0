//! The entry that takes table files into the region: plain `IngestSST` requests, one a file.

use base::Epoch;
use bytes::Bytes;
use prost::Message;
use proto::raft_cmdpb;

use super::writes::{CMD_TYPE, Fields, REQUEST};
use super::{Admin, CommandError, header};
use crate::import::ImportedFile;

/// How a request begins that takes a file in.
const BEGINS: [u8; 2] = [CMD_TYPE, raft_cmdpb::CmdType::IngestSst as u8];

/// Whether what follows the header takes files in.
pub(super) fn begins(behind_header: &Fields<'_>) -> bool {
    let request = || behind_header.clone().expect(REQUEST, "a request");
    !behind_header.rest.is_empty() && request().is_ok_and(|(_, body)| body.starts_with(&BEGINS))
}

/// The entry with which all of `files` come in, or none.
pub(crate) fn encode_import(epoch: Epoch, files: &[ImportedFile]) -> Bytes {
    assert!(!files.is_empty(), "an import names files");
    let requests = files.iter().map(|file| raft_cmdpb::Request {
        cmd_type: raft_cmdpb::CmdType::IngestSst as i32,
        ingest_sst: Some(raft_cmdpb::IngestSstRequest { sst: Some(file.to_proto()) }),
        ..Default::default()
    });
    let command = raft_cmdpb::RaftCmdRequest {
        header: Some(header(epoch, false)),
        requests: requests.collect(),
        ..Default::default()
    };
    command.encode_to_vec().into()
}

/// Opens such an entry; what follows its header begins at byte `offset`.
pub(super) fn decode(data: &[u8], offset: usize) -> Result<Admin, CommandError> {
    let broken = |what| CommandError { what, offset };
    let command = raft_cmdpb::RaftCmdRequest::decode(Bytes::copy_from_slice(data));
    let requests = command.map_err(|_| broken("requests to take files in"))?.requests;
    let file = |request: raft_cmdpb::Request| {
        let meta = request.ingest_sst.and_then(|ingest| ingest.sst);
        meta.and_then(|meta| ImportedFile::from_proto(&meta)).ok_or_else(|| broken("a file's name"))
    };
    requests.into_iter().map(file).collect::<Result<_, _>>().map(Admin::Import)
}

#[cfg(test)]
mod tests {
    use base::RegionId;
    use storage::engine::Cf;

    use super::super::{Command, decode, is_writes};
    use super::*;

    #[test]
    fn the_entry_of_an_import_comes_back_and_is_no_write() {
        let epoch = Epoch { conf_ver: 3, version: 300 };
        let file = |cf| ImportedFile {
            id: [7; 16],
            region: RegionId(4),
            epoch,
            cf,
            first: Bytes::from_static(b"a"),
            last: Bytes::from_static(b"m"),
            keys: 12,
            bytes: 3456,
        };
        let files = vec![file(Cf::Default), file(Cf::Write)];
        let data = encode_import(epoch, &files);
        assert!(!is_writes(&data));
        assert_eq!(decode(&data), Ok(Command::Admin { epoch, admin: Admin::Import(files) }));
        for cut in 0..data.len() {
            // Damage is an error, or fewer files, and never a panic.
            let _ = decode(&data[..cut]);
        }
    }
}
