//! Single stories of the teaching store's suite.

use std::collections::BTreeSet;
use std::sync::Arc;

use base::{Peer, PeerChange, PeerRole, RegionId, StoreId};
use bytes::Bytes;
use storage::engine::Cf;
use store::{
    Proposal, RegionReport, RegionView, ReplyTo, Report, RequestHeader, ShardInput, Writes,
};

use super::script::{Script, region_on};
use super::{Scenario, Told};
use crate::cluster::nodes::Actor;
use crate::cluster::platform::{Slot, ms};
use crate::cluster::workloads::etcd;
use crate::cluster::world::World;

const STORIES: [Told; 17] = [
    ("test_different_db_path_2b", 5, different_disks),
    ("test_one_partition_2b", 5, one_partition),
    ("test_one_snapshot_2c", 3, one_snapshot),
    ("test_transfer_leader_3b", 5, transfer_leader),
    ("test_basic_conf_change_3b", 5, basic_conf_change),
    ("test_conf_change_remove_leader_3b", 5, remove_leader),
    ("test_one_split_3b", 5, one_split),
    ("test_restart_of_everybody", 3, restart_of_everybody),
    ("a_range_over_two_regions_is_deleted", 3, delete_over_a_border),
    ("an_engine_that_fails", 3, engine_fails),
    ("timestamps_while_members_of_the_group_change", 4, stamps_without_lease),
    ("a_clock_that_was_ahead_is_put_right", 3, clock_put_right),
    ("a_log_that_stands_still_for_long", 3, log_stands_still),
    ("a_region_is_cut_while_all_is_looked_at", 3, cut_while_looked_at),
    ("members_change_while_the_system_region_moves", 5, founder_leaves),
    ("a_report_of_a_former_leader_comes_late", 4, late_report),
    ("a_deposed_leader_gets_a_request_of_etcd_that_writes_nothing", 3, deposed_leader),
];

pub(super) fn all() -> Vec<Scenario> {
    super::told(&STORIES)
}

/// Each store has a disk of its own, with its own name on it.
fn different_disks(script: &mut Script) {
    script.put("k", "v");
    let nodes = &script.sim.world.nodes;
    let names: BTreeSet<_> = nodes
        .iter()
        .map(|node| {
            let ident = store::bootstrap::store_ident(&node.machine.engine).expect("readable");
            let name = ident.expect("it has its name").store_id;
            assert_eq!(Some(name), node.store_id, "what is on the disk");
            name
        })
        .collect();
    assert_eq!(names.len(), 5, "five names: {names:?}");
}

/// A leader with a majority goes on; one without does not, and its successor does.
fn one_partition(script: &mut Script) {
    script.put("k1", "v1");
    let (leader, view) = script.leader("k1");
    let (follower, _) = script.follower("k1");
    let slots: Vec<_> =
        view.region.peers.iter().map(|p| script.sim.world.stores[&p.store_id]).collect();
    let alone = slots.iter().copied().find(|slot| ![leader, follower].contains(slot));
    let alone = alone.expect("there are three");
    script.part(&[alone]);
    script.put("k1", "v2");
    assert_eq!(script.get("k1").as_deref(), Some("v2"), "the majority goes on");
    script.join();
    script.well();
    let (leader, _) = script.leader("k1");
    script.part(&[leader]);
    script.until("another leader", |world| {
        let views = world.nodes.iter().enumerate().filter(|(slot, _)| *slot != leader);
        let mut views = views.filter_map(|(slot, node)| {
            let views = node.views()?;
            Some((slot, views.get(views.region_of(b"k1")?)?))
        });
        views.any(|(slot, view)| view.has_lease(world.local(slot)))
    });
    script.put("k1", "changed");
    assert_eq!(script.get("k1").as_deref(), Some("changed"), "the successor serves");
    script.join();
    script.well();
    assert_eq!(script.get("k1").as_deref(), Some("changed"), "and everybody has it");
}

/// A follower that misses more than the log holds gets a snapshot, deletes too.
fn one_snapshot(script: &mut Script) {
    script.put("k2", "v");
    let (follower, _) = script.follower("k2");
    script.part(&[follower]);
    for i in 0..40 {
        script.put(&format!("k{i:03}"), "value");
    }
    script.delete("k2");
    script.run(3_000);
    let before = script.sim.world.totals.installed;
    script.join();
    script.well();
    assert!(script.sim.world.totals.installed > before, "it came by snapshot");
    script.restart(follower, true);
    script.well();
    assert_eq!(script.get("k2"), None, "what was deleted is gone");
    assert_eq!(script.get("k039").as_deref(), Some("value"), "what was written is there");
}

fn transfer_leader(script: &mut Script) {
    script.put("k", "v");
    for _ in 0..6 {
        let (_, peer) = script.follower("k");
        script.transfer("k", peer);
        script.put("k", "again");
    }
}

/// A region shrinks to one replica and grows again. A removed replica leaves no data behind, a new
/// replica has all the data, and a store that returns gets a new peer id.
fn basic_conf_change(script: &mut Script) {
    script.put("k1", "v1");
    script.rule_members(true);
    let (home, view) = script.leader("k1");
    let home = script.store(home);
    let others: Vec<_> = view.region.peers.iter().map(|peer| peer.store_id).collect();
    let others: Vec<_> = others.into_iter().filter(|store| *store != home).collect();
    let [second, third] = others[..] else { panic!("three replicas: {view:?}") };
    script.remove("k1", second);
    script.remove("k1", third);
    script.put("k2", "alone");

    let first_name = script.add("k1", second);
    script.put("k3", "two");
    script.add("k1", third);
    script.remove("k1", second);
    script.put("k4", "without the second");
    let second_name = script.add("k1", second);
    script.remove("k1", second);
    let third_name = script.add("k1", second);
    assert!(first_name < second_name && second_name < third_name, "a name is used once");
    script.remove("k1", third);
    script.delete("k1");

    // All that is there is on the store that came back for the third time.
    script.transfer("k1", third_name);
    script.remove("k1", home);
    let (_, view) = script.leader("k1");
    let members: Vec<_> = view.region.peers.iter().map(|peer| (peer.id, peer.store_id)).collect();
    assert_eq!(members, [(third_name, second)]);
    let found = ["k1", "k2", "k3", "k4"].map(|key| script.get(key));
    let expected = [None, Some("alone"), Some("two"), Some("without the second")];
    assert_eq!(found, expected.map(|value| value.map(str::to_owned)));
    script.rule_members(false);
    script.well();
}

/// The leader's own replica goes, once it has handed over: before, it refuses. The group goes on,
/// of three and of two, where nobody decides without the one who goes; also when one message in
/// four is lost.
fn remove_leader(script: &mut Script) {
    script.rule_members(true);
    for round in 0..6 {
        let value = format!("v{round}");
        script.put("k", &value);
        script.sim.world.network.loss = (round >= 3).then_some(4);
        let mut gone = Vec::new();
        let members = script.leader("k").1.region.peers.len();
        for left in (1..members).rev() {
            let (_, view) = script.leader("k");
            script.refuses("k", PeerChange::Remove(view.peer.id));
            let (_, heir) = script.follower("k");
            script.transfer("k", heir);
            script.remove("k", view.peer.store_id);
            gone.push(view.peer.store_id);
            assert_eq!(script.leader("k").1.region.peers.len(), left);
            script.put("k", &format!("{left} left in round {round}"));
        }
        assert_eq!(script.get("k"), Some(format!("1 left in round {round}")));
        for store in gone {
            script.add("k", store);
        }
        script.sim.world.network.loss = None;
    }
    script.rule_members(false);
    script.well();
}

/// A split while one replica is away; it catches up.
fn one_split(script: &mut Script) {
    for i in 0..30 {
        script.put(&format!("k{i:03}"), "value");
    }
    let (away, _) = script.follower("k000");
    script.part(&[away]);
    script.split("k015");
    let (_, left) = script.leader("k000");
    let (_, right) = script.leader("k020");
    assert_eq!(left.region.range.end, right.region.range.start, "neighbours");
    assert_ne!(left.region.id, right.region.id, "two of them");
    assert!(left.check_key(b"k020").is_err(), "a key of the other one is refused");
    assert_eq!(
        region_on(&script.sim.world, away, "k000"),
        region_on(&script.sim.world, away, "k020")
    );
    assert_eq!(script.get("k000").as_deref(), Some("value"));
    assert_eq!(script.get("k020").as_deref(), Some("value"));
    script.join();
    script.well();
    let store = script.store(away);
    let (_, left) = script.leader("k000");
    let here = left.region.peer_on(store).is_none()
        || region_on(&script.sim.world, away, "k000").is_some();
    assert!(here, "who was away knows of the split");
}

/// The leader has no lease while the members of its group change. Timestamps come all the same, and
/// nobody asks the group again and again when there will be one.
fn stamps_without_lease(script: &mut Script) {
    script.sim.world.plan.think = ms(5);
    // Longer than what was saved ahead lasts: it is saved anew now, and not while logs stand still.
    script.run(4_000);
    assert!(script.stamp(), "the placement driver runs");
    let (slot, view) = placement_leader(script);
    let store_id = script.free_store(&view.region);
    let until = script.sim.world.now() + ms(1_500);
    for node in &mut script.sim.world.nodes {
        node.stalled = Some((Actor::Log, until));
    }
    let learner = script.new_learner(store_id);
    script.sim.world.change_peers(slot, &view, vec![PeerChange::AddLearner(learner)]);
    script.run(30);
    let view = script.sim.world.nodes[slot].views().and_then(|views| views.get(view.region.id));
    let leased = view.is_some_and(|view| view.has_lease(script.sim.world.local(slot)));
    assert!(!leased, "the change is on its way");
    let before = script.sim.world.totals.messages;
    for _ in 0..6 {
        assert!(script.stamp(), "timestamps need no lease");
        script.run(5);
    }
    assert!(script.sim.world.now() < until, "they did not wait for it");
    let messages = script.sim.world.totals.messages - before;
    assert!(messages < 1_000, "{messages} messages for six timestamps");
    script.well();
}

/// The leader hands over its place and hears nobody from then on, so it believes that it still
/// leads. A request that writes nothing has no proposal that could fail.
fn deposed_leader(script: &mut Script) {
    let (old, view) = placement_leader(script);
    let heir = view.region.peers.iter().find(|peer| peer.id != view.peer.id).expect("three");
    let new = script.sim.world.stores[&heir.store_id];
    let others = (0..script.sim.world.nodes.len()).filter(|slot| *slot != old);
    script.sim.world.network.cut.extend(others.map(|slot| (slot, old)));
    script.sim.world.transfer_to(old, &view, heir.id);
    etcd::write_then_ask(&mut script.sim.world, new, old);
    script.until("both answers", etcd::are_callers_done);
    script.join();
}

/// Where the placement driver runs.
fn placement_leader(script: &Script) -> (Slot, Arc<RegionView>) {
    let led = |view: &Arc<RegionView>| view.is_leader() && view.region.id.is_system();
    let led = script
        .sim
        .world
        .nodes
        .iter()
        .enumerate()
        .find_map(|(slot, node)| Some((slot, node.views()?.all().into_iter().find(led)?)));
    led.expect("the placement driver runs")
}

/// The wall clock of the placement driver's node is two hours ahead for a moment. A timestamp
/// issued then still ages at the normal rate, on that node and under another leader.
fn clock_put_right(script: &mut Script) {
    let (slot, _) = placement_leader(script);
    script.sim.world.nodes[slot].clock.set_wall(2 * 3_600_000);
    let locked_at = script.time();
    script.sim.world.nodes[slot].clock.set_wall(0);
    script.run(20_000);
    let age = script.time() - locked_at;
    assert!((19_000..=21_000).contains(&age), "{age} ms after 20 seconds");

    script.sim.world.crash(slot, true);
    script.well();
    let locked_at = script.time();
    script.run(20_000);
    let age = script.time() - locked_at;
    // A new leader's time may stand still for as long as the bound was ahead.
    assert!((16_000..=21_000).contains(&age), "{age} ms after 20 seconds with another leader");
}

/// A log stands still, and its shard with it, once enough waits to be written.
fn log_stands_still(script: &mut Script) {
    script.put("k", "v");
    let (slot, view) = script.leader("k");
    let until = script.sim.world.now() + ms(15_000);
    script.sim.world.nodes[slot].stalled = Some((Actor::Log, until));
    let mut most = 0;
    while script.sim.world.now() < until {
        let header = RequestHeader::new(view.region.id, view.peer, view.region.epoch);
        let mut writes = Writes::new();
        writes.put(Cf::Default, b"l", b"of nobody");
        let only_in_term = None;
        let reply = ReplyTo::new(|_| {});
        let proposal = Proposal { header, writes, only_in_term, reply };
        script.sim.world.tell(slot, ShardInput::Propose(proposal));
        script.run(1);
        let core = script.sim.world.nodes[slot].core().expect("it runs");
        most = core.log_inbox.len().max(most);
    }
    assert!((1_000..3_000).contains(&most), "bounded queues: {most} writes waited for the log");
    script.well();
    assert_eq!(script.get("k").as_deref(), Some("v"));
}

/// A healthy cluster does things by itself at any moment: for some milliseconds nobody leads a part
/// that was just cut off, and that must not pass for a failure.
fn cut_while_looked_at(script: &mut Script) {
    script.put("k", "v");
    for i in 1..20 {
        let (slot, view) = script.leader("k");
        let cut = Bytes::from(format!("k{:03}", 20 - i));
        script.sim.world.ask_split(slot, &view, vec![cut]);
        script.run(i);
        script.sim.compare_all();
    }
}

/// The founder loses its replica of the system region right after others got theirs, and ends at
/// that moment, before anything else told it where they are. It finds the placement driver all the
/// same, also when it starts anew after the members have changed once more.
fn founder_leaves(script: &mut Script) {
    script.put("k", "v");
    script.rule_members(true);
    let founder = script.sim.world.stores[&StoreId::FOUNDER];
    if script.leader("k").1.region.peer_on(StoreId::FOUNDER).is_some() {
        leaves(script, &|world| region_of(world, "k"), StoreId::FOUNDER, &|script| script.run(100));
    }
    let system = |world: &World| led(world, RegionId::SYSTEM);
    leaves(script, &system, StoreId::FOUNDER, &|script| ends_as_it_leaves(script, founder));
    for power in [true, false] {
        script.until("a leader", |world| system(world).is_some());
        let (_, view) = system(&script.sim.world).expect("just seen");
        leaves(script, &system, view.region.peers[0].store_id, &|script| script.run(100));
        script.until("the founder finds the placement driver", |world| {
            let core = world.nodes[founder].process.as_ref().and_then(|p| p.core.as_ref());
            core.is_some_and(|core| core.calls.is_accepted())
        });
        script.sim.world.crash(founder, power);
    }
    script.rule_members(false);
    script.well();
}

/// Crashes the node as soon as its replica of the system region is gone. The node's record of other
/// stores is cleared, as if its last heartbeat had come before those stores existed.
fn ends_as_it_leaves(script: &mut Script, node: Slot) {
    for _ in 0..100 {
        script.sim.world.nodes[node].known.clear();
        script.run(1);
        let views = script.sim.world.nodes[node].views();
        if views.is_some_and(|views| views.get(RegionId::SYSTEM).is_none()) {
            return script.sim.world.crash(node, false);
        }
    }
}

/// The report of a former leader arrives after its successor has changed the members. New clients
/// are told of the new members before and after that.
fn late_report(script: &mut Script) {
    script.put("k", "v");
    script.rule_members(true);
    let (former, old) = script.leader("k");
    let (_, heir) = script.follower("k");
    script.transfer("k", heir);
    script.add("k", script.free_store(&old.region));
    assert_eq!(script.get_by(1, "k").as_deref(), Some("v"));
    let late = RegionReport::new(old.region.clone(), old.peer, old.term, old.applied);
    script.sim.world.report(former, Report::Leads(late));
    script.sim.world.report(former, Report::Lost(old.region.id));
    script.run(100);
    assert_eq!(script.get_by(2, "k").as_deref(), Some("v"));
    script.rule_members(false);
    script.well();
}

/// A region's leader, and where it is.
type Found = Option<(Slot, Arc<RegionView>)>;

fn led(world: &World, region: RegionId) -> Found {
    let mut views = world.nodes.iter().enumerate().filter_map(|(slot, node)| {
        let view = node.views()?.get(region)?;
        view.serves_reads.then_some((slot, view))
    });
    views.next()
}

fn region_of(world: &World, key: &str) -> Found {
    let mut regions = (0..world.nodes.len()).filter_map(|slot| region_on(world, slot, key));
    led(world, regions.next()?)
}

/// The region that `find` finds moves away from a store, to all others but the founder's. `after`
/// is what happens once the removal was asked for.
fn leaves(
    script: &mut Script,
    find: &dyn Fn(&World) -> Found,
    store: StoreId,
    after: &dyn Fn(&mut Script),
) {
    for _ in 0..100 {
        let Some((slot, view)) = find(&script.sim.world) else {
            script.run(50);
            continue;
        };
        let peers = &view.region.peers;
        let Some(leaving) = view.region.peer_on(store) else { return };
        let learner = peers.iter().find(|peer| peer.role == PeerRole::Learner);
        let is_free =
            |id: &&StoreId| **id != StoreId::FOUNDER && view.region.peer_on(**id).is_none();
        let free = script.sim.world.stores.keys().find(is_free);
        if let Some(learner) = learner {
            let voter = Peer { role: PeerRole::Voter, ..*learner };
            script.sim.world.change_peers(slot, &view, vec![PeerChange::AddVoter(voter)]);
        } else if let Some(free) = free.copied() {
            let learner = script.new_learner(free);
            script.sim.world.change_peers(slot, &view, vec![PeerChange::AddLearner(learner)]);
        } else if view.peer.store_id == store {
            let heir = peers.iter().find(|peer| peer.id != leaving.id).expect("it is not alone");
            script.sim.world.transfer_to(slot, &view, heir.id);
            // The store reports to the new leader.
            script.run(1_000);
        } else {
            script.sim.world.change_peers(slot, &view, vec![PeerChange::Remove(leaving.id)]);
            after(script);
            continue;
        }
        script.run(100);
    }
    panic!("liveness: {store} keeps its replica");
}

/// Its keys go from both regions, also where a power loss takes what was not synced, and none
/// beside.
fn delete_over_a_border(script: &mut Script) {
    let keys = ["a", "b", "c", "x", "y", "z"];
    keys.iter().for_each(|key| script.put(key, "v"));
    script.split("m");
    script.delete_range("b", "z");
    script.put("x", "later");
    for slot in 0..script.sim.world.nodes.len() {
        script.sim.world.crash(slot, true);
    }
    script.well();
    let left = keys.iter().filter_map(|key| Some((*key, script.get(key)?)));
    let left: Vec<_> = left.collect();
    let expected = [("a", "v"), ("x", "later"), ("z", "v")];
    assert_eq!(left, expected.map(|(key, value)| (key, value.to_owned())));
}

/// The leader's engine fails, one write later in each round. The node stops, another replica leads,
/// and no acknowledged write is missing when the node is back.
fn engine_fails(script: &mut Script) {
    for writes in 0..8 {
        let (slot, _) = script.leader("k");
        let life = script.sim.world.nodes[slot].life;
        script.sim.world.fail_engine(slot, writes);
        let value = format!("v{writes}");
        (0..=writes).for_each(|key| script.put(&format!("k{key}"), &value));
        script.until("the node stops", |world| world.nodes[slot].life > life);
        script.well();
        for key in 0..=writes {
            assert_eq!(script.get(&format!("k{key}")), Some(value.clone()), "it stays");
        }
    }
}

fn restart_of_everybody(script: &mut Script) {
    for i in 0..20 {
        script.put(&format!("k{i:03}"), "value");
    }
    for slot in 0..script.sim.world.nodes.len() {
        script.sim.world.crash(slot, true);
    }
    script.well();
    for i in 0..20 {
        assert_eq!(script.get(&format!("k{i:03}")).as_deref(), Some("value"), "it stays");
    }
}
