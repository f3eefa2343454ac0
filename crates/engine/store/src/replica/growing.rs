//! A leader's tracking of its region's size and load, and the resulting splits.

use std::sync::Arc;

use base::Instant;

use super::Replica;
use crate::applied::Applied;
use crate::split_check::{
    CheckSplit, Found, HotKey, LoadLimits, SplitChecked, SplitConfig, SplitReason, SplitWanted,
    Verdict,
};

impl Replica {
    /// Whether the region should be looked at: it is led here, and grew or was never measured.
    pub(crate) fn wants_look(&mut self, now: Instant, config: &SplitConfig) -> bool {
        if !self.serves_reads() || self.leaving {
            return false;
        }
        self.growth.lead(self.node.term(), now, config);
        self.growth.wants_look(config)
    }

    /// Data of the region went without a write to it.
    pub(crate) fn holds_less(&mut self) {
        self.growth.outdate();
    }

    /// The region was too large, and may be cut now.
    pub(crate) fn give_split_turn(&mut self) {
        self.growth.give_turn();
    }

    pub(crate) fn is_look_due(&mut self, now: Instant, config: &SplitConfig) -> bool {
        self.growth.is_due(now, config)
    }

    pub(crate) fn begin_look(
        &mut self,
        now: Instant,
        config: &Arc<SplitConfig>,
        any_key: bool,
    ) -> CheckSplit {
        let hot_key = self.growth.begin(now, config);
        CheckSplit { region: self.region.clone(), config: config.clone(), hot_key, any_key }
    }

    /// Takes in what a look has found, and returns what is to be done about it.
    pub(crate) fn end_look(&mut self, checked: SplitChecked, config: &SplitConfig) -> Verdict {
        let same = checked.version == self.region.epoch.version && self.serves_reads();
        let found = checked.found.filter(|_| same);
        let is_postponed = found.as_ref().is_some_and(|found| self.growth.postpones(found));
        let too_large = !is_postponed && found.as_ref().is_some_and(|it| !it.keys.is_empty());
        self.growth.end(found.as_ref(), too_large);
        if self.growth.is_news(config) {
            self.reporting.outdate();
        }
        match found {
            Some(Found { keys, reason, .. }) if too_large => {
                Verdict::Split(self.wants_split(keys, reason))
            }
            _ if is_postponed => Verdict::Postpone,
            _ => Verdict::Keep,
        }
    }

    /// A second has passed. A region with a single member has nowhere else to be led: splitting it
    /// would win nothing.
    pub(crate) fn look_at_load(
        &mut self,
        now: Instant,
        limits: &LoadLimits,
    ) -> Option<SplitWanted> {
        if !self.serves_reads() || self.leaving || self.region.peers.len() < 2 {
            return None;
        }
        match self.load.look(now, &self.traffic, limits, &self.region.range)? {
            HotKey::Border(key) => Some(self.wants_split(vec![key], SplitReason::Load)),
            HotKey::Raw(key) => {
                self.growth.hot(key);
                None
            }
        }
    }

    fn wants_split(&self, keys: Vec<bytes::Bytes>, reason: SplitReason) -> SplitWanted {
        SplitWanted { region: self.region.clone(), peer: self.peer, keys, reason }
    }

    /// Entries were applied.
    pub(super) fn grew(&mut self, applied: &Applied) {
        self.traffic.wrote(applied.written_keys, applied.written_bytes);
        if self.node.is_leader() {
            self.growth.written(applied.written_bytes, applied.written_keys);
            if applied.has_deleted_range {
                self.growth.outdate();
            }
            self.load.written(applied.written_keys, applied.written_bytes, &applied.sampled_keys);
        }
    }
}
