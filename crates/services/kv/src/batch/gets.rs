//! The raw gets of a message.
//!
//! ```text
//!   gets ── by region: lease ── cache ── lease again ──────────────────────────► answers at once
//!                                 └─ `misses` ─────────────────────────────────► answers later
//! ```

use node::errors::{self, Refusal};
use node::local_store::ReadGuard;
use proto::kvrpcpb::RawGetRequest;
use proto::tikvpb::batch_commands_response::response::Cmd as Answer;
use store::{ReadFrom, ReadRefusal, RequestHeader};
use tonic::Status;

use super::Batch;
use crate::request::INLINE_BYTES_MAX;

/// Gets of one region, with their request ids.
type Gets = Vec<(u64, RawGetRequest)>;

/// The raw gets of a message, by region.
#[derive(Default)]
pub(super) struct RawGets(Vec<((RequestHeader, ReadFrom), Gets)>);

impl Batch {
    /// Puts a get to those of the same region.
    pub(super) fn sort_get(
        &mut self,
        id: u64,
        request: RawGetRequest,
        gets: &mut RawGets,
    ) -> Result<(), Status> {
        let target = match self.raw.target(request.context.as_ref()) {
            Ok(target) => (target.header, target.from),
            Err(refusal) => return self.refuse_get(id, refusal),
        };
        match gets.0.iter_mut().find(|(of, _)| *of == target) {
            Some((_, requests)) => requests.push((id, request)),
            None => gets.0.push((target, vec![(id, request)])),
        }
        Ok(())
    }

    /// Answers the gets that the cache can answer, and keeps or starts the others.
    pub(super) fn answer_raw_gets(&mut self, gets: RawGets) -> Result<(), Status> {
        let count = gets.0.iter().map(|(_, requests)| requests.len()).sum();
        let tries_cache = self.misses.looks.tries_cache(count);
        let before = self.misses.raw.len();
        let mut room = if tries_cache { INLINE_BYTES_MAX } else { 0 };
        for ((header, from), requests) in gets.0 {
            match self.raw.store().read(&header, from) {
                Ok(guard) => self.answer_under(&guard, requests, &mut room)?,
                Err(ReadRefusal::NeedsReadIndex) => {
                    requests.into_iter().for_each(|(id, request)| self.get_later(id, request));
                }
                Err(ReadRefusal::Region(error)) => {
                    let mut ids = requests.into_iter().map(|(id, _)| id);
                    ids.try_for_each(|id| self.refuse_get(id, error.clone().into()))?;
                }
            }
        }
        if tries_cache {
            self.misses.looks.count(count, self.misses.raw.len() - before);
        }
        Ok(())
    }

    /// Answers gets of one region from the cache, under one guard, until their values have used up
    /// `room`.
    fn answer_under(
        &mut self,
        guard: &ReadGuard,
        requests: Gets,
        room: &mut usize,
    ) -> Result<(), Status> {
        let before = self.ready.len();
        for (id, request) in requests {
            match (*room > 0).then(|| self.raw.get_cached(guard, &request)).flatten() {
                Some(answer) => {
                    let answer = answer?;
                    *room = room.saturating_sub(answer.value.len());
                    self.ready.push(id, Some(Answer::RawGet(answer)));
                }
                None if !self.may_join_group(&request) => self.get_later(id, request),
                None => self.misses.raw.push((id, (guard.clone(), request))),
            }
        }
        self.raw.store().metrics().raw_reads((self.ready.len() - before) as u64);
        if let Err(error) = guard.check() {
            // The values may be stale: withdraw the answers.
            let mut ids = self.ready.withdraw(before).into_iter();
            return ids.try_for_each(|id| self.refuse_get(id, error.clone().into()));
        }
        Ok(())
    }

    fn may_join_group(&self, request: &RawGetRequest) -> bool {
        let target = self.raw.target(request.context.as_ref());
        target.is_ok_and(|target| target.may_join_group(self.raw.store()))
    }

    fn get_later(&mut self, id: u64, request: RawGetRequest) {
        let raw = self.raw.clone();
        self.later(id, async move { raw.get(request).await.map(Answer::RawGet) });
    }

    fn refuse_get(&mut self, id: u64, refusal: Refusal) -> Result<(), Status> {
        self.ready.push(id, Some(Answer::RawGet(errors::refuse(refusal)?)));
        Ok(())
    }
}
