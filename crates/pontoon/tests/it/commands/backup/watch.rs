//! `pontoon watch`, and the feed behind it.

use std::io::Read;
use std::process::{Command, Stdio};

use proto::kvrpcpb::DeleteRangeRequest;
use proto::pdpb::UpdateGcSafePointRequest;
use proto::pdpb::pd_client::PdClient;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};

use super::*;
use crate::commands::node::PONTOON;

impl Cluster {
    pub(super) async fn now(&self) -> TimeStamp {
        self.db.timestamp().await.expect("a timestamp")
    }

    /// Puts pairs, and deletes the keys without a value.
    pub(super) async fn change(&self, changes: &[(&str, Option<&str>)]) -> TimeStamp {
        let mut txn = self.db.begin(TxnOptions::default()).await.expect("begun");
        for (key, value) in changes {
            match value {
                Some(value) => txn.put(key.as_bytes(), value.to_string()).await,
                None => txn.delete(key.as_bytes()).await,
            }
            .expect("buffered");
        }
        txn.commit().await.expect("committed").expect("something was written")
    }

    /// Deletes a range of the first region, with its history.
    pub(super) async fn delete_range(&self, start: &'static str, end: &'static str) {
        let (context, mut store) = self.first_region().await;
        let request = DeleteRangeRequest {
            context,
            start_key: start.into(),
            end_key: end.into(),
            notify_only: false,
        };
        let answer = store.kv_delete_range(request).await.expect("an answer").into_inner();
        assert_eq!(answer, Default::default());
    }

    fn watch(&self, args: &[&str]) -> Output {
        pontoon(&[&["watch", "--addr", self.node.address(), "--until", "now"], args].concat())
    }

    pub(super) fn begin_watch(&self, args: &[&str]) -> Child {
        let mut watch = Command::new(PONTOON);
        watch.args(["watch", "--addr", self.node.address()]).args(args);
        watch.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("it is built")
    }

    /// The events up to now, without checkpoints and times.
    pub(super) fn events(&self, args: &[&str]) -> Vec<Value> {
        let output = self.watch(&[args, &["--json"]].concat());
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        let lines = String::from_utf8(output.stdout).expect("text");
        let mut events: Vec<Value> =
            lines.lines().map(|line| line.parse().expect("JSON")).collect();
        let ts = |event: &Value| event["ts"].as_str().expect("jq rounds a number").parse().ok();
        assert!(
            events.iter().map(ts).collect::<Option<Vec<u64>>>().is_some_and(|it| it.is_sorted())
        );
        assert_eq!(events.last().map(|event| &event["type"]), Some(&json!("checkpoint")));
        events.retain(|event| event["type"] != "checkpoint");
        let content = |event: Value| match event.get("changes") {
            Some(changes) => changes.clone(),
            None => json!([event["type"], event["start"], event["end"]]),
        };
        events.into_iter().map(content).collect()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_watch_has_transactions_in_order_and_the_ranges_deleted_in_its_absence() {
    let cluster = Cluster::start(ApiVersion::V1).await;
    cluster.change(&[("k1", Some("old"))]).await;
    cluster.cut(&["k5"]).await;
    let from = cluster.now().await.0.to_string();
    let long = "v".repeat(300);
    cluster.change(&[("k7", Some(&long)), ("k1", Some("zwölf\n")), ("other", Some(""))]).await;
    cluster.delete_range("a", "k0").await;
    cluster.change(&[("k7", None), ("k8", Some("\0"))]).await;
    let wanted = [
        json!([
            { "key": "k1", "value": "zwölf\n", "old_value": "old" },
            { "key": "k7", "value": long, "old_value": null },
        ]),
        json!(["range-deleted", "k", "k0"]),
        json!([
            { "key": "k7", "value": null, "old_value": long },
            { "key": "k8", "value": "\\x00", "old_value": null },
        ]),
    ];
    assert_eq!(cluster.events(&["k", "--from", &from, "--old-values"]), wanted);
    let text = String::from_utf8(cluster.watch(&["k8", "--from", &from]).stdout).expect("text");
    assert!(text.contains("Z\n  put \"k8\"  \"\\x00\"\ncheckpoint "), "{text}");
    let checkpoint = text.split_whitespace().last().expect("a checkpoint");
    cluster.change(&[("k9", Some("new"))]).await;
    assert_eq!(cluster.events(&["--from", checkpoint]), [json!([{ "key": "k9", "value": "new" }])]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_named_watch_goes_on_where_it_ended_and_holds_collection_back() {
    let cluster = Cluster::start_with(ApiVersion::V2, "[gc]\npoll-interval = '100ms'").await;
    let start = cluster.now().await.0.to_string();
    let refused = |args: &[&str]| {
        let output = cluster.watch(args);
        assert_eq!((output.status.code(), &output.stdout[..]), (Some(1), &b""[..]), "{args:?}");
        String::from_utf8(output.stderr).expect("text")
    };
    assert!(refused(&["--name", "index"]).contains("a first run needs a start"));
    assert_eq!(cluster.events(&["--name", "index", "--from", "0"]), [Value::Null; 0]);
    cluster.must(&["keyspaces", "create", "shop"]);
    for value in ["1", "2"] {
        cluster.change(&[("k", Some(value))]).await;
        for others in [&["j"][..], &["--keyspace", "shop"]] {
            let error = refused(&[others, &["--name", "index"]].concat());
            assert!(error.contains("belongs to a watch of other keys"), "{error}");
        }
        assert_eq!(cluster.events(&["--name", "index"]), [json!([{ "key": "k", "value": value }])]);
    }
    for (from, warns) in [(&[][..], false), (&["--from", "now"][..], true)] {
        let output = cluster.watch(&[from, &["--name", "index"]].concat());
        let errors = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success() && errors.contains("--from skips") == warns, "{errors}");
    }
    let held = cluster.db.checkpoint_of("index").await.expect("an answer").expect("a hold");
    let mut pd = PdClient::connect(cluster.url()).await.expect("it serves");
    let header = Some(proto::pdpb::RequestHeader {
        cluster_id: cluster.db.link().placement().cluster_id(),
        ..<_>::default()
    });
    let request = UpdateGcSafePointRequest { header, safe_point: held.0 };
    pd.update_gc_safe_point(request).await.expect("an answer");
    until("the store knows the safe point", async || {
        !cluster.watch(&["--from", &start]).status.success()
    })
    .await;
    let error = refused(&["--from", &start]);
    assert!(error.contains(&format!("are collected: the GC safe point is {}", held.0)), "{error}");
    cluster.db.forget_watch("index").await.expect("an answer");
    assert_eq!(cluster.db.checkpoint_of("index").await, Ok(None));
    for (args, cause) in
        [(["--from", "2999-01-01"], "ahead"), (["--from", "soon"], "write a timestamp")]
    {
        assert!(refusal(&args, cluster.watch(&args)).contains(cause), "{args:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_named_watch_that_cannot_save_its_checkpoint_fails() {
    let cluster = Cluster::start(ApiVersion::V1).await;
    let watch = cluster.begin_watch(&["--name", "index", "--from", "now"]);
    until("the watch has a hold", async || {
        cluster.db.checkpoint_of("index").await.expect("an answer").is_some()
    })
    .await;
    drop(cluster.node);
    let error = failure_at_signal(watch).await;
    assert!(error.contains("the checkpoint is not saved"), "{error}");
}

/// The standard error of a watch that SIGTERM ends with 1. Its output is not read.
async fn failure_at_signal(mut watch: Child) -> String {
    kill_process(Pid::from_child(&watch), Signal::TERM).expect("it is our child");
    until("the watch ends", async || watch.try_wait().expect("it is our child").is_some()).await;
    let output = watch.wait_with_output().expect("it has ended");
    let error = String::from_utf8(output.stderr).expect("text");
    assert_eq!(output.status.code(), Some(1), "{error}");
    error
}

#[tokio::test(flavor = "multi_thread")]
async fn a_watch_that_is_interrupted_before_its_end_fails_also_if_nobody_reads() {
    let cluster = Cluster::start(ApiVersion::V1).await;
    cluster.put_txn(kilobytes("long", 2_000)).await;
    for (from, cause) in [("now", "interrupted before --until"), ("0", "output is incomplete")] {
        let mut watch = cluster.begin_watch(&["--from", from, "--until", "2999-01-01"]);
        watch.stdout.as_mut().expect("a pipe").read_exact(&mut [0]).expect("the watch prints");
        let error = failure_at_signal(watch).await;
        assert!(error.contains(cause), "{error}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_watch_that_ends_before_a_range_was_deleted_warns_of_the_lost_history() {
    let cluster = Cluster::start(ApiVersion::V1).await;
    let until = cluster.change(&[("k", Some("v"))]).await.0.to_string();
    cluster.delete_range("k", "l").await;
    for (prefix, is_lost) in [("k", true), ("m", false)] {
        let watch = cluster.begin_watch(&[prefix, "--from", "0", "--until", &until]);
        let told = String::from_utf8(watch.wait_with_output().expect("it ends").stderr);
        assert_eq!(told.expect("text").contains("deleted with its history"), is_lost, "{prefix}");
    }
}
