//! The history of a disk: a line for each repair and each rejoin, with its time. Sets how many of
//! these mark a disk as failing.
//!
//! A disk is failing once enough lines lie within one day. The lines are kept from then on, so only
//! an operator takes the verdict back. A damaged line does not count.

use std::io;
use std::path::Path;
use std::time::SystemTime;

use config::data_files::DISK_HISTORY;

use super::files;

const EVENTS_MAX: usize = 5;
const WITHIN_SECONDS: u64 = 24 * 3_600;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Event {
    Repair,
    Rejoin,
}

impl Event {
    fn name(self) -> &'static str {
        match self {
            Self::Repair => "repair",
            Self::Rejoin => "rejoin",
        }
    }
}

/// Events with their seconds since 1970, the oldest first.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct History(Vec<(u64, Event)>);

pub(super) fn now_seconds() -> u64 {
    SystemTime::UNIX_EPOCH.elapsed().map_or(0, |time| time.as_secs())
}

impl History {
    pub(super) fn read(folder: &Path) -> Self {
        let event = |line: &str| {
            let (time, name) = line.split_once(' ')?;
            let event = [Event::Repair, Event::Rejoin].into_iter().find(|it| it.name() == name)?;
            Some((time.parse::<u64>().ok()?, event))
        };
        let mut events: Vec<_> =
            files::read(folder, DISK_HISTORY).lines().filter_map(event).collect();
        events.sort_unstable();
        Self(events)
    }

    pub(super) fn write(&self, folder: &Path) -> io::Result<()> {
        let line = |(time, event): &(u64, Event)| format!("{time} {}\n", event.name());
        files::replace(folder, DISK_HISTORY, &self.0.iter().map(line).collect::<String>())
    }

    pub(super) fn add(&mut self, event: Event, now: u64) {
        if !self.is_failing() {
            self.0.retain(|(time, _)| time.abs_diff(now) < WITHIN_SECONDS);
            self.0.push((now, event));
            self.0.sort_unstable();
        }
    }

    pub(super) fn is_failing(&self) -> bool {
        self.0.windows(EVENTS_MAX).any(|run| run[EVENTS_MAX - 1].0 - run[0].0 < WITHIN_SECONDS)
    }
}

/// Why the disk counts as failing.
pub(super) fn verdict() -> String {
    format!("its disk keeps failing ({EVENTS_MAX} repairs or rejoins within 24 hours)")
}

/// The way back from the verdict.
pub(super) fn remedy(folder: &Path) -> String {
    let file = folder.join(DISK_HISTORY);
    format!("replace the disk, or delete {} and restart the node to use it again", file.display())
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: u64 = 3_600;

    #[test]
    fn five_events_within_a_day_mark_the_disk_until_the_file_is_deleted() {
        let root = tempfile::tempdir().unwrap();
        let add = |event, hour: u64| {
            let mut history = History::read(root.path());
            history.add(event, hour * HOUR);
            history.write(root.path()).unwrap();
            History::read(root.path()).is_failing()
        };
        assert!((0..20).all(|quarter| !add(Event::Repair, 6 * quarter)), "four a day");
        assert_eq!(History::read(root.path()).0.len(), 4);
        assert!(add(Event::Rejoin, 115));
        assert!(add(Event::Repair, 10_000), "time does not heal a disk");
        std::fs::remove_file(root.path().join(DISK_HISTORY)).unwrap();
        assert!(!add(Event::Repair, 10_001));
    }

    #[test]
    fn damaged_lines_do_not_count() {
        let root = tempfile::tempdir().unwrap();
        let text = b"9 repair\n7 rejoin\n\xff8 repair\n8 repaix\n\n8\n-8 repair\n8 rep\0\0\0\0";
        std::fs::write(root.path().join(DISK_HISTORY), text).unwrap();
        assert_eq!(History::read(root.path()).0, [(7, Event::Rejoin), (9, Event::Repair)]);
    }
}
