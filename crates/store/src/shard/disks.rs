//! Full disks, here and on the stores of other members: which writes are still taken.
//!
//! | | writes that add data | deletions | writes that end a transaction |
//! | --- | --- | --- | --- |
//! | the voters with room are no majority | refused | taken | taken |
//! | this disk is [short](DiskRoom::Short) | refused | taken | taken |
//! | this disk has [no room](DiskRoom::None) | refused | a few | taken |
//!
//! A follower takes entries in order, so deletions cannot pass earlier writes that do not fit. The
//! leader must therefore stop while its followers still have their reserve: a store that is short
//! says so in its signs of life. A minority of full disks stops no writes, as a minority of dead
//! stores stops none.

use std::collections::{BTreeMap, BTreeSet};

use base::StoreId;

use super::Shard;
use crate::input::{DiskRoom, Proposal};
use crate::messages::StoreAlive;
use crate::outbox::Outbox;

/// A store that is short says so once in so many ticks, ...
const TELL_TICKS: u64 = 10;
/// ... and its word holds for so many.
const FORGET_TICKS: u64 = 100;

/// Bytes of deletions that a disk without room takes: enough for ranges and for a few thousand
/// keys, whose room may then make way for more.
const LAST_DELETIONS_BYTES: usize = 256 << 10;

/// The state of the disks, apart from the room of this store's own.
#[derive(Debug, Default)]
pub(super) struct Disks {
    /// The tick of the last word from each remote store whose disk is short.
    others: BTreeMap<StoreId, u64>,
    /// The other stores have not heard of the last change.
    is_untold: bool,
    /// Bytes of the deletions taken since the room has run out.
    deletions_bytes: usize,
}

impl Shard {
    pub(super) fn disk_has(&mut self, room: DiskRoom) {
        let was_short = std::mem::replace(&mut self.disk, room) != DiskRoom::Enough;
        self.disks.is_untold |= was_short != (room != DiskRoom::Enough);
        self.disks.deletions_bytes = 0;
        self.publish_disks();
    }

    /// Takes in what a sign of life says of the sender's disk.
    pub(super) fn hear_of_disk(&mut self, alive: &StoreAlive) {
        let was_short = match alive.is_disk_short {
            true => self.disks.others.insert(alive.from, self.awake.ticks()),
            false => self.disks.others.remove(&alive.from),
        };
        if was_short.is_some() != alive.is_disk_short {
            self.publish_disks();
        }
    }

    /// The store whose full disk refuses the proposal, if there is such a store.
    pub(super) fn full_disk(&mut self, proposal: &Proposal) -> Option<StoreId> {
        let Proposal { header, writes, .. } = proposal;
        if self.disks_have_room() || header.region_id.is_system() || writes.allowed_on_full_disk() {
            return None;
        }
        if !writes.only_delete() {
            return self.views.full_disk_of(header.region_id);
        }
        if self.disk != DiskRoom::None {
            return None;
        }
        let taken = self.disks.deletions_bytes + writes.byte_size();
        if taken > LAST_DELETIONS_BYTES {
            return Some(self.store_id);
        }
        self.disks.deletions_bytes = taken;
        None
    }

    pub(super) fn tick_disks(&mut self, out: &mut Outbox) {
        let now = self.awake.ticks();
        if self.disks_have_room() || !now.is_multiple_of(TELL_TICKS) {
            return;
        }
        self.disks.is_untold |= self.disk != DiskRoom::Enough;
        self.disks.others.retain(|_, told| now - *told < FORGET_TICKS);
        self.publish_disks();
        self.shorten_logs(&self.short_stores(), out);
    }

    /// Tells the other members' stores of the disk if that is due, and writes the disk's state into
    /// the signs of life from `first` on.
    pub(super) fn tell_of_disk(&mut self, first: usize, out: &mut Outbox) {
        if std::mem::take(&mut self.disks.is_untold) {
            let peers = self.replicas.values().flat_map(|replica| &replica.region().peers);
            let stores: BTreeSet<_> = peers.map(|peer| peer.store_id).collect();
            let others = stores.into_iter().filter(|store| *store != self.store_id);
            out.alive.extend(others.map(|store| self.awake.ask(store)));
        }
        for alive in &mut out.alive[first..] {
            assert_eq!(alive.from, self.store_id, "a store speaks of its own disk");
            alive.is_disk_short = self.disk != DiskRoom::Enough;
        }
    }

    /// Whether no disk is known to be short, as usual.
    fn disks_have_room(&self) -> bool {
        self.disk == DiskRoom::Enough && self.disks.others.is_empty()
    }

    fn short_stores(&self) -> BTreeSet<StoreId> {
        let own = (self.disk != DiskRoom::Enough).then_some(self.store_id);
        self.disks.others.keys().copied().chain(own).collect()
    }

    fn publish_disks(&self) {
        self.views.disks_are_short(self.short_stores());
    }
}
