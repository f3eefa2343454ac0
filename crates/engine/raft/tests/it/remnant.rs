//! A group that has lost its majority for ever, and what is left of it.

use base::{EntryKind, PeerId};
use bytes::Bytes;
use pontoon_raft as raft;
use raft::{
    Body, ConfChange, ConfState, Config, Leave, LogPos, MemberChange, MemoryStorage, Message,
    RawNode, Role,
};

const A: PeerId = PeerId(1);
const B: PeerId = PeerId(2);
const C: PeerId = PeerId(3);

fn node(id: PeerId, voters: &[PeerId]) -> (RawNode, MemoryStorage) {
    let voters = voters.iter().copied();
    let storage = MemoryStorage::starting_at(LogPos { index: 5, term: 5 }, voters);
    let config = Config { applied: 5, ..Config::new(id) };
    (RawNode::new(config, Box::new(storage.clone())).expect("starts"), storage)
}

/// Does all there is to do. Messages go nowhere, but for those to `other`, which are returned.
fn settle(node: &mut RawNode, storage: &MemoryStorage, other: PeerId) -> Vec<Message> {
    let mut sent = Vec::new();
    while node.has_ready() {
        let ready = node.ready();
        sent.extend(ready.messages);
        if let Some(persist) = ready.persist {
            storage.write(&persist);
            node.persisted(persist.ticket);
            sent.extend(persist.then);
        }
        if let Some(last) = ready.committed.last() {
            node.applied(last.index);
        }
    }
    sent.retain(|message| message.to == other);
    sent
}

#[test]
fn the_last_of_three_goes_on_alone() {
    let (mut node, storage) = node(C, &[A, B, C]);
    node.campaign();
    settle(&mut node, &storage, A);
    assert_ne!(node.role(), Role::Leader, "one of three decides nothing");
    assert!(!node.go_on_without(&[A]), "B and C are a majority");
    assert!(!node.go_on_without(&[A, B, C]), "nobody would be left");
    assert!(node.go_on_without(&[A, B]));
    node.campaign();
    settle(&mut node, &storage, A);
    assert_eq!(node.role(), Role::Leader);

    let changes = vec![MemberChange::AddLearner(A), MemberChange::AddLearner(B)];
    let enter = ConfChange::Enter { changes, leave: Leave::OnRequest };
    for change in [enter, ConfChange::Leave] {
        let data = Bytes::from_static(b"what the driver makes of it");
        let (_, index) =
            node.propose_conf_change(EntryKind::ConfChangeV2, data, &change).expect("it leads");
        settle(&mut node, &storage, A);
        assert!(node.committed() >= index && node.goes_on_alone());
        node.apply_conf_change(index, &change).expect("it fits");
    }
    assert!(!node.goes_on_alone(), "the lost ones have no vote any more");
    let mut left = ConfState::of_voters([C]);
    left.learners = vec![A, B];
    assert_eq!(node.status().conf, left);
}

/// Two nodes of five are left: each needs the other's vote, and the node with the shorter log does
/// not lead.
#[test]
fn surviving_members_decide_together() {
    let voters = [A, B, C, PeerId(4), PeerId(5)];
    let (mut one, one_storage) = node(A, &voters);
    let (mut two, two_storage) = node(B, &voters);
    let lost = [C, PeerId(4), PeerId(5)];
    assert!(one.go_on_without(&lost) && two.go_on_without(&lost));
    one.campaign();
    let mut sent = settle(&mut one, &one_storage, B);
    assert_eq!(one.role(), Role::PreCandidate, "it needs the vote of the other");
    assert!(sent.iter().any(|message| matches!(message.body, Body::PreVote { .. })));
    while !sent.is_empty() {
        sent.drain(..).for_each(|message| two.step(message).expect("it is for it"));
        let answers = settle(&mut two, &two_storage, A);
        answers.into_iter().for_each(|message| one.step(message).expect("it is for it"));
        sent = settle(&mut one, &one_storage, B);
    }
    assert_eq!((one.role(), two.leader()), (Role::Leader, Some(A)));
    assert_eq!(one.committed(), 6, "both have its first entry");
}
