//! A reader with a key insists on the seal of each index, or a forged plain log would pass.

use std::ops::RangeInclusive;

use base::TimeStamp;

use super::history::{History, indexes_in};
use super::index::{Index, IndexName};
use super::segment::LogKey;
use crate::backup::GivenKeys;
use crate::backup::job::{BackupError, Places};

/// The keys with which a log is read.
#[derive(Clone)]
pub(crate) struct LogKeys {
    pub(super) keys: Vec<LogKey>,
    pub(super) refuses_plain: bool,
}

impl History {
    pub(crate) fn log_keys(&self, given: &GivenKeys) -> LogKeys {
        let keys = given.iter().map(|key| LogKey::of_schedule(key, self.cluster_id)).collect();
        LogKeys { keys, refuses_plain: given.refuses_plain() }
    }

    /// Checks the blank indexes of a span, which a replay knows by their names alone.
    pub(crate) async fn check_blanks(
        &self,
        places: &dyn Places,
        span: &RangeInclusive<TimeStamp>,
        keys: &LogKeys,
    ) -> Result<(), BackupError> {
        let touches = |name: &&IndexName| name.until > *span.start() && name.after < *span.end();
        let blanks = self.indexes.iter().filter(touches).filter(|name| name.is_blank());
        // The newest first: its writer may be about to replace that index.
        for name in blanks.rev().filter(|_| keys.refuses_plain) {
            self.read_blank(places, *name).await?.check_seal(&self.log, keys)?;
        }
        Ok(())
    }

    /// The index, or the longer one that has replaced it since the listing.
    async fn read_blank(
        &self,
        places: &dyn Places,
        mut name: IndexName,
    ) -> Result<Index, BackupError> {
        loop {
            let error = match Index::read(&self.log, name).await {
                Ok(index) => return Ok(index),
                Err(error) => error,
            };
            let replaces = |new: &IndexName| {
                new.is_blank() && new.after == name.after && new.until > name.until
            };
            name = indexes_in(places, &self.log).await?.into_iter().rfind(replaces).ok_or(error)?;
        }
    }
}
