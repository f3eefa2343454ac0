//! Calls of the change feed and of the continuous backup.
//!
//! Their rows are settings with a message in hex digits, which an earlier release keeps unread.

use base::TimeStamp;
use prost::Message;
use proto::pontoonpb::{ControlResponse, Rewrite, Schedule};

use crate::config::CHANGES;
use crate::rows::RowKey;
use crate::{Change, Placement, RowChanges};

/// The latest rewrites are kept. A listener cannot go on from before those.
pub const REWRITES_MAX: usize = 1_024;

const REWRITES: &str = "changes/rewrite/";
const FORGOTTEN: &str = "changes/forgotten";
const SCHEDULE: &str = "changes/schedule";
const LOGGED: &str = "changes/logged/";

fn rewrite_row(ts: u64) -> String {
    format!("{REWRITES}{ts:020}")
}

fn put(rows: &mut RowChanges, name: String, message: &impl Message) {
    assert!(name.starts_with(CHANGES), "backups leave these rows out");
    let digits = message.encode_to_vec().into_iter().map(|byte| format!("{byte:02x}"));
    rows.put(&RowKey::Setting(name), digits.collect::<String>());
}

fn read<M: Message + Default>(digits: &str) -> Option<M> {
    let byte = |at| u8::from_str_radix(digits.get(at..at + 2)?, 16).ok();
    let bytes: Vec<u8> = (0..digits.len()).step_by(2).map(byte).collect::<Option<_>>()?;
    M::decode(&bytes[..]).ok()
}

impl Placement {
    /// The answer to a tick at `now`: the rewrites above `after`, the oldest first.
    pub fn tick(&self, after: u64, now: TimeStamp) -> ControlResponse {
        let later = self.config.rows_from(&rewrite_row(after.saturating_add(1)));
        let rewrites = later.take_while(|(name, _)| name.starts_with(REWRITES));
        ControlResponse {
            timestamp: now.0,
            rewrites: rewrites.filter_map(|(_, digits)| read(digits)).collect(),
            forgotten: self.config.text(FORGOTTEN).and_then(read).unwrap_or(0),
            ..ControlResponse::default()
        }
    }

    /// Records a rewrite, and forgets the oldest if there are too many.
    pub fn note_rewrite(&self, rewrite: &Rewrite) -> Change<ControlResponse> {
        assert!(rewrite.timestamp > 0, "a rewrite gets a timestamp first");
        let mut rows = RowChanges::default();
        put(&mut rows, rewrite_row(rewrite.timestamp), rewrite);
        let known: Vec<u64> = self.config.names(REWRITES).flat_map(str::parse).collect();
        if known.len() >= REWRITES_MAX {
            rows.delete(&RowKey::Setting(rewrite_row(known[0])));
            put(&mut rows, FORGOTTEN.to_owned(), &known[0]);
        }
        Change { rows, reply: ControlResponse::default() }
    }

    /// The schedule of backups, with its secrets.
    pub fn backup_schedule(&self) -> Option<Schedule> {
        self.config.text(SCHEDULE).and_then(read)
    }

    /// How far this cluster has written the log that was begun at `begun`, at most.
    pub fn logged(&self, begun: u64) -> Option<TimeStamp> {
        self.config.text(&format!("{LOGGED}{begun}")).and_then(read).map(TimeStamp)
    }

    /// How far this cluster has written any log of a schedule, at most.
    pub fn logged_anywhere(&self) -> Option<TimeStamp> {
        self.config.names(LOGGED).flat_map(str::parse).filter_map(|begun| self.logged(begun)).max()
    }

    /// Records that the log that was begun at `begun` is about to be written up to `until`.
    pub fn note_logged(&self, begun: u64, until: TimeStamp) -> Change<()> {
        let (mut rows, until) =
            (RowChanges::default(), self.logged(begun).unwrap_or(until).max(until));
        put(&mut rows, format!("{LOGGED}{begun}"), &until.0);
        Change { rows, reply: () }
    }

    /// Replaces the schedule of backups. A schedule without a place ends the backups, and only
    /// that ends their encryption.
    pub fn set_backup_schedule(&self, schedule: &Schedule) -> Change<ControlResponse> {
        let mut rows = self.config.plan_mark(SCHEDULE.to_owned(), None);
        if schedule.backend.is_some() {
            rows = RowChanges::default();
            let before = self.backup_schedule().filter(|_| schedule.key.is_empty());
            let key = before.map_or_else(|| schedule.key.clone(), |before| before.key);
            put(&mut rows, SCHEDULE.to_owned(), &Schedule { key, ..schedule.clone() });
        }
        Change { rows, reply: ControlResponse::default() }
    }
}
