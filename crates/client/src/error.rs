//! Errors of client calls, classified by the action they require.

use base::{Readable, TimeStamp};
use bytes::Bytes;

/// Why a call failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ClientError {
    /// The address is malformed: correct the flag.
    #[error("'{address}' is not an address: HOST:PORT is one")]
    Address {
        /// As given.
        address: String,
    },
    /// No server answers at the address: start the server, or correct the address.
    #[error("cannot reach {address}: {cause}")]
    Unreachable {
        /// Where the connection was to go.
        address: String,
        /// The operating system's error message.
        cause: String,
    },
    /// The server refuses the request itself: change the request.
    #[error("{call} was refused: {message}")]
    Refused {
        /// The name of the call.
        call: &'static str,
        /// The server's words.
        message: String,
    },
    /// Region errors or broken connections went on until patience ended. The call had no effect.
    #[error("{call} gave up after {tries} tries: {last}")]
    GaveUp {
        /// The name of the call.
        call: &'static str,
        /// How often it was sent.
        tries: u32,
        /// The cause of the last failed try.
        last: String,
    },
    /// The answer was lost, and sending the write again could apply it twice, or its fate could
    /// not be found out, or only a part of a write over several regions succeeded: read to see what
    /// holds.
    #[error("{call} may or may not have taken effect: {cause}")]
    Undetermined {
        /// The name of the call.
        call: &'static str,
        /// How the answer was lost.
        cause: String,
    },
    /// The answer lacks what it must have: the server breaks the protocol.
    #[error("the answer of {call} has no {what}")]
    Malformed {
        /// The name of the call.
        call: &'static str,
        /// The missing part.
        what: &'static str,
    },
    /// Somebody else wrote the key after this transaction began: run it again.
    #[error(
        "write conflict on {}: {} by another transaction",
        Readable::new(key), written(*conflict_commit_ts)
    )]
    Conflict {
        /// The key.
        key: Bytes,
        /// The commit timestamp of the conflicting transaction; 0 if unknown.
        conflict_commit_ts: TimeStamp,
    },
    /// A key that was to be inserted has a value.
    #[error("{} exists already", Readable::new(key))]
    AlreadyExists {
        /// The key.
        key: Bytes,
    },
    /// The key stayed locked by a live transaction for as long as this transaction was willing to
    /// wait.
    #[error("{} is locked by the transaction that began at {holder}", Readable::new(key))]
    Locked {
        /// The key.
        key: Bytes,
        /// When the holder began.
        holder: TimeStamp,
    },
    /// Waiting for the key would never have ended: those who hold locks wait for this transaction.
    /// Its locks of before are still held: roll it back, and run it again.
    #[error("deadlock: waiting for {} would close a circle", Readable::new(key))]
    Deadlock {
        /// The key.
        key: Bytes,
    },
    /// Others found the transaction's lock out of date and rolled it back: run it again.
    #[error("the transaction was rolled back by others: {message}")]
    RolledBack {
        /// The server's words.
        message: String,
    },
    /// The transaction cannot go on, but a new one can: run it again.
    #[error("the transaction was aborted: {message}")]
    Aborted {
        /// The server's words.
        message: String,
    },
}

fn written(at: TimeStamp) -> String {
    if at.0 == 0 { "being written".to_owned() } else { format!("written at {at}") }
}

impl ClientError {
    /// Whether the same transaction, run anew from its begin, may succeed. Nothing of it has taken
    /// effect then.
    pub fn may_be_run_again(&self) -> bool {
        matches!(
            self,
            ClientError::Conflict { .. }
                | ClientError::Locked { .. }
                | ClientError::Deadlock { .. }
                | ClientError::RolledBack { .. }
                | ClientError::Aborted { .. }
                | ClientError::GaveUp { .. }
        )
    }

    /// The same error, or that nobody knows what holds, if a write may have taken effect before it:
    /// that of the call `written`.
    pub(crate) fn after(self, written: Option<&'static str>) -> ClientError {
        match written {
            Some(call) if !self.is_undetermined() => {
                ClientError::Undetermined { call, cause: self.to_string() }
            }
            _ => self,
        }
    }

    /// Whether it is not known if the write took effect.
    pub fn is_undetermined(&self) -> bool {
        matches!(self, ClientError::Undetermined { .. })
    }
}
