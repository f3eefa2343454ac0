//! Deletions that have overtaken the log. A deleted range takes its versions along, so the changes
//! there that the writer had not yet read are in no segment, and a restore has to say so.

use base::TimeStamp;
use proto::pontoonpb::{Doubt, Rewrite};

/// The doubts whose deletions the log has not yet passed.
#[derive(Default)]
pub(super) struct Doubts {
    open: Vec<Doubt>,
    /// How far the writer had read at the last look.
    read_until: TimeStamp,
    /// The timestamp of the newest rewrite at the last look.
    known: u64,
}

impl Doubts {
    pub(super) fn new(after: TimeStamp) -> Self {
        Self { open: Vec::new(), read_until: after, known: after.0 }
    }

    /// The next look needs the rewrites above this timestamp.
    pub(super) fn known(&self) -> u64 {
        self.known
    }

    /// The writer has read up to `read_until`, and only then asked for the new `rewrites`.
    pub(super) fn look(&mut self, read_until: TimeStamp, rewrites: &[Rewrite]) {
        let before = std::mem::replace(&mut self.read_until, read_until);
        let last = rewrites.iter().rfind(|rewrite| rewrite.is_deletion);
        self.open.extend(last.map(|it| Doubt { read_until: before.0, deleted_at: it.timestamp }));
        self.known = rewrites.last().map_or(self.known, |rewrite| rewrite.timestamp);
    }

    /// The doubts of the segment that ends at `until`. A doubt stands in all segments that it
    /// touches, because a restore may begin with any of them.
    pub(super) fn of_segment(&mut self, until: TimeStamp) -> Vec<Doubt> {
        let doubts = self.open.clone();
        self.open.retain(|doubt| doubt.deleted_at > until.0);
        doubts
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_doubt_reaches_from_the_look_before_to_the_deletion() {
        let rewrite = |timestamp, is_deletion| Rewrite { timestamp, is_deletion, ..<_>::default() };
        let mut doubts = Doubts::new(TimeStamp(5));
        doubts.look(TimeStamp(10), &[]);
        doubts.look(TimeStamp(20), &[rewrite(15, true), rewrite(30, true), rewrite(50, false)]);
        assert_eq!(doubts.known(), 50);
        let doubt = Doubt { read_until: 10, deleted_at: 30 };
        let segments = [20, 30, 40].map(|until| doubts.of_segment(TimeStamp(until)));
        assert_eq!(segments, [vec![doubt], vec![doubt], vec![]]);
    }
}
