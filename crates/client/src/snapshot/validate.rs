//! Asks the stores whether keys have changed between an earlier timestamp and the snapshot's.

use std::collections::VecDeque;

use base::{KeyRange, TimeStamp, VALIDATE_PLUGIN};
use bytes::Bytes;
use prost::Message;
use proto::kvrpcpb::{self, KeyError};

use super::Snapshot;
use crate::calls::{StoreReply, StoreRequest};
use crate::core::{Side, other_kind};
use crate::error::ClientError;
use crate::link::Link;
use crate::region_cache::CachedRegion;

const RANGES_PER_REQUEST: usize = 256;

const CALL: &str = "the validation of reads";

impl<L: Link> Snapshot<L> {
    /// Fails unless `ranges` (data keys, ascending and disjoint) are unchanged since `since`. From
    /// then on, only the transaction `own` can commit there at or below the snapshot's timestamp.
    ///
    /// A lock that stays in the way is a conflict at once: its owner may wait for the caller.
    pub(crate) async fn validate(
        self,
        ranges: &[KeyRange],
        since: TimeStamp,
        own: TimeStamp,
    ) -> Result<(), ClientError> {
        self.passed_by.lock().expect("no holder of this lock panics").insert(own.0);
        let mut left: VecDeque<_> = ranges.iter().cloned().collect();
        while let Some(first) = left.front() {
            let build = |region: &CachedRegion| self.validation(self.parts(region, &left), since);
            let answer = self.core.run(self.keys, &first.start, Side::Holding, build).await;
            let (StoreReply::RawCoprocessor(reply), region) = answer.map_err(explained)? else {
                return Err(other_kind(CALL));
            };
            if !reply.data.is_empty() {
                let error = KeyError::decode(reply.data).map_err(|_| other_kind(CALL))?;
                let Some(lock) = self.meet(CALL, vec![error]).await? else { continue };
                let key = self.keys.user_key(&lock.key);
                return Err(ClientError::Conflict { key, conflict_commit_ts: TimeStamp(0) });
            }
            for part in self.parts(&region, &left) {
                let whole = left.pop_front().expect("each part is of one range");
                if part.end != whole.end {
                    left.push_front(KeyRange::new(part.end, whole.end));
                }
            }
        }
        Ok(())
    }

    /// The first ranges, as far as they lie in the region. Only the last can be cut.
    fn parts(&self, region: &CachedRegion, ranges: &VecDeque<KeyRange>) -> Vec<KeyRange> {
        let region = self.keys.within(&region.range, &KeyRange::all());
        let parts = ranges.iter().take(RANGES_PER_REQUEST).map(|range| range.intersect(&region));
        parts.take_while(|part| !part.is_empty()).collect()
    }

    fn validation(&self, parts: Vec<KeyRange>, since: TimeStamp) -> StoreRequest {
        let range = |part: KeyRange| kvrpcpb::KeyRange { start_key: part.start, end_key: part.end };
        let mut request = StoreRequest::RawCoprocessor(kvrpcpb::RawCoprocessorRequest {
            copr_name: VALIDATE_PLUGIN.to_owned(),
            copr_version_req: "*".to_owned(),
            ranges: parts.into_iter().map(range).collect(),
            data: Bytes::from([since.0.to_be_bytes(), self.ts.0.to_be_bytes()].concat()),
            ..Default::default()
        });
        self.pass_by(&mut request);
        request
    }
}

/// The user knows nothing of plug-ins.
fn explained(error: ClientError) -> ClientError {
    match error {
        ClientError::Refused { mut message, .. } => {
            if message.contains("plugin") {
                message = "a store runs TiKV, or a release without serializable commits".to_owned();
            }
            ClientError::Refused { call: CALL, message }
        }
        ClientError::GaveUp { tries, last, .. } => ClientError::GaveUp { call: CALL, tries, last },
        other => other,
    }
}
