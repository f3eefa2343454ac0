//! The sums of the running second, by tag.
//!
//! Invariant: the records of a second add up to all charges of that second, but for rounding. A
//! cost that finds no room under its own tag is reported under the empty tag.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use proto::resource_usage_agent::resource_usage_record::RecordOneof;
use proto::resource_usage_agent::{GroupTagRecord, GroupTagRecordItem, ResourceUsageRecord};
use xxhash_rust::xxh3::xxh3_64;

/// The tags with the most processor time in a second have records of their own.
const RECORDS_MAX: usize = 100;

/// Tags that are told apart within a second.
const TAGS_MAX: usize = 4_096;

/// TiDB's tags hold two digests and a few numbers, about 80 bytes.
const TAG_BYTES_MAX: usize = 256;

/// Stands for a tag in a running request: the tag's hash.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Account(u64);

/// The cost of some work.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Usage {
    pub(super) processor: Duration,
    pub(super) read_keys: u64,
    pub(super) written_keys: u64,
}

impl Usage {
    fn add(&mut self, other: Self) {
        self.processor += other.processor;
        self.read_keys += other.read_keys;
        self.written_keys += other.written_keys;
    }

    fn record(self, tag: Bytes, unix_seconds: u64) -> ResourceUsageRecord {
        let narrow = |number: u128| u32::try_from(number).unwrap_or(u32::MAX);
        let item = GroupTagRecordItem {
            timestamp_sec: unix_seconds,
            cpu_time_ms: narrow((self.processor.as_micros() + 500) / 1_000),
            read_keys: narrow(self.read_keys.into()),
            write_keys: narrow(self.written_keys.into()),
            ..GroupTagRecordItem::default()
        };
        let record = GroupTagRecord { resource_group_tag: tag, items: vec![item] };
        ResourceUsageRecord { record_oneof: Some(RecordOneof::Record(record)) }
    }
}

#[derive(Debug, Default)]
pub(super) struct Ledger {
    /// The tags that were used lately. When there are [`TAGS_MAX`], they become the `earlier_tags`;
    /// a tag that is used again comes back.
    tags: BTreeMap<Account, Bytes>,
    earlier_tags: BTreeMap<Account, Bytes>,
    sums: BTreeMap<Account, (Bytes, Usage)>,
    others: Usage,
}

impl Ledger {
    /// The account of a tag.
    pub(super) fn open(&mut self, tag: &[u8]) -> Account {
        let account = Account(xxh3_64(tag));
        if tag.len() <= TAG_BYTES_MAX && self.tag(account).is_none() {
            // A copy, because a slice would keep the whole request in memory.
            self.remember(account, Bytes::copy_from_slice(tag));
        }
        account
    }

    pub(super) fn charge(&mut self, account: Account, usage: Usage) {
        if let Some((_, sum)) = self.sums.get_mut(&account) {
            return sum.add(usage);
        }
        match self.tag(account).filter(|_| self.sums.len() < TAGS_MAX) {
            Some(tag) => drop(self.sums.insert(account, (tag, usage))),
            None => self.others.add(usage),
        }
    }

    /// The records of all that was charged since the last call.
    pub(super) fn close_second(&mut self, unix_seconds: u64) -> Vec<ResourceUsageRecord> {
        let mut sums: Vec<_> = std::mem::take(&mut self.sums).into_values().collect();
        sums.sort_by_key(|(_, usage)| Reverse(usage.processor));
        let mut others = std::mem::take(&mut self.others);
        sums.drain(sums.len().min(RECORDS_MAX)..).for_each(|(_, usage)| others.add(usage));
        sums.extend((others != Usage::default()).then_some((Bytes::new(), others)));
        sums.into_iter().map(|(tag, usage)| usage.record(tag, unix_seconds)).collect()
    }

    fn tag(&mut self, account: Account) -> Option<Bytes> {
        if let Some(tag) = self.earlier_tags.remove(&account) {
            self.remember(account, tag);
        }
        self.tags.get(&account).cloned()
    }

    fn remember(&mut self, account: Account, tag: Bytes) {
        if self.tags.len() >= TAGS_MAX {
            self.earlier_tags = std::mem::take(&mut self.tags);
        }
        self.tags.insert(account, tag);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn usage(processor_us: u64) -> Usage {
        Usage { processor: Duration::from_micros(processor_us), read_keys: 1, written_keys: 2 }
    }

    fn close(ledger: &mut Ledger) -> Vec<(Bytes, GroupTagRecordItem)> {
        let parts = |record: ResourceUsageRecord| match record.record_oneof {
            Some(RecordOneof::Record(it)) => (it.resource_group_tag, it.items[0]),
            other => panic!("{other:?}"),
        };
        ledger.close_second(7).into_iter().map(parts).collect()
    }

    #[test]
    fn short_requests_add_up_before_they_are_rounded() {
        let mut ledger = Ledger::default();
        let account = ledger.open(b"select");
        (0..100).for_each(|_| ledger.charge(account, usage(26)));
        let [(tag, item)] = &close(&mut ledger)[..] else { panic!("one tag was used") };
        assert_eq!((&tag[..], item.timestamp_sec), (&b"select"[..], 7));
        assert_eq!((item.cpu_time_ms, item.read_keys, item.write_keys), (3, 100, 200));
        assert_eq!(close(&mut ledger), []);
    }

    #[test]
    fn a_flood_of_tags_is_summed_up_beside_a_long_plan() {
        let mut ledger = Ledger::default();
        let long = ledger.open(b"long plan");
        for second in 0..5 {
            ledger.charge(long, usage(900_000));
            for number in 0..TAGS_MAX {
                let account = ledger.open(format!("{second} {number}").as_bytes());
                ledger.charge(account, usage(10));
            }
            let huge = ledger.open(&[0; TAG_BYTES_MAX + 1]);
            ledger.charge(huge, usage(10));
            assert!(ledger.tags.len() + ledger.earlier_tags.len() <= 2 * TAGS_MAX);
            assert!(ledger.sums.len() <= TAGS_MAX);
            let records = close(&mut ledger);
            assert_eq!(records.len(), RECORDS_MAX + 1);
            assert_eq!((&records[0].0[..], records[0].1.cpu_time_ms), (&b"long plan"[..], 900));
            assert_eq!(records[RECORDS_MAX].0, "");
            let keys: u32 = records.iter().map(|(_, item)| item.read_keys).sum();
            assert_eq!(keys as usize, TAGS_MAX + 2);
        }
    }
}
