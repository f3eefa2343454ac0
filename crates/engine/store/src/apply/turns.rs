//! Own and joint turns of appliers. Writes of different regions go to the engine side by side. For
//! all else, such as a split, a merge or a snapshot, the first applier borrows all regions.

use std::ops::DerefMut;

use base::rule::{Rule, keep};
use base::{Entry, EntryKind};

use super::{Applier, ApplyInput, ApplyOutbox};
use crate::command::{self, Admin, Command};

impl Applier {
    /// The turn of a store's only applier. Takes everything in `inbox`, writes it, and only then
    /// hands out answers and notices. After a turn that set `fatal` no applier of the store must be
    /// used again.
    pub fn turn(&mut self, inbox: &mut Vec<ApplyInput>, out: &mut ApplyOutbox) {
        Self::joint_turn(&mut [self], inbox, out);
    }

    /// Takes the inputs up to the first that needs a joint turn, and leaves the rest in `inbox`.
    /// `out` must be delivered before this applier takes part in another turn.
    pub fn own_turn(&mut self, inbox: &mut Vec<ApplyInput>, out: &mut ApplyOutbox) {
        let count = inbox.iter().take_while(|input| self.can_take(input)).count();
        self.has_all = false;
        self.regions.borrow(&mut self.own);
        self.take_all(inbox.drain(..count), out);
        self.regions.give_back(&mut self.own);
    }

    /// Like [`turn`](Self::turn), with all appliers of a store in the order of their places, and
    /// the inbox of one of them.
    pub fn joint_turn(
        appliers: &mut [impl DerefMut<Target = Self>],
        inbox: &mut Vec<ApplyInput>,
        out: &mut ApplyOutbox,
    ) {
        let (first, others) = appliers.split_first_mut().expect("a store has an applier");
        let first = &mut **first;
        first.has_all = true;
        first.regions.borrow(&mut first.own);
        others.iter_mut().for_each(|other| first.regions.borrow(&mut other.own));
        first.take_all(inbox.drain(..), out);
        others.iter_mut().rev().for_each(|other| first.regions.give_back(&mut other.own));
        first.regions.give_back(&mut first.own);
    }

    /// Whether an own turn can take the input. No input of an own turn changes the answer.
    fn can_take(&self, input: &ApplyInput) -> bool {
        let ApplyInput::Apply(task) = input else { return false };
        self.own.get(&task.region_id).is_some_and(|region| {
            let is_awaited = region.paused.is_some() || !region.wanted.is_empty();
            !is_awaited && (task.entries.iter().all(is_ordinary) || !keep(Rule::ChangesAreJoint))
        })
    }
}

/// Whether the entry leaves the region's descriptor alone, and needs no sync.
fn is_ordinary(entry: &Entry) -> bool {
    let compacts = |data| {
        matches!(command::decode(data), Ok(Command::Admin { admin: Admin::CompactLog { .. }, .. }))
    };
    entry.kind == EntryKind::Normal
        && (entry.data.is_empty() || command::is_writes(&entry.data) || compacts(&entry.data))
}
