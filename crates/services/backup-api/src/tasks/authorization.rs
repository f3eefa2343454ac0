//! The tasks that need more than the right to back up, which the calls as a whole need.

use access::{Need, Right};
use backup::job::USERS_NEED_ROOT;
use node::users::AuthInfo;
use placement::backup::{Subject, row_subject};
use proto::pontoonpb::{ControlRequest, WorkRequest, control_request, work_request};
use tonic::{Extensions, Request, Status};

pub(super) fn check_work(request: &Request<WorkRequest>) -> Result<(), Status> {
    use work_request::Task;
    match request.get_ref().task {
        None | Some(Task::Read(_) | Task::Check(_)) => Ok(()),
        Some(Task::Load(_) | Task::Ingest(_) | Task::Discard(_) | Task::Fence(_)) => {
            check_restore(request.extensions(), "Backups/Work")
        }
    }
}

/// Only root restores users and roles: any other caller could make itself root that way. Returns a
/// notice if their row was taken out of the request.
pub(super) fn check_control(
    extensions: &Extensions,
    request: &mut ControlRequest,
) -> Result<Option<String>, Status> {
    use control_request::Task;
    match &request.task {
        Some(Task::Describe(_)) => {
            note(extensions, "begin a command of backups, imports or exports");
            return Ok(None);
        }
        Some(Task::Schedule(_)) => {
            note(extensions, "set or end the schedule of backups");
            return Ok(None);
        }
        None
        | Some(
            Task::Hold(_)
            | Task::LookAtHold(_)
            | Task::Export(_)
            | Task::Tick(_)
            | Task::LookAtLog(_),
        ) => {
            return Ok(None);
        }
        Some(
            Task::Adopt(_) | Task::Mark(_) | Task::Split(_) | Task::Fill(_) | Task::Rewrite(_),
        ) => {
            check_restore(extensions, "Backups/Control")?;
        }
    }
    let Some(Task::Adopt(page)) = &mut request.task else { return Ok(None) };
    let is_of_users = |key: &[u8]| row_subject(key) == Some(Subject::Users);
    if !page.rows.iter().any(|row| is_of_users(&row.key)) {
        return Ok(None);
    }
    if !AuthInfo::may(extensions, Right::Root) {
        page.rows.retain(|row| !is_of_users(&row.key));
        return Ok(Some(USERS_NEED_ROOT.to_owned()));
    }
    if !page.is_trial {
        note(extensions, "restore users and roles");
    }
    Ok(None)
}

/// Puts the users that a restore has added into the audit log.
pub(super) fn note_added_users(extensions: &Extensions, notices: &[String]) {
    for users in notices.iter().filter_map(|notice| notice.strip_prefix(access::ADDED_USERS)) {
        note(extensions, &format!("add users of a backup: {users}"));
    }
}

fn note(extensions: &Extensions, act: &str) {
    if let Some(caller) = AuthInfo::of(extensions).filter(|it| it.copy().table().is_on()) {
        caller.witness().acted(caller.identity(), act, "allowed");
    }
}

fn check_restore(extensions: &Extensions, call: &str) -> Result<(), Status> {
    let Some(caller) = AuthInfo::of(extensions) else { return Ok(()) };
    caller.grant().meets(Need::Right(Right::Restore)).map_err(|denied| {
        caller.witness().refused(call, &denied);
        Status::permission_denied(denied.to_string())
    })
}
