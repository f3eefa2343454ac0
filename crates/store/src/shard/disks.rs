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
//! stores stops none. A follower without room takes only a few entries, which hold no values.

use std::collections::{BTreeMap, BTreeSet};

use base::{Entry, EntryKind, StoreId};
use raft::Body;
use storage::engine::Cf;

use super::Shard;
use crate::command::{self, Admin, Command, Write};
use crate::input::DiskRoom;
use crate::messages::{RaftMessage, StoreAlive};
use crate::outbox::Outbox;
use crate::request::Proposal;

/// A store that is short says so once in so many ticks, ...
const TELL_TICKS: u64 = 10;
/// ... and its word holds for so many.
const FORGET_TICKS: u64 = 100;

/// Bytes of deletions that a disk without room takes: enough for ranges and for some ten thousand
/// keys, whose room may then make way for more.
const LAST_DELETIONS_BYTES: usize = 1 << 20;

/// The state of the disks, apart from the room of this store's own.
#[derive(Debug, Default)]
pub(super) struct Disks {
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

impl Shard {
    pub(super) fn disk_has(&mut self, room: DiskRoom) {
        let was_short = std::mem::replace(&mut self.disk, room) != DiskRoom::Enough;
        self.disks.is_untold |= was_short != (room != DiskRoom::Enough);
        (self.disks.deletions_bytes, self.disks.records_bytes) = (0, 0);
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
        let is_taken = self.disk != DiskRoom::None
            || take_last(&mut self.disks.deletions_bytes, writes.byte_size());
        (!is_taken).then_some(self.store_id)
    }

    /// Whether the disk takes the entries of a message. If not, the message counts as lost, and the
    /// leader sends the entries again until there is room.
    pub(super) fn has_room_for(&mut self, message: &RaftMessage) -> bool {
        if self.disk != DiskRoom::None || message.region_id.is_system() {
            return true;
        }
        let Body::Append { entries, .. } = &message.message.body else { return true };
        let bytes = entries.iter().map(|entry| entry.data.len()).sum();
        match entries.iter().map(Load::of).max() {
            None => true,
            Some(Load::Deletions) => take_last(&mut self.disks.deletions_bytes, bytes),
            Some(Load::Records) => take_last(&mut self.disks.records_bytes, bytes),
            Some(Load::Values) => false,
        }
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
