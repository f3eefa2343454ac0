//! Conversion of key errors to the client's own errors.

use base::TimeStamp;
use proto::kvrpcpb::KeyError;

use crate::error::ClientError;
use crate::keys::Keys;

/// Stores report most errors that end a transaction only as text. These phrases, from Pontoon or
/// TiKV, mark errors that a new transaction would not meet: a lost lock, or a start timestamp that
/// garbage collection has passed. Other errors concern the request itself, which would be refused
/// again.
const PASSING: [&str; 3] = ["pessimistic lock", "PessimisticLock", "GC life time"];

/// Converts a key error for the caller. A lock is normally resolved by the code that meets it; an
/// unresolved lock becomes `ClientError::Locked`.
pub(crate) fn typed(keys: Keys, call: &'static str, error: KeyError) -> ClientError {
    if let Some(conflict) = error.conflict {
        let conflict_commit_ts = TimeStamp(conflict.conflict_commit_ts);
        return match conflict.reason() {
            proto::kvrpcpb::write_conflict::Reason::SelfRolledBack => {
                ClientError::RolledBack { message: "its rollback record was found".to_owned() }
            }
            _ => ClientError::Conflict { key: keys.user_key(&conflict.key), conflict_commit_ts },
        };
    }
    if let Some(exists) = error.already_exist {
        return ClientError::AlreadyExists { key: keys.user_key(&exists.key) };
    }
    if let Some(deadlock) = error.deadlock {
        let key = match deadlock.deadlock_key.is_empty() {
            true => deadlock.lock_key,
            false => deadlock.deadlock_key,
        };
        return ClientError::Deadlock { key: keys.user_key(&key) };
    }
    if let Some(lock) = error.locked {
        let key = keys.user_key(&lock.key);
        let holder = TimeStamp(lock.lock_version);
        return ClientError::Locked { key, holder };
    }
    let is_gone = error.txn_lock_not_found.is_some() || error.txn_not_found.is_some();
    if is_gone || error.retryable.contains("TxnLockNotFound") {
        return ClientError::RolledBack { message: words(&error) };
    }
    let is_passing = PASSING.iter().any(|words| error.abort.contains(words));
    if is_passing || !error.retryable.is_empty() || error.assertion_failed.is_some() {
        return ClientError::Aborted { message: words(&error) };
    }
    ClientError::Refused { call, message: words(&error) }
}

fn words(error: &KeyError) -> String {
    match () {
        () if !error.abort.is_empty() => error.abort.clone(),
        () if !error.retryable.is_empty() => error.retryable.clone(),
        () => format!("{error:?}"),
    }
}
