//! Full disks, here and on the stores of other members: which writes are still taken.
//!
//! | | writes that add data | deletions | writes that end a transaction |
//! | --- | --- | --- | --- |
//! | the voters with room are no majority | refused | taken | taken |
//! | this disk is [short](DiskSpace::Short) | refused | taken | taken |
//! | this disk has [no room](DiskSpace::None) | refused | a few | taken |
//!
//! A follower takes entries in order, so deletions cannot pass earlier writes that do not fit. The
//! leader must therefore stop while its followers still have their reserve: a store that is short
//! says so in its signs of life. A minority of full disks stops no writes, as a minority of dead
//! stores stops none. A follower without room takes only a few entries, which hold no values.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use base::{Entry, EntryKind, StoreId};
use raft::Body;
use storage::engine::Cf;

use crate::command::{self, Admin, Command, Write};
use crate::input::DiskSpace;
use crate::messages::{RaftMessage, StoreAlive};
use crate::read::RegionViews;
use crate::request::Proposal;

/// A store that is short says so once in so many ticks, ...
const TELL_TICKS: u64 = 10;
/// ... and its word holds for so many.
const FORGET_TICKS: u64 = 100;

/// Bytes of deletions that a disk without room takes: enough for ranges and for some ten thousand
/// keys, whose room may then make way for more.
const LAST_DELETIONS_BYTES: usize = 1 << 20;

pub(crate) struct Disks {
    /// Where the short disks are published, and the members of regions are found.
    views: Arc<RegionViews>,
    own: DiskSpace,
    /// The tick of the last word from each remote store whose disk is short.
    others: BTreeMap<StoreId, u64>,
    /// The other stores have not heard of the last change.
    is_untold: bool,
    /// Bytes of the deletions taken since the room has run out.
    deletions_bytes: usize,
    /// The same for locks and records that came from leaders. They may be deletions or hold short
    /// values, and must not use up the share of certain deletions.
    records_bytes: usize,
}

/// The most that an entry may add to the engine.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Load {
    Deletions,
    Records,
    Values,
}

impl Load {
    fn of(entry: &Entry) -> Self {
        if entry.kind != EntryKind::Normal || entry.data.is_empty() {
            return Self::Deletions;
        }
        let of_write = |write| match write {
            Ok(Write::Delete { .. } | Write::DeleteRange { .. }) => Self::Deletions,
            Ok(Write::Put { cf: Cf::Lock | Cf::Write, .. }) => Self::Records,
            _ => Self::Values,
        };
        match command::decode(&entry.data) {
            Ok(Command::Writes { writes, .. }) => {
                writes.map(of_write).fold(Self::Deletions, Ord::max)
            }
            Ok(Command::Admin { admin: Admin::Import(_), .. }) | Err(_) => Self::Values,
            Ok(Command::Admin { .. }) => Self::Deletions,
        }
    }
}

/// Adds `bytes` to `taken`, unless a disk without room would take too much then.
fn take_last(taken: &mut usize, bytes: usize) -> bool {
    let fits = *taken + bytes <= LAST_DELETIONS_BYTES;
    *taken += if fits { bytes } else { 0 };
    fits
}

impl Disks {
    pub(crate) fn new(views: Arc<RegionViews>) -> Self {
        let (own, others) = (DiskSpace::Enough, BTreeMap::new());
        Self { views, own, others, is_untold: false, deletions_bytes: 0, records_bytes: 0 }
    }

    /// Whether this store's disk is below its reserve.
    pub(crate) fn is_short(&self) -> bool {
        self.own != DiskSpace::Enough
    }

    pub(crate) fn set_room(&mut self, room: DiskSpace) {
        let was_short = self.is_short();
        self.own = room;
        self.is_untold |= was_short != self.is_short();
        (self.deletions_bytes, self.records_bytes) = (0, 0);
        self.views.disks_are_short(self.short_stores());
    }

    /// Notes the state of the sender's disk, at tick `now`.
    pub(crate) fn hear(&mut self, alive: &StoreAlive, now: u64) {
        let was_short = match alive.is_disk_short {
            true => self.others.insert(alive.from, now),
            false => self.others.remove(&alive.from),
        };
        if was_short.is_some() != alive.is_disk_short {
            self.views.disks_are_short(self.short_stores());
        }
    }

    /// The store whose full disk refuses the proposal, if there is such a store.
    pub(crate) fn full_disk(&mut self, proposal: &Proposal) -> Option<StoreId> {
        let Proposal { header, writes, .. } = proposal;
        if self.all_have_room() || header.region_id.is_system() || writes.allowed_on_full_disk() {
            return None;
        }
        if !writes.only_delete() {
            return self.views.full_disk_of(header.region_id);
        }
        let is_taken =
            self.own != DiskSpace::None || take_last(&mut self.deletions_bytes, writes.byte_size());
        (!is_taken).then_some(self.views.store_id())
    }

    /// Whether the disk takes the entries of a message. If not, the message counts as lost, and the
    /// leader sends the entries again until there is room.
    pub(crate) fn has_room_for(&mut self, message: &RaftMessage) -> bool {
        if self.own != DiskSpace::None || message.region_id.is_system() {
            return true;
        }
        let Body::Append { entries, .. } = &message.message.body else { return true };
        let bytes = entries.iter().map(|entry| entry.data.len()).sum();
        match entries.iter().map(Load::of).max() {
            None => true,
            Some(Load::Deletions) => take_last(&mut self.deletions_bytes, bytes),
            Some(Load::Records) => take_last(&mut self.records_bytes, bytes),
            Some(Load::Values) => false,
        }
    }

    /// Advances to tick `now`. Now and then returns the stores with short disks, whose logs should
    /// be compacted.
    pub(crate) fn tick(&mut self, now: u64) -> Option<BTreeSet<StoreId>> {
        if self.all_have_room() || !now.is_multiple_of(TELL_TICKS) {
            return None;
        }
        self.is_untold |= self.is_short();
        self.others.retain(|_, told| now - *told < FORGET_TICKS);
        self.views.disks_are_short(self.short_stores());
        Some(self.short_stores())
    }

    /// Whether the other stores must be told of this disk now.
    pub(crate) fn take_untold(&mut self) -> bool {
        std::mem::take(&mut self.is_untold)
    }

    fn all_have_room(&self) -> bool {
        !self.is_short() && self.others.is_empty()
    }

    fn short_stores(&self) -> BTreeSet<StoreId> {
        let own = self.is_short().then_some(self.views.store_id());
        self.others.keys().copied().chain(own).collect()
    }
}
