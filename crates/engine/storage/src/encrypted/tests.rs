//! Encrypted files on the disk in memory, and in RocksDB.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use base::Prng;
use encryption::{Keyring, MasterKey, Method, header};

use super::{Census, EncryptedDisk, key_file};
use crate::disk::{Disk, MemoryDisk, RealDisk};
use crate::engine::{Cf, Compacted, Engine, RocksEngine, RocksOptions, WriteBatch};

const SECRET: &[u8] = b"only-for-the-owner";

fn keyring() -> Arc<Keyring> {
    let keys = Keyring::default();
    keys.adopt(keys.rotated(Method::Aes256Ctr, 0));
    Arc::new(keys)
}

fn shows_secret(bytes: &[u8]) -> bool {
    bytes.windows(SECRET.len()).any(|part| part == SECRET)
}

#[test]
fn a_file_is_hidden_and_written_once_and_files_elsewhere_stay_plain() {
    let memory = MemoryDisk::new();
    let disk = EncryptedDisk::new(Arc::new(memory.clone()), Path::new("snap"), keyring());
    let (inside, outside) = (Path::new("snap/a"), Path::new("snapped/a"));
    for path in [inside, outside] {
        disk.create_dir(path.parent().unwrap()).unwrap();
        let file = disk.create(path).unwrap();
        file.write_at(b"the ", 0).unwrap();
        file.write_at(SECRET, 4).unwrap();
        assert_eq!(disk.open(path).unwrap().read_vec(4, 100).unwrap(), SECRET);
        assert_eq!(shows_secret(&memory.contents(path).unwrap()), path == outside);
        assert_eq!(file.write_at(b"x", 5).is_ok(), path == outside);
        assert_eq!(disk.open(path).unwrap().write_at(b"x", 100).is_ok(), path == outside);
    }
    let file = disk.create(Path::new("snap/b")).unwrap();
    memory.fail_next_write(2, ErrorKind::StorageFull);
    assert!(file.write_at(SECRET, 0).is_err());
    assert_eq!(file.write_at(b"other bytes", 0).unwrap_err().kind(), ErrorKind::Unsupported);

    memory.flip_bit(inside, 8 * 20);
    assert_eq!(disk.open(inside).err().map(|error| error.kind()), Some(ErrorKind::InvalidData));
    memory.cut(inside, 30);
    assert_eq!(disk.open(inside).unwrap().size().unwrap(), 0);
}

#[test]
fn a_key_in_use_outlives_every_crash_and_failure_of_a_rotation() {
    let (folder, master) = (Path::new("data"), MasterKey { secret: [1; 32], wrapped: Vec::new() });
    for seed in 0..300 {
        let (mut prng, disk) = (Prng::new(seed), MemoryDisk::new());
        disk.create_dir(folder).unwrap();
        let (mut keys, mut used) = (Keyring::default(), Vec::new());
        for _ in 0..12 {
            match prng.below(4) {
                0 => disk.fail_syncs_after(prng.below(2)),
                1 => disk.fail_next_write(prng.below(100), ErrorKind::StorageFull),
                _ => {}
            }
            let (before, list) = (keys.current(), keys.rotated(Method::Aes128Ctr, 0));
            let replaced = key_file::replace(&disk, folder, (list, &master), &keys);
            assert_eq!(replaced.is_err(), keys.current() == before, "seed {seed}");
            disk.repair_syncs();
            used.extend(keys.new_stream().map(|stream| stream.seal()));
            match prng.below(3) {
                0 => disk.power_loss(&mut prng),
                1 => disk.kill(),
                _ => continue,
            }
            keys = Keyring::default();
            let list = key_file::read(&disk, folder).unwrap().map(|it| it.open(&master).unwrap());
            key_file::adopt(&disk, folder, list.unwrap_or_default(), &keys).unwrap();
            assert!(used.iter().all(|seal| keys.stream(seal).is_ok()), "seed {seed}");
        }
    }
}

struct Store {
    folder: tempfile::TempDir,
    keys: Arc<Keyring>,
}

impl Store {
    fn new() -> Self {
        Self { folder: tempfile::tempdir().unwrap(), keys: keyring() }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    fn try_open(&self, keys: Option<Arc<Keyring>>) -> Result<RocksEngine, String> {
        RocksEngine::open_with_keys(1, &self.path("engine"), &RocksOptions::default(), keys)
            .map_err(|error| error.to_string())
    }

    fn open(&self) -> RocksEngine {
        self.try_open(Some(self.keys.clone())).unwrap()
    }

    /// The names of the engine's files that lack the current key.
    fn files_left(&self) -> Vec<String> {
        let files = Census::new([self.path("engine")]).take(&RealDisk).unwrap().into_iter();
        let left = files.filter(|file| file.key != self.keys.current_id());
        left.map(|file| file.path.file_name().unwrap().to_str().unwrap().to_owned()).collect()
    }

    fn shows_secret(&self) -> bool {
        let names = RealDisk.list(&self.path("engine")).unwrap().into_iter();
        let mut paths = names.map(|name| self.path("engine").join(name));
        paths.any(|path| shows_secret(&std::fs::read(path).unwrap()))
    }

    /// The engine is closed at the end, so that its old files are gone.
    fn rewrite(&self, engine: RocksEngine) {
        let left = self.files_left();
        let is_left = |name: &String| left.iter().any(|left| name.ends_with(left));
        let names = left.iter().map(String::as_str).collect();
        while let Some(mut collection) = engine.blobs().named(&names, u64::MAX) {
            while engine.collect(&mut collection, u64::MAX).unwrap().is_some() {}
        }
        let deadline = std::time::Instant::now() + std::time::Duration::from_secs(20);
        for cf in Cf::ALL {
            let next =
                || engine.tables(cf).unwrap().into_iter().find(|it| it.names.iter().any(is_left));
            // A compaction of RocksDB's own may have the files, or may have replaced them.
            while let Some(tables) = next() {
                let witness = engine.witness(cf).unwrap();
                let outcome = engine.rewrite(&tables, &witness, u64::MAX).unwrap();
                assert_ne!(outcome, Compacted::NoRoom);
                assert!(std::time::Instant::now() < deadline, "{tables:?} stay {outcome:?}");
            }
        }
        engine.begin_new_logs().unwrap();
    }
}

/// The secret is in the key and in the value.
fn put(engine: &RocksEngine, cf: Cf, number: u8) {
    let mut batch = WriteBatch::new();
    batch.put(cf, &[SECRET, &[number]].concat(), SECRET);
    engine.write(&batch).unwrap();
    engine.sync().unwrap();
}

fn has(engine: &RocksEngine, cf: Cf, number: u8) -> bool {
    engine.get(cf, &[SECRET, &[number]].concat()).unwrap().is_some_and(|value| value == SECRET)
}

#[test]
fn a_plain_engine_moves_to_a_key_and_to_another_key_and_back() {
    let store = Store::new();
    let plain = store.try_open(None).unwrap();
    Cf::ALL.into_iter().for_each(|cf| put(&plain, cf, 1));
    let (mut batch, large) = (WriteBatch::new(), SECRET.repeat(4_000));
    batch.put(Cf::Default, b"large", &large);
    plain.write(&batch).unwrap();
    plain.flush().unwrap();
    put(&plain, Cf::Default, 2);
    drop(plain);
    assert!(store.shows_secret());
    for method in [Method::Aes128Ctr, Method::Sm4Ctr, Method::Plaintext] {
        let engine = store.open();
        store.keys.adopt(store.keys.rotated(method, 0));
        assert!(Cf::ALL.into_iter().all(|cf| has(&engine, cf, 1)) && has(&engine, Cf::Default, 2));
        assert_eq!(engine.get(Cf::Default, b"large").unwrap().unwrap(), large);
        assert!(store.files_left().iter().any(|name| name.starts_with("MANIFEST")));
        assert!(store.files_left().iter().any(|name| name.ends_with(".blob")));
        store.rewrite(engine);
        assert_eq!(store.files_left(), Vec::<String>::new(), "{method:?}");
        assert_eq!(store.shows_secret(), method == Method::Plaintext);
    }
    assert!(has(&store.try_open(None).unwrap(), Cf::Default, 2));
}

#[test]
fn a_table_travels_plain_between_stores_with_other_keys() {
    let [from, to] = [Store::new(), Store::new()];
    let disk_of = |store: &Store| {
        EncryptedDisk::new(Arc::new(RealDisk), store.folder.path(), store.keys.clone())
    };
    let mut table = from.open().sst_writer(Cf::Default, &from.path("made")).unwrap();
    table.put(&[SECRET, &[1]].concat(), SECRET).unwrap();
    let size = table.finish().unwrap();
    assert!(!shows_secret(&std::fs::read(from.path("made")).unwrap()));
    let sent = disk_of(&from).open(&from.path("made")).unwrap().read_vec(0, u64::MAX).unwrap();
    assert!(shows_secret(&sent) && sent.len() as u64 == size);

    disk_of(&to).create(&to.path("received")).unwrap().write_at(&sent, 0).unwrap();
    let engine = to.open();
    engine.ingest(Cf::Default, &[to.path("received")]).unwrap();
    drop(engine);
    assert!(has(&to.open(), Cf::Default, 1) && !to.shows_secret());
    let error = to.try_open(Some(from.keys.clone())).err().unwrap();
    assert!(error.contains("lacks the data key") && error.contains("MANIFEST"), "{error}");
}

/// The power goes just after the engine has begun a log.
#[test]
fn a_log_that_ends_inside_its_header_is_empty() {
    for length in [0, 1, 9, header::BYTES - 1, header::BYTES] {
        let store = Store::new();
        put(&store.open(), Cf::Default, 1);
        put(&store.open(), Cf::Default, 2);
        let names = RealDisk.list(&store.path("engine")).unwrap();
        let last = names.iter().rfind(|name| name.ends_with(".log")).unwrap();
        let log = std::fs::File::options().write(true).open(store.path("engine").join(last));
        log.unwrap().set_len(length as u64).unwrap();
        let engine = store.open();
        assert!(has(&engine, Cf::Default, 1) && !has(&engine, Cf::Default, 2), "{length}");
        put(&engine, Cf::Default, 3);
        drop(engine);
        assert!(has(&store.open(), Cf::Default, 3) && !store.shows_secret(), "{length}");
    }
}
