//! Plans through a node: pages, several regions in one request, locks, deadlines and bad plans.

use proto::{coprocessor as cop, kvrpcpb};

use super::bench::{Client, one_node, prewrite};
use super::tidb_table::{handles, insert, request, row, rows, scan, send};
use crate::patience::eventually;

#[tokio::test(flavor = "multi_thread")]
async fn the_pages_of_a_scan_have_each_row_once() {
    let (node, mut client) = one_node("tidb-pages").await;
    insert(&mut client, 0..1_000).await;
    let ts = client.ts().await;
    let mut left = rows(0..i64::MAX);
    let mut pages = Vec::new();
    loop {
        let whole = request(&client, &scan(false), left.clone(), ts);
        let page = send(&client, cop::Request { paging_size: 128, ..whole }).await;
        pages.push(handles(&page.data));
        let Some(covered) = page.range else { break };
        assert!(covered.start == left.start && covered.end > left.start, "{covered:?}");
        left.start = covered.end;
    }
    assert!(pages.len() > 1);
    assert_eq!(pages.concat(), (0..1_000).collect::<Vec<_>>());
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn each_task_of_a_request_has_its_own_outcome() {
    let (node, mut client) = one_node("tidb-tasks").await;
    insert(&mut client, 0..20).await;
    let mut lock = prewrite(client.ts().await, &[("primary", "")]);
    lock.mutations[0].key = row(18).into();
    assert_eq!(client.prewrite(lock).await.errors, []);
    let old_epoch = client.context.region_epoch;
    let split = kvrpcpb::SplitRegionRequest {
        context: client.context(),
        split_keys: vec![row(10).into()],
        ..Default::default()
    };
    let parts = client.kv.split_region(split).await.unwrap().into_inner().regions;
    let task = |task_id, part: usize, range| cop::StoreBatchTask {
        region_id: parts[part].id,
        region_epoch: parts[part].region_epoch,
        peer: Some(parts[part].peers[0]),
        ranges: vec![range],
        task_id,
        ..Default::default()
    };
    let tasks = vec![
        task(1, 1, rows(10..13)),
        task(2, 1, rows(15..20)),
        cop::StoreBatchTask { region_epoch: old_epoch, ..task(3, 1, rows(10..13)) },
        task(4, 0, rows(5..13)),
    ];
    let main = task(0, 0, rows(0..2));
    let context = kvrpcpb::Context {
        region_id: main.region_id,
        region_epoch: main.region_epoch,
        peer: main.peer,
        ..Default::default()
    };
    let mut client = Client { context, ..client };
    let ts = client.ts().await;
    let request = cop::Request { tasks, ..request(&client, &scan(false), rows(0..2), ts) };
    let mut answer = eventually("both regions have a leader", async || {
        let answer = send(&client, request.clone()).await;
        let served = answer.batch_responses.iter().filter(|task| task.region_error.is_none());
        (answer.region_error.is_none() && served.count() >= 3).then_some(answer)
    })
    .await;
    assert_eq!(handles(&answer.data), [0, 1]);
    answer.batch_responses.sort_by_key(|task| task.task_id);
    let [served, locked, stale, beyond] = &answer.batch_responses[..] else { panic!("{answer:?}") };
    assert_eq!(handles(&served.data), [10, 11, 12]);
    assert_eq!(locked.locked.as_ref().unwrap().key, row(18));
    assert!(stale.region_error.as_ref().unwrap().epoch_not_match.is_some(), "{stale:?}");
    assert!(beyond.other_error.contains("Request range exceeds bound"), "{beyond:?}");
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_plan_ends_at_its_deadline() {
    let (node, mut client) = one_node("tidb-deadline").await;
    insert(&mut client, 0..20_000).await;
    let ts = client.ts().await;
    let patient = request(&client, &scan(false), rows(0..i64::MAX), ts);
    assert_eq!(handles(&send(&client, patient.clone()).await.data).len(), 20_000);
    client.context.max_execution_duration_ms = 1;
    let hasty = cop::Request { context: client.context(), ..patient };
    let late = eventually("the scan takes more than a millisecond", async || {
        send(&client, hasty.clone()).await.region_error
    });
    assert_eq!(late.await.server_is_busy.unwrap().reason, "deadline is exceeded");
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_bad_plan_is_refused_with_a_text_and_the_node_serves_on() {
    let (node, mut client) = one_node("tidb-bad-plans").await;
    insert(&mut client, 0..3).await;
    let ts = client.ts().await;
    let mut long = scan(false);
    long.executors = vec![long.executors[0].clone(); 20_000];
    let mut unknown = scan(false);
    unknown.executors[0].tp = 99;
    for (plan, text) in
        [(long, "a plan of 20000 executors, more than 64"), (unknown, "unknown executor 99")]
    {
        let answer = send(&client, request(&client, &plan, rows(0..3), ts)).await;
        assert_eq!((&answer.other_error[..], answer.data.len()), (text, 0));
    }
    let answer = send(&client, request(&client, &scan(false), rows(0..3), ts)).await;
    assert_eq!(handles(&answer.data), [0, 1, 2]);
    node.stop().await;
}
