//! Stores are lost with the majority of a region, or with all its replicas; and a region grows from
//! one voter while a store dies.

use std::time::Duration;

use base::{PeerRole, RegionId, StoreId};
use node::PlacementHost;
use proto::pdpb;

use super::script::{Script, region_on};
use super::{Scenario, Told};
use crate::cluster::platform::Slot;
use crate::cluster::platform::executor::Owner;
use crate::cluster::platform::messages::header;
use crate::cluster::world::World;

const STORIES: [Told; 2] = [
    ("a_recovery_closes_a_hole_and_restores_a_majority", 6, recovery),
    ("a_store_dies_as_one_voter_becomes_three", 3, growth),
];

pub(super) fn all() -> Vec<Scenario> {
    super::told(&STORIES)
}

/// The node that runs the placement driver.
fn driver(world: &World) -> Option<(Slot, PlacementHost)> {
    world.nodes.iter().enumerate().find_map(|(slot, node)| {
        let host = node.process.as_ref()?.core.as_ref()?.calls.placement();
        host.term().map(|_| (slot, host.clone()))
    })
}

/// Moves the region of `key` to exactly these stores.
fn place(script: &mut Script, key: &str, stores: &[StoreId]) {
    let before = script.leader(key).1.region.clone();
    for store in stores.iter().filter(|store| before.peer_on(**store).is_none()) {
        script.add(key, *store);
    }
    let heir = script.leader(key).1.region.peer_on(stores[0]).expect("just added").id;
    script.transfer(key, heir);
    for peer in before.peers.iter().filter(|peer| !stores.contains(&peer.store_id)) {
        script.remove(key, peer.store_id);
    }
}

/// Three of six stores are lost: all replicas of the last region, and two of the middle region. The
/// store that makes the empty region loses its power while doing so.
fn recovery(script: &mut Script) {
    script.rule_members(true);
    script.split("g");
    script.split("p");
    let (slot, _) = driver(&script.sim.world).expect("all is well");
    let system = script.sim.world.nodes[slot].views().and_then(|views| views.get(RegionId::SYSTEM));
    let system = system.expect("the placement driver has a replica").region.clone();
    let stores = script.sim.world.stores.keys().copied();
    let (left, lost): (Vec<_>, Vec<_>) = stores.partition(|id| system.peer_on(*id).is_some());
    place(script, "a", &left);
    place(script, "h", &[lost[0], lost[1], left[2]]);
    place(script, "x", &lost);
    script.put("a", "kept");
    script.put("h", "rescued");
    // The history allows no lost write, so the survivor gets all entries first.
    script.run(2_000);
    for store in &lost {
        script.sim.world.is_damaged(script.sim.world.stores[store]);
    }
    script.rule_members(false);
    script.run(21_000);

    let (slot, host) = driver(&script.sim.world).expect("it has lost no member");
    let begin = async move {
        let ids = pdpb::AllocIdRequest { header: header(), count: 100 };
        let end = host.write(|p| p.alloc_id(&ids)).await.expect("it has a majority").id + 1;
        let begun = host.update(|placement| {
            let begun =
                placement.begin_unsafe_recovery(&lost, true, Duration::from_secs(300), host.now());
            placement.give_recovery_ids(end - 100..end);
            begun
        });
        begun.expect("it still leads").expect("the stores are silent");
    };
    script.sim.world.executor.spawn(Owner::Node(slot), Box::pin(begin));
    let founder = |world: &World| {
        let mut slots = 0..world.nodes.len();
        slots.find(|slot| region_on(world, *slot, "x").is_some())
    };
    script.until("an empty region", |world| founder(world).is_some());
    script.restart(founder(&script.sim.world).expect("just seen"), true);
    assert_eq!(script.get("x"), None);
    script.put("x", "new");
    assert_eq!(script.get("h").as_deref(), Some("rescued"));
    assert_eq!(script.get("a").as_deref(), Some("kept"));
}

/// A store dies at the moment at which its learner gets a vote. The region keeps its majority.
fn growth(script: &mut Script) {
    script.put("k", "v");
    script.rule_members(true);
    let (leader, view) = script.leader("k");
    for peer in view.region.peers.iter().filter(|peer| peer.id != view.peer.id) {
        script.remove("k", peer.store_id);
    }
    script.rule_members(false);
    let promoted = |world: &World| {
        let region = world.nodes[leader].views()?.get(view.region.id)?.region.clone();
        let mut others = region.peers.iter().filter(|peer| peer.id != view.peer.id);
        others.find(|peer| peer.role != PeerRole::Learner).map(|peer| peer.store_id)
    };
    let store = (0..60_000).find_map(|_| {
        script.run(1);
        promoted(&script.sim.world)
    });
    let slot = script.sim.world.stores[&store.expect("liveness: no learner is promoted")];
    script.sim.world.nodes[slot].held = true;
    script.sim.world.crash(slot, false);
    script.put("k", "written without that store");
}
