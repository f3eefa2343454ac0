use super::*;
use crate::kvrpcpb::{self as kv, Context};
use crate::tikvpb::batch_commands_request::request::Cmd as Command;

fn text(reply: &mut dyn ReplyFields) {
    reply.set_error_text("no".to_owned());
}

fn abort() -> KeyError {
    KeyError { abort: "no".to_owned(), ..Default::default() }
}

fn pair() -> KvPair {
    KvPair { error: Some(abort()), ..Default::default() }
}

#[test]
fn a_request_knows_its_name_and_its_context() {
    let request = kv::PessimisticRollbackRequest::default();
    let mut request = StoreRequest::KvPessimisticRollback(request);
    assert_eq!(request.name(), "KVPessimisticRollback");
    request.context_mut().region_id = 7;
    let StoreRequest::KvPessimisticRollback(request) = request else { unreachable!() };
    assert_eq!(request.context, Some(Context { region_id: 7, ..Default::default() }));
}

#[test]
fn a_request_becomes_a_command_and_comes_back() {
    let request = StoreRequest::KvGet(kv::GetRequest { version: 5, ..Default::default() });
    let command = request.clone().into_command().expect("there is a command for it");
    assert!(matches!(&command, Command::Get(get) if get.version == 5));
    assert_eq!(StoreRequest::from_command(command), Ok(request));
}

#[test]
fn requests_without_a_command_and_commands_without_a_region_are_given_back() {
    let swap = StoreRequest::RawCompareAndSwap(kv::RawCasRequest::default());
    assert_eq!(swap.clone().into_command(), Err(swap));
    let empty = crate::tikvpb::BatchCommandsEmptyRequest::default();
    assert_eq!(StoreRequest::from_command(Command::Empty(empty)), Err(OtherCommand::Empty(empty)));
}

#[test]
fn a_reply_is_of_the_kind_of_its_request() {
    let request = StoreRequest::RawScan(kv::RawScanRequest::default());
    assert_eq!(request.empty_reply(), StoreReply::RawScan(kv::RawScanResponse::default()));
}

#[test]
fn a_text_goes_where_clients_look_for_it() {
    let mut put = kv::RawPutResponse::default();
    text(&mut put);
    assert_eq!(put.error, "no");

    let mut prewrite = kv::PrewriteResponse::default();
    text(&mut prewrite);
    assert_eq!(prewrite.errors, [abort()]);

    let mut scan = kv::RawScanResponse::default();
    text(&mut scan);
    assert_eq!(scan.kvs, [pair()]);
    assert_eq!(scan.region_error, Some(final_error("no".to_owned())));

    let mut index = kv::ReadIndexResponse::default();
    text(&mut index);
    assert_eq!(index.region_error.map(|error| error.message).as_deref(), Some("no"));
}

/// The name of each call, with an empty reply.
fn all_replies() -> Vec<(&'static str, StoreReply)> {
    macro_rules! requests {
        ($($variant:ident)*) => { vec![$(StoreRequest::$variant(Default::default())),*] };
    }
    let requests = requests!(
        KvGet KvBatchGet KvScan KvBufferBatchGet KvScanLock KvPrewrite KvCommit KvPessimisticLock
        KvPessimisticRollback KvTxnHeartBeat KvFlush KvCheckTxnStatus KvCheckSecondaryLocks
        KvResolveLock KvCleanup KvBatchRollback RawGet RawBatchGet RawPut RawBatchPut RawDelete
        RawBatchDelete RawDeleteRange RawScan RawBatchScan RawGetKeyTtl RawCompareAndSwap
        RawChecksum RawCoprocessor KvDeleteRange UnsafeDestroyRange SplitRegion
        KvPrepareFlashbackToVersion KvFlashbackToVersion KvGc ReadIndex GetHealthFeedback
        GetLockWaitInfo GetLockWaitHistory MvccGetByKey MvccGetByStartTs Coprocessor
        DelegateCoprocessor
    );
    let mut all = Vec::from_iter(requests.iter().map(|it| (it.name(), it.empty_reply())));
    all.sort_by_key(|(name, _)| *name);
    let names: Vec<_> = all.iter().map(|(name, _)| *name).collect();
    let wanted: Vec<_> = NAMES.iter().map(|(name, _)| *name).collect();
    assert_eq!(names, wanted, "a new call needs a look at the fields that clients read");
    all
}

#[test]
fn every_reply_has_a_failure_in_a_field_that_all_clients_read() {
    const ONLY_REGION_ERROR_IS_READ: [&str; 9] = [
        "GetHealthFeedback",
        "KVPessimisticRollback",
        "KvCheckSecondaryLocks",
        "RawBatchGet",
        "RawBatchScan",
        "RawChecksum",
        "RawScan",
        "ReadIndex",
        "SplitRegion",
    ];
    let later = KeyError { retryable: "later".to_owned(), ..Default::default() };
    for (name, empty) in all_replies() {
        let (mut with_text, mut with_key_error) = (empty.clone(), empty);
        with_text.fields().set_error_text("later".to_owned());
        with_key_error.fields().set_key_error(later.clone());
        for mut reply in [with_text, with_key_error] {
            let of_region = reply.region_error().take();
            assert_eq!(of_region.is_some(), ONLY_REGION_ERROR_IS_READ.contains(&name), "{name}");
            let field = reply.fields().error();
            if matches!(field, ErrorField::Pairs(_) | ErrorField::Locked(_) | ErrorField::None) {
                assert!(of_region.is_some(), "{name}");
            }
            // Programs that read the reply's own field still find the failure there.
            if !matches!(field, ErrorField::Locked(_) | ErrorField::None) {
                assert!(format!("{field:?}").contains("later"), "{name}");
            }
            if let Some(error) = of_region {
                assert!(error.message.contains("later"), "{name}");
                assert!(error.raft_entry_too_large.is_some(), "{name}");
            }
        }
    }
}

#[test]
fn a_lock_is_no_failure_of_a_read_index() {
    let locked = Some(LockInfo::default());
    let mut index = kv::ReadIndexResponse::default();
    index.set_key_error(KeyError { locked: locked.clone(), ..Default::default() });
    assert_eq!((index.region_error, index.locked), (None, locked));
}

#[test]
fn old_clients_find_an_error_in_the_first_pair() {
    let mut old = kv::BatchGetResponse::default();
    old.set_key_error(abort());
    assert_eq!((old.error, old.pairs), (Some(abort()), vec![pair()]));

    let mut new = kv::BufferBatchGetResponse::default();
    new.set_key_error(abort());
    assert_eq!((new.error, new.pairs), (Some(abort()), vec![]));
}

#[test]
fn an_error_about_a_key_is_a_text_where_there_is_no_other_place() {
    let mut range = kv::DeleteRangeResponse::default();
    range.set_key_error(KeyError { retryable: "later".to_owned(), ..Default::default() });
    assert!(range.error.contains("later"), "{}", range.error);
}
