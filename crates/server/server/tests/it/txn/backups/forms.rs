//! The forms of BR's files: API versions, families, codecs, encryption, pace.

use std::time::{Duration, Instant};

use pontoon_server::{ApiVersionName, Node};
use proto::backup::{CipherInfo, CompressionType};
use proto::debugpb::{GetMetricsRequest, debug_client::DebugClient};
use proto::import_sstpb::{SwitchMode, SwitchModeRequest};

use super::super::bench::{ask, config};
use super::*;

const V1: i32 = 0;
const V1_TTL: i32 = 1;
const V2: i32 = 2;

struct Store {
    node: Node,
    client: Client,
}

impl Store {
    async fn open(name: &str, version: i32) -> Self {
        let mut config = config(name, None);
        let versions = [ApiVersionName::V1, ApiVersionName::V1Ttl, ApiVersionName::V2];
        config.storage.api_version = versions[version as usize];
        let node = Node::open(config).await.unwrap();
        let mut client = Client::of(&node, &node, b"").await;
        client.context.api_version = if version == V2 { V2 } else { V1 };
        Self { node, client }
    }

    /// Turns the client to the region that holds the key.
    async fn at(&mut self, key: &str) -> &mut Client {
        let api_version = self.client.context.api_version;
        self.client =
            Client::of(&self.node, &self.node, &base::codec::encode_bytes(key.as_bytes())).await;
        self.client.context.api_version = api_version;
        &mut self.client
    }

    async fn put_raw(&mut self, cf: &str, key: &str, value: Vec<u8>) {
        let (context, key, cf) =
            (self.at(key).await.context(), key.to_owned().into(), cf.to_owned());
        let put =
            kvrpcpb::RawPutRequest { context, key, value: value.into(), cf, ..Default::default() };
        let answer = self.client.kv.raw_put(put).await.unwrap().into_inner();
        assert_eq!((answer.region_error, &answer.error[..]), (None, ""));
    }

    async fn get_raw(&mut self, cf: &str, key: &str) -> Bytes {
        let (context, key, cf) =
            (self.at(key).await.context(), key.to_owned().into(), cf.to_owned());
        self.client
            .kv
            .raw_get(kvrpcpb::RawGetRequest { context, key, cf })
            .await
            .unwrap()
            .into_inner()
            .value
    }

    async fn files(&self, request: BackupRequest) -> Vec<File> {
        let answers = backup(self.node.address(), request).await;
        assert!(answers.iter().all(|answer| answer.error.is_none()), "{answers:?}");
        answers.into_iter().flat_map(|answer| answer.files).collect()
    }

    /// As `br restore raw` and `br restore txn` do: all files as raw, and the range as it was
    /// answered.
    async fn restore(
        &mut self,
        storage: &Storage,
        files: &[File],
        cipher_info: Option<CipherInfo>,
        api_version: i32,
    ) -> Result<(), String> {
        let mut importer =
            ImportSstClient::connect(format!("http://{}", self.node.address())).await.unwrap();
        let mut ssts = Vec::new();
        for file in files {
            let sst = SstMeta {
                uuid: self.client.ts().await.to_be_bytes().repeat(2).into(),
                cf_name: file.cf.clone(),
                length: file.size,
                cipher_iv: file.cipher_iv.clone(),
                region_id: self.client.context.region_id,
                region_epoch: self.client.context.region_epoch,
                range: Some(Range { start: Bytes::new(), end: vec![0xff; 10].into() }),
                ..Default::default()
            };
            let request = DownloadRequest {
                sst: Some(sst.clone()),
                name: file.name.clone(),
                storage_backend: storage.backend(),
                is_raw_kv: true,
                cipher_info: cipher_info.clone(),
                ..Default::default()
            };
            let answer = importer.download(request).await.unwrap().into_inner();
            answer.error.map_or(Ok(()), |error| Err(error.message))?;
            ssts.push(SstMeta { range: answer.range, api_version, ..sst });
        }
        let answer = importer
            .multi_ingest(MultiIngestRequest { context: self.client.context(), ssts })
            .await;
        answer
            .map_err(|it| it.message().to_owned())?
            .into_inner()
            .error
            .map_or(Ok(()), |it| Err(it.message))
    }
}

fn raw(storage: &Storage, cf: &str, dst_api_version: i32) -> BackupRequest {
    BackupRequest {
        is_raw_kv: true,
        cf: cf.to_owned(),
        dst_api_version,
        ..storage.request("", "", 0)
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn transactions_of_api_v2_come_back_though_br_calls_their_files_raw() {
    let (mut old, mut new) =
        (Store::open("forms-txn", V2).await, Store::open("forms-txn-new", V2).await);
    let (storage, long) = (Storage::new(), "long ".repeat(100));
    old.at("x\0\0\0a").await.put("x\0\0\0a", "short").await;
    let ts = old.client.put("x\0\0\0b", &long).await;
    let files = old.files(storage.request("x", "y", ts)).await;
    new.at("x\0\0\0a").await;
    assert_eq!(new.restore(&storage, &files, None, V2).await, Ok(()));
    assert_eq!(new.client.value("x\0\0\0a", u64::MAX).await.as_deref(), Some("short"));
    assert_eq!(new.client.value("x\0\0\0b", u64::MAX).await, Some(long));
}

#[tokio::test(flavor = "multi_thread")]
async fn raw_files_are_converted_to_api_v2_and_fit_no_other_version() {
    let storage = Storage::new();
    let mut stores = Vec::new();
    for version in [V1, V1_TTL, V2] {
        stores.push(Store::open(&format!("forms-raw-{version}"), version).await);
    }
    for (from, key) in [(V1, "a"), (V1_TTL, "b")] {
        stores[from as usize].put_raw("", key, "hello".into()).await;
        let own = stores[from as usize].files(raw(&storage, "", from)).await;
        for to in [V1, V1_TTL, V2].into_iter().filter(|to| *to != from) {
            let refused = stores[to as usize].restore(&storage, &own, None, from).await;
            assert!(
                refused.is_err_and(|why| why.contains("incompatible api version")),
                "{from} {to}"
            );
        }
        let request = BackupRequest { start_key: key.into(), ..raw(&storage, "", V2) };
        let converted = stores[from as usize].files(request).await;
        let moved = format!("r\0\0\0{key}");
        assert_eq!(
            (&converted[0].start_key[..], &converted[0].end_key[..]),
            (moved.as_bytes(), &b"r\0\0\x01"[..])
        );
        assert_eq!(sum_of(&converted[0]), sum(&[(&moved, "hello")]));
        stores[2].at(&moved).await;
        assert_eq!(stores[2].restore(&storage, &converted, None, V2).await, Ok(()));
        assert_eq!(stores[2].get_raw("", &moved).await, "hello");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn each_codec_and_each_key_length_goes_there_and_back() {
    let (mut store, storage) = (Store::open("forms-codecs", V1).await, Storage::new());
    let value: Vec<u8> =
        (0..3_000).flat_map(|i| format!("row {i} of many, ").into_bytes()).collect();
    let mut sizes = Vec::new();
    for (codec, method) in
        [(CompressionType::Lz4, 2), (CompressionType::Snappy, 3), (CompressionType::Zstd, 4)]
    {
        store.put_raw("", "k", value.clone()).await;
        let cipher = |byte| {
            Some(CipherInfo {
                cipher_type: method,
                cipher_key: vec![byte; 8 * method as usize].into(),
            })
        };
        let request = BackupRequest {
            compression_type: codec.into(),
            cipher_info: cipher(1),
            ..raw(&storage, "", V1)
        };
        let files = store.files(request).await;
        let bytes = fs::read(storage.path().join(&files[0].name)).unwrap();
        assert!(
            !String::from_utf8_lossy(&bytes).contains("rocksdb")
                && files[0].cipher_iv != vec![0; 16]
        );
        store.put_raw("", "k", "overwritten".into()).await;
        for wrong in [None, cipher(2)] {
            assert!(
                store
                    .restore(&storage, &files, wrong, V1)
                    .await
                    .is_err_and(|why| why.contains("encrypted"))
            );
        }
        assert_eq!(store.restore(&storage, &files, cipher(1), V1).await, Ok(()));
        assert!(store.get_raw("", "k").await == value);
        sizes.push(files[0].size);
    }
    assert!(sizes[2] < sizes[0].min(sizes[1]) / 2, "ZSTD packs best: {sizes:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn raw_keys_of_families_write_and_lock_are_backed_up() {
    let (mut store, storage) = (Store::open("forms-families", V1).await, Storage::new());
    for cf in ["lock", "write"] {
        store.put_raw(cf, "k", cf.into()).await;
        let files = store.files(raw(&storage, cf, V1)).await;
        assert!(files[0].name.ends_with(&format!("_{cf}.sst")));
        assert_eq!((&files[0].cf[..], sum_of(&files[0])), (cf, sum(&[("k", cf)])));
        store.put_raw(cf, "k", "overwritten".into()).await;
        assert_eq!(store.restore(&storage, &files, None, V1).await, Ok(()));
        assert_eq!(store.get_raw(cf, "k").await, cf);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rate_limit_holds_while_the_files_are_written() {
    const RATE: u64 = 200_000;
    let (mut store, storage) = (Store::open("forms-pace", V1).await, Storage::new());
    let mut prng = base::Prng::new(1);
    for i in 0..12 {
        store
            .put_raw("", &format!("k{i}"), (0..50_000).map(|_| prng.next_u64() as u8).collect())
            .await;
    }
    let began = Instant::now();
    let written = || {
        let files = fs::read_dir(storage.path().join(store.node.store_id().to_string()))
            .into_iter()
            .flatten();
        files.filter_map(|file| Some(file.ok()?.metadata().ok()?.len())).sum::<u64>()
    };
    let watch = until("all is written", async || {
        let bytes = written();
        assert!(
            bytes as f64 <= RATE as f64 * began.elapsed().as_secs_f64(),
            "{bytes} bytes too early"
        );
        bytes >= 600_000
    });
    let (files, ()) = tokio::join!(
        store.files(BackupRequest { rate_limit: RATE, ..raw(&storage, "", V1) }),
        watch
    );
    assert!(files.len() >= 3 && began.elapsed() < Duration::from_secs(30), "{}", files.len());
    assert_eq!(files.iter().map(|file| file.total_kvs).sum::<u64>(), 12);
}

#[tokio::test(flavor = "multi_thread")]
async fn tools_learn_the_settings_and_the_mode_of_a_store() {
    let store = Store::open("forms-settings", V1).await;
    let (_, answer) = ask(&store.node, "GET", "/config", "").await;
    let (_, body) = answer.split_once("\r\n\r\n").unwrap();
    let config: serde_json::Value = serde_json::from_str(body).unwrap();
    assert!(
        config["coprocessor"]["region-split-size"].as_str().is_some_and(|it| it.ends_with("MiB")),
        "{config}"
    );
    assert!(config["coprocessor"]["region-split-keys"].as_u64() > Some(0), "{config}");
    assert!(config["import"]["num-threads"].as_u64() > Some(0), "{config}");
    assert_eq!(ask(&store.node, "GET", "/pd/api/v1/health/", "").await.0, 200);

    let address = format!("http://{}", store.node.address());
    let mut importer = ImportSstClient::connect(address.clone()).await.unwrap();
    for mode in [SwitchMode::Import, SwitchMode::Normal] {
        importer
            .switch_mode(SwitchModeRequest { mode: mode.into(), ..Default::default() })
            .await
            .unwrap();
        let mut debug = DebugClient::connect(address.clone()).await.unwrap();
        let metrics =
            debug.get_metrics(GetMetricsRequest::default()).await.unwrap().into_inner().prometheus;
        assert_eq!(
            metrics.contains("hard_pending_compaction_bytes_limit\"} 0\n"),
            mode == SwitchMode::Import
        );
    }
}
