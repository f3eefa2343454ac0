//! How RocksDB asks a [`GarbageRule`] while it compacts.
//!
//! A dropped record becomes a deletion, which stays until the lowest level, so an older value of
//! the same key in a lower level does not reappear. RocksDB also consults the rule for records that
//! open snapshots see.

use std::ffi::CStr;
use std::sync::Arc;

use rocksdb::CompactionDecision;
use rocksdb::compaction_filter::CompactionFilter;
use rocksdb::compaction_filter_factory::{CompactionFilterContext, CompactionFilterFactory};

use super::garbage::goes;
use super::{Cf, GarbageRule, GarbageWalk};

const NAME: &CStr = c"pontoon.garbage";

/// Makes a filter for each compaction of a family. RocksDB may do so on several threads at once;
/// nothing here changes.
pub(super) struct Filters {
    /// `write` or `default`.
    pub(super) cf: Cf,
    pub(super) rule: Arc<dyn GarbageRule>,
    /// Called with each filter, which RocksDB makes on the thread of its compaction.
    pub(super) before: fn(),
}

impl CompactionFilterFactory for Filters {
    type Filter = Filter;

    fn create(&mut self, _: CompactionFilterContext) -> Filter {
        (self.before)();
        Filter { cf: self.cf, walk: self.rule.compaction() }
    }

    fn name(&self) -> &CStr {
        NAME
    }
}

/// The filter of a single compaction, used on a single thread.
pub(super) struct Filter {
    cf: Cf,
    walk: Option<Box<dyn GarbageWalk>>,
}

impl CompactionFilter for Filter {
    fn filter(&mut self, _: u32, key: &[u8], value: &[u8]) -> CompactionDecision {
        let Some(walk) = &mut self.walk else { return CompactionDecision::Keep };
        match goes(&mut **walk, self.cf, key, value) {
            true => CompactionDecision::Remove,
            false => CompactionDecision::Keep,
        }
    }

    fn name(&self) -> &CStr {
        NAME
    }
}
