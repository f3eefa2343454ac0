//! A schedule as it ages, in simulated time.
//!
//! `./x test maintenance::tests::the_365th -- --nocapture` prints the figures of a year.

mod leader;
mod world;

use std::time::Duration;

use backup::format::{GivenKeys, MasterKey};
use backup::job::{Progress, list};
use backup::log::History;
use external::Storage;
use futures_util::FutureExt;

use self::leader::{DAY, Leader};
use self::world::REQUEST_TIME;
use crate::log::Intervals;

const HOUR: Duration = Duration::from_hours(1);
const SLOW_FLUSH: Duration = Duration::from_mins(5);

impl Leader {
    fn restored(&self, at: Option<Duration>) -> Result<usize, String> {
        let restore = self.restore(at.map(|time| self.at(time)), Duration::ZERO);
        self.world.run(restore).map_err(|error| error.0)
    }

    /// The number of the changes up to a time, and of the requests that had to follow each other.
    fn sequential_requests(&self, at: Duration) -> (usize, u128) {
        let began = self.world.elapsed();
        let changes = self.restored(Some(at)).expect("the time is kept");
        (changes, (self.world.elapsed() - began).as_millis() / REQUEST_TIME.as_millis())
    }

    fn requests_an_hour(&self, days: u32) -> u64 {
        let before = self.world.state().requests;
        self.lead_for(days * DAY);
        (self.world.state().requests - before) / u64::from(24 * days)
    }

    fn has_not_failed(&self) {
        assert_eq!(*self.failures.borrow(), [""; 0]);
    }
}

/// Nothing is old enough to be deleted, objects are archived after a month, and each week brings a
/// new leader and three hours with an expired token. Between the measured days the flushes are
/// slow: a merged hour is two files at any pace.
#[test]
fn the_365th_day_costs_as_much_as_the_first() {
    let flush = Intervals::default().flush;
    let mut leader = Leader::new(flush, 400 * DAY);
    leader.world.state().archives_after = Some(30 * DAY);
    let first_day = leader.requests_an_hour(1);
    leader.pace.flush = SLOW_FLUSH;
    while leader.world.elapsed() < 357 * DAY {
        leader.lead_during(async {
            leader.pass(2 * DAY).await;
            leader.world.state().is_token_expired = true;
            leader.pass(3 * HOUR).await;
            leader.world.state().is_token_expired = false;
            leader.pass(5 * DAY - 3 * HOUR).await;
        });
    }
    leader.failures.borrow_mut().retain(|why| !why.contains("ExpiredToken"));
    leader.lead_for(362 * DAY - leader.world.elapsed());
    leader.pace.flush = flush;
    leader.lead_for(364 * DAY - leader.world.elapsed());
    let last_day = leader.requests_an_hour(1);
    leader.has_not_failed();
    let files = leader.world.paths("").len();
    let in_a_row = (0..24).map(|hour| leader.sequential_requests(363 * DAY + hour * HOUR));
    let (changes, in_a_row) = in_a_row.max().expect("a day has hours");
    println!(
        "requests an hour: {first_day} on day 1, {last_day} on day 365; {files} files; \
         {in_a_row} sequential requests for {changes} flushes"
    );
    assert!(last_day * 2 <= first_day * 3 && in_a_row < 500);
    assert!(changes as u32 * flush > 22 * HOUR && files < 365 * 80 + 5_000);
    assert!(leader.restored(None).is_ok() && leader.restored(Some(340 * DAY)).is_ok());
    let error = leader.restored(Some(100 * DAY + HOUR)).expect_err("the backup is archived");
    assert!(error.contains("needs bucket/: full-2026041") && error.contains("archived"), "{error}");
}

#[test]
fn a_day_of_small_files_of_an_earlier_release_is_read_in_parallel_and_then_merged() {
    let mut leader = Leader::new(Intervals::default().flush, 14 * DAY);
    // Listing these takes three times the patience with one request.
    for number in 0..120_960 {
        let path = format!("log/v1/backupmeta/{number:016X}.meta");
        leader.world.objects.put(&path, Vec::new()).now_or_never();
    }
    leader.merges = false;
    leader.lead_for(DAY - HOUR / 60);
    let (changes, in_a_row) = leader.sequential_requests(DAY - HOUR / 30);
    assert!(changes > 17_000 && in_a_row < 500, "{changes} changes, {in_a_row} requests");
    let whole = leader.world.run(History::open(&leader.world, "/")).expect("each page is in time");
    assert_eq!(whole.map(|history| history.spans().len()), Some(1));
    leader.merges = true;
    leader.lead_for(2 * HOUR);
    leader.has_not_failed();
    let (_, in_a_row) = leader.sequential_requests(DAY - HOUR / 30);
    assert!(leader.world.paths("log/").len() < 7_000 && in_a_row < 50, "{in_a_row}");
}

#[test]
fn a_reader_goes_on_with_the_merged_segment_when_its_files_go() {
    let mut leader = Leader::new(Duration::from_secs(20), DAY);
    leader.schedule.key = MasterKey::parse(&[0x80; 32]).expect("32 bytes").secret();
    leader.lead_for(HOUR * 3 / 4);
    let listed = leader.world.paths("log/v1/backupmeta/");
    let read = leader.lead_during(leader.restore(None, 3 * HOUR));
    assert_eq!(read, Ok(listed.len() - 1));
    assert!(leader.world.paths("log/v1/backupmeta/").iter().all(|path| !listed.contains(path)));
    leader.has_not_failed();
}

#[test]
fn a_merge_seals_no_plain_segment() {
    let mut leader = Leader::new(SLOW_FLUSH, DAY);
    leader.lead_for(HOUR / 2);
    leader.schedule.key = MasterKey::parse(&[0x80; 32]).expect("32 bytes").secret();
    leader.lead_for(5 * HOUR);
    let error = leader.restored(Some(2 * HOUR)).expect_err("the log begins plain");
    assert!(error.contains("has no seal of a key"), "{error}");
}

#[test]
fn the_sources_of_a_damaged_merged_segment_stay_and_are_restored() {
    let leader = Leader::new(SLOW_FLUSH, DAY);
    let first_hour = || leader.world.paths("log/v1/20260101/00/");
    leader.lead_during(async {
        leader.pass(HOUR - SLOW_FLUSH).await;
        let sources = first_hour();
        leader.pass(2 * SLOW_FLUSH).await;
        let merged = first_hour().into_iter().find(|it| !sources.contains(it)).expect("a merge");
        let mut bytes = leader.world.objects.get(&merged, 0..u64::MAX).await.expect("it").bytes;
        bytes.truncate(bytes.len() - 1);
        leader.world.objects.put(&merged, vec![bytes]).await.expect("memory takes it");
        leader.pass(3 * HOUR).await;
        assert!(sources.iter().all(|source| first_hour().contains(source)));
    });
    assert!(leader.failures.borrow()[0].ends_with(".log: it is damaged"));
    assert_eq!(leader.restored(Some(HOUR / 2)), Ok(5));
    assert_eq!(leader.restored(Some(2 * HOUR + SLOW_FLUSH / 2)), Ok(24));
}

#[test]
fn archived_files_are_listed_and_deleted_and_only_their_times_are_lost() {
    let leader = Leader::new(SLOW_FLUSH, 10 * DAY);
    leader.world.state().archives_after = Some(3 * DAY);
    leader.lead_for(20 * DAY + 12 * HOUR);
    leader.has_not_failed();
    let (world, keys) = (&leader.world, GivenKeys::default());
    let found = world.run(list(world, "/", &keys)).expect("the place has backups");
    let is_archived = |fault: &String| fault.starts_with("manifest.jsonl: it is archived");
    let archived = found.iter().filter_map(|it| it.fault.as_ref()).filter(|it| is_archived(it));
    assert_eq!((archived.count(), found.len()), (9, 12));
    assert_eq!(world.paths("log/v1/2026010"), [""; 0]);
    assert!(leader.restored(None).is_ok() && leader.restored(Some(19 * DAY)).is_ok());
    let history = world.run(History::open(world, "/")).expect("it is listed").expect("a log");
    let error = world.run(history.verify(world, &keys, &Progress::default())).err();
    let error = error.expect("not all is read").0;
    assert!(error.contains("cannot be read: 9; the other 3 and their log are whole"), "{error}");
}

#[test]
fn a_rule_that_expires_objects_ends_no_schedule() {
    let leader = Leader::new(SLOW_FLUSH, 14 * DAY);
    for _ in 0..8 {
        leader.lead_for(DAY);
        leader.world.expire(3 * DAY + 2 * HOUR);
        assert_eq!(leader.world.paths("log/backupmeta").len(), 1, "the note stays young");
    }
    leader.world.remove("log/backupmeta");
    assert!(leader.restored(None).is_ok());
    leader.lead_for(2 * DAY);
    leader.has_not_failed();
    assert!(leader.restored(Some(9 * DAY + 6 * HOUR)).is_ok());
    assert_eq!(leader.world.paths("log/v1/global_checkpoint").len(), 1);
}

#[test]
fn the_latest_time_is_not_one_before_an_unreadable_full_backup() {
    let leader = Leader::new(SLOW_FLUSH, 14 * DAY);
    leader.lead_for(HOUR);
    let put =
        leader.world.objects.put("full-20260102T000000.000Z/manifest.jsonl", vec!["?".into()]);
    put.now_or_never();
    let error = leader.restored(None).expect_err("the log ends before that backup");
    assert!(error.contains("full-20260102") && error.contains("--at"), "{error}");
    assert!(leader.restored(Some(HOUR / 2)).is_ok());
}
