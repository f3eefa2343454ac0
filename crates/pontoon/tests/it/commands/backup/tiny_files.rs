//! A database of many small tables has a file for each, so a file must cost little.

use futures_util::StreamExt;
use proto::backup::backup_client::BackupClient;
use proto::backup::storage_backend::Backend;
use proto::backup::{BackupRequest, File, Local, StorageBackend};
use proto::import_sstpb::import_sst_client::ImportSstClient;
use proto::import_sstpb::{DownloadRequest, DownloadRequestType, RewriteRule, SstMeta};
use proto::kvrpcpb::KeyRange;

use super::{ApiVersion, Cluster, kilobytes, text};

const TABLES: usize = 300;
/// Of processor time for a Download. A test's build, with its assertions, may take twice that.
const TARGET_MS: f64 = 2.0;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "a limit of latency: ./x hunt"]
async fn a_tiny_file_is_downloaded_in_time() {
    let cluster = Cluster::start(ApiVersion::V1).await;
    let tables: Vec<_> = (0..TABLES).map(|table| format!("t{table:03}")).collect();
    cluster.put_txn(tables.iter().flat_map(|table| kilobytes(table, 5))).await;
    std::fs::create_dir(cluster.backup_folder()).expect("it can be made");
    let path = text(&cluster.backup_folder()).to_owned();
    let storage_backend = Some(StorageBackend { backend: Some(Backend::Local(Local { path })) });
    let range = |table: &String| KeyRange {
        start_key: table.clone().into(),
        end_key: format!("{table}~").into(),
    };
    let request = BackupRequest {
        sub_ranges: tables.iter().map(range).collect(),
        end_version: cluster.db.timestamp().await.expect("one").0,
        storage_backend: storage_backend.clone(),
        ..Default::default()
    };
    let mut store = BackupClient::connect(cluster.url()).await.expect("it serves");
    let answers = store.backup(request).await.expect("begun").into_inner();
    let files: Vec<File> = answers.map(|answer| answer.expect("no error").files).concat().await;
    assert_eq!(files.len(), 2 * TABLES, "one for the versions, one for the long values");

    let mut store = ImportSstClient::connect(cluster.url()).await.expect("it serves");
    let before = cluster.node.processor_ms();
    for (number, file) in (0u128..).zip(&files) {
        let sst = SstMeta {
            uuid: number.to_be_bytes().to_vec().into(),
            length: file.size,
            cf_name: file.cf.clone(),
            ..Default::default()
        };
        let request = DownloadRequest {
            sst: Some(sst),
            name: file.name.clone(),
            storage_backend: storage_backend.clone(),
            rewrite_rule: Some(RewriteRule::default()),
            request_type: DownloadRequestType::Keyspace.into(),
            ..Default::default()
        };
        let answer = store.download(request).await.expect("answered").into_inner();
        assert_eq!((answer.error, answer.is_empty), (None, false), "{}", file.name);
    }
    let each = f64::from(cluster.node.processor_ms() - before) / files.len() as f64;
    let count = files.len();
    println!("Download of {count} tiny files: {each:.2} ms of processor time each");
    assert!(each <= 2.0 * TARGET_MS, "{each} ms");
}
