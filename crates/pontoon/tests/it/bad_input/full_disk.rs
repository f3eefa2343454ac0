//! A disk that is full: writes are refused, reads go on, and when there is space again so do
//! writes.
//!
//! The disk is a memory file system of 64 MiB. Mounting it needs a right; without it the tests say
//! so and do nothing.

mod way_back;

use std::fs::File;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::Command;

use base::Prng;
use proto::pdpb::pd_client::PdClient;
use proto::{kvrpcpb, metapb, pdpb};

use crate::bad_input::server::{PONTOON, Server, Store, refused, refused_on};
use crate::metrics::counter;
use crate::patience::{eventually, until};

/// A small file system, until it is dropped.
struct SmallDisk {
    folder: tempfile::TempDir,
}

impl SmallDisk {
    /// None, with a line, if it may not be mounted here.
    fn mount(size: &str) -> Option<Self> {
        let folder = tempfile::tempdir().expect("a folder can be made");
        let options = format!("size={size}");
        let mounted = Command::new("mount")
            .args(["-t", "tmpfs", "-o", &options, "pontoon-test"])
            .arg(folder.path())
            .output();
        match mounted {
            Ok(output) if output.status.success() => Some(Self { folder }),
            Ok(output) => {
                println!("skipped: {}", String::from_utf8_lossy(&output.stderr).trim_end());
                None
            }
            Err(error) => {
                println!("skipped: mount: {error}");
                None
            }
        }
    }

    fn path(&self) -> &Path {
        self.folder.path()
    }

    /// Somebody gives it more room.
    fn grow(&self, size: &str) {
        let options = format!("remount,size={size}");
        let grown = Command::new("mount").args(["-o", &options]).arg(self.path()).status();
        assert!(grown.is_ok_and(|status| status.success()), "it was mounted, so it can grow");
    }

    /// Writes a file until nothing more fits, and returns it.
    fn fill(&self) -> PathBuf {
        let path = self.path().join("ballast");
        let mut file = File::create(&path).expect("it can be made");
        for size in [1 << 20, 1 << 12] {
            while file.write_all(&vec![0; size]).is_ok() {}
        }
        path
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        let unmounted = Command::new("umount").arg(self.folder.path()).status();
        assert!(unmounted.is_ok_and(|status| status.success()) || std::thread::panicking());
    }
}

/// The region of all keys, and how many of its replicas lag.
async fn region_and_laggards(server: &Server, cluster_id: u64) -> (metapb::Region, usize) {
    let mut placement = PdClient::new(server.channel().await);
    let header = Some(pdpb::RequestHeader { cluster_id, ..Default::default() });
    let request = pdpb::GetRegionRequest { header, ..Default::default() };
    let answer = placement.get_region(request).await.expect("it serves").into_inner();
    (answer.region.expect("there is one"), answer.pending_peers.len())
}

/// Small buffers, so that the reserve which the server keeps is small too.
fn config(disk: &SmallDisk) -> String {
    let path = disk.path().join("config.toml");
    std::fs::write(&path, "[storage]\nwrite-buffer-mib = 2\n").expect("there is space for it");
    path.to_str().expect("text").to_owned()
}

#[tokio::test]
async fn writes_are_refused_while_the_disk_is_full() {
    let Some(disk) = SmallDisk::mount("128m") else { return };
    let config = config(&disk);
    let data = disk.path().join("data");
    let server = Server::start(&data, &["--config", &config]);
    let mut store = server.connect().await;
    store.must_put(b"before", b"it").await;
    let ballast = disk.fill();
    // The server looks at the disk from time to time; what it took before that is kept.
    let mut taken = 0;
    let refusal = loop {
        let answer = store.put(format!("{taken:06}").as_bytes(), b"v").await;
        if let Some(error) = answer.region_error {
            break error;
        }
        assert_eq!(answer.error, "");
        taken += 1;
    };
    assert!(refusal.disk_full.is_some(), "{refusal:?}");
    assert_eq!(store.must_get(b"before").await, b"it");
    std::fs::remove_file(ballast).expect("it is there");
    while store.put(b"after", b"it").await.region_error.is_some() {}
    drop(server);
    let server = Server::start(&data, &["--config", &config]);
    let mut store = server.connect().await;
    for i in 0..taken {
        assert_eq!(store.must_get(format!("{i:06}").as_bytes()).await, b"v");
    }
    assert_eq!(store.must_get(b"after").await, b"it");
}

/// Prewrites one key and returns the store's response.
async fn prewrite(
    store: &mut Store,
    key: &str,
    start_version: u64,
    disk_full_opt: kvrpcpb::DiskFullOpt,
) -> kvrpcpb::PrewriteResponse {
    let disk_full_opt = disk_full_opt.into();
    let put =
        kvrpcpb::Mutation { key: key.to_owned().into(), value: "v".into(), ..Default::default() };
    let request = kvrpcpb::PrewriteRequest {
        context: Some(kvrpcpb::Context { disk_full_opt, ..store.context() }),
        primary_lock: put.key.clone(),
        mutations: vec![put],
        start_version,
        lock_ttl: 3_600_000,
        ..Default::default()
    };
    let answer = store.client.kv_prewrite(request).await.expect("it answers").into_inner();
    kvrpcpb::PrewriteResponse { exec_details_v2: None, ..answer }
}

/// A client that meets a lock on a full disk can resolve the lock. Otherwise the client would have
/// to wait for free space.
#[tokio::test]
async fn locks_are_resolved_while_the_disk_is_full() {
    use kvrpcpb::DiskFullOpt::{AllowedOnAlmostFull, NotAllowedOnFull};
    let Some(disk) = SmallDisk::mount("128m") else { return };
    let config = config(&disk);
    let server = Server::start(&disk.path().join("data"), &["--config", &config]);
    let mut store = server.connect().await;
    let taken = kvrpcpb::PrewriteResponse::default();
    assert_eq!(prewrite(&mut store, "locked", 10, NotAllowedOnFull).await, taken);
    disk.fill();
    let refusal = eventually("the server looks at the disk", async || {
        prewrite(&mut store, "late", 11, NotAllowedOnFull).await.region_error
    });
    let refusal = refusal.await;
    assert!(refusal.disk_full.is_some(), "{refusal:?}");

    let get = kvrpcpb::GetRequest {
        context: Some(store.context()),
        key: "locked".into(),
        version: 100,
        ..Default::default()
    };
    let met = store.client.kv_get(get.clone()).await.expect("it answers").into_inner();
    assert!(met.error.is_some_and(|error| error.locked.is_some()));
    let resolve = kvrpcpb::ResolveLockRequest {
        context: Some(store.context()),
        start_version: 10,
        commit_version: 20,
        ..Default::default()
    };
    let resolved = store.client.kv_resolve_lock(resolve).await.expect("it answers").into_inner();
    assert_eq!((resolved.region_error, resolved.error), (None, None));
    let found = store.client.kv_get(get).await.expect("it answers").into_inner();
    assert_eq!((found.value, found.error), ("v".into(), None));
    // A client that insists is served as well.
    assert_eq!(prewrite(&mut store, "insists", 12, AllowedOnAlmostFull).await, taken);
}

#[tokio::test]
async fn a_start_on_a_full_disk_is_refused_and_loses_nothing() {
    let Some(disk) = SmallDisk::mount("128m") else { return };
    let config = config(&disk);
    let data = disk.path().join("data");
    let server = Server::start(&data, &["--config", &config]);
    server.connect().await.must_put(b"k", b"v").await;
    drop(server);
    let ballast = disk.fill();
    let new = disk.path().join("new");
    refused_on(&new, &["--config", &config]);
    std::fs::remove_file(ballast).expect("it is there");
    let server = Server::start(&data, &["--config", &config]);
    assert_eq!(server.connect().await.must_get(b"k").await, b"v");
}

/// A node that joins has no room for the region's data: it is told so, lives, and answers; the
/// others read and write. When there is room the data come by themselves, and stay.
#[tokio::test]
async fn a_snapshot_that_does_not_fit_waits_for_room() {
    let Some(disk) = SmallDisk::mount("128m") else { return };
    let config = config(&disk);
    let folder = tempfile::tempdir().expect("a folder can be made");
    let first = Server::start(&folder.path().join("data"), &["--config", &config]);
    let mut store = first.connect().await;
    let mut random = base::Prng::new(1);
    for i in 0..280 {
        // Nothing that could be made smaller.
        let value: Vec<u8> = (0..32 << 10).flat_map(|_| random.next_u64().to_be_bytes()).collect();
        store.must_put(format!("{i:03}").as_bytes(), &value).await;
    }
    let data = disk.path().join("data");
    let flags = ["--config", &config, "--join", first.address()];
    let second = Server::start(&data, &flags);
    until("the snapshot is refused", async || {
        counter(first.address(), "pontoon_snapshots_lost_total").await > 0
    })
    .await;
    let (region, _) = region_and_laggards(&first, store.cluster_id).await;
    let prefix = format!("received-{}-", region.id);
    let files = std::fs::read_dir(data.join("snap")).expect("a folder");
    let mut names = files.map(|file| file.expect("readable").file_name());
    let is_of_it = |name: &std::ffi::OsString| name.to_string_lossy().starts_with(&prefix);
    assert_eq!(names.find(is_of_it), None, "nothing of it is left");
    // That of the placement driver's own region is small.
    let before = counter(second.address(), "pontoon_snapshots_received_total").await;
    let ours = region.peers.len();
    store.region = region;
    store.must_put(b"meanwhile", b"it").await;
    assert_eq!(store.must_get(b"meanwhile").await, b"it");
    assert!(ours > 1, "it is a member already: {:?}", store.region);

    disk.grow("512m");
    let region = eventually("the data come", async || {
        let (region, laggards) = region_and_laggards(&first, store.cluster_id).await;
        let received = counter(second.address(), "pontoon_snapshots_received_total").await;
        (received > before && laggards == 0).then_some(region)
    })
    .await;
    drop(second);
    let second = Server::start(&data, &flags);
    let peer = region.peers.iter().find(|peer| peer.store_id != store.leader.store_id);
    let client = proto::tikvpb::tikv_client::TikvClient::new(second.channel().await);
    let leader = *peer.expect("seen above");
    let mut there = Store { client, cluster_id: store.cluster_id, region, leader };
    let value =
        eventually("a replica answers", async || replica_get(&mut there, b"meanwhile").await);
    assert_eq!(value.await, b"it");
    let value = eventually("a replica answers", async || replica_get(&mut there, b"279").await);
    assert_eq!(value.await, store.must_get(b"279").await);
}

/// Reads the key from this store's replica; `None` until the replica can answer.
async fn replica_get(store: &mut Store, key: &[u8]) -> Option<Vec<u8>> {
    let context = kvrpcpb::Context { replica_read: true, ..store.context() };
    let request = kvrpcpb::RawGetRequest {
        context: Some(context),
        key: key.to_vec().into(),
        ..Default::default()
    };
    let answer = store.client.raw_get(request).await.ok()?.into_inner();
    if let Some(changed) = answer.region_error.as_ref().and_then(|e| e.epoch_not_match.as_ref()) {
        store.region = changed.current_regions.first()?.clone();
        return None;
    }
    (answer.region_error.is_none() && !answer.not_found).then(|| answer.value.to_vec())
}

fn text(path: &Path) -> &str {
    path.to_str().expect("text")
}

/// Runs `pontoon ctl`, which must succeed.
fn ctl(server: &Server, args: &[&str]) {
    let mut command = Command::new(PONTOON);
    let output = command.args(["ctl", "--addr", server.address()]).args(args).output();
    let output = output.expect("the binary was built for this test");
    assert!(output.status.success(), "{args:?}: {}", String::from_utf8_lossy(&output.stderr));
}

/// A value of 1 MiB that does not compress.
fn noise(seed: u8) -> Vec<u8> {
    let mut prng = Prng::new(seed.into());
    (0..1 << 17).flat_map(|_| prng.next_u64().to_le_bytes()).collect()
}

/// Starts a server with `mib` keys of one byte, each with its [`noise`].
async fn server_with_noise(folder: &Path, mib: u8) -> Server {
    let server = Server::start(&folder.join("data"), &[]);
    let mut store = server.connect().await;
    for key in 0..mib {
        store.must_put(&[key], &noise(key)).await;
    }
    server
}

#[tokio::test]
async fn a_backup_without_room_leaves_no_file() {
    // The first file of 16 MiB fits, and the second does not.
    let Some(disk) = SmallDisk::mount("22m") else { return };
    let folder = tempfile::tempdir().expect("a folder can be made");
    let server = server_with_noise(folder.path(), 26).await;
    let backup = disk.path().join("backup");
    let error = refused(&["ctl", "--addr", server.address(), "backup", "--to", text(&backup)]);
    assert!(error.contains(".rows: no room for the backup"), "{error}");
    assert_eq!(std::fs::read_dir(&backup).expect("the folder stays").count(), 0);
    disk.grow("64m");
    ctl(&server, &["backup", "--to", text(&backup)]);
}

#[tokio::test]
async fn a_restore_without_room_is_refused_or_can_be_resumed() {
    const MIB: u8 = 70;
    let Some(disk) = SmallDisk::mount("64m") else { return };
    let folder = tempfile::tempdir().expect("a folder can be made");
    let backup = folder.path().join("backup");
    ctl(&server_with_noise(folder.path(), MIB).await, &["backup", "--to", text(&backup)]);

    let server = Server::start(&disk.path().join("data"), &["--config", &config(&disk)]);
    let mut store = server.connect().await;
    let header = Some(pdpb::RequestHeader { cluster_id: store.cluster_id, ..Default::default() });
    let request = pdpb::GetStoreRequest { header, store_id: store.leader.store_id };
    let placement = PdClient::new(server.channel().await);
    eventually("the store reports its space", async || {
        let answer = placement.clone().get_store(request.clone()).await;
        answer.expect("the node serves").into_inner().stats
    })
    .await;
    let restore = ["ctl", "--addr", server.address(), "restore", "--from", text(&backup)];
    let error = refused(&restore);
    assert!(error.contains("not enough room for 73 MB of rows (replicas: 1;"), "{error}");
    let get =
        kvrpcpb::RawScanRequest { context: Some(store.context()), limit: 1, ..Default::default() };
    let found = store.client.raw_scan(get).await.expect("the node serves").into_inner();
    assert_eq!(found, kvrpcpb::RawScanResponse::default(), "nothing was restored");

    let error = refused(&[&restore[..], &["--skip-space-check"]].concat());
    assert!(error.contains("is full") && error.contains("the restore is incomplete"), "{error}");
    disk.grow("400m");
    // The store notices the new space with its next look at the disk.
    let resume = async || {
        let output = Command::new(PONTOON).args(restore).output().expect("the binary runs");
        output.status.success().then_some(())
    };
    eventually("the restore is resumed", resume).await;
    for key in 0..MIB {
        assert!(server.connect_to(&[key]).await.must_get(&[key]).await == noise(key), "key {key}");
    }
}
