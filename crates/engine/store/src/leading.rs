//! The rules for a keeper: a component that keeps state in memory for regions led here, such as
//! locks that are not in the log and the latest timestamps of reads.
//!
//! ```text
//!                            ┌───────────── the steps are over, or came to nothing ────────┐
//!                            ▼                                                              │
//!   leads, and has applied  Leads ──> keeps things ──> HandOver ──> proposes them ──> HandedOver
//!   an entry of its term     │ ▲                          │                             │
//!                            │ └ the region changed       └──────> Lost <───────────────┘
//!                            └──────────────────────────────────────┘
//! ```
//!
//! Further rules:
//!
//! - A view ([`RegionViews`](crate::RegionViews)) is published before the event of the same turn is
//!   delivered, and no state may be kept before [`LeaderEvent::Leads`] names its term. Writes
//!   computed from kept state are proposed with
//!   [`Proposal::only_in_term`](crate::Proposal::only_in_term).
//! - The read timestamps of other stores (up to which timestamp a key was read) are not handed
//!   over. The keeper replaces them with a newer timestamp from placement when a term begins, and
//!   when the range of a region grew by a merge: the neighbour may have been led, and read, on
//!   another store.
//! - A stopping store transfers its leaderships ([`ShardInput::HandOver`]), which also asks the
//!   keeper to hand over.
//!
//! The events of a region arrive in order, and so do the events of two regions related by a split.
//! Three steps invalidate kept state, because another store will lead or another region will own
//! the keys: a split, the start of a merge, and a leadership transfer. Before such a step the
//! keeper is asked to propose its state ([`LeaderEvent::HandOver`]). The step waits for
//! [`ShardInput::HandedOver`], which the keeper sends once the proposal is applied or refused, but
//! no longer than [`ShardConfig::hand_over_ticks`](crate::ShardConfig::hand_over_ticks).
//!
//! Any other end of a leadership (an election, a removal, a leader that lacks data needed by its
//! own log) comes without a hand-over, so kept state may be lost at any time. The next leader is
//! told of the loss.
//!
//! [`ShardInput::HandedOver`]: crate::ShardInput::HandedOver
//! [`ShardInput::HandOver`]: crate::ShardInput::HandOver

use std::sync::Arc;

use base::{Region, RegionId, Term};

/// A change of a leadership on this store; see above. Never sent for the system region.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LeaderEvent {
    /// The local replica leads the region in this term and has applied all entries committed by
    /// earlier leaders. Sent when the leadership begins, when a led region changed, and when the
    /// steps that waited for a hand-over are finished, whether they took place or not. State handed
    /// over earlier is in the engine by then; state kept for keys outside the region is void.
    Leads {
        /// The current descriptor.
        region: Arc<Region>,
        /// The term of the leadership. In a new term all state that was kept for the region is
        /// void.
        term: Term,
        /// True if the previous leader was asked to hand over its in-memory state, or there was no
        /// previous leader. Otherwise that state is lost.
        inherits: bool,
    },
    /// A step is waiting that will invalidate the region's kept state. The keeper must add no state
    /// until the next event for the region, and must propose the existing state, in this term only.
    HandOver {
        /// The region.
        region_id: RegionId,
        /// The term of the leadership.
        term: Term,
        /// To be repeated in the answer.
        ticket: u64,
    },
    /// The leadership is lost: state that was kept for the region is void.
    Lost {
        /// The region.
        region_id: RegionId,
        /// The term of the lost leadership.
        term: Term,
    },
}

impl LeaderEvent {
    /// The region whose leadership it is about.
    pub fn region_id(&self) -> RegionId {
        match self {
            Self::Leads { region, .. } => region.id,
            Self::HandOver { region_id, .. } | Self::Lost { region_id, .. } => *region_id,
        }
    }
}
