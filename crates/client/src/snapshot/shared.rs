//! Gets of several callers that share their requests, but must not wait for each other's locks.

use std::collections::BTreeMap;

use base::TimeStamp;
use bytes::Bytes;
use futures_util::future::join_all;
use proto::kvrpcpb::BatchGetRequest;

use super::Snapshot;
use crate::calls::{StoreReply, StoreRequest};
use crate::link::Link;

/// A store reads so many keys without a change of threads.
const KEYS_PER_REQUEST: usize = 64;

impl<L: Link> Snapshot<L> {
    /// Asks each region once, and calls `answer` with a get's caller and what
    /// [`get_with_commit_ts`](Self::get_with_commit_ts) would return. The callers of a request that
    /// meets a lock or an error are dropped, and have to read by themselves.
    pub async fn try_gets<Caller>(
        &self,
        mut gets: Vec<(Bytes, Caller)>,
        answer: fn(Caller, Option<(Bytes, TimeStamp)>),
    ) {
        gets.sort_unstable_by(|(a, _), (b, _)| a.cmp(b));
        let sorted: Vec<_> = gets.iter().map(|(key, _)| self.keys.data_key(key)).collect();
        let mut callers = gets.into_iter().map(|(_, caller)| caller);
        let (mut left, mut requests) = (&sorted[..], Vec::new());
        while !left.is_empty() {
            let group = self.core.first_group(self.keys, left, KEYS_PER_REQUEST).await;
            let Ok(group) = group else { return };
            let keys = left.split_off(..group.count).expect("the group is of these keys");
            let callers: Vec<_> = callers.by_ref().take(group.count).collect();
            requests.push(Box::pin(async move {
                let reply = self.core.send(&group.region, self.versions_request(keys)).await;
                let Ok(Ok(StoreReply::KvBatchGet(reply))) = reply else { return };
                if reply.error.is_some() || reply.pairs.iter().any(|pair| pair.error.is_some()) {
                    return;
                }
                let found: BTreeMap<_, _> = reply.pairs.iter().map(|it| (&it.key, it)).collect();
                for (key, caller) in keys.iter().zip(callers) {
                    let pair = found.get(key);
                    answer(caller, pair.map(|it| (it.value.clone(), TimeStamp(it.commit_ts))));
                }
            }));
        }
        join_all(requests).await;
    }

    fn versions_request(&self, sorted: &[Bytes]) -> StoreRequest {
        let mut keys = sorted.to_vec();
        keys.dedup();
        let (version, need_commit_ts) = (self.ts.0, true);
        StoreRequest::KvBatchGet(BatchGetRequest {
            keys,
            version,
            need_commit_ts,
            ..<_>::default()
        })
    }
}
