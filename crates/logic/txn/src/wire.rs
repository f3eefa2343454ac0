//! Requests and responses, as protobuf.

pub mod replies;
pub mod requests;

use proto::kvrpcpb;

use crate::actions::StatusAction;
pub use crate::to_proto::{key_error, lock_info, mvcc_info, wait_for_entry};

/// Converts the action of CheckTxnStatus to protobuf.
pub fn status_action(action: StatusAction) -> kvrpcpb::Action {
    use kvrpcpb::Action;
    match action {
        StatusAction::None => Action::NoAction,
        StatusAction::TtlExpireRollback => Action::TtlExpireRollback,
        StatusAction::LockNotExistRollback => Action::LockNotExistRollback,
        StatusAction::MinCommitTsPushed => Action::MinCommitTsPushed,
        StatusAction::TtlExpirePessimisticRollback => Action::TtlExpirePessimisticRollback,
        StatusAction::LockNotExistDoNothing => Action::LockNotExistDoNothing,
    }
}
