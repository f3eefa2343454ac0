//! What each task needs. Any user may make the calls, but without the right to back up gets only
//! the tasks of an export: a description, a hold of the user's own, and reads of the user's keys.

use access::holds::qualified_name;
use access::tikv::permitted;
use access::{Denied, Grant, Need, Right, Use};
use backup::format::{Kind, Span, keyspace_prefix};
use backup::job::{EXPORT_ID, Permissions, USERS_NEED_ROOT};
use base::KeyRange;
use node::users::AuthInfo;
use placement::backup::{HOLDS, Subject, row_subject};
use proto::pontoonpb::{
    ControlRequest, ControlResponse, Description, Read, WorkRequest, control_request, work_request,
};
use tonic::{Extensions, Request, Status};

const BACKUP: Need = Need::Right(Right::Backup);
const RESTORE: Need = Need::Right(Right::Restore);

pub(super) fn check_work(request: &Request<WorkRequest>) -> Result<(), Status> {
    use work_request::Task;
    let work = request.get_ref();
    check(request.extensions(), "Backups/Work", |grant| match &work.task {
        // With files, the store would open a storage of the user's choice.
        Some(Task::Read(Read { file: None, compares: false, since: 0, .. }))
            if work.layers.is_empty() =>
        {
            grant.range(Use::Read, &work.start, &work.end)
        }
        None | Some(Task::Read(_) | Task::Check(_)) => grant.meets(BACKUP),
        Some(Task::Load(_) | Task::Ingest(_) | Task::Discard(_) | Task::Fence(_)) => {
            grant.meets(RESTORE)
        }
    })
}

/// Also gives the hold of an export its owner.
fn check_task(grant: &Grant, task: Option<&mut control_request::Task>) -> Result<(), Denied> {
    use control_request::Task;
    match task {
        Some(Task::Describe(_)) if uses_any(grant, &KeyRange::all()) => Ok(()),
        Some(Task::Hold(hold)) => {
            let id = hold.name.strip_prefix(HOLDS).filter(|id| is_of_export(id));
            let Some(id) = id else { return grant.meets(BACKUP) };
            hold.name = format!("{HOLDS}{}", qualified_name(grant, id)?);
            Ok(())
        }
        None
        | Some(
            Task::Describe(_)
            | Task::Schedule(_)
            | Task::LookAtHold(_)
            | Task::Export(_)
            | Task::Tick(_)
            | Task::LookAtLog(_),
        ) => grant.meets(BACKUP),
        Some(
            Task::Adopt(_) | Task::Mark(_) | Task::Split(_) | Task::Fill(_) | Task::Rewrite(_),
        ) => grant.meets(RESTORE),
    }
}

fn is_of_export(id: &str) -> bool {
    id.strip_prefix(EXPORT_ID).is_some_and(|rest| rest.bytes().all(|it| it.is_ascii_hexdigit()))
}

fn uses_any(grant: &Grant, keys: &KeyRange) -> bool {
    let mut ranges = permitted(grant, Use::Read).iter().chain(permitted(grant, Use::Write));
    ranges.any(|range| range.overlaps(keys))
}

/// Adds the user's permissions to a description. Without the right to back up, the user learns only
/// the API version and the user's keyspaces, beside a refusal that imports and exports ignore.
pub(super) fn restrict_description(extensions: &Extensions, answer: &mut ControlResponse) {
    let grant = AuthInfo::of(extensions).map(AuthInfo::grant).filter(|it| !it.has(Right::Restore));
    let (Some(grant), Some(description)) = (grant, &mut answer.description) else { return };
    answer.rows = Permissions::rows_of(&grant);
    let Err(denied) = grant.meets(BACKUP) else { return };
    answer.refusal = denied.to_string();
    let Description { api_version, mut keyspaces, .. } = std::mem::take(description);
    keyspaces.retain(|keyspace| {
        [Kind::Raw, Kind::Txn].into_iter().any(|kind| {
            let keys = Span::new(kind, KeyRange::all()).behind(&keyspace_prefix(kind, keyspace.id));
            uses_any(&grant, &keys.range())
        })
    });
    *description = Description { api_version, keyspaces, ..Description::default() };
}

/// Only root restores users and roles: any other caller could make itself root that way. Returns a
/// notice if their row was taken out of the request.
pub(super) fn check_control(
    extensions: &Extensions,
    request: &mut ControlRequest,
) -> Result<Option<String>, Status> {
    use control_request::Task;
    check(extensions, "Backups/Control", |grant| check_task(grant, request.task.as_mut()))?;
    match &request.task {
        // Other users must not be able to push administrators' acts out of the audit log.
        Some(Task::Describe(_)) if AuthInfo::may(extensions, Right::Backup) => {
            note(extensions, "begin a command of backups, imports or exports");
        }
        Some(Task::Schedule(_)) => note(extensions, "set or end the schedule of backups"),
        _ => {}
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

fn check(
    extensions: &Extensions,
    call: &str,
    rule: impl FnOnce(&Grant) -> Result<(), Denied>,
) -> Result<(), Status> {
    let Some(caller) = AuthInfo::of(extensions) else { return Ok(()) };
    rule(&caller.grant()).map_err(|denied| {
        caller.witness().refused(call, &denied);
        Status::permission_denied(denied.to_string())
    })
}
