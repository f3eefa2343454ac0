//! Gets of a stream that miss the cache, raw and transactional.
//!
//! Misses of all regions, and of messages that arrived together, are read in groups.
//!
//! A get looks into the cache on the connection's thread, and after a miss looks again on a thread
//! that may read files. A failed look costs as much as a hit. So while most gets of a stream miss,
//! the stream skips the first look, but for a sample.

use node::local_store::ReadGuard;
use proto::kvrpcpb::RawGetRequest;
use proto::tikvpb::batch_commands_response::response::Cmd as Answer;

use super::Batch;
use crate::txn::Missed;

/// Gets that one thread reads, one after another: waking a thread costs more than reading a block
/// that the system has. A slow disk is asked by several groups at once.
pub(super) const MISSED_TOGETHER: usize = 8;

/// The share of misses is judged after so many looks.
const SAMPLE: usize = 64;

/// Gets that skip the first look after a sample in which three quarters or more missed.
const SKIPPED: usize = 16 * SAMPLE;

/// The gets that missed and are not started yet, with their request ids.
#[derive(Default)]
pub(super) struct Misses {
    pub(super) raw: Vec<(u64, (ReadGuard, RawGetRequest))>,
    pub(super) txn: Vec<(u64, Missed)>,
    pub(super) looks: Looks,
}

impl Misses {
    /// Whether a group is begun and not full.
    pub(super) fn wants_more(&self) -> bool {
        (1..MISSED_TOGETHER).contains(&(self.raw.len() + self.txn.len()))
    }
}

impl Batch {
    /// Hands the misses to the threads that read files.
    pub(super) fn start_misses(&mut self) {
        for (ids, gets) in in_parts(std::mem::take(&mut self.misses.raw)) {
            let raw = self.raw.clone();
            self.all_later(ids, async move {
                let answers = raw.gets_from_disk(gets).await;
                answers.into_iter().map(|answer| answer.map(Answer::RawGet)).collect()
            });
        }
        for (ids, gets) in in_parts(std::mem::take(&mut self.misses.txn)) {
            let txn = self.txn.clone();
            self.all_later(ids, async move {
                let answers = txn.gets_from_disk(gets).await;
                answers.into_iter().map(|answer| answer.map(Answer::Get)).collect()
            });
        }
    }
}

/// How a stream's recent looks into the cache went.
#[derive(Debug, Default)]
pub(super) struct Looks {
    looked: usize,
    missed: usize,
    to_skip: usize,
}

impl Looks {
    /// Whether the next `gets` look into the cache first.
    pub(super) fn tries_cache(&mut self, gets: usize) -> bool {
        let tries = self.to_skip == 0;
        self.to_skip = self.to_skip.saturating_sub(gets);
        tries
    }

    /// Counts looks into the cache, and the misses among the looks.
    pub(super) fn count(&mut self, looked: usize, missed: usize) {
        self.looked += looked;
        self.missed += missed;
        if self.looked >= SAMPLE {
            let to_skip = if 4 * self.missed >= 3 * self.looked { SKIPPED } else { 0 };
            *self = Self { to_skip, ..Self::default() };
        }
    }
}

/// Cuts gets into the groups that one thread reads, each with its request ids.
fn in_parts<T>(gets: Vec<(u64, T)>) -> impl Iterator<Item = (Vec<u64>, Vec<T>)> {
    let mut gets = gets.into_iter().peekable();
    std::iter::from_fn(move || {
        gets.peek()?;
        Some(gets.by_ref().take(MISSED_TOGETHER).unzip())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// How many of 1,000 messages look into the cache, if `missed` of their 16 gets miss.
    fn looks(stream: &mut Looks, missed: usize) -> usize {
        let looks = |_: &usize| stream.tries_cache(16).then(|| stream.count(16, missed)).is_some();
        (0..1_000).filter(looks).count()
    }

    #[test]
    fn a_stream_looks_once_for_each_key_while_most_keys_are_not_cached() {
        let mut stream = Looks::default();
        assert_eq!(looks(&mut stream, 11), 1_000);
        assert_eq!(looks(&mut stream, 15), 60);
        assert!(looks(&mut stream, 0) >= 1_000 - SKIPPED / 16, "the cache is warm again");
    }

    #[test]
    fn parts_keep_gets_with_their_ids() {
        let parts: Vec<_> = in_parts((0..10).map(|id| (id, 2 * id)).collect()).collect();
        assert_eq!(parts.len(), 2);
        assert_eq!(parts[1], (vec![8, 9], vec![16, 18]));
    }
}
