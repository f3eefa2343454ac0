//! Our own watches: a client polls its listener, which is parked between two polls.

use std::collections::BTreeMap;
use std::time::Duration;

use base::{HOLD_PLUGIN, Instant, KeyRange, RegionId, TimeStamp, codec};
use bytes::Bytes;
use prost::Message;
use proto::kvrpcpb::{RawCoprocessorRequest, RawCoprocessorResponse};
use proto::pontoonpb::control_request::Task;
use proto::pontoonpb::{Committed, Ended, Hold, Subscribe, WatchHold, WatchNews, WatchPoll};
use store::RegionError;
use tonic::Status;
use txn::changes::Commit;

use super::listener::Listener;
use super::subscriptions::{End, News, STEP_BYTES, Wanted, Wishes};
use super::{ChangeFeed, locked};
use crate::driver::link::LinkError;
use crate::errors::{Refusal, check_cluster, region_error, to_response};

/// A poll is answered after this time even without news.
const POLL_TIME: Duration = Duration::from_millis(250);

/// A listener that is not polled for so long is given up.
const PARK_TIME: Duration = Duration::from_secs(10);

/// The name of a watch's hold is this and the watch's name.
const HOLDS: &str = "pontoon-watch-";

/// A named watch holds garbage collection back for so many seconds after its last sign of life.
const HOLD_S: u32 = 24 * 3_600;

const NAME_BYTES_MAX: usize = 128;

/// One try to reach the placement driver.
const HOLD_BUDGET: Duration = Duration::from_secs(1);

/// The client's number for a listener, the range that the client may read, and its next poll.
type Ticket = (u64, Bytes, Bytes, u64);

/// The listeners between two polls, with the times when they were parked.
#[derive(Default)]
pub(super) struct Parked(BTreeMap<Ticket, (Listener, Instant)>);

impl Parked {
    pub(super) fn expire(&mut self, now: Instant) {
        self.0.retain(|_, (_, since)| now.since(*since) < PARK_TIME);
    }

    pub(super) fn clear(&mut self) {
        self.0.clear();
    }
}

fn busy(reason: impl Into<String>) -> Refusal {
    RegionError::ServerIsBusy { reason: reason.into() }.into()
}

impl ChangeFeed {
    /// `RawCoprocessor` with a plug-in of watches.
    pub(crate) async fn answer(
        &self,
        request: RawCoprocessorRequest,
    ) -> Result<RawCoprocessorResponse, Status> {
        let data = async {
            check_cluster(&request.context.unwrap_or_default(), self.store().cluster_id())?;
            let unreadable = |_| Refusal::Text(format!("{} is unreadable", request.copr_name));
            if request.copr_name == HOLD_PLUGIN {
                let hold = WatchHold::decode(request.data).map_err(unreadable)?;
                return Ok(self.hold(hold).await?.encode_to_vec());
            }
            let poll = WatchPoll::decode(request.data).map_err(unreadable)?;
            let range = request.ranges.into_iter().next();
            let range = range.ok_or_else(|| Refusal::Text("a watch needs a range".to_owned()))?;
            Ok(self
                .poll(KeyRange::new(range.start_key, range.end_key), poll)
                .await?
                .encode_to_vec())
        };
        to_response(
            data.await.map(|data| RawCoprocessorResponse { data: data.into(), ..<_>::default() }),
        )
    }

    /// The caller may read `range` (user form).
    async fn poll(&self, range: KeyRange, poll: WatchPoll) -> Result<WatchNews, Refusal> {
        let ticket = |number| (poll.listener, range.start.clone(), range.end.clone(), number);
        let until = if poll.until == 0 { TimeStamp::MAX } else { TimeStamp(poll.until) };
        let wishes = Wishes { old_values: poll.old_values, rewrites: true, until };
        let parked = locked(&self.0.parked).0.remove(&ticket(poll.number));
        let mut listener = match parked {
            Some((listener, _)) => listener,
            None if poll.number == 0 => Listener::open(self, wishes).map_err(busy)?,
            None => return Err(busy("the store has given up the listener, which was not read")),
        };
        listener.subscriptions.wishes = wishes;
        let border =
            |key: &Bytes| if key.is_empty() { Vec::new() } else { codec::encode_bytes(key) };
        let allowed = KeyRange::new(border(&range.start), border(&range.end));
        for Subscribe { id, region_id, version, start, end, after } in poll.subscribe {
            let (region, range) =
                (RegionId(region_id), KeyRange::new(start, end).intersect(&allowed));
            listener.subscriptions.add(Wanted {
                id,
                region,
                version,
                range,
                after: TimeStamp(after),
                raw: None,
            });
        }
        let runtime = self.store().runtime();
        let began = runtime.now();
        // A watch hands out changes only up to a resolved timestamp, so entries wake nobody.
        while !is_worth_telling(&listener.subscriptions.news)
            && runtime.now().since(began) < POLL_TIME
        {
            listener.wait(false).await;
            listener = listener.step().await.ok_or_else(|| busy("the node stops"))?;
        }
        let news = std::mem::take(&mut listener.subscriptions.news);
        let mut parked = locked(&self.0.parked);
        // A listener that was parked after the last round would keep the engine open.
        if !*self.0.closed.borrow() && self.0.closed.has_changed().is_ok() {
            parked.0.insert(ticket(poll.number.wrapping_add(1)), (listener, runtime.now()));
        }
        Ok(to_wire(news))
    }

    async fn hold(
        &self,
        WatchHold { name, timestamp, ends }: WatchHold,
    ) -> Result<WatchHold, Refusal> {
        let is_plain = |c: char| c.is_ascii_alphanumeric() || "-_.".contains(c);
        if name.is_empty() || name.len() > NAME_BYTES_MAX || !name.chars().all(is_plain) {
            let rule = format!("1 to {NAME_BYTES_MAX} ASCII letters, digits, '-', '_' and '.'");
            return Err(Refusal::Text(format!("the name of a watch has {rule}")));
        }
        let barrier = format!("{HOLDS}{name}");
        let task = match timestamp {
            _ if ends => Task::Hold(Hold { name: barrier, timestamp: 0, seconds: 0 }),
            Some(timestamp) => Task::Hold(Hold { name: barrier, timestamp, seconds: HOLD_S }),
            None => Task::LookAtHold(barrier),
        };
        let answer = self.0.link.control(task, HOLD_BUDGET).await.map_err(|error| match error {
            LinkError::Refused(why) => Refusal::Text(why.to_string()),
            passing => busy(passing.to_string()),
        })?;
        let held = (answer.hold_ends_ms > 0).then_some(timestamp.unwrap_or(answer.timestamp));
        match timestamp {
            Some(ts) if held.is_none() && !ends => {
                Err(Refusal::Text(format!("the versions since timestamp {ts} are collected")))
            }
            _ => Ok(WatchHold { name, timestamp: held, ends }),
        }
    }
}

fn is_worth_telling(news: &News) -> bool {
    news.resolved.is_some() || !news.ended.is_empty() || news.bytes >= STEP_BYTES
}

fn to_wire(News { commits, rewrites, ended, caught_up, resolved, behind, .. }: News) -> WatchNews {
    let change = |(_, Commit { key, start_ts, commit_ts, value, old_value, .. })| Committed {
        key,
        start_ts: start_ts.0,
        commit_ts: commit_ts.0,
        value,
        old_value,
    };
    let end = |(id, why)| match why {
        End::Region(error) => Ended { id, region_error: Some(*error), ..Ended::default() },
        End::Congested => {
            let reason =
                "the listener has fallen behind, or a transaction is very large".to_owned();
            let error = region_error(&RegionError::ServerIsBusy { reason });
            Ended { id, region_error: Some(error), ..Ended::default() }
        }
        End::TooOld(refusal) => Ended { id, region_error: None, refusal },
    };
    WatchNews {
        changes: commits.into_iter().map(change).collect(),
        ended: ended.into_iter().map(end).collect(),
        resolved: resolved.map_or(0, |ts| ts.0),
        rewrites,
        caught_up,
        behind,
    }
}
