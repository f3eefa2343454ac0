//! The home of the placement driver over a store whose mailbox the test empties: what is proposed
//! is answered when the test says so, or never.

use std::pin::pin;

use futures_util::FutureExt;
use placement::etcd::EtcdWrite;
use placement::{WINDOW_MS, no_etcd_keys};
use proto::etcdserverpb::{DeleteRangeRequest, PutRequest};
use proto::pdpb;

use super::*;
use crate::testing::{CLUSTER, leading, proposed, report};

/// Timeout for results that should be immediate, long enough for any machine.
const AT_ONCE: Duration = Duration::from_secs(10);

async fn allocate(host: &PlacementHost) -> Result<u64, HostError> {
    let header = Some(pdpb::RequestHeader { cluster_id: CLUSTER.0, ..Default::default() });
    let request = pdpb::AllocIdRequest { header, count: 1 };
    Ok(host.write(|placement| placement.alloc_id(&request)).await?.id)
}

#[tokio::test]
async fn no_call_waits_for_a_leader_that_lost_its_group() {
    let (host, next) = leading(5);
    let mut timestamp = pin!(host.timestamps(1));
    assert!(timestamp.as_mut().now_or_never().is_none(), "a bound is to be saved");
    let mut behind = pin!(allocate(&host));
    assert!(behind.as_mut().now_or_never().is_none(), "it waits for its turn");
    let _unanswered = proposed(next).await;
    host.step_down();
    let timestamp = tokio::time::timeout(AT_ONCE, timestamp).await;
    let is_unknown = matches!(timestamp, Ok(Err(HostError::Region(RegionError::Undetermined))));
    assert!(is_unknown, "{timestamp:?}");
    let behind = tokio::time::timeout(AT_ONCE, behind).await;
    assert!(matches!(behind, Ok(Err(HostError::NotLeader(_)))), "{behind:?}");
}

#[tokio::test]
async fn timestamps_go_on_while_their_next_bound_is_being_saved() {
    let (host, mut next) = leading(5);
    let began_ms = host.wall_ms();
    let mut founded = pin!(host.write(|rows| Ok(rows.plan_tso_window(began_ms, 1))));
    assert!(founded.as_mut().now_or_never().is_none(), "it is to be written");
    proposed(&mut next).await.reply.answer(Ok(()));
    founded.await.expect("it is written");

    let now = host.now();
    let take = |wall_ms| host.take_timestamps(now, wall_ms, 1).expect("it leads").1;
    let bound_ms = began_ms + WINDOW_MS;
    take(bound_ms - 1).expect("it lies below the bound");
    let on_its_way = tokio::time::timeout(AT_ONCE, proposed(&mut next)).await;
    take(bound_ms - 1).expect("nobody waits for the disk");
    on_its_way.expect("the next bound is saved").reply.answer(Ok(()));
    let passed = async {
        while take(bound_ms).is_err() {
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(AT_ONCE, passed).await.expect("the old bound is none any more");
}

#[tokio::test]
async fn a_change_planned_in_one_term_is_not_written_in_another() {
    let (host, mut next) = leading(5);
    let mut planned = pin!(allocate(&host));
    assert!(planned.as_mut().now_or_never().is_none(), "what proposes it has not run yet");
    host.step_down();
    host.lead_with(&report(7), no_etcd_keys(CLUSTER)).expect("there are no rows");
    let outcome = tokio::time::timeout(AT_ONCE, planned).await;
    assert!(matches!(outcome, Ok(Err(HostError::NotLeader(_)))), "{outcome:?}");
    assert!(next().is_none(), "nothing was proposed");
}

/// How long the placement driver is held up.
fn held(host: &PlacementHost, hold: impl FnOnce(&mut Placement)) -> Duration {
    let held = host.update(|placement| {
        let begun = std::time::Instant::now();
        hold(placement);
        begun.elapsed()
    });
    held.expect("it leads")
}

/// The shortest of some tries: a machine that does other things meanwhile only adds to it. So
/// does glibc's `malloc`, which sorts up to 10,000 freed chunks in a call until all are in bins.
fn shortest(held: impl FnMut(u32) -> Duration) -> Duration {
    (0..=200).map(held).min().expect("there are tries")
}

#[tokio::test]
#[ignore = "a limit of latency: ./x hunt"]
async fn calls_of_etcd_release_the_placement_driver_in_time() {
    const KEYS: usize = 60_000;
    let (host, _next) = leading(5);
    let put = |i: usize| {
        let key = format!("key/{i:06}").into();
        EtcdWrite::Put(PutRequest { key, value: "value".into(), ..Default::default() })
    };
    let written = |mut keys: EtcdKeys, writes: &[EtcdWrite]| {
        let rows = keys.plan(writes, host.now(), host.wall_ms()).rows;
        rows.iter().for_each(|(key, value)| keys.apply(key, value).expect("it was planned"));
        keys
    };
    let puts: Vec<_> = (0..KEYS).map(put).collect();
    let full = puts.chunks(1_000).fold(no_etcd_keys(CLUSTER), written);
    let all = DeleteRangeRequest { key: "key/".into(), range_end: "key0".into(), prev_kv: false };
    let empty = written(full.clone(), &[EtcdWrite::DeleteRange(all)]);

    let copy = shortest(|_| held(&host, |placement| drop(placement.etcd())));
    let mut before = Vec::new();
    let follow = shortest(|round| {
        let keys = if round % 2 == 1 { full.clone() } else { empty.clone() };
        held(&host, |placement| before.push(placement.etcd_follow(keys)))
    });
    assert_eq!(host.read(|placement| placement.etcd().size().events), Ok(2 * KEYS));
    println!("a copy {copy:?}, the deletion of {KEYS} keys {follow:?}");
    // Without optimization, and on a busy machine.
    assert!(copy.max(follow) < Duration::from_millis(1), "{copy:?}, {follow:?}");
}

#[tokio::test]
async fn the_placement_driver_answers_while_rules_are_worked_on() {
    let (host, _next) = leading(5);
    let (began, has_begun) = tokio::sync::oneshot::channel();
    let (go_on, may_go_on) = std::sync::mpsc::channel();
    let long_work = host.read_rules(move |_| {
        began.send(()).expect("the test waits");
        may_go_on.recv_timeout(AT_ONCE).is_ok()
    });
    let other_call = async {
        has_begun.await.expect("the work begins");
        host.read(|_| go_on.send(())).expect("it leads")
    };
    let (was_in_time, _) = tokio::join!(long_work, other_call);
    assert_eq!(was_in_time, Ok(true));
}
