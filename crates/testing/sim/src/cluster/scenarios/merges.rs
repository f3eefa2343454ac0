//! Stories of regions that become one, and of groups that sleep: known bugs of the reference
//! system, step by step. Their weather is in `known_bugs`.

use base::{Instant, PeerChange};
use storage::engine::Engine;
use store::{ReadFrom, RequestHeader};

use super::script::{Script, region_on};
use super::{Scenario, Told};
use crate::cluster::nodes::Actor;
use crate::cluster::platform::network::Kind;
use crate::cluster::platform::{Slot, ms};

const STORIES: [Told; 14] = [
    ("bug_07_a_source_that_knows_last_of_its_merge_8034", 3, known_last_at_home),
    ("bug_14_a_merge_that_was_off_and_one_for_good_6460", 3, off_and_for_good),
    ("bug_15_stops_on_its_way_back_into_a_merge_7027", 3, stops_on_its_way_back),
    ("bug_16_a_learner_that_hears_nothing_of_a_merge_4551", 4, learner_hears_nothing),
    ("bug_17_stops_while_it_learns_the_end_4560", 3, stops_while_it_learns),
    ("bug_18_away_for_a_merge_and_what_came_after_15919", 3, away_for_it_all),
    ("a_target_is_led_where_its_source_lags", 3, led_where_it_lags),
    ("a_restart_between_a_merge_that_was_off_and_the_next", 3, restart_between_merges),
    ("a_merging_region_is_led_where_its_log_is_short", 4, led_with_a_short_log),
    ("a_sleeping_group_without_clients_replaces_its_leader", 3, leader_lost_while_asleep),
    ("bug_16429_step_by_step_while_asleep", 3, step_by_step_while_asleep),
    ("a_group_that_a_write_has_woken_repeats_lost_appends", 3, woken_by_a_write),
    ("a_follower_that_slept_through_its_removal_leaves", 3, removed_while_asleep),
    ("a_reader_that_stood_still_learns_that_its_replica_is_gone", 3, reader_stands_still),
];

pub(super) fn all() -> Vec<Scenario> {
    super::told(&STORIES)
}

/// Two regions that meet at `m`, each with keys.
fn two_regions(script: &mut Script) {
    for key in ["a", "b", "x", "y"] {
        script.put(key, "v");
    }
    script.split("m");
    script.well();
}

/// Checks that a single region holds the data of both regions.
fn check_merged(script: &mut Script, pairs: &[(&str, &str)]) {
    let left = script.leader("a").1;
    let right = script.leader("x").1;
    assert_eq!(left.region.id, right.region.id, "they are one");
    for (key, value) in pairs {
        assert_eq!(script.get(key).as_deref(), Some(*value), "key {key}");
    }
}

/// A node that has a follower of both regions.
fn follower_of_both(script: &mut Script) -> Slot {
    let (led, _) = script.leader("a");
    let (slot, _) = script.follower("a");
    if script.leader("x").0 == slot {
        lead_x_on(script, led);
    }
    slot
}

/// The region of `x`, which is on all nodes, is led on this one.
fn lead_x_on(script: &mut Script, slot: Slot) {
    let store = script.store(slot);
    let view = script.leader("x").1;
    script.transfer("x", view.region.peer_on(store).expect("on all nodes").id);
}

/// The node applies nothing for so long. Returns when that ends.
fn stall_applier(script: &mut Script, slot: Slot, milliseconds: u64) -> Instant {
    let until = script.sim.world.now() + ms(milliseconds);
    script.sim.world.nodes[slot].stalled = Some((Actor::Applier, until));
    until
}

/// Another store writes to what the source was before the store that leads the source knows that
/// it is merged: from the proposal on that one reads nothing.
fn known_last_at_home(script: &mut Script) {
    two_regions(script);
    let (home, view) = script.leader("a");
    let (away, _) = script.follower("a");
    lead_x_on(script, away);
    assert_eq!(script.get_by(1, "a").as_deref(), Some("v"), "a client knows where it was");
    let target = script.leader("x").1.region.clone();
    stall_applier(script, home, 3_000);
    script.sim.world.merge_into(home, &view, (*target).clone());
    script
        .until("the target takes it over", |world| region_on(world, away, "a") == Some(target.id));
    assert_ne!(region_on(&script.sim.world, home, "a"), Some(target.id), "home does not know yet");
    script.put("a", "later");
    assert_eq!(script.get_by(1, "a").as_deref(), Some("later"), "nobody reads what was before");
    script.well();
    check_merged(script, &[("a", "later"), ("x", "v")]);
}

/// The store that leads the target does not get on with the source: the lead moves to one that
/// has all of it.
fn led_where_it_lags(script: &mut Script) {
    two_regions(script);
    let (home, view) = script.leader("a");
    let (away, _) = script.follower("a");
    lead_x_on(script, away);
    let target = script.leader("x").1.region.clone();
    let until = stall_applier(script, away, 20_000);
    script.sim.world.merge_into(home, &view, (*target).clone());
    script
        .until("another one takes it over", |world| region_on(world, home, "a") == Some(target.id));
    assert!(script.sim.world.now() < until, "nobody waits for whoever lags");
    script.put("a", "later");
    script.well();
    check_merged(script, &[("a", "later"), ("x", "v")]);
}

/// A store hears of a merge, not that it is off, and then of another one.
fn off_and_for_good(script: &mut Script) {
    two_regions(script);
    let slow = follower_of_both(script);
    let before = script.leader("x").1.region.clone();
    script.split("t");
    let epoch = script.leader("a").1.region.epoch;
    // The target has changed since: it takes nobody over.
    script.ask_merge("a", &before);
    script.until("the slow one waits for the merge", |world| {
        let views = world.nodes[slow].views();
        let view = views.and_then(|views| views.get(views.region_of(b"a")?));
        view.is_some_and(|view| view.region.epoch.version > epoch.version)
    });
    // From here on the slow node appends entries to its log but does not apply them.
    stall_applier(script, slow, 8_000);
    script.run(2_000);
    script.put("b", "the merge is off");
    script.merge("a", "n");
    script.put("a", "now it is not");
    script.well();
    assert_eq!(script.leader("a").1.region.id, script.leader("n").1.region.id, "they are one");
    assert_eq!(script.get("a").as_deref(), Some("now it is not"));
    assert_eq!(script.get("b").as_deref(), Some("the merge is off"));
}

/// A store restarts with a merge applied that was called off, and with the next merge in its logs.
/// The target may replay first, and must wait for the source's writes between the two merges.
fn restart_between_merges(script: &mut Script) {
    two_regions(script);
    for round in 0..2 {
        let slow = follower_of_both(script);
        let before = script.leader("x").1.region.clone();
        script.split("t");
        script.merge("n", "x");
        script.well();
        let source = script.leader("a").1.region.clone();
        script.ask_merge("a", &before);
        script.until("the slow node waits for the merge", |world| {
            let view = world.nodes[slow].views().and_then(|views| views.get(source.id));
            view.is_some_and(|view| view.region.epoch.version > source.epoch.version)
        });
        script.sim.world.nodes[slow].machine.engine.sync().expect("the disk works");
        let stalled_until = stall_applier(script, slow, 8_000);
        script.run(2_000);
        let value = format!("v{round}");
        script.put("b", &value);
        assert!(
            script.sim.world.now() < stalled_until,
            "a node that applies nothing took the lead"
        );
        script.merge("a", "x");
        // The log records the commit of the merge with the next entry.
        script.put("y", &value);
        script.run(100);
        script.restart(slow, false);
        script.well();
        check_merged(script, &[("a", "v"), ("b", &value), ("x", "v")]);
        script.split("m");
        script.well();
    }
}

/// A replica that came back by snapshot leads a merging region, and its log is too short for a
/// learner. The learner gets no snapshot of a region that is about to end.
fn led_with_a_short_log(script: &mut Script) {
    two_regions(script);
    script.rule_members(true);
    let view = script.leader("a").1;
    let learner = add_learners(script);
    let (home, _) = script.leader("a");
    let (heir, _) = script.follower("a");
    let mut voters = view.region.peers.iter().map(|peer| script.sim.world.stores[&peer.store_id]);
    let third = voters.find(|slot| ![home, heir].contains(slot)).expect("three replicas");
    lead_x_on(script, third);
    script.sim.world.network.filter = Some((heir, Kind::Append));
    write_much(script);
    script.part(&[learner]);
    script.put("b", "the learner lacks this");
    script.sim.world.network.filter = None;
    let view = script.leader("a").1;
    script.until("the snapshot is in", |world| {
        let theirs = world.nodes[heir].views().and_then(|views| views.get(view.region.id));
        theirs.is_some_and(|theirs| theirs.has_data && theirs.applied >= view.applied)
    });
    script.run(200);
    // The target's leader hears nothing of the merge, and cannot become the source's leader.
    script.sim.world.network.filter = Some((third, Kind::Append));
    let target = script.leader("x").1.region.clone();
    script.sim.world.merge_into(home, &view, (*target).clone());
    script.run(100);
    script.join();
    script.part(&[home]);
    script.run(4_000);
    script.sim.world.network.filter = None;
    script.join();
    script.rule_members(false);
    script.well();
    assert_eq!(script.get("b").as_deref(), Some("the learner lacks this"));
}

/// No client wakes the followers: only the silence of the leader's store does.
fn leader_lost_while_asleep(script: &mut Script) {
    script.put("a", "v");
    script.sleep_after(3);
    script.run(4_000);
    let (lost, view) = script.leader("a");
    script.part(&[lost]);
    script.until("another leader", |world| {
        let mut views = world.nodes.iter().filter_map(|node| node.views()?.get(view.region.id));
        views.any(|other| other.is_leader() && other.term > view.term)
    });
    script.join();
    script.well();
    assert_eq!(script.get("a").as_deref(), Some("v"));
}

/// The leader ticks again, also if only own turns of its shard have seen the write.
fn woken_by_a_write(script: &mut Script) {
    script.put("a", "v");
    script.sleep_after(3);
    script.run(4_000);
    let (slow, _) = script.follower("a");
    script.sim.world.network.filter = Some((slow, Kind::Append));
    script.put("a", "later");
    script.run(100);
    script.sim.world.network.filter = None;
    script.run(1_000);
    let led = script.leader("a").1;
    let view = script.sim.world.nodes[slow].views().and_then(|views| views.get(led.region.id));
    assert_eq!(view.map(|view| view.applied), Some(led.applied), "the follower catches up");
}

/// The stores share another sleeping group, and the gap is too short for a store to seem silent.
fn removed_while_asleep(script: &mut Script) {
    two_regions(script);
    script.sleep_after(3);
    script.rule_members(true);
    let (home, _) = script.leader("a");
    let other = script.leader("x").1.region.peer_on(script.store(home)).map(|peer| peer.id);
    script.transfer("x", other.expect("each store has each region"));
    script.run(4_000);
    let (deaf, peer) = script.follower("a");
    script.sim.world.network.cut.insert((home, deaf));
    script.change("a", &[PeerChange::Remove(peer)]);
    script.join();
    assert!(region_on(&script.sim.world, deaf, "a").is_some(), "the follower has heard nothing");
    script.until("the follower leaves", |world| region_on(world, deaf, "a").is_none());
    script.rule_members(false);
    script.well();
}

fn reader_stands_still(script: &mut Script) {
    script.rule_members(true);
    script.put("a", "v");
    let (home, view) = script.leader("a");
    let header = RequestHeader::new(view.region.id, view.peer, view.region.epoch);
    let now = script.sim.world.local(home);
    let core = script.sim.world.nodes[home].core().expect("the leader runs");
    let permit = core.views.permit(&header, ReadFrom::Leader, now);
    let first = core.first_look(permit.expect("the write has renewed the lease"));
    let (_, successor) = script.follower("a");
    script.transfer("a", successor);
    script.remove("a", script.store(home));
    let core = script.sim.world.nodes[home].core().expect("the node runs on");
    assert!(core.look_again(&first, now).is_err(), "the reader's data are gone");
    script.rule_members(false);
}

/// So many writes that nothing of before is in the logs.
fn write_much(script: &mut Script) {
    for i in 0..40 {
        script.put(&format!("c{i:03}"), "value");
    }
    script.run(3_000);
}

/// A store that missed a merge gets the whole by a snapshot, and stops again and again meanwhile.
fn stops_on_its_way_back(script: &mut Script) {
    two_regions(script);
    let away = follower_of_both(script);
    script.part(&[away]);
    script.merge("a", "x");
    write_much(script);
    script.join();
    for i in 0..10 {
        script.run(15 + 40 * i);
        script.restart(away, i % 2 == 0);
    }
    script.well();
    check_merged(script, &[("a", "v"), ("x", "v"), ("c039", "value")]);
}

/// A store that missed a merge and all that came after has nothing left of the source in the end.
fn away_for_it_all(script: &mut Script) {
    two_regions(script);
    let away = follower_of_both(script);
    let source = script.leader("a").1.region.id;
    script.part(&[away]);
    script.merge("a", "x");
    write_much(script);
    script.join();
    script.well();
    let left = script.sim.world.nodes[away].views().and_then(|views| views.get(source));
    assert!(left.is_none(), "the source is gone: {left:?}");
    check_merged(script, &[("a", "v"), ("x", "v"), ("c039", "value")]);
}

/// Gives both regions a learner on the free store, and returns the node of that store.
fn add_learners(script: &mut Script) -> Slot {
    let view = script.leader("a").1;
    let store_id = script.free_store(&view.region);
    for key in ["a", "x"] {
        let learner = script.new_learner(store_id);
        script.change(key, &[PeerChange::AddLearner(learner)]);
    }
    script.sim.world.stores[&store_id]
}

/// Learners of both regions on a store that is cut off then: they lack what is written since.
fn learner_hears_nothing(script: &mut Script) {
    two_regions(script);
    let slot = add_learners(script);
    script.part(&[slot]);
    for i in 0..5 {
        script.put("b", &format!("v{i}"));
    }
    let target = script.leader("x").1.region.clone();
    script.ask_merge("a", &target);
    script.run(1_000);
    script.join();
    script.well();
    script.merge("a", "x");
    script.well();
    check_merged(script, &[("a", "v"), ("b", "v4"), ("x", "v")]);
}

/// A member that lacks the source's end learns it from the target, and stops meanwhile.
fn stops_while_it_learns(script: &mut Script) {
    two_regions(script);
    for i in 0..6 {
        let slow = follower_of_both(script);
        script.sim.world.network.filter = Some((slow, Kind::Append));
        let value = format!("v{i}");
        script.put("a", &value);
        let target = script.leader("x").1.region.clone();
        script.ask_merge("a", &target);
        script.run(400);
        script.sim.world.network.filter = None;
        script.run(20 + 23 * i);
        script.restart(slow, i % 2 == 0);
        script.well();
        script.merge("a", "x");
        script.put("b", &value);
        check_merged(script, &[("a", &value), ("b", &value), ("x", "v")]);
        script.split("m");
        script.well();
    }
}

/// A group sleeps while the links between its stores fail one by one: the stores that remain
/// connected find a leader.
fn step_by_step_while_asleep(script: &mut Script) {
    script.put("a", "v");
    script.sleep_after(3);
    for order in 0..3 {
        script.run(4_000);
        let (a, _) = script.leader("a");
        let b = (a + 1) % 3;
        let c = (a + 2) % 3;
        let pairs = [(a, b), (a, c), (b, c)];
        for step in 0..3 {
            let (one, other) = pairs[(order + step) % 3];
            script.sim.world.network.cut.extend([(one, other), (other, one)]);
            script.run(850);
        }
        script.join();
        script.part(&[a]);
        script.put("a", &format!("v{order}"));
        script.join();
        script.well();
        assert_eq!(script.get("a"), Some(format!("v{order}")));
    }
}
