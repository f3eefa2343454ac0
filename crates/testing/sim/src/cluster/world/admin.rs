//! Admin requests to the leader of a region, and what comes of them.

use base::{PeerChange, PeerId, Region, TimeStamp, codec};
use bytes::Bytes;
use store::split_check::{SplitReason, SplitWanted};
use store::{
    ChangePeersRequest, FlashbackRequest, MergeRequest, RegionView, ReplyTo, Report, RequestHeader,
    ShardInput, SplitRequest, TransferRequest,
};

use super::World;
use crate::cluster::plan::kinds::AdminKind;
use crate::cluster::platform::Slot;

/// Regions that a run makes at most.
pub(crate) const REGIONS_MAX: usize = 24;

impl World {
    /// A store wants to cut a region. `None`: there are enough.
    pub(crate) fn may_split(&mut self, slot: Slot, wanted: SplitWanted) -> Option<SplitWanted> {
        let views = self.nodes[slot].views()?;
        let view = views.get(wanted.region.id)?;
        if views.all().len() > REGIONS_MAX || view.region != wanted.region {
            return None;
        }
        self.totals.split_wishes += 1;
        let mut keys: Vec<Bytes> = wanted.keys.iter().map(apart_from_pairs).collect();
        keys.retain(|key| *key > view.region.range.start);
        keys.dedup();
        (!keys.is_empty()).then_some(SplitWanted { keys, ..wanted })
    }

    /// Cuts the region at these keys, as if its store wanted that.
    pub(crate) fn ask_split(&mut self, slot: Slot, view: &RegionView, keys: Vec<Bytes>) {
        if keys.is_empty() {
            return;
        }
        let region = view.region.clone();
        let peer = view.peer;
        let reason = SplitReason::Size;
        if let Some(core) = self.nodes[slot].core() {
            core.calls.report(Report::WantsSplit(SplitWanted { region, peer, keys, reason }));
        }
    }

    /// The service splits a region; what comes of it is counted.
    pub(crate) fn note_split(&mut self, slot: Slot, split: SplitRequest) -> SplitRequest {
        let region = Some(split.header.region_id);
        let counted = self.reply_to(slot, region, AdminKind::Split);
        let SplitRequest { header, cuts, reply: inner } = split;
        let reply = ReplyTo::new(move |result| {
            counted.answer(result.clone());
            inner.answer(result);
        });
        SplitRequest { header, cuts, reply }
    }

    pub(crate) fn change_peers(&mut self, slot: Slot, view: &RegionView, changes: Vec<PeerChange>) {
        let now = self.now();
        let region = Some(view.region.id);
        self.trace.line(now, Some(slot), region, "admin", || format!("{changes:?}"));
        let reply = self.reply_to(slot, region, AdminKind::Change);
        let request = ChangePeersRequest { header: header_of(view), changes, reply };
        self.tell(slot, ShardInput::ChangePeers(request));
    }

    /// The region shall become a part of `target`.
    pub(crate) fn merge_into(&mut self, slot: Slot, view: &RegionView, target: Region) {
        let now = self.now();
        let region = Some(view.region.id);
        self.trace.line(now, Some(slot), region, "admin", || format!("merge into {target:?}"));
        let reply = self.reply_to(slot, region, AdminKind::Merge);
        let request = MergeRequest { header: header_of(view), target, reply };
        self.tell(slot, ShardInput::Merge(request));
    }

    pub(crate) fn close(&mut self, slot: Slot, view: &RegionView) {
        let began = TimeStamp(self.next_number());
        self.flashback(slot, view, Some(began));
    }

    /// All regions that were closed are to be opened.
    pub(crate) fn open_regions(&mut self) {
        for slot in 0..self.nodes.len() {
            let views = self.nodes[slot].views().map(|views| views.all()).unwrap_or_default();
            for view in views.into_iter().filter(|view| view.is_leader()) {
                if view.region.flashback.is_some() {
                    self.flashback(slot, &view, None);
                }
            }
        }
    }

    fn flashback(&mut self, slot: Slot, view: &RegionView, began: Option<TimeStamp>) {
        let now = self.now();
        let region = Some(view.region.id);
        self.trace.line(now, Some(slot), region, "admin", || format!("flashback {began:?}"));
        let reply = self.reply_to(slot, region, AdminKind::Flashback);
        let request = FlashbackRequest { header: header_of(view), began, reply };
        self.tell(slot, ShardInput::Flashback(request));
    }

    pub(crate) fn transfer_to(&mut self, slot: Slot, view: &RegionView, to: PeerId) {
        let reply = self.reply_to(slot, Some(view.region.id), AdminKind::Transfer);
        let request = TransferRequest { header: header_of(view), to, reply };
        self.tell(slot, ShardInput::TransferLeader(request));
    }
}

pub(crate) fn header_of(view: &RegionView) -> RequestHeader {
    RequestHeader::new(view.region.id, view.peer, view.region.epoch)
}

/// A border between the two keys of a pair, which is written as one, goes before them.
fn apart_from_pairs(border: &Bytes) -> Bytes {
    match codec::decode_bytes(border) {
        Some((key, _)) if key.starts_with(b"p") => {
            Bytes::copy_from_slice(key.strip_suffix(b"+").unwrap_or(&key))
        }
        _ => border.clone(),
    }
}
