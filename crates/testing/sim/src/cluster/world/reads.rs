//! Readers that stall between their two looks at a replica.

use store::{ReadFrom, RequestHeader};

use super::World;
use super::event::{Event, Moment};
use crate::cluster::checks::reads::FirstLook;
use crate::cluster::platform::Slot;

/// Of so many raw reads one is accompanied by a reader that stands still between its looks.
const ACCOMPANIED: u64 = 2;

impl World {
    /// Somebody reads what a client reads, and stands still between the two looks.
    pub(crate) fn look_twice(&mut self, slot: Slot, header: &RequestHeader, from: ReadFrom) {
        if !self.prng.one_in(ACCOMPANIED) {
            return;
        }
        let local = self.local(slot);
        let life = self.nodes[slot].life;
        let Some(core) = self.nodes[slot].core() else { return };
        let Ok(permit) = core.views.permit(header, from, local) else { return };
        let first = core.first_look(permit);
        if self.prng.one_in(32) {
            self.moment(slot, Moment::ReaderStalls(first.view()));
        }
        let delay = self.interruption();
        self.queue.after(delay, Event::LookAgain(slot, life, Box::new(first)));
    }

    /// The second look of a stalled reader. The data of the read does not matter.
    pub(crate) fn looks_again(&mut self, slot: Slot, first: &FirstLook) {
        let local = self.local(slot);
        if let Some(core) = self.nodes[slot].core() {
            let _ = core.look_again(first, local);
        }
    }
}
