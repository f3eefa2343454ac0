//! Which entries of a backup's file a region takes, and under which keys: pure.
//!
//! | request | prefixes and range are written |
//! | --- | --- |
//! | Legacy | as in the file: encoded, whole groups of eight bytes, what is left as it is |
//! | Keyspace | plain |

use base::{TimeStamp, codec};
use proto::import_sstpb as wire;
use storage::engine::Cf;
use txn::mvcc::{Write, split_versioned};

/// Clients look for these words.
pub(super) const WRONG_PREFIX: &str = "wrong prefix";

/// The rule for one file and one region.
pub(super) struct Rewrite {
    rule: wire::RewriteRule,
    cf: Cf,
    form: Form,
    /// In the file's own form; empty is open.
    start: Vec<u8>,
    end: Vec<u8>,
    end_is_out: bool,
}

/// The format of the file's keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Form {
    /// Encoded keys and timestamps; prefixes plain or not.
    Versions { plain_prefixes: bool },
    /// Raw keys as they are.
    Raw,
    /// Encoded raw keys with a timestamp that goes.
    VersionedRaw,
}

/// An entry as the region has it.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Entry {
    /// Region form, with the timestamp if it has one.
    pub(super) key: Vec<u8>,
    /// `None`: the value of the backup's file.
    pub(super) value: Option<Vec<u8>>,
}

impl Rewrite {
    /// An error is a text for the client.
    pub(super) fn new(
        sst: &wire::SstMeta,
        rule: wire::RewriteRule,
        cf: Cf,
        form: Form,
    ) -> Result<Self, String> {
        let range = sst.range.clone().unwrap_or_default();
        let bound = |key: &[u8]| -> Result<Vec<u8>, String> {
            if key.is_empty() {
                return Ok(Vec::new());
            }
            let old = &rule.old_key_prefix[..];
            let new = &rule.new_key_prefix[..];
            let key = match key.strip_prefix(new) {
                Some(rest) => [old, rest].concat(),
                // The end of all keys with the prefix.
                None if key == behind(new) => behind(old),
                None => return Err(wrong_prefix("the range", key)),
            };
            let is_plain = form == Form::Versions { plain_prefixes: true };
            Ok(if is_plain { codec::encode_bytes(&key) } else { key })
        };
        let start = bound(&range.start)?;
        let end = bound(&range.end)?;
        Ok(Self { rule, cf, form, start, end, end_is_out: sst.end_key_exclusive })
    }

    pub(super) fn form(&self) -> Form {
        self.form
    }

    /// Whether a key of the file lies behind the region's keys.
    pub(super) fn is_behind(&self, key: &[u8]) -> bool {
        !self.end.is_empty() && (key > &self.end[..] || (self.end_is_out && key == &self.end[..]))
    }

    /// Rewrites an entry, whose key comes without the engine's own prefix. `None` if the region
    /// does not take the entry.
    pub(super) fn apply(&self, key: &[u8], value: &[u8]) -> Result<Option<Entry>, String> {
        if key < &self.start[..] || self.is_behind(key) {
            return Ok(None);
        }
        if self.form == Form::Raw {
            return Ok(Some(Entry { key: self.replace(key)?, value: None }));
        }
        let (place, mut ts) = split_versioned(key).map_err(|why| why.to_string())?;
        let place = match self.form {
            Form::Versions { plain_prefixes: true } => {
                let whole = codec::decode_bytes(place).filter(|(_, taken)| *taken == place.len());
                let (plain, _) = whole.ok_or_else(|| wrong_prefix("a key", key))?;
                codec::encode_bytes(&self.replace(&plain)?)
            }
            _ => self.replace(place)?,
        };
        if self.form == Form::VersionedRaw {
            return Ok(Some(Entry { key: place, value: None }));
        }
        let after = self.rule.ignore_after_timestamp;
        let before = self.rule.ignore_before_timestamp;
        if (after != 0 && ts.0 > after) || ts.0 < before {
            return Ok(None);
        }
        let mut changed = None;
        if self.rule.new_timestamp != 0 {
            ts = TimeStamp(self.rule.new_timestamp);
            if self.cf == Cf::Write {
                let write = Write::decode(value).map_err(|why| why.to_string())?;
                // A gc fence names a newer version, which stays behind, and would hide the record.
                let source = write.source;
                let write = Write::new(write.kind, ts, write.short_value);
                changed = Some(Write { source, ..write }.encode());
            }
        }
        let key = [&place[..], &(!ts.0).to_be_bytes()].concat();
        Ok(Some(Entry { key, value: changed }))
    }

    fn replace(&self, key: &[u8]) -> Result<Vec<u8>, String> {
        let rest = key.strip_prefix(&self.rule.old_key_prefix[..]);
        let rest = rest.ok_or_else(|| wrong_prefix("a key", key))?;
        Ok([&self.rule.new_key_prefix[..], rest].concat())
    }
}

/// No key of the file below this key is for the region, in whichever form the file is read.
pub(super) fn lowest_key(request: &wire::DownloadRequest) -> Vec<u8> {
    let sst = request.sst.clone().unwrap_or_default();
    let rule = request.rewrite_rule.clone().unwrap_or_default();
    let start = |form| Rewrite::new(&sst, rule.clone(), Cf::Default, form).map(|it| it.start);
    let plain_prefixes = request.request_type == i32::from(wire::DownloadRequestType::Keyspace);
    let starts = [Form::Raw, Form::Versions { plain_prefixes }].map(start);
    starts.into_iter().map(Result::unwrap_or_default).min().unwrap_or_default()
}

/// The first key behind all that begin with `prefix`; empty if there is none.
fn behind(prefix: &[u8]) -> Vec<u8> {
    let last = prefix.iter().rposition(|byte| *byte != u8::MAX);
    let mut behind = last.map_or_else(Vec::new, |last| prefix[..=last].to_vec());
    if let Some(last) = behind.last_mut() {
        *last += 1;
    }
    behind
}

fn wrong_prefix(what: &str, key: &[u8]) -> String {
    format!("{WRONG_PREFIX}: {what} begins otherwise: {}", key.escape_ascii())
}

#[cfg(test)]
mod tests {
    use base::codec::encode_bytes;
    use txn::mvcc::{Key, WriteKind};

    use super::*;

    fn rule(old: &[u8], new: &[u8]) -> wire::RewriteRule {
        let old_key_prefix = old.to_vec().into();
        let new_key_prefix = new.to_vec().into();
        wire::RewriteRule { old_key_prefix, new_key_prefix, ..Default::default() }
    }

    fn sst(start: &[u8], end: &[u8]) -> wire::SstMeta {
        let range = wire::Range { start: start.to_vec().into(), end: end.to_vec().into() };
        wire::SstMeta { range: Some(range), end_key_exclusive: true, ..Default::default() }
    }

    fn version(key: &[u8], ts: u64) -> Vec<u8> {
        Key::new(key.to_vec()).versioned_region(TimeStamp(ts)).to_vec()
    }

    /// The new key of a version, as text and timestamp.
    fn applied(rewrite: &Rewrite, key: &[u8], ts: u64) -> Option<(String, u64)> {
        let record = Write::new(WriteKind::Put, TimeStamp(ts), None).encode();
        let entry = rewrite.apply(&version(key, ts), &record).expect("it has the prefix")?;
        let (place, ts) = split_versioned(&entry.key).expect("a version");
        if let Some(value) = entry.value {
            assert_eq!(Write::decode(&value).expect("a record").start_ts, ts);
        }
        let (key, _) = codec::decode_bytes(place).expect("encoded");
        Some((String::from_utf8(key).expect("text"), ts.0))
    }

    #[test]
    fn a_table_gets_another_number_in_both_ways_to_say_so() {
        let plain = Form::Versions { plain_prefixes: true };
        let encoded = Form::Versions { plain_prefixes: false };
        // Whole groups of eight bytes.
        let old = &encode_bytes(b"table100")[..9];
        let new = &encode_bytes(b"table200")[..9];
        let first = encode_bytes(b"table200b");
        let last = encode_bytes(b"table200d");
        for (rule, sst, form) in [
            (rule(b"table100", b"table200"), sst(b"table200b", b"table200d"), plain),
            (rule(old, new), sst(&first, &last), encoded),
        ] {
            let rewrite = Rewrite::new(&sst, rule, Cf::Write, form).expect("a right range");
            let applied = |key: &str| applied(&rewrite, key.as_bytes(), 7);
            assert_eq!(applied("table100a"), None, "below the range");
            assert_eq!(applied("table100b"), Some(("table200b".to_owned(), 7)));
            assert_eq!(applied("table100c!"), Some(("table200c!".to_owned(), 7)));
            assert_eq!(applied("table100d"), None, "behind the range");
            let foreign = rewrite.apply(&version(b"table100c", 7), b"").map(drop);
            assert_eq!(foreign, Ok(()));
        }
        let whole = Rewrite::new(&sst(b"t2", b"t3"), rule(b"t1\xff", b"t2"), Cf::Write, plain);
        assert_eq!(whole.expect("a right range").end, encode_bytes(b"t2"));
        let rewrite = Rewrite::new(&sst(b"", b""), rule(b"t1", b"t2"), Cf::Write, plain);
        let error = rewrite.expect("a right range").apply(&version(b"t3", 7), b"");
        assert!(error.is_err_and(|why| why.starts_with("wrong prefix")));
        let range = Rewrite::new(&sst(b"t1", b""), rule(b"t1", b"t2"), Cf::Write, plain);
        assert!(range.is_err(), "the range is not that of the new keys");
    }

    #[test]
    fn versions_are_left_out_or_get_another_time() {
        let plain = Form::Versions { plain_prefixes: true };
        let rule = wire::RewriteRule {
            ignore_before_timestamp: 5,
            ignore_after_timestamp: 8,
            ..Default::default()
        };
        let seen = |rule: &wire::RewriteRule| {
            let rewrite = Rewrite::new(&sst(b"", b""), rule.clone(), Cf::Write, plain);
            let rewrite = rewrite.expect("no range");
            let versions = [4, 5, 8, 9].map(|ts| applied(&rewrite, b"k", ts));
            versions.map(|version| version.map_or(0, |(_, ts)| ts))
        };
        assert_eq!(seen(&rule), [0, 5, 8, 0]);
        assert_eq!(seen(&wire::RewriteRule { new_timestamp: 77, ..rule }), [0, 77, 77, 0]);
    }

    #[test]
    fn raw_keys_lose_the_version_that_other_stores_keep() {
        let new = |form| Rewrite::new(&sst(b"", b""), rule(b"", b""), Cf::Default, form);
        let entry = |key: &[u8]| Ok(Some(Entry { key: key.to_vec(), value: None }));
        assert_eq!(new(Form::Raw).expect("no range").apply(b"key", b"v"), entry(b"key"));
        let found = new(Form::VersionedRaw).expect("no range").apply(&version(b"r key", 1), b"v");
        assert_eq!(found, entry(&encode_bytes(b"r key")));
    }
}
