//! The coordinator's part in splits that nobody asked for: which regions are looked at when, and
//! what becomes of it. See [`split_check`](crate::split_check).

use base::{Instant, KeyRange};
use storage::keys;

use super::Coordinator;
use crate::job::Job;
use crate::outbox::Outbox;
use crate::replica::Replica;
use crate::report::Report;
use crate::split_check::{SplitChecked, Verdict, load};

impl Coordinator {
    /// Has those looked at that wait for it, and once a second sees what is asked of regions.
    pub(super) fn check_splits(&mut self, now: Instant, out: &mut Outbox) {
        if let Some(id) = self.checks.take_turn(now)
            && let Some(replica) = self.replicas.get_mut(&id)
        {
            replica.give_split_turn();
            self.checks.waiting.insert(id);
        }
        if self.checks.begin_pass(now) {
            self.start_looks(now, out);
        }
        if now >= self.checks.next_load {
            self.checks.next_load = now + load::LOOK_INTERVAL;
            self.look_at_load(now, out);
            self.early.age();
        }
    }

    fn start_looks(&mut self, now: Instant, out: &mut Outbox) {
        let (config, any_key) = (self.checks.config.clone(), self.views.allows_raw_borders());
        for id in std::mem::take(&mut self.checks.waiting) {
            let Some(replica) = self.replicas.get_mut(&id) else { continue };
            if !replica.wants_look(now, &config) {
                continue;
            }
            if replica.is_look_due(now, &config) && self.checks.may_start() {
                self.checks.started();
                out.jobs.push(Job::CheckSplit(replica.begin_look(now, &config, any_key)));
            } else {
                self.checks.waiting.insert(id);
            }
        }
    }

    fn look_at_load(&mut self, now: Instant, out: &mut Outbox) {
        let Some(limits) = self.checks.config.load else { return };
        // Sleeping replicas have no load.
        for id in self.awake.ids().iter().filter(|id| !id.is_system()) {
            let replica = self.replicas.get_mut(id).expect("only those who are here are awake");
            if let Some(wanted) = replica.look_at_load(now, &limits) {
                tracing::info!(region = %id, "hot: to be split");
                out.reports.push(Report::WantsSplit(wanted));
            }
        }
    }

    /// The engine holds less of these keys than before: regions are measured anew.
    pub(super) fn reclaimed(&mut self, range: &KeyRange) {
        let keys_of = |replica: &Replica| {
            let (start, end) = keys::data_range(replica.region().id, &replica.region().range);
            KeyRange::new(start, end)
        };
        // Most ranges lie in one region, and need no search.
        let first = keys::origin_key(&range.start).and_then(|key| self.views.region_of(key));
        let is_all = |id: &_| self.replicas.get(id).is_some_and(|it| keys_of(it).covers(range));
        let less = match first.filter(is_all) {
            Some(id) => vec![id],
            None => {
                let less = self.replicas.iter().filter(|(_, it)| keys_of(it).overlaps(range));
                less.map(|(id, _)| *id).collect()
            }
        };
        for id in less {
            if let Some(replica) = self.replica(id) {
                replica.holds_less();
            }
        }
    }

    /// A look has ended.
    pub(super) fn split_checked(&mut self, checked: SplitChecked, out: &mut Outbox) {
        self.checks.ended();
        let (id, config) = (checked.region_id, self.checks.config.clone());
        match self.replica(id).map(|replica| replica.end_look(checked, &config)) {
            Some(Verdict::Split(wanted)) => out.reports.push(Report::WantsSplit(wanted)),
            Some(Verdict::Postpone) => _ = self.checks.postponed.insert(id),
            Some(Verdict::Keep) | None => {}
        }
    }
}
