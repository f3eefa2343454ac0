use std::io::Cursor;

use base::{ClusterId, Instant, Prng};
use placement::etcd::{EtcdKeys, EtcdWrite};
use proto::etcdserverpb::{
    CompactionRequest, DeleteRangeRequest, LeaseGrantRequest, PutRequest, RangeRequest,
};
use proto::mvccpb::KeyValue;

use super::*;
use crate::bolt::PAGE_BYTES;
use crate::write::SnapshotWriter;

fn keys_after(writes: impl IntoIterator<Item = EtcdWrite>) -> EtcdKeys {
    let mut keys = EtcdKeys::new(ClusterId(1), |_, _| None, |_| false);
    for write in writes {
        let plan = keys.plan(&[write], Instant::ZERO, 0);
        assert!(plan.reply.replies[0].is_ok());
        plan.rows.iter().for_each(|(key, value)| keys.apply(key, value).expect("planned"));
    }
    keys
}

fn put(key: &str, bytes: usize) -> EtcdWrite {
    let (key, value) = (key.to_owned().into(), vec![7; bytes].into());
    EtcdWrite::Put(PutRequest { key, value, ..PutRequest::default() })
}

fn file_of(keys: EtcdKeys) -> Vec<u8> {
    let (mut writer, mut file) = (SnapshotWriter::new(keys, &<_>::default()), Vec::new());
    let planned = writer.remaining();
    while writer.remaining() > 0 {
        let piece = writer.piece().expect("readable");
        assert!(piece.len() < 1 << 20, "memory is bounded");
        file.extend_from_slice(&piece);
    }
    assert_eq!(file.len() as u64, planned);
    file.extend(writer.finish());
    file
}

fn read_all(file: &[u8]) -> Result<(Contents, Vec<KeyValue>), FileError> {
    let (mut file, mut events) = (SnapshotFile::open(Cursor::new(file))?, Vec::new());
    while let Some((_, entry)) = file.next_event()? {
        events.push(file.read(&entry)?);
    }
    Ok((file.contents().clone(), events))
}

fn refusal(file: &[u8]) -> String {
    read_all(file).expect_err("a bad file").to_string()
}

#[test]
fn a_file_has_the_leases_and_the_history_that_a_compaction_leaves() {
    let delete = |key: &'static str| {
        EtcdWrite::DeleteRange(DeleteRangeRequest { key: key.into(), ..<_>::default() })
    };
    let grant = |id| EtcdWrite::Grant(LeaseGrantRequest { id, ttl: 60 });
    let compact = EtcdWrite::Compact(CompactionRequest { revision: 7, physical: false });
    let before = [put("a", 1), put("a", 2), put("b", 1), delete("b"), put("c", 1), delete("c")];
    let after = [put("a", 3), compact, grant(-5), grant(5)];
    let (contents, events) =
        read_all(&file_of(keys_after(before.into_iter().chain(after)))).expect("a sound file");
    let told: Vec<_> = events.iter().map(|kv| (&kv.key[..], kv.mod_revision, kv.version)).collect();
    assert_eq!(told, [(&b"a"[..], 3, 2), (b"c", 7, 0), (b"a", 8, 3)]);
    assert_eq!((contents.revision, contents.has_hash), (8, true));
    assert_eq!(Vec::from_iter(contents.leases), [(-5, 60), (5, 60)]);
}

#[test]
fn trees_of_any_height_come_back() {
    for (count, bytes) in [(0, 0), (1, 9_000), (2, 66_000), (101, 66_000), (3_000, 10)] {
        let keys = keys_after((0..count).map(|number| put(&number.to_string(), bytes + number)));
        let wanted = (0..count).map(|number| {
            let request = RangeRequest { key: number.to_string().into(), ..Default::default() };
            keys.range(&request).expect("a key is read").kvs.pop()
        });
        let (_, events) = read_all(&file_of(keys.clone())).expect("a sound file");
        assert!(events.into_iter().map(Some).eq(wanted), "{count} keys");
    }
}

#[test]
fn a_bad_file_is_refused_with_the_cause() {
    let file = file_of(keys_after([put("a", 66_000), put("b", 10)]));
    let database = &file[..file.len() - HASH_BYTES];
    assert!(!read_all(database).expect("a member's file").0.has_hash);
    for length in [PAGE_BYTES, database.len() - PAGE_BYTES, file.len() - 1] {
        assert!(refusal(&file[..length]).contains("cut off"), "{length}");
    }
    let changed = |file: &[u8], at: usize, bytes: &[u8]| {
        refusal(&[&file[..at], bytes, &file[at + bytes.len()..]].concat())
    };
    assert!(changed(&file, 5 * PAGE_BYTES, b"x").contains("the hash at its end"));
    assert!(changed(database, PAGE_BYTES + 40, b"x").contains("page 1 is no meta page"));
    assert!(changed(database, 6 * PAGE_BYTES + 12, &[0xff; 4]).contains("page 6 has a wrong"));
    // Page 24 is the branch above the two leaves of the keys.
    let child = 24 * PAGE_BYTES + 24;
    assert!(changed(database, child, &[24]).contains("in circles"));
    assert!(changed(database, child, &[0xff; 8]).contains("a tree leads to page"));
    assert!(changed(database, child, &[23]).contains("out of order"));
    assert!(refusal(b"\x1f\x8b\x08").contains("gzip"));
    assert!(refusal(b"").contains("empty"));
}

#[test]
fn no_number_in_a_file_makes_the_reader_panic() {
    let writes = [put("a", 66_000), put("b", 9), EtcdWrite::Grant(LeaseGrantRequest::default())];
    let mut file = file_of(keys_after(writes));
    file.truncate(file.len() - HASH_BYTES);
    let (mut random, mut refused) = (Prng::new(1), 0);
    for _ in 0..400 {
        let mut file = file.clone();
        let page = [2, 6, 23, 24, 25, 26][random.below(6) as usize];
        let at = page * PAGE_BYTES + random.below(64) as usize;
        file[at] = [0, 1, 2, 24, 0x7f, 0xff][random.below(6) as usize];
        refused += usize::from(read_all(&file).is_err());
    }
    assert!(refused > 100, "{refused}");
}
