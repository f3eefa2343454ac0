//! `pontoon ctl etcd-restore`: fills a cluster from a snapshot of etcd.
//!
//! ```text
//!   check and sort the file ─▶ begin ─▶ keys, page by page ─▶ compare ─▶ grant the leases ─▶ end
//!                                └──────────── the cluster has a mark with the file's hash ────┘
//! ```
//!
//! The command remembers nothing. A run that finds its own mark sends all pages again, and the
//! cluster skips the keys that it has.

mod calls;
mod keys;
mod leases;

use std::path::PathBuf;
use std::time::Duration;

use base::Readable;
use bytes::Bytes;
use client::remote::Placement;
use etcd_snapshot::is_local;
use indicatif::{ProgressBar, ProgressFinish, ProgressStyle};
use net::Dialer;
use proto::mvccpb::KeyValue;
use proto::pontoonpb::fill::Step;
use proto::pontoonpb::{FillBegin, FillEnd, FillKeys};
use serde_json::json;

use self::calls::{Calls, Stop};
use self::keys::Keys;
use crate::backup::{Way, interruption, megabytes, one_line};
use crate::outage::{SLOW_AFTER, Watch};
use crate::{CommandError, complain, say};

/// As the first key of a range the least of all keys; as its end, no end.
const ALL: Bytes = Bytes::from_static(b"\0");

const RESUMES: &str = "the restore is incomplete, the same command resumes it";

const NO_HASH: &str = "the file has no hash, so only its structure was checked; if its etcd ran or \
                       was killed, the last writes are in that etcd's WAL alone";

const NO_BUMP: &str = "the revisions go on from the file's: clients that have seen later writes \
                       must be restarted, unless the restore is repeated with --bump-revision";

/// Flags of `pontoon ctl etcd-restore`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct EtcdRestoreArgs {
    /// A file of `etcdctl snapshot save`, or member/snap/db of a cleanly stopped etcd.
    #[arg(value_name = "FILE", required_unless_present = "give_up")]
    file: Option<PathBuf>,
    /// Forget an unfinished restore. The keys that it has written stay.
    #[arg(long, conflicts_with_all = ["file", "bump_revision", "temp_dir"])]
    give_up: bool,
    /// Go on so many revisions later, for clients that have seen writes after the snapshot.
    #[arg(long, value_name = "N", default_value_t = 0,
          value_parser = clap::value_parser!(i64).range(0..=1 << 60))]
    bump_revision: i64,
    /// Where the names of the keys are sorted, if not in the system's temporary folder.
    #[arg(long, value_name = "FOLDER")]
    temp_dir: Option<PathBuf>,
}

impl From<CommandError> for Stop {
    fn from(error: CommandError) -> Self {
        Self::Failed(error.to_string())
    }
}

/// Runs the command.
pub(crate) async fn restore(way: &Way<'_>, args: &EtcdRestoreArgs) -> Result<(), CommandError> {
    let dialer = way.tls.dialer(way.addresses.iter().map(String::as_str))?;
    let Some(file) = &args.file else { return give_up(&dialer, way).await };
    if let Some(folder) = args.temp_dir.as_ref().filter(|folder| !folder.is_dir()) {
        return Err(CommandError::new(format!("--temp-dir {}: no such folder", folder.display())));
    }
    let mut keys = Keys::read(file, args.temp_dir.clone().unwrap_or_else(std::env::temp_dir))?;
    let wanted = keys.contents().revision + args.bump_revision;
    let watch = Watch::new(&dialer, way.addresses.to_vec(), None);
    let run = Box::pin(run(&dialer, way.addresses, way.patience, &mut keys, wanted));
    let (revision, notices) = watch.explain(SLOW_AFTER.min(way.patience / 4), run).await?;
    report(&keys, wanted, revision, notices, way.json);
    if args.bump_revision == 0 {
        complain(format_args!("pontoon: {NO_BUMP}"));
    }
    Ok(())
}

/// Returns the revision from which the cluster goes on, and notices about users.
async fn run(
    dialer: &Dialer,
    addresses: &[String],
    patience: Duration,
    keys: &mut Keys,
    wanted: i64,
) -> Result<(i64, Vec<String>), CommandError> {
    let placement = Placement::connect_over(dialer, &addresses.join(",")).await?;
    let digest = u128::from_be_bytes(*keys.contents().digest.first_chunk().expect("32 bytes"));
    let calls = Calls { placement, patience, name: format!("{digest:032x}-{wanted}") };
    let count = keys.counts.keys + keys.contents().leases.len() as u64;
    let (bytes, resident_bytes) = (keys.counts.bytes, keys.counts.resident_bytes);
    let begin = Step::Begin(FillBegin { revision: wanted, count, bytes, resident_bytes });
    let fail = |text: String| CommandError::new(one_line(&text));
    calls.adopt(&keys.contents().access, true).await.map_err(untouched)?;
    let begun = calls.step(begin).await.map_err(untouched)?;
    let filled = tokio::select! {
        filled = Box::pin(fill(&calls, keys)) => filled,
        () = interruption()? => Err(Stop::Failed("interrupted".to_owned())),
    };
    match filled {
        Ok(notices) => Ok((begun.revision, notices)),
        Err(Stop::Failed(why)) => Err(fail(format!("{why}; {RESUMES}"))),
        Err(Stop::Refused(why)) => Err(fail(format!(
            "{why}; the restore is incomplete: stop all other writers, delete all of etcd's keys, \
             and run the command again"
        ))),
    }
}

/// The error of a run that has changed nothing.
fn untouched(stop: Stop) -> CommandError {
    let (Stop::Refused(why) | Stop::Failed(why)) = stop;
    CommandError::new(one_line(&why))
}

async fn give_up(dialer: &Dialer, way: &Way<'_>) -> Result<(), CommandError> {
    let placement = Placement::connect_over(dialer, &way.addresses.join(",")).await?;
    let calls = Calls { placement, patience: way.patience, name: String::new() };
    let unfinished = calls.unfinished().await.map_err(untouched)?;
    if let Some(name) = unfinished.clone() {
        Calls { name, ..calls }.step(Step::End(FillEnd {})).await.map_err(untouched)?;
    }
    match unfinished {
        _ if way.json => say(json!({ "given_up": unfinished.is_some() })),
        Some(_) => say("the restore is given up; its keys stay, also those whose lease is missing"),
        None => say("no restore is unfinished"),
    }
    Ok(())
}

async fn fill(calls: &Calls, keys: &mut Keys) -> Result<Vec<String>, Stop> {
    let kept = leases::clear(calls, &keys.contents().leases).await?;
    let pages = keys.rewind()?;
    let style = ProgressStyle::with_template("{prefix} {bar:30} {percent} %");
    let bar = ProgressBar::new(2 * pages).with_style(style.expect("the template is right"));
    let bar = bar.with_prefix("writing").with_finish(ProgressFinish::AndClear);
    for _ in 0..pages {
        calls.step(Step::Keys(FillKeys { kvs: keys.page()? })).await?;
        bar.inc(1);
    }
    bar.set_prefix("comparing");
    let mut start = ALL;
    for left in (0..keys.rewind()?).rev() {
        let page = keys.page()?;
        let end = page.last().filter(|_| left > 0).map_or(ALL, |last| behind(&last.key));
        compare(calls, std::mem::replace(&mut start, end.clone()), end, &page).await?;
        bar.inc(1);
    }
    leases::begin(calls, &keys.contents().leases, &kept).await?;
    let notices = calls.adopt(&keys.contents().access, false).await?;
    calls.step(Step::End(FillEnd {})).await.map(|_| notices)
}

fn behind(key: &[u8]) -> Bytes {
    [key, b"\0"].concat().into()
}

/// Makes sure that the cluster has the page's keys from `start` up to `end`, and no others.
async fn compare(
    calls: &Calls,
    mut start: Bytes,
    end: Bytes,
    page: &[KeyValue],
) -> Result<(), Stop> {
    let differs = |key: &Bytes| {
        let text =
            format!("key \"{}\" in the cluster is not as in the file", Readable::new(&key[..]));
        Err(Stop::Refused(text))
    };
    let mut wanted = page.iter().filter(|kv| kv.version > 0);
    loop {
        let answer = calls.range(start, end.clone()).await?;
        for found in answer.kvs.iter().filter(|kv| !is_local(&kv.key)) {
            match wanted.next() {
                Some(kv) if kv == found => {}
                Some(kv) => return differs((&kv.key).min(&found.key)),
                None => return differs(&found.key),
            }
        }
        match answer.kvs.last() {
            Some(last) if answer.more => start = behind(&last.key),
            _ => return wanted.next().map_or(Ok(()), |kv| differs(&kv.key)),
        }
    }
}

fn report(keys: &Keys, wanted: i64, revision: i64, of_users: Vec<String>, json: bool) {
    let (contents, counts) = (keys.contents(), keys.counts);
    let notices = [
        (
            counts.local > 0,
            format!("not restored: keys that steer TiDB's garbage collection ({})", counts.local),
        ),
        (
            counts.unleased > 0,
            format!(
                "restored without a lease: keys whose lease the file lacks ({})",
                counts.unleased
            ),
        ),
        (revision != wanted, format!("the cluster had reached revision {wanted} already")),
        (!contents.has_hash, NO_HASH.to_owned()),
    ];
    let notices = notices.into_iter().filter_map(|(is, text)| is.then_some(text));
    let notices: Vec<_> = of_users.iter().map(|text| one_line(text)).chain(notices).collect();
    let (keys, bytes, leases) = (counts.keys, counts.bytes, contents.leases.len());
    if json {
        return say(json!({
            "keys": keys, "bytes": bytes, "leases": leases, "revision": revision, "notices": notices
        }));
    }
    notices.iter().for_each(|notice| complain(format_args!("pontoon: {notice}")));
    let bytes = megabytes(bytes);
    let some = |count, noun| format!("{count} {noun}{}", if count == 1 { "" } else { "s" });
    let (keys, leases) = (some(keys, "key"), some(leases as u64, "lease"));
    say(format_args!("restored {keys} ({bytes}) and {leases} at revision {revision}"));
}
