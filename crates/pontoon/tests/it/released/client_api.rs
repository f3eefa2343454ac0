//! Crate `client`, which `pontoon` re-exports in part.

use std::collections::BTreeMap;
use std::error::Error;
use std::fmt::Debug;
use std::time::Duration;

use base::{KeyRange, RawRow, TimeStamp};
use bytes::Bytes;
use client::{DbOptions, Keys};
use pontoon::{
    ApiVersion, CasOutcome, ClientError, Db, Expected, NewValue, Pair, Raw, Snapshot, Txn,
    TxnOptions,
};
use proto::kvrpcpb::{LockInfo, MvccInfo};

use crate::released::link_api::Own;
use crate::released::{is, later};

fn traits()
where
    DbOptions: Clone + Debug + Eq + Default + Send + Sync,
    Db<Own>: Clone + Send + Sync,
    Pair: Clone + Debug + Eq + Send + Sync,
    Expected: Clone + Debug + Eq + Send + Sync,
    NewValue: Clone + Debug + Eq + Send + Sync,
    CasOutcome: Clone + Debug + Eq + Send + Sync,
    Raw<Own>: Clone + Send + Sync,
    Txn<Own>: Send + Sync,
    TxnOptions: Clone + Debug + Eq + Default + Send + Sync,
    Snapshot<Own>: Clone + Send + Sync,
    ApiVersion: Copy + Debug + Default + Eq + Send + Sync,
    Keys: Copy + Debug + Send + Sync,
    ClientError: Clone + Eq + Error + Send + Sync,
{
}

fn db_options_fields(it: DbOptions) {
    let DbOptions { api_version, patience } = it;
    is::<ApiVersion>(api_version);
    is::<Duration>(patience);
}

fn pair_fields(it: Pair) {
    let Pair { key, value } = it;
    is::<Bytes>(key);
    is::<Bytes>(value);
}

fn expected_variants(it: Expected) {
    match it {
        Expected::Absent => {}

        Expected::Value(it) => is::<Bytes>(it),
    }
}

fn new_value_variants(it: NewValue) {
    match it {
        NewValue::Absent => {}

        NewValue::Value(a, b) => is::<(Bytes, u64)>((a, b)),
    }
}

fn cas_outcome_fields(it: CasOutcome) {
    let CasOutcome { swapped, found } = it;
    is::<bool>(swapped);
    is::<Option<Bytes>>(found);
}

fn txn_options_fields(it: TxnOptions) {
    let TxnOptions { pessimistic, async_commit, one_pc, causal, lock_ttl, lock_wait, force_lock } =
        it;
    is::<bool>(pessimistic);
    is::<bool>(async_commit);
    is::<bool>(one_pc);
    is::<bool>(causal);
    is::<Duration>(lock_ttl);
    is::<Duration>(lock_wait);
    is::<bool>(force_lock);
}

fn api_version_variants(it: ApiVersion) {
    match it {
        ApiVersion::V1 | ApiVersion::V1Ttl | ApiVersion::V2 => {}
    }
}

fn client_error_variants(it: ClientError) {
    match it {
        ClientError::Address { address } => is::<String>(address),
        ClientError::Unreachable { address, cause } => is::<(String, String)>((address, cause)),
        ClientError::Refused { call, message } => is::<(&'static str, String)>((call, message)),
        ClientError::GaveUp { call, tries, last } => {
            is::<(&'static str, u32, String)>((call, tries, last))
        }
        ClientError::Undetermined { call, cause } => is::<(&'static str, String)>((call, cause)),
        ClientError::Malformed { call, what } => is::<(&'static str, &'static str)>((call, what)),
        ClientError::Conflict { key, conflict_commit_ts } => {
            is::<(Bytes, TimeStamp)>((key, conflict_commit_ts))
        }
        ClientError::AlreadyExists { key } => is::<Bytes>(key),
        ClientError::Locked { key, holder } => is::<(Bytes, TimeStamp)>((key, holder)),
        ClientError::Deadlock { key } => is::<Bytes>(key),
        ClientError::RolledBack { message } => is::<String>(message),
        ClientError::Aborted { message } => is::<String>(message),
    }
}

fn db_calls() {
    let _ = |link: Own, options: DbOptions| is::<Db<Own>>(Db::new(link, options));
    let _ = |it: &Db<Own>| is::<&Own>(it.link());
    let _ = |it: &Db<Own>| is::<Raw<Own>>(it.raw());
    let _ = |it: &Db<Own>, options: TxnOptions| {
        later::<Result<Txn<Own>, ClientError>>(it.begin(options))
    };
    let _ = |it: &Db<Own>| later::<Result<Snapshot<Own>, ClientError>>(it.snapshot());
    let _ = |it: &Db<Own>, ts: TimeStamp| is::<Snapshot<Own>>(it.snapshot_at(ts));
    let _ = |it: &Db<Own>| later::<Result<TimeStamp, ClientError>>(it.timestamp());
    let _ = |it: &Db<Own>, ts: TimeStamp, spared: &[u32]| {
        later::<Result<u64, ClientError>>(it.end_transactions_before(ts, spared))
    };
    let _ = |it: &Db<Own>, start: &[u8], end: &[u8], max_ts: TimeStamp, limit: usize| {
        later::<Result<Vec<LockInfo>, ClientError>>(it.locks(start, end, max_ts, limit))
    };
    let _ = |it: &Db<Own>, key: &[u8]| later::<Result<MvccInfo, ClientError>>(it.versions(key));
}

fn raw_calls() {
    let _ = |it: Raw<Own>| is::<Raw<Own>>(it.in_all_keyspaces());
    let _ = |it: &Raw<Own>, key: &[u8]| later::<Result<Option<Bytes>, ClientError>>(it.get(key));
    let _ = |it: &Raw<Own>, key: &[u8], value: Vec<u8>, ttl_s: u64| {
        later::<Result<(), ClientError>>(it.put(key, value, ttl_s))
    };
    let _ = |it: &Raw<Own>, pairs: &[Pair]| later::<Result<(), ClientError>>(it.batch_put(pairs));
    let _ = |it: &Raw<Own>, key: &[u8]| later::<Result<(), ClientError>>(it.delete(key));
    let _ = |it: &Raw<Own>, key: &[u8]| later::<Result<Option<u64>, ClientError>>(it.ttl(key));
    let _ = |it: &Raw<Own>, key: &[u8], expected: Expected, new: NewValue| {
        later::<Result<CasOutcome, ClientError>>(it.compare_and_swap(key, expected, new))
    };
    let _ = |it: &Raw<Own>, start: &[u8], end: &[u8]| {
        later::<Result<(), ClientError>>(it.delete_range(start, end))
    };
    let _ = |it: &Raw<Own>, start: &[u8], end: &[u8], limit: usize| {
        later::<Result<Vec<Pair>, ClientError>>(it.scan(start, end, limit))
    };
    let _ = |it: &Raw<Own>, start: &[u8], end: &[u8], limit: usize| {
        later::<Result<Vec<Bytes>, ClientError>>(it.scan_keys(start, end, limit))
    };
    let _ = |it: &Raw<Own>, start: &[u8], end: &[u8]| {
        later::<Result<(Vec<RawRow>, Option<Bytes>), ClientError>>(it.rows(start, end))
    };
    let _ = |it: &Raw<Own>, start: &[u8], end: &[u8], limit: usize| {
        later::<Result<Vec<Pair>, ClientError>>(it.scan_reverse(start, end, limit))
    };
}

fn txn_calls() {
    let _ = |it: &Txn<Own>| is::<TimeStamp>(it.start_ts());
    let _ = |it: &Txn<Own>, key: &[u8]| later::<Result<Option<Bytes>, ClientError>>(it.get(key));
    let _ = |it: &Txn<Own>, keys: &[Vec<u8>]| {
        later::<Result<BTreeMap<Bytes, Bytes>, ClientError>>(it.batch_get(keys))
    };
    let _ = |it: &Txn<Own>, start: &[u8], end: &[u8], limit: usize| {
        later::<Result<Vec<Pair>, ClientError>>(it.scan(start, end, limit))
    };
    let _ = |it: &Txn<Own>, start: &[u8], end: &[u8], limit: usize| {
        later::<Result<Vec<Pair>, ClientError>>(it.scan_reverse(start, end, limit))
    };
    let _ = |it: &mut Txn<Own>, key: &[u8], value: Vec<u8>| {
        later::<Result<(), ClientError>>(it.put(key, value))
    };
    let _ = |it: &mut Txn<Own>, key: &[u8], value: Vec<u8>| is::<()>(it.put_unlocked(key, value));
    let _ = |it: &mut Txn<Own>, key: &[u8], value: Vec<u8>| {
        later::<Result<(), ClientError>>(it.insert(key, value))
    };
    let _ = |it: &mut Txn<Own>, key: &[u8]| later::<Result<(), ClientError>>(it.delete(key));
    let _ = |it: &mut Txn<Own>, keys: &[Vec<u8>]| later::<Result<(), ClientError>>(it.lock(keys));
    let _ = |it: &mut Txn<Own>, keys: &[Vec<u8>]| {
        later::<Result<BTreeMap<Bytes, Bytes>, ClientError>>(it.lock_for_update(keys))
    };
    let _ = |it: &mut Txn<Own>, key: &[u8]| {
        later::<Result<Option<Bytes>, ClientError>>(it.get_for_update(key))
    };
    let _ = |it: Txn<Own>| later::<Result<(), ClientError>>(it.rollback());
    let _ = |it: Txn<Own>| later::<Result<Option<TimeStamp>, ClientError>>(it.commit());
}

fn txn_options_calls() {
    let _ = || is::<TxnOptions>(TxnOptions::optimistic());
    let _ = || is::<TxnOptions>(TxnOptions::pessimistic());
    let _ = |it: TxnOptions| is::<TxnOptions>(it.two_phases());
}

fn snapshot_calls() {
    let _ = |it: Snapshot<Own>| is::<Snapshot<Own>>(it.in_all_keyspaces());
    let _ = |it: Snapshot<Own>| is::<Snapshot<Own>>(it.aside());
    let _ = |it: &Snapshot<Own>| is::<TimeStamp>(it.timestamp());
    let _ =
        |it: &Snapshot<Own>, key: &[u8]| later::<Result<Option<Bytes>, ClientError>>(it.get(key));
    let _ = |it: &Snapshot<Own>, keys: &[Vec<u8>]| {
        later::<Result<BTreeMap<Bytes, Bytes>, ClientError>>(it.batch_get(keys))
    };
    let _ = |it: &Snapshot<Own>, start: &[u8], end: &[u8], limit: usize| {
        later::<Result<Vec<Pair>, ClientError>>(it.scan(start, end, limit))
    };
    let _ = |it: &Snapshot<Own>, start: &[u8], end: &[u8], limit: usize| {
        later::<Result<Vec<Pair>, ClientError>>(it.scan_reverse(start, end, limit))
    };
    let _ = |it: &Snapshot<Own>, start: &[u8], end: &[u8], since: TimeStamp| {
        later::<Result<(Vec<RawRow>, Option<Bytes>), ClientError>>(it.changes(start, end, since))
    };
    let _ = |it: &Snapshot<Own>, plan: &Bytes, start: &[u8], end: &[u8], keys: u64| {
        later::<Result<Vec<Bytes>, ClientError>>(it.compute(plan, start, end, keys))
    };
}

fn keys_calls() {
    let _ = |version: ApiVersion| is::<Keys>(Keys::raw(version));
    let _ = |version: ApiVersion| is::<Keys>(Keys::of_transactions(version));
    let _ = |it: Keys| is::<Keys>(it.of_all_keyspaces());
    let _ = |it: &Keys, key: &[u8]| is::<Bytes>(it.data_key(key));
    let _ = |it: &Keys, start: &[u8], end: &[u8]| is::<KeyRange>(it.data_range(start, end));
    let _ = |it: &Keys, data: &Bytes| is::<Bytes>(it.user_key(data));
    let _ = |it: &Keys, data: &[u8]| is::<Bytes>(it.placement_key(data));
    let _ = |it: &Keys, placement: &Bytes| is::<Bytes>(it.data_bound(placement));
}

fn client_error_calls() {
    let _ = |it: &ClientError| is::<bool>(it.may_be_run_again());
    let _ = |it: &ClientError| is::<bool>(it.is_undetermined());
}
