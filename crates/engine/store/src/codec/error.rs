//! Why a region refuses a request, in the words of the protocol.
//!
//! Every `errorpb.Error` has a message, because old clients print that, and at most one detail.
//!
//! The default backoff that `ServerIsBusy` suggests is set here.

use base::KeyRange;
use proto::errorpb;

use crate::RegionError;

/// How long a client should wait before it asks a busy server again, in milliseconds: hand-overs,
/// full queues and steps of a merge mostly pass within this time.
const BUSY_BACKOFF_MS: u64 = 50;

/// A region error as clients understand it.
pub fn region_error_to_proto(error: &RegionError) -> errorpb::Error {
    let mut out = errorpb::Error { message: error.to_string(), ..Default::default() };
    set_detail(&mut out, error);
    out
}

fn set_detail(out: &mut errorpb::Error, error: &RegionError) {
    match error {
        RegionError::StoreNotMatch { requested, actual } => {
            out.store_not_match = Some(errorpb::StoreNotMatch {
                request_store_id: requested.0,
                actual_store_id: actual.0,
            });
        }
        RegionError::RegionNotFound(region) => {
            out.region_not_found = Some(errorpb::RegionNotFound { region_id: region.0 });
        }
        RegionError::MismatchPeerId { requested, actual, .. } => {
            let request_peer_id = requested.0;
            let store_peer_id = actual.0;
            let mismatch = errorpb::MismatchPeerId { request_peer_id, store_peer_id };
            out.mismatch_peer_id = Some(mismatch);
        }
        RegionError::NotLeader { region, leader } => {
            let leader = leader.as_ref().map(proto::peer_to_proto);
            out.not_leader = Some(errorpb::NotLeader { region_id: region.0, leader });
        }
        RegionError::StaleCommand(_) => out.stale_command = Some(errorpb::StaleCommand {}),
        RegionError::EpochNotMatch { current } => {
            let current_regions = current.iter().map(|r| proto::region_to_proto(r)).collect();
            out.epoch_not_match = Some(errorpb::EpochNotMatch { current_regions });
        }
        RegionError::KeyNotInRegion { key, region } => {
            let KeyRange { start: start_key, end: end_key } = region.range.clone();
            let (key, region_id) = (key.clone(), region.id.0);
            out.key_not_in_region =
                Some(errorpb::KeyNotInRegion { key, region_id, start_key, end_key });
        }
        RegionError::RaftEntryTooLarge { region, size } => {
            out.raft_entry_too_large =
                Some(errorpb::RaftEntryTooLarge { region_id: region.0, entry_size: *size });
        }
        RegionError::ServerIsBusy { reason } => {
            let busy = out.server_is_busy.insert(Default::default());
            busy.reason.clone_from(reason);
            busy.backoff_ms = BUSY_BACKOFF_MS;
        }
        RegionError::DataIsNotReady { region, peer, safe_ts } => {
            out.data_is_not_ready = Some(errorpb::DataIsNotReady {
                region_id: region.0,
                peer_id: peer.0,
                safe_ts: safe_ts.0,
            });
        }
        RegionError::ReadIndexNotReady { region, reason } => {
            out.read_index_not_ready = Some(errorpb::ReadIndexNotReady {
                reason: reason.to_string(),
                region_id: region.0,
            });
        }
        RegionError::FlashbackInProgress { region, began } => {
            out.flashback_in_progress = Some(errorpb::FlashbackInProgress {
                region_id: region.0,
                flashback_start_ts: began.0,
            });
        }
        RegionError::FlashbackNotPrepared(region) => {
            out.flashback_not_prepared =
                Some(errorpb::FlashbackNotPrepared { region_id: region.0 });
        }
        RegionError::ProposalInMergingMode(region) => {
            out.proposal_in_merging_mode =
                Some(errorpb::ProposalInMergingMode { region_id: region.0 });
        }
        RegionError::DiskFull(store) => {
            let reason = out.message.clone();
            out.disk_full = Some(errorpb::DiskFull { store_id: vec![store.0], reason });
        }
        RegionError::Undetermined => {
            let message = out.message.clone();
            out.undetermined_result = Some(errorpb::UndeterminedResult { message });
        }
    }
}
