//! `pontoon ctl backup schedule`: sets, ends and shows the backups that the cluster takes itself.
//! Has the default interval and retention.

use std::time::Duration;

use backup::Destinations;
use backup::job::Job;
use backup::log::{History, time_of};
use base::TimeStamp;
use proto::pontoonpb::{ControlResponse, LogStatus, Schedule};
use serde_json::{Value, json};

use super::flags::ScheduleArgs;
use super::show::one_line;
use super::{GrpcCluster, Session, read_keys};
use crate::{CommandError, complain, say};

/// The times of a first schedule, unless flags name others.
const EVERY: Duration = Duration::from_hours(24);
const KEEP: Duration = Duration::from_hours(14 * 24);

const LOOK_INTERVAL: Duration = Duration::from_millis(200);

/// The command waits so long for a small cluster's first full backup, once the log moves.
const FIRST_BACKUP_WAIT: Duration = Duration::from_secs(10);

/// `--stop` waits so long for the log: twice the time between two indexes.
const LAST_CHANGES_WAIT: Duration = Duration::from_secs(10);

pub(super) async fn run(session: &Session<'_>, args: &ScheduleArgs) -> Result<(), CommandError> {
    let job = session.job(None).await?;
    if args.stop {
        await_last_changes(&job).await?;
        job.end_schedule().await?;
    }
    if let Some(to) = &args.to {
        let key = read_keys(&session.places, args.key_file.as_slice())?.iter().next().cloned();
        let (places, before) = (&session.places, job.look_at_log().await?.schedule);
        let place = places.open(to)?;
        let goes_on =
            before.as_ref().is_some_and(|it| path_of(&it.name) == path_of(&place.address));
        if !goes_on && let Some(history) = job.own_history(places, &place).await? {
            check_against(&history, args, before.as_ref())?;
        }
        let left = before.as_ref().filter(|_| !goes_on).map(|before| before.name.clone());
        if left.is_some() {
            await_last_changes(&job).await?;
        }
        // A forgotten --keep must not delete backups.
        let [every, keep] =
            before.map_or([EVERY, KEEP], |it| [it.every_ms, it.keep_ms].map(Duration::from_millis));
        let times = (args.every.unwrap_or(every), args.keep.unwrap_or(keep));
        let (set_at, notices) = job.schedule(places, &place, times, key.as_ref()).await?;
        tell(&notices);
        if let Some(left) = left {
            complain(format_args!(
                "pontoon: the log in {} ends here; the new place begins with its first full backup",
                one_line(&left)
            ));
        }
        await_start(&job, set_at, session.way.patience).await?;
        complain(
            "pontoon: the log has transactional keys; raw keys and etcd's keys are in the full \
             backups only",
        );
    }
    let answer = job.look_at_log().await?;
    tell(&answer.notices);
    match session.way.json {
        true => say(format_args!("{:#}", as_json(&answer))),
        false => say(as_text(&answer)),
    }
    Ok(())
}

fn tell(notices: &[String]) {
    notices.iter().for_each(|notice| complain(format_args!("pontoon: {}", one_line(notice))));
}

/// An address without its settings.
fn path_of(address: &str) -> &str {
    address.split('?').next().unwrap_or_default().trim_end_matches('/')
}

/// The cluster has forgotten the key and the times of an earlier schedule in this place. Defaults
/// would end its encryption, and delete its backups.
fn check_against(
    history: &History,
    args: &ScheduleArgs,
    before: Option<&Schedule>,
) -> Result<(), CommandError> {
    let has_key = args.key_file.is_some() || before.is_some_and(|it| it.is_encrypted);
    let refused = |why| Err(CommandError::new(format!("the place has {why}")));
    if history.is_encrypted() && !has_key {
        return refused("encrypted backups: give --key-file, or name another place");
    }
    if !history.spans().is_empty() && args.keep.is_none() {
        return refused(
            "backups of an earlier schedule: give --keep, as older backups are deleted",
        );
    }
    Ok(())
}

/// Waits until the log has all that was committed before the command, or says where the log ends.
async fn await_last_changes(job: &Job<GrpcCluster>) -> Result<(), CommandError> {
    let (began, now) = (tokio::time::Instant::now(), job.look_at_log().await?.timestamp);
    loop {
        let ControlResponse { schedule, scheduled_log, .. } = job.look_at_log().await?;
        let status = scheduled_log.unwrap_or_default();
        if schedule.is_none() || status.checkpoint >= now {
            return Ok(());
        }
        if began.elapsed() > LAST_CHANGES_WAIT {
            let end = time_of(TimeStamp(status.checkpoint));
            complain(format_args!("pontoon: the log lags, and may lack the changes after {end}"));
            return Ok(());
        }
        tokio::time::sleep(LOOK_INTERVAL).await;
    }
}

async fn await_start(
    job: &Job<GrpcCluster>,
    set_at: TimeStamp,
    patience: Duration,
) -> Result<(), CommandError> {
    let began = tokio::time::Instant::now();
    loop {
        let status = job.look_at_log().await?.scheduled_log.unwrap_or_default();
        if let Some(verdict) = judge_start(&status, set_at, began.elapsed(), patience) {
            return verdict;
        }
        tokio::time::sleep(LOOK_INTERVAL).await;
    }
}

/// Success rests on an index that the cluster has written, and on a full backup that is whole or
/// still under way. `None`: it is too early to tell.
fn judge_start(
    status: &LogStatus,
    set_at: TimeStamp,
    waited: Duration,
    patience: Duration,
) -> Option<Result<(), CommandError>> {
    let failure = |what: &str, why: &str| {
        let why = if why.is_empty() { "no cause is known" } else { why };
        Err(CommandError::new(format!(
            "the schedule is set, but {what}: {}; the cluster goes on trying until --stop",
            one_line(why)
        )))
    };
    // The log of the schedule before may have passed `set_at`.
    if status.checkpoint <= set_at.0 || !status.trouble.is_empty() {
        (waited > patience).then(|| failure("the log does not move", &status.trouble))
    } else if status.full_backup > set_at.0 {
        Some(Ok(()))
    } else {
        (waited > FIRST_BACKUP_WAIT).then(|| match &status.full_trouble[..] {
            "" => Ok(()),
            why => failure("its first full backup has failed", why),
        })
    }
}

fn lag_s(now: u64, status: &LogStatus) -> f64 {
    let [now, checkpoint] = [now, status.checkpoint].map(|ts| TimeStamp(ts).physical_ms());
    now.saturating_sub(checkpoint) as f64 / 1e3
}

/// A time in its largest whole unit.
fn period(ms: u64) -> String {
    let units = [(86_400_000, "d"), (3_600_000, "h"), (60_000, "m"), (1_000, "s")];
    let unit = units.into_iter().find(|(unit, _)| ms.is_multiple_of(*unit));
    unit.map_or_else(|| format!("{ms}ms"), |(unit, name)| format!("{}{name}", ms / unit))
}

fn as_text(
    ControlResponse { schedule, scheduled_log, log_of_br, timestamp, .. }: &ControlResponse,
) -> String {
    let log = |status: &LogStatus| {
        let (time, lag) = (time_of(TimeStamp(status.checkpoint)), lag_s(*timestamp, status));
        let trouble =
            (!status.trouble.is_empty()).then(|| format!("; stands still: {}", status.trouble));
        format!("log up to {time}, {lag:.1} s ago{}", trouble.unwrap_or_default())
    };
    let mut lines = vec![match schedule {
        Some(Schedule { name, every_ms, keep_ms, is_encrypted, .. }) => {
            format!(
                "{name}: a full backup every {}, kept for {}{}",
                period(*every_ms),
                period(*keep_ms),
                if *is_encrypted { ", encrypted" } else { "" }
            )
        }
        None => "no backups are scheduled".to_owned(),
    }];
    if let Some(status) = scheduled_log.as_ref().filter(|_| schedule.is_some()) {
        lines.push(match status.full_backup {
            0 => "no full backup is known to lead into the log".to_owned(),
            ts => format!("last full backup: {}", time_of(TimeStamp(ts))),
        });
        lines.extend(
            (!status.full_trouble.is_empty()).then(|| format!("failed: {}", status.full_trouble)),
        );
        lines.push(log(status));
    }
    lines.extend(
        log_of_br.iter().map(|status| format!("BR's task {}: {}", status.name, log(status))),
    );
    lines.iter().map(|line| one_line(line)).collect::<Vec<_>>().join("\n")
}

fn as_json(
    ControlResponse { schedule, scheduled_log, log_of_br, timestamp, .. }: &ControlResponse,
) -> Value {
    let some = |text: &str| (!text.is_empty()).then(|| text.to_owned());
    let log = |status: &LogStatus| {
        json!({
            "name": status.name,
            "checkpoint": status.checkpoint,
            "lag_seconds": lag_s(*timestamp, status),
            "trouble": some(&status.trouble),
            "full_backup": (status.full_backup > 0).then_some(status.full_backup),
            "full_backup_trouble": some(&status.full_trouble),
        })
    };
    let set = |Schedule { name, every_ms, keep_ms, is_encrypted, .. }: &Schedule| {
        let [every, keep] = [*every_ms, *keep_ms].map(period);
        json!({ "to": name, "every": every, "keep": keep, "encrypted": is_encrypted })
    };
    let scheduled_log = scheduled_log.as_ref().filter(|_| schedule.is_some());
    json!({
        "schedule": schedule.as_ref().map(set), "log": scheduled_log.map(log),
        "log_of_br": log_of_br.as_ref().map(log),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_start_without_a_log_or_with_a_failed_full_backup_is_no_success() {
        let judge = |checkpoint, full_backup, trouble: &str, waited_s| {
            let full_trouble = trouble.to_owned();
            let status = LogStatus { checkpoint, full_backup, full_trouble, ..<_>::default() };
            let [waited, patience] = [waited_s, 30].map(Duration::from_secs);
            let verdict = judge_start(&status, TimeStamp(5), waited, patience);
            verdict.map(|verdict| verdict.map_err(|error| error.to_string()))
        };
        assert_eq!(judge(6, 6, "", 0), Some(Ok(())));
        assert_eq!(judge(6, 0, "", 11), Some(Ok(())), "a large backup takes longer");
        assert_eq!([judge(6, 0, "no room", 9), judge(5, 6, "", 29)], [None, None]);
        let stalled = LogStatus { checkpoint: 6, trouble: "away".to_owned(), ..<_>::default() };
        let verdict = judge_start(&stalled, TimeStamp(5), Duration::MAX, Duration::ZERO);
        assert!(verdict.is_some_and(|verdict| verdict.is_err()));
        for (verdict, wanted) in [
            (judge(6, 0, "no room", 11), "its first full backup has failed: no room;"),
            (judge(5, 6, "", 31), "the log does not move: no cause is known;"),
        ] {
            let error = verdict.expect("a verdict").expect_err(wanted);
            assert!(error.contains(wanted), "{error}");
        }
    }
}
