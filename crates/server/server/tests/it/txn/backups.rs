//! A store writes its regions into files of a backup, and takes them in again, as BR has it do.

mod forms;

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::sync::{Arc, Mutex};

use axum::extract::State;
use axum::http::{HeaderMap, Method, StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use futures_util::StreamExt;
use proto::backup::backup_client::BackupClient;
use proto::backup::storage_backend::Backend;
use proto::backup::{BackupRequest, BackupResponse, File, Local, S3, StorageBackend};
use proto::import_sstpb::import_sst_client::ImportSstClient;
use proto::import_sstpb::{
    DownloadRequest, DownloadRequestType, DownloadResponse, MultiIngestRequest, Range, RewriteRule,
    SetDownloadSpeedLimitRequest, SstMeta,
};
use proto::kvrpcpb;
use txn::raw::Crc64;

use super::bench::{Client, one_node, prewrite};
use crate::patience::until;

/// A server of buckets that takes every signature: objects by path.
type Objects = Arc<Mutex<BTreeMap<String, Bytes>>>;

async fn object(
    State(objects): State<Objects>,
    method: Method,
    uri: Uri,
    headers: HeaderMap,
    body: Bytes,
) -> Response {
    let mut objects = objects.lock().unwrap();
    let path = uri.path().to_owned();
    if method == Method::PUT {
        objects.insert(path, body);
        return [("etag", "\"1\"")].into_response();
    }
    let part = headers["range"].to_str().unwrap().strip_prefix("bytes=").unwrap();
    let (start, last) = part.split_once('-').unwrap();
    let start = start.parse::<usize>().unwrap();
    let size = objects[&path].len();
    let last = last.parse::<usize>().unwrap().min(size - 1);
    let range = [("content-range", format!("bytes {start}-{last}/{size}"))];
    (StatusCode::PARTIAL_CONTENT, range, objects[&path].slice(start..=last)).into_response()
}

async fn bucket() -> (Objects, StorageBackend) {
    let objects = Objects::default();
    let router = axum::Router::new().fallback(object).with_state(objects.clone());
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let endpoint = format!("http://{}", listener.local_addr().unwrap());
    tokio::spawn(async move { axum::serve(listener, router).await });
    let access_key = "id".to_owned();
    let secret_access_key = "secret".to_owned();
    let bucket = "b".to_owned();
    let prefix = "monday".to_owned();
    let s3 = S3 {
        endpoint,
        bucket,
        prefix,
        access_key,
        secret_access_key,
        force_path_style: true,
        ..Default::default()
    };
    (objects, StorageBackend { backend: Some(Backend::S3(s3)) })
}

struct Storage(tempfile::TempDir);

impl Storage {
    fn new() -> Self {
        Self(tempfile::tempdir().unwrap())
    }

    fn path(&self) -> &Path {
        self.0.path()
    }

    fn backend(&self) -> Option<StorageBackend> {
        let path = self.path().to_str().unwrap().to_owned();
        Some(StorageBackend { backend: Some(Backend::Local(Local { path })) })
    }

    fn request(&self, start: &str, end: &str, version: u64) -> BackupRequest {
        BackupRequest {
            start_key: start.to_owned().into(),
            end_key: end.to_owned().into(),
            end_version: version,
            storage_backend: self.backend(),
            ..Default::default()
        }
    }
}

async fn backup(address: std::net::SocketAddr, request: BackupRequest) -> Vec<BackupResponse> {
    let mut client = BackupClient::connect(format!("http://{address}")).await.unwrap();
    let answers = client.backup(request).await.unwrap().into_inner();
    let mut answers: Vec<_> = answers.map(Result::unwrap).collect().await;
    answers.sort_by(|a, b| a.start_key.cmp(&b.start_key));
    answers
}

/// The parts of the sum of a pair.
fn sum(pairs: &[(&str, &str)]) -> (u64, u64, u64) {
    let crc = |(key, value): &(&str, &str)| {
        Crc64::new().update(key.as_bytes()).update(value.as_bytes()).finish()
    };
    let bytes = pairs.iter().map(|(key, value)| key.len() + value.len()).sum::<usize>();
    (pairs.iter().map(crc).fold(0, |all, one| all ^ one), pairs.len() as u64, bytes as u64)
}

fn sum_of(file: &File) -> (u64, u64, u64) {
    (file.crc64xor, file.total_kvs, file.total_bytes)
}

async fn cut(client: &mut Client, key: &str) {
    let split = kvrpcpb::SplitRegionRequest {
        context: client.context(),
        split_keys: vec![key.to_owned().into()],
        ..Default::default()
    };
    let answer = client.kv.split_region(split).await.unwrap().into_inner();
    let left = answer.regions.iter().find(|region| region.start_key.is_empty()).unwrap();
    client.context.region_id = left.id;
    client.context.region_epoch = left.region_epoch;
    client.context.peer = left.peers.first().copied();
}

#[tokio::test(flavor = "multi_thread")]
async fn regions_are_backed_up_as_of_a_timestamp() {
    let (node, mut client) = one_node("backup").await;
    let storage = Storage::new();
    let long = "long ".repeat(100);
    client.put("a", "old").await;
    client.put("b", &long).await;
    let ts = client.put("m", "1").await;
    let later = client.put("a", "new").await;
    cut(&mut client, "m").await;
    let all = async || backup(node.address(), storage.request("", "", ts)).await;
    until("both regions are led", async || all().await.len() == 2).await;

    let answers = backup(node.address(), storage.request("", "z", ts)).await;
    let ranges: Vec<_> = answers.iter().map(|a| (&a.start_key[..], &a.end_key[..])).collect();
    assert_eq!(ranges, [(&b""[..], &b"m"[..]), (b"m", b"z")]);
    assert!(answers.iter().all(|answer| answer.error.is_none()), "{answers:?}");
    let names: Vec<_> = answers[0].files.iter().map(|file| &file.cf[..]).collect();
    assert_eq!(names, ["default", "write"]);
    assert_eq!(sum_of(&answers[0].files[0]), sum(&[("b", &long)]));
    assert_eq!(sum_of(&answers[0].files[1]), sum(&[("a", "old")]));
    assert_eq!(sum_of(&answers[1].files[0]), sum(&[("m", "1")]));
    for file in answers.iter().flat_map(|answer| &answer.files) {
        let bytes = fs::read(storage.path().join(&file.name)).unwrap();
        assert_eq!((bytes.len() as u64, file.sha256.len()), (file.size, 32));
        assert!(file.name.ends_with(&format!("_{}.sst", file.cf)), "{}", file.name);
    }

    // Only what changed since.
    let since = BackupRequest { start_version: ts, ..storage.request("", "", later) };
    let answers = backup(node.address(), since).await;
    assert_eq!(sum_of(&answers[0].files[0]), sum(&[("a", "new")]));
    assert_eq!(answers[1].files, [], "a piece without changes is answered all the same");

    // A lock that may commit below is told, so that the client can resolve it.
    let start = client.ts().await;
    let locked = client.prewrite(prewrite(start, &[("c", "3")])).await;
    assert_eq!(locked.errors, []);
    let now = client.ts().await;
    let answers = backup(node.address(), storage.request("a", "d", now)).await;
    let error = answers[0].error.as_ref().unwrap();
    assert!(matches!(&error.detail, Some(proto::backup::error::Detail::KvError(error))
        if error.locked.as_ref().unwrap().key == "c"));

    let nowhere = StorageBackend { backend: Some(Backend::Local(Local { path: "/none".into() })) };
    let request = BackupRequest { storage_backend: Some(nowhere), ..storage.request("", "", ts) };
    let answers = backup(node.address(), request).await;
    assert!(answers[0].error.as_ref().unwrap().msg.contains("/none"), "{answers:?}");
    node.stop().await;
}

/// A request for a region to download its part of a file, under another prefix.
fn download(
    storage: &Storage,
    client: &Client,
    file: &File,
    new_timestamp: u64,
) -> DownloadRequest {
    let sst = SstMeta {
        uuid: vec![if file.cf == "write" { 1 } else { 2 }; 16].into(),
        length: file.size,
        cf_name: file.cf.clone(),
        region_id: client.context.region_id,
        region_epoch: client.context.region_epoch,
        range: Some(Range { start: "new".into(), end: "nex".into() }),
        end_key_exclusive: true,
        ..Default::default()
    };
    let rule = RewriteRule {
        old_key_prefix: "old".into(),
        new_key_prefix: "new".into(),
        new_timestamp,
        ..Default::default()
    };
    DownloadRequest {
        sst: Some(sst),
        name: file.name.clone(),
        storage_backend: storage.backend(),
        rewrite_rule: Some(rule),
        request_type: DownloadRequestType::Keyspace.into(),
        ..Default::default()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn files_go_to_a_bucket_and_come_back() {
    let (node, mut client) = one_node("backup-bucket").await;
    let storage = Storage::new();
    let (objects, backend) = bucket().await;
    let ts = client.put("old:1", "one").await;
    let to_bucket = |request| BackupRequest { storage_backend: Some(backend.clone()), ..request };
    let answers = backup(node.address(), to_bucket(storage.request("old", "ole", ts))).await;
    let [file] = &answers[0].files[..] else { panic!("{answers:?}") };
    let kept = objects.lock().unwrap()[&format!("/b/monday/{}", file.name)].len();
    assert_eq!(kept as u64, file.size);

    let address = format!("http://{}", node.address());
    let mut importer = ImportSstClient::connect(address).await.unwrap();
    let ask = |name: &str| DownloadRequest {
        storage_backend: Some(backend.clone()),
        name: name.to_owned(),
        ..download(&storage, &client, file, ts)
    };
    let limit = SetDownloadSpeedLimitRequest { speed_limit: 1 << 20, ..Default::default() };
    importer.set_download_speed_limit(limit).await.unwrap();
    let answer = importer.download(ask(&file.name)).await.unwrap().into_inner();
    assert_eq!((answer.error, answer.is_empty), (None, false));
    let refused = importer.download(ask("../x")).await.unwrap().into_inner();
    assert!(refused.error.unwrap().message.contains("no name of a file"));
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_table_comes_back_under_another_prefix() {
    let (node, mut client) = one_node("backup-rewrite").await;
    let storage = Storage::new();
    let long = "long ".repeat(100);
    client.put("old:1", "one").await;
    let ts = client.put("old:2", &long).await;
    let answers = backup(node.address(), storage.request("old", "ole", ts)).await;
    let restored_at = client.ts().await;

    let address = format!("http://{}", node.address());
    let mut importer = ImportSstClient::connect(address).await.unwrap();
    let mut ssts = Vec::new();
    for file in &answers[0].files {
        let request = download(&storage, &client, file, restored_at);
        let answer: DownloadResponse =
            importer.download(request.clone()).await.unwrap().into_inner();
        assert_eq!((answer.error, answer.is_empty), (None, false));
        let range = answer.range.unwrap();
        let place = |key: &bytes::Bytes| key.slice(..key.len() - 8);
        let range = Range { start: place(&range.start), end: place(&range.end) };
        ssts.push(SstMeta { range: Some(range), ..request.sst.unwrap() });
    }
    let request = MultiIngestRequest { context: client.context(), ssts };
    assert_eq!(importer.multi_ingest(request).await.unwrap().into_inner().error, None);
    let now = client.ts().await;
    assert_eq!(client.value("new:1", now).await.as_deref(), Some("one"));
    assert_eq!(client.value("new:2", now).await, Some(long));
    assert_eq!(client.value("new:1", restored_at - 1).await, None);

    let mut wrong = download(&storage, &client, &answers[0].files[0], 0);
    wrong.name = "../secret".to_owned();
    let refused = importer.download(wrong).await.unwrap().into_inner();
    assert!(refused.error.unwrap().message.contains("no name of a file"));
    let mut damaged = download(&storage, &client, &answers[0].files[0], 0);
    let path = storage.path().join(&damaged.name);
    let mut bytes = fs::read(&path).unwrap();
    bytes[5] ^= 1;
    fs::write(&path, bytes).unwrap();
    damaged.sst.as_mut().unwrap().uuid = vec![3; 16].into();
    let refused = importer.download(damaged).await.unwrap().into_inner();
    assert!(refused.error.is_some(), "a damaged file was taken");
    node.stop().await;
}
