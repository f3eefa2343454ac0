//! Plans through a node: pages, several regions in one request, locks, deadlines and bad plans.

use futures_util::stream;
use proto::tikvpb::batch_commands_request::request::Cmd as Command;
use proto::tikvpb::batch_commands_response::response::Cmd as Answer;
use proto::tikvpb::{BatchCommandsRequest, batch_commands_request};
use proto::{coprocessor as cop, kvrpcpb};

use super::bench::{Client, one_node, prewrite};
use super::tidb_table::{
    entry, handles, insert, left_handles, look_up, request, row, rows, scan, send,
};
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
    lock_row(&mut client, 18).await;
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

async fn lock_row(client: &mut Client, handle: i64) {
    let mut lock = prewrite(client.ts().await, &[("primary", "")]);
    lock.mutations[0].key = row(handle).into();
    assert_eq!(client.prewrite(lock).await.errors, []);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_plan_tells_the_bytes_and_the_versions_that_it_read() {
    let (node, mut client) = one_node("tidb-figures-of-a-plan").await;
    for _ in 0..5 {
        insert(&mut client, 0..100).await;
    }
    let ts = client.ts().await;
    let seen = async |range| {
        let answer = send(&client, request(&client, &scan(false), range, ts)).await;
        let seen = answer.exec_details_v2.unwrap().scan_detail_v2.unwrap();
        (seen.processed_versions, seen.processed_versions_size, seen.total_versions)
    };
    let pair = row(0).len() as u64 + 17;
    assert_eq!(seen(rows(0..100)).await, (100, 100 * pair, 500));
    assert_eq!(seen(rows(7..8)).await, (1, pair, 1));

    lock_row(&mut client, 99).await;
    let ts = client.ts().await;
    let locked = send(&client, request(&client, &scan(false), rows(0..100), ts)).await;
    let seen = locked.exec_details_v2.unwrap().scan_detail_v2.unwrap();
    assert!(locked.locked.is_some() && locked.data.is_empty());
    assert_eq!(seen.processed_versions_size, 100 * pair);
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn each_point_plan_of_a_message_has_its_own_outcome() {
    let (node, mut client) = one_node("tidb-points").await;
    let before = client.ts().await;
    insert(&mut client, 0..10).await;
    lock_row(&mut client, 4).await;
    let ts = client.ts().await;
    let point = |handle, ts| request(&client, &scan(false), rows(handle..handle + 1), ts);
    let by_index = cop::KeyRange { start: entry(6).into(), end: entry(7).into() };
    let mut stale = point(1, ts);
    stale.context.as_mut().unwrap().region_epoch = Some(Default::default());
    let plans = [
        point(1, ts),
        point(2, ts),
        point(2, before),
        point(4, ts),
        point(77, ts),
        request(&client, &scan(true), by_index, ts),
        stale,
        point(3, ts),
    ];
    let command = |plan| batch_commands_request::Request { cmd: Some(Command::Coprocessor(plan)) };
    let requests = plans.map(command).to_vec();
    let message =
        BatchCommandsRequest { requests, request_ids: (0..8).collect(), ..<_>::default() };
    let answers = client.kv.batch_commands(stream::iter([message])).await;
    let mut answers = answers.unwrap().into_inner();
    let mut found = vec![String::new(); 8];
    while let Some(message) = answers.message().await.unwrap() {
        for (id, answer) in message.request_ids.into_iter().zip(message.responses) {
            let Some(Answer::Coprocessor(answer)) = answer.cmd else { panic!("{answer:?}") };
            found[id as usize] += &match (answer.locked, answer.region_error) {
                (Some(_), _) => "locked".to_owned(),
                (_, Some(_)) => "region".to_owned(),
                _ => format!("{:?}", handles(&answer.data)),
            };
        }
    }
    assert_eq!(found, ["[1]", "[2]", "[]", "locked", "[]", "[6]", "region", "[3]"]);
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_look_up_reads_the_rows_of_other_regions_and_leaves_a_locked_row() {
    let (node, mut client) = one_node("tidb-look-up").await;
    insert(&mut client, 0..100).await;
    lock_row(&mut client, 60).await;
    let split_keys = vec![row(0).into(), row(50).into()];
    let split =
        kvrpcpb::SplitRegionRequest { context: client.context(), split_keys, ..<_>::default() };
    let index = client.kv.split_region(split).await.unwrap().into_inner().regions.remove(0);
    client.context.region_id = index.id;
    client.context.region_epoch = index.region_epoch;
    client.context.peer = Some(index.peers[0]);
    let ts = client.ts().await;
    let entries = cop::KeyRange { start: entry(0).into(), end: entry(100).into() };
    let answer = eventually("all regions have a lease", async || {
        let answer = send(&client, request(&client, &look_up(), entries.clone(), ts)).await;
        (answer.region_error.is_none() && left_handles(&answer.data).len() <= 1).then_some(answer)
    })
    .await;
    assert_eq!(left_handles(&answer.data), [60]);
    assert_eq!(handles(&answer.data), (0..100).filter(|handle| *handle != 60).collect::<Vec<_>>());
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
    let late = eventually("the scan ends after a millisecond, and tells its rows", async || {
        let answer = send(&client, hasty.clone()).await;
        let rows = answer.exec_details_v2?.scan_detail_v2?.processed_versions;
        answer.region_error.filter(|_| rows > 0)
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
    let reversed = cop::KeyRange { start: row(3).into(), end: row(0).into() };
    let answer = send(&client, request(&client, &scan(false), reversed, ts)).await;
    assert_eq!(answer.other_error, "range 1 of a request does not end behind its start");
    let answer = send(&client, request(&client, &scan(false), rows(0..3), ts)).await;
    assert_eq!(handles(&answer.data), [0, 1, 2]);
    node.stop().await;
}
