//! A schedule outlives the temporary credentials of the command that sets it.

use std::time::Duration;

use backup::log::backupmeta::{self, LOG};
use backup::{BackupError, Destinations};
use node::PlacementLink;
use proto::backup::storage_backend::Backend;
use proto::pontoonpb::Schedule;

use crate::storage::Below;

/// The command waits meanwhile.
const TRIAL_TIME: Duration = Duration::from_secs(4);

/// The schedule without its credentials, if those are temporary.
fn without_temporary_credentials(schedule: &Schedule) -> Option<Schedule> {
    let mut schedule = schedule.clone();
    let expires = |token: &str| token.split(['?', '&']).any(|it| it.starts_with("se="));
    match schedule.backend.as_mut()?.backend.as_mut()? {
        Backend::S3(s3) if !s3.session_token.is_empty() => {
            (s3.access_key, s3.secret_access_key, s3.session_token) = Default::default();
        }
        Backend::AzureBlobStorage(it) if it.shared_key.is_empty() && expires(&it.access_sig) => {
            it.access_sig.clear();
        }
        _ => return None,
    }
    Some(schedule)
}

/// Drops temporary credentials from a schedule whose place this node can use without them. Returns
/// a notice for the user, unless the credentials last.
pub(super) async fn prefer_own_credentials(
    link: &PlacementLink,
    schedule: &mut Schedule,
) -> Option<String> {
    let own = without_temporary_credentials(schedule)?;
    let trial = async {
        if std::env::var_os("AWS_SESSION_TOKEN").is_some_and(|token| !token.is_empty()) {
            return Err(BackupError("its AWS_SESSION_TOKEN expires too".to_owned()));
        }
        let log = Below::new(link, &own.name, own.backend.clone()).open(&format!("/{LOG}"))?;
        log.entries().await?;
        backupmeta::renew(&log)
            .await?
            .then_some(())
            .ok_or_else(|| log.failed("it is another place"))
    };
    let tried = link.host().runtime().timeout(TRIAL_TIME, Box::pin(trial)).await;
    Some(match tried.unwrap_or_else(|| Err(BackupError("there is no answer".to_owned()))) {
        Ok(()) => {
            *schedule = own;
            "the credentials are temporary, and are not stored: each node uses its own".to_owned()
        }
        Err(why) => format!(
            "the temporary credentials are stored, as the node has no access of its own: {why}"
        ),
    })
}

/// A warning, if the schedule has temporary credentials.
pub(super) fn warn_of_expiry(schedule: &Schedule) -> Option<String> {
    without_temporary_credentials(schedule).map(|_| {
        "warning: the schedule has temporary credentials, and all backups stop when those expire: \
         give the nodes a role, or use lasting keys, and set the schedule again"
            .to_owned()
    })
}
