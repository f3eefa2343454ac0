//! The requests of serializable commits, and of gets that share requests.

use std::cell::Cell;

use base::TimeStamp;
use pontoon_client::{ClientError, Db, StoreReply, StoreRequest, TxnOptions};
use prost::Message;
use proto::kvrpcpb::{self, KeyError, KvPair};

use crate::script::*;

fn validated(error: Option<KeyError>) -> StoreReply {
    let data = error.map(|error| error.encode_to_vec()).unwrap_or_default().into();
    StoreReply::RawCoprocessor(kvrpcpb::RawCoprocessorResponse { data, ..Default::default() })
}

fn read_and_write_a(db: &Db<Script>, read: &[u8]) -> Result<Option<TimeStamp>, ClientError> {
    let mut txn = run(db.begin_serializable())?;
    run(txn.get(read))?;
    txn.put(b"a", "1");
    run(txn.commit())
}

#[test]
fn updating_a_key_sends_the_same_requests_as_under_snapshot_isolation() {
    let [(serializable, db), (snapshot, other)] = [(); 2].map(|()| Script::with_borders(&[]));
    for script in [&serializable, &snapshot] {
        script.reply(value(None));
        script.reply(prewritten(0, 7));
    }
    let mut txn = run(other.begin(TxnOptions::optimistic())).unwrap();
    run(txn.get(b"a")).unwrap();
    run(txn.put(b"a", "1")).unwrap();
    assert_eq!(read_and_write_a(&db, b"a"), run(txn.commit()));
    assert_eq!(serializable.sent(), snapshot.sent());
}

#[test]
fn a_new_commit_timestamp_is_validated_again() {
    let (script, db) = Script::with_borders(&[]);
    let pushed = KeyError { commit_ts_expired: Some(<_>::default()), ..Default::default() };
    for reply in [value(None), prewritten(0, 0), validated(None), commit_error(pushed)] {
        script.reply(reply);
    }
    script.reply(validated(Some(conflict("b"))));
    script.reply(status(0, 0, None));
    assert!(matches!(read_and_write_a(&db, b"b"), Err(ClientError::Conflict { .. })));
    let StoreRequest::KvPrewrite(prewrite) = &script.sent()[1].1 else { panic!("no prewrite") };
    assert!(!prewrite.try_one_pc && !prewrite.use_async_commit && prewrite.min_commit_ts == 0);
}

#[test]
fn a_live_lock_on_a_read_key_is_a_conflict_without_a_wait() {
    let (script, db) = Script::with_borders(&[]);
    let live = lock("b", "b", 1_000, 3_000);
    for reply in [value(None), prewritten(0, 0), validated(Some(locked(&live)))] {
        script.reply(reply);
    }
    script.reply(status(3_000, 0, Some(live)));
    let error = read_and_write_a(&db, b"b").unwrap_err();
    assert_eq!(error.to_string(), "write conflict on b: being written by another transaction");
}

#[test]
fn a_shared_get_that_meets_a_lock_is_left_to_its_caller() {
    let (script, db) = Script::with_borders(&["m"]);
    let found = KvPair { key: "a".into(), value: "1".into(), commit_ts: 7, ..Default::default() };
    let blocked = KvPair { error: Some(locked(&lock("z", "z", 1, 1))), ..Default::default() };
    for pairs in [vec![found], vec![blocked]] {
        script.reply(StoreReply::KvBatchGet(kvrpcpb::BatchGetResponse { pairs, ..<_>::default() }));
    }
    let answers = [(); 4].map(|()| Cell::new(None));
    let gets = ["z", "a", "b", "a"].map(Into::into).into_iter().zip(&answers).collect();
    run(db.snapshot_at(TimeStamp(9)).try_gets(gets, |answer, found| answer.set(Some(found))));
    let a = Some(Some(("1".into(), TimeStamp(7))));
    assert_eq!(answers.map(Cell::into_inner), [None, a.clone(), Some(None), a]);
}
