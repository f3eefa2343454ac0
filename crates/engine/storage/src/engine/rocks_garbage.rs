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

use super::disk_space::{Visible, own_compaction};
use super::garbage::goes;
use super::{Cf, GarbageRule, GarbageWalk};

const NAME: &CStr = c"pontoon.garbage";

/// Makes a filter for each compaction of a family. RocksDB may do so on several threads at once;
/// nothing here changes.
pub(super) struct Filters {
    /// The rule applies to `write` and `default`.
    pub(super) cf: Cf,
    pub(super) rule: Arc<dyn GarbageRule>,
    /// Called with each filter that RocksDB makes on a background thread.
    pub(super) before: fn(),
}

impl CompactionFilterFactory for Filters {
    type Filter = Filter;

    fn create(&mut self, _: CompactionFilterContext) -> Filter {
        let visible = own_compaction().unwrap_or_else(|| {
            (self.before)();
            None
        });
        let walk = self.rule.compaction().filter(|_| self.cf != Cf::Lock);
        Filter { cf: self.cf, walk, visible }
    }

    fn name(&self) -> &CStr {
        NAME
    }
}

/// The filter of a single compaction, used on a single thread.
pub(super) struct Filter {
    cf: Cf,
    walk: Option<Box<dyn GarbageWalk>>,
    /// In a rewrite, the records that are neither deleted nor overwritten.
    visible: Option<Visible>,
}

impl CompactionFilter for Filter {
    fn filter(&mut self, _: u32, key: &[u8], value: &[u8]) -> CompactionDecision {
        let is_garbage = self.walk.as_mut().is_some_and(|it| goes(&mut **it, self.cf, key, value));
        match is_garbage || self.visible.as_mut().is_some_and(|it| !it.has(key, value)) {
            true => CompactionDecision::Remove,
            false => CompactionDecision::Keep,
        }
    }

    fn name(&self) -> &CStr {
        NAME
    }
}
