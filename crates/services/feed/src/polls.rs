//! Our own watches: a client polls its subscriber, which is parked between two polls. A named
//! watch also holds garbage collection back, and the time of that hold is set here.

use std::collections::BTreeMap;
use std::time::Duration;

use base::{HOLD_PLUGIN, Instant, KeyRange, RegionId, TimeStamp, codec};
use bytes::Bytes;
use node::errors::{Refusal, check_cluster, region_error, to_response};
use node::pd::holds::OWNER_END;
use node::pd::link::LinkError;
use prost::Message;
use prost::encoding::{self, WireType, encode_key, encode_varint, uint64};
use proto::kvrpcpb::{RawCoprocessorRequest, RawCoprocessorResponse};
use proto::pontoonpb::control_request::Task;
use proto::pontoonpb::{Ended, Hold, Subscribe, WatchHold, WatchNews, WatchPoll};
use store::RegionError;
use tonic::Status;
use txn::changes::Commit;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use crate::subscriber::Subscriber;
use crate::subscription::{End, Options};
use crate::subscriptions::{News, STEP_BYTES, Wanted, collected};
use crate::{ChangeFeed, locked};

/// A poll is answered after this time even without news.
const POLL_TIME: Duration = Duration::from_millis(250);

/// A subscriber that is not polled for so long is given up.
const PARK_TIME: Duration = Duration::from_secs(10);

/// The name of a watch's hold is this and the watch's name.
const HOLDS: &str = "pontoon-watch-";

/// A named watch holds garbage collection back for so many seconds after its last sign of life.
const HOLD_S: u32 = 24 * 3_600;

const NAME_BYTES_MAX: usize = 128;

/// One try to reach the placement driver.
const HOLD_BUDGET: Duration = Duration::from_secs(1);

/// The client's number for a subscriber, the range that the client may read, and its next poll.
type Ticket = (u64, Bytes, Bytes, u64);

/// The subscribers between two polls, with the times when they were parked.
#[derive(Default)]
pub(crate) struct Parked(BTreeMap<Ticket, (Subscriber, Instant)>);

impl Parked {
    pub(crate) fn expire(&mut self, now: Instant) {
        self.0.retain(|_, (_, since)| now.since(*since) < PARK_TIME);
    }

    pub(crate) fn clear(&mut self) {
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
            let range = request.ranges.into_iter().next();
            let range = range.map(|range| KeyRange::new(range.start_key, range.end_key));
            if request.copr_name == HOLD_PLUGIN {
                let hold = WatchHold::decode(request.data).map_err(unreadable)?;
                return Ok(self.hold(hold, range).await?.encode_to_vec());
            }
            let poll = WatchPoll::decode(request.data).map_err(unreadable)?;
            let range = range.ok_or_else(|| Refusal::Text("a watch needs a range".to_owned()))?;
            self.poll(range, poll).await
        };
        to_response(
            data.await.map(|data| RawCoprocessorResponse { data: data.into(), ..<_>::default() }),
        )
    }

    /// Returns encoded [`WatchNews`]. The caller may read `range` (user form).
    async fn poll(&self, range: KeyRange, poll: WatchPoll) -> Result<Vec<u8>, Refusal> {
        let ticket = |number| (poll.listener, range.start.clone(), range.end.clone(), number);
        let until = if poll.until == 0 { TimeStamp::MAX } else { TimeStamp(poll.until) };
        let wishes = Options { old_values: poll.old_values, rewrites: true, until };
        let parked = locked(&self.0.parked).0.remove(&ticket(poll.number));
        let mut listener = match parked {
            Some((listener, _)) => listener,
            None if poll.number == 0 => Subscriber::open(self, wishes).map_err(busy)?,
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
        let news = loop {
            // A watch hands out changes only up to a resolved timestamp, so entries wake nobody.
            listener.wait(false).await;
            let is_late = runtime.now().since(began) >= POLL_TIME;
            let tell = move |news: &mut News| {
                let is_due = is_late || is_worth_telling(news);
                is_due.then(|| encode(std::mem::take(news)))
            };
            let (stepped, told) =
                listener.step_and(tell).await.ok_or_else(|| busy("the node stops"))?;
            listener = stepped;
            if let Some(news) = told {
                break news;
            }
        };
        let mut parked = locked(&self.0.parked);
        // A subscriber that was parked after the last round would keep the engine open.
        if !*self.0.closed.borrow() && self.0.closed.has_changed().is_ok() {
            parked.0.insert(ticket(poll.number.wrapping_add(1)), (listener, runtime.now()));
        }
        Ok(news)
    }

    /// A checkpoint says nothing of other keys, so the hold's name has a hash of the `range`.
    async fn hold(
        &self,
        WatchHold { name, timestamp, ends }: WatchHold,
        range: Option<KeyRange>,
    ) -> Result<WatchHold, Refusal> {
        let is_plain = |c: char| c.is_ascii_alphanumeric() || "-_.".contains(c);
        let (owner, own) = name.split_once(OWNER_END).unwrap_or(("", name.as_str()));
        let is_valid = owner.chars().all(|c| is_plain(c) || c == '%') && own.chars().all(is_plain);
        if own.is_empty() || own.len() > NAME_BYTES_MAX || !is_valid {
            let rule = format!("1 to {NAME_BYTES_MAX} ASCII letters, digits, '-', '_' and '.'");
            return Err(Refusal::Text(format!("the name of a watch has {rule}")));
        }
        let hash = |range: KeyRange| xxh3_64_with_seed(&range.start, xxh3_64(&range.end)) as u32;
        let subject = range.map(|range| format!("@{:08x}", hash(range))).unwrap_or_default();
        let barrier = format!("{HOLDS}{name}{subject}");
        let task = match timestamp {
            _ if ends => Task::Hold(Hold { name: barrier, timestamp: 0, seconds: 0 }),
            // No barrier lies at 0, and no commit at 1.
            Some(ts) => Task::Hold(Hold { name: barrier, timestamp: ts.max(1), seconds: HOLD_S }),
            None => Task::LookAtHold(barrier),
        };
        let answer = self.0.link.control(task, HOLD_BUDGET).await.map_err(|error| match error {
            LinkError::Refused(why) => Refusal::Text(why.to_string()),
            passing => busy(passing.to_string()),
        })?;
        let held = (answer.hold_ends_ms > 0).then_some(timestamp.unwrap_or(answer.timestamp));
        match timestamp {
            Some(ts) if held.is_none() && !ends => {
                Err(Refusal::Text(collected(TimeStamp(ts), TimeStamp(answer.timestamp))))
            }
            _ => Ok(WatchHold { name, timestamp: held, ends }),
        }
    }
}

fn is_worth_telling(news: &News) -> bool {
    news.resolved.is_some() || !news.ended.is_empty() || news.bytes >= STEP_BYTES
}

/// Appends one of the changes of [`WatchNews`]. Prost would allocate for each key and value.
fn append_change(commit: &Commit, out: &mut Vec<u8>) {
    let Commit { key, start_ts, commit_ts, value, old_value, .. } = commit;
    let numbers = [(2, start_ts.0), (3, commit_ts.0)];
    let texts = [(1, Some(key)), (4, value.as_ref()), (5, old_value.as_ref())];
    let texts = texts.into_iter().filter_map(|(tag, text)| Some((tag, text?)));
    let length = numbers.iter().map(|(tag, it)| uint64::encoded_len(*tag, it)).sum::<usize>()
        + texts.clone().map(|(tag, it)| encoding::bytes::encoded_len(tag, it)).sum::<usize>();
    let begin = |tag, length: usize, out: &mut Vec<u8>| {
        encode_key(tag, WireType::LengthDelimited, out);
        encode_varint(length as u64, out);
    };
    begin(1, length, out);
    numbers.iter().for_each(|(tag, number)| uint64::encode(*tag, number, out));
    for (tag, text) in texts {
        begin(tag, text.len(), out);
        out.extend_from_slice(text);
    }
}

fn encode(News { commits, rewrites, ended, caught_up, resolved, behind, bytes }: News) -> Vec<u8> {
    let mut out = Vec::with_capacity(bytes);
    commits.into_iter().for_each(|(_, commit)| append_change(&commit, &mut out));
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
    let rest = WatchNews {
        changes: Vec::new(),
        ended: ended.into_iter().map(end).collect(),
        resolved: resolved.map_or(0, |ts| ts.0),
        rewrites,
        caught_up,
        behind,
    };
    rest.encode(&mut out).expect("a vector grows");
    out
}

#[cfg(test)]
mod tests {
    use proto::pontoonpb::Committed;

    use super::*;

    #[test]
    fn changes_are_encoded_as_their_message_says() {
        let (key, long) = (Bytes::from("k"), Some(Bytes::from(vec![7; 300])));
        for (value, old_value) in [(long.clone(), None), (None, long), (Some(Bytes::new()), None)] {
            let (start_ts, commit_ts) = (5, u64::MAX);
            let change = Committed { key: key.clone(), start_ts, commit_ts, value, old_value };
            let Committed { key, value, old_value, .. } = change.clone();
            let [start_ts, commit_ts] = [start_ts, commit_ts].map(TimeStamp);
            let commit =
                Commit { key, start_ts, commit_ts, value, old_value, source: 0, expiry_s: 0 };
            let commits = vec![(1, commit); 2];
            let news = encode(News { commits, caught_up: vec![9], ..News::default() });
            let wanted =
                WatchNews { changes: vec![change; 2], caught_up: vec![9], ..<_>::default() };
            assert_eq!(WatchNews::decode(&news[..]), Ok(wanted));
        }
    }
}
