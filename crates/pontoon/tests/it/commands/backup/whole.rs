//! A command that says "done" has left all rows, and no others.

use proto::import_sstpb::import_sst_client::ImportSstClient;
use proto::import_sstpb::{self as import, write_request::Chunk};
use proto::kvrpcpb;

use super::*;

fn pairs(rows: &[(&str, &str)]) -> Vec<Pair> {
    let pair = |(key, value): &(&str, &str)| Pair {
        key: key.to_string().into(),
        value: value.to_string().into(),
    };
    rows.iter().map(pair).collect()
}

impl Cluster {
    async fn import(&self, key: &'static str, ts: TimeStamp) {
        let (context, _) = self.first_region().await;
        let Context { region_id, region_epoch, .. } = context.clone().expect("a context");
        let meta = import::SstMeta {
            uuid: vec![7; 16].into(),
            region_id,
            region_epoch,
            ..Default::default()
        };
        let pairs = vec![import::Pair { key: key.into(), value: "imported".into(), op: 0 }];
        let chunks =
            [Chunk::Meta(meta), Chunk::Batch(import::WriteBatch { commit_ts: ts.0, pairs })];
        let requests =
            chunks.map(|chunk| import::WriteRequest { chunk: Some(chunk), context: None });
        let mut store = ImportSstClient::connect(self.url()).await.expect("it serves");
        let ssts =
            store.write(tokio_stream::iter(requests)).await.expect("written").into_inner().metas;
        let answer = store.multi_ingest(import::MultiIngestRequest { context, ssts }).await;
        assert_eq!(answer.expect("answered").into_inner().error, None);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn changes_that_leave_no_record_are_in_the_next_incremental_backup() {
    let old = Cluster::start(ApiVersion::V1).await;
    old.put_txn(["a1", "b1", "c1"].into_iter().map(|key| (key.to_owned(), "v".to_owned()))).await;
    let early = old.db.timestamp().await.expect("a timestamp");
    let mut last = old.backup();
    let (context, mut store) = old.first_region().await;
    // Each kind of change alone, so that none hides behind another.
    for change in 0..3 {
        match change {
            0 => {
                let (start_key, end_key, context) = ("a".into(), "b".into(), context.clone());
                let request =
                    kvrpcpb::DeleteRangeRequest { context, start_key, end_key, notify_only: false };
                store.kv_delete_range(request).await.expect("deleted");
            }
            1 => {
                let request = kvrpcpb::UnsafeDestroyRangeRequest {
                    context: None,
                    start_key: "b".into(),
                    end_key: "c".into(),
                };
                store.unsafe_destroy_range(request).await.expect("destroyed");
            }
            _ => old.import("d1", early).await,
        }
        let next = last.with_file_name(format!("change-{change}"));
        let printed = old.must(&["backup", "--since", text(&last), "--to", text(&next)]);
        assert!(printed.contains("UTC: 1, files: 1"), "{printed}");
        last = next;
    }
    let new = Cluster::start(ApiVersion::V1).await;
    new.must(&["restore", "--from", text(&last)]);
    assert_eq!(new.txn_rows(None).await, pairs(&[("c1", "v"), ("d1", "imported")]));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_that_is_begun_anew_leaves_no_key_out() {
    let old = Cluster::start(ApiVersion::V1).await;
    old.put_raw(kilobytes("k", 4_000)).await;
    let folder = old.backup_folder();
    old.must(&["backup", "--to", text(&folder), "--limit", "1"]);
    let (new, from) = (Cluster::start(ApiVersion::V1).await, ["restore", "--from", text(&folder)]);
    let first = new.begin(&[&from[..], &["--limit", "1"]].concat());
    until("rows are restored", async || !new.raw_rows("", "").await.is_empty()).await;
    let error = places::interrupt(first);
    assert!(error.contains("the same command resumes it"), "{error}");
    let error = new.refused(&[&from[..], &["--to-key", "l"]].concat());
    assert!(error.contains("another restore is unfinished here"), "{error}");
    let half = new.backup();
    for args in
        [["backup", "verify", text(&half)], ["backup", "--to", &format!("{}2", text(&half))]]
    {
        assert!(new.notices(&args).contains("cluster was unfinished"), "{args:?}");
    }

    // A row that no run of the restore has written is not overwritten.
    new.db.raw().put(b"k00001", "a client's", 0).await.expect("put");
    assert!(new.refused(&from).contains("such as the key \"k00001\""));
    new.db.raw().delete_range(b"", b"k00500").await.expect("deleted");
    new.must(&from);
    assert!(new.raw_rows("", "").await == old.raw_rows("", "").await);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_into_which_a_client_writes_does_not_say_done() {
    let old = Cluster::start(ApiVersion::V1).await;
    old.put_raw(kilobytes("k", 3_000)).await;
    let folder = old.backup_folder();
    old.must(&["backup", "--to", text(&folder), "--limit", "1"]);
    let new = Cluster::start(ApiVersion::V1).await;
    let restore = new.begin(&["restore", "--from", text(&folder), "--limit", "1"]);
    until("rows are restored", async || !new.raw_rows("", "").await.is_empty()).await;
    new.db.raw().delete(b"k00002").await.expect("deleted");
    let error = refusal(&[], restore.wait_with_output().expect("it ends"));
    assert!(error.contains("checksum differs from the backup's at the key \"k00002\""), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn raw_keys_of_every_family_and_shape_are_kept_apart_from_transactions() {
    let old = Cluster::start(ApiVersion::V1).await;
    old.put_txn(kilobytes("t", 3)).await;
    let ts = old.db.timestamp().await.expect("a timestamp");
    let like_a_version =
        [&base::codec::encode_bytes(b"t00001")[..], &(!ts.0).to_be_bytes()].concat();
    let keys = [("default", &like_a_version[..]), ("lock", b"x"), ("write", b"y")];
    let (context, mut store) = old.first_region().await;
    for (cf, key) in keys {
        let (context, key, cf) = (context.clone(), key.to_vec().into(), cf.to_owned());
        let put =
            kvrpcpb::RawPutRequest { context, key, value: "raw".into(), cf, ..Default::default() };
        assert_eq!(store.raw_put(put).await.expect("put").into_inner().error, "");
    }
    let new = Cluster::start(ApiVersion::V1).await;
    assert!(new.must(&["restore", "--from", text(&old.backup())]).contains(": 6 rows"));
    let (context, mut store) = new.first_region().await;
    for (cf, key) in keys {
        let get = kvrpcpb::RawGetRequest {
            context: context.clone(),
            key: key.to_vec().into(),
            cf: cf.to_owned(),
        };
        assert_eq!(store.raw_get(get).await.expect("read").into_inner().value, "raw", "{cf}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn backups_of_the_first_formats_are_restored() {
    let chain = std::path::absolute("tests/it/commands/backup/first-formats").expect("a path");
    let new = Cluster::start(ApiVersion::V1).await;
    assert!(
        new.must(&["backup", "verify", text(&chain.join("changes"))]).contains("whole, 4 rows")
    );
    let notices = new.notices(&["restore", "--from", text(&chain.join("changes"))]);
    assert!(notices.contains("not restored, as the backup is of an earlier release"), "{notices}");
    let long = "long ".repeat(60);
    assert_eq!(new.txn_rows(None).await, pairs(&[("txn:b", &long), ("txn:c", "new")]));
    assert_eq!(new.raw_rows("raw:", "raw;").await, pairs(&[("raw:b", "2"), ("raw:c", "3")]));
}

#[tokio::test(flavor = "multi_thread")]
async fn rows_of_api_version_1_move_into_later_versions() {
    let old = Cluster::start(ApiVersion::V1).await;
    old.put_raw(kilobytes("k", 400)).await;
    let raw_only = old.backup();
    old.put_txn(kilobytes("t", 400)).await;
    let both = raw_only.with_file_name("both");
    old.must(&["backup", "--since", text(&raw_only), "--to", text(&both)]);

    let with_ttl = Cluster::start(ApiVersion::V1Ttl).await;
    let error = with_ttl.refused(&["restore", "--from", text(&both)]);
    assert!(error.contains("cannot hold the backup's txn rows"), "{error}");
    with_ttl.must(&["restore", "--from", text(&raw_only)]);
    assert!(with_ttl.raw_rows("", "").await == old.raw_rows("k", "l").await);
    assert_eq!(with_ttl.db.raw().ttl(b"k00000").await.expect("read"), Some(0));

    let second = Cluster::start(ApiVersion::V2).await;
    second.must(&["restore", "--from", text(&both)]);
    assert!(second.raw_rows("", "").await == old.raw_rows("k", "l").await);
    assert!(second.txn_rows(None).await == old.txn_rows(None).await);
}

#[tokio::test(flavor = "multi_thread")]
async fn both_commands_work_while_one_store_of_three_is_down() {
    let mut clusters = Vec::new();
    for _ in 0..2 {
        let first = Cluster::start(ApiVersion::V1).await;
        let join =
            |name| Node::start(&first.folder.path().join(name), &["--join", first.node.address()]);
        let (second, third) = (join("second"), join("third"));
        until("all regions have three voters", async || {
            let regions = first.must(&["--json", "region", "system"]);
            let found = first.db.link().placement().region_holding(b"").await.expect("a region");
            let has_voters = found.region.peers.iter().filter(|peer| peer.role == 0).count() == 3;
            has_voters && regions.matches("Voter").count() >= 3 && !regions.contains("Learner")
        })
        .await;
        drop(third);
        clusters.push((first, second));
    }
    let (old, new) = (&clusters[0].0, &clusters[1].0);
    old.put_txn(kilobytes("t", 2_000)).await;
    new.must(&["restore", "--from", text(&old.backup())]);
    assert!(new.txn_rows(None).await == old.txn_rows(None).await);
}
