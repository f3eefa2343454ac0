//! The order in which outboxes are delivered, and a process that ends in between.

use base::RegionId;
use pontoon_store::{Due, Effect, Host, Job, Outbox, Report, Router, Shard, ShardInput, Stopped};

use crate::common::{Cluster, Slot};

/// Notes the destinations of `left` effects, then ends.
struct Recorder {
    seen: Vec<&'static str>,
    left: usize,
}

impl Host for Recorder {
    fn deliver(&mut self, effect: Effect<'_>) {
        self.seen.push(match effect {
            Effect::Send(messages) => messages.drain(..).next().map_or("nothing", |_| "network"),
            Effect::Report(_) => "report",
            Effect::Job(..) => "job",
            Effect::LogWriter(_) => "log",
            _ => "other",
        });
    }

    fn proceed(&mut self) -> Result<(), Stopped> {
        self.left = self.left.checked_sub(1).ok_or(Stopped)?;
        Ok(())
    }
}

#[test]
fn the_log_write_comes_last_and_a_stop_drops_the_rest() {
    for left in 0..=5 {
        let mut cluster = Cluster::new(3);
        let at = cluster.leader();
        let node = &mut cluster.nodes[at];
        node.put(b"k", b"v");
        let mut out = Outbox::default();
        node.shard.turn(cluster.now, &mut node.inbox, &mut out);
        let slot = Slot::default();
        out.replies.push((slot.reply(), Ok(())));
        out.reports.push(Report::Lost(RegionId(9)));
        out.jobs.push(Job::SyncEngine);

        let mut host = Recorder { seen: Vec::new(), left };
        let result = Router::new(&mut host).after_shard(&mut out);
        // The answer is the second effect, and does not pass the host.
        let delivered = if left < 2 { left } else { left - 1 };
        assert_eq!(host.seen, ["network", "report", "job", "log"][..delivered]);
        assert_eq!((slot.is_ok(), result.is_ok()), (left >= 2, left == 5), "{left} effects");
    }
}

#[test]
fn an_own_turn_ends_before_the_first_input_that_needs_a_joint_turn() {
    let mut cluster = Cluster::new(3);
    let at = cluster.leader();
    let node = &mut cluster.nodes[at];
    node.put(b"first", b"v");
    node.inbox.push(ShardInput::StandsStill(base::StoreId(9)));
    node.put(b"second", b"v");
    node.shard.inbox().append(&mut node.inbox);

    let mut out = Outbox::default();
    node.shard.own_turn(cluster.now, &mut out);
    assert_eq!(out.log.batch.entry_count(), 1);
    assert_eq!((node.shard.inbox().len(), node.shard.due()), (2, Due::Joint));
    Shard::joint_turn(&mut [&mut node.shard], cluster.now, &mut out);
    assert_eq!(node.shard.due(), Due::Nothing);
}
