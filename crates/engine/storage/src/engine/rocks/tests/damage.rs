//! Bad tails and flipped bits in the files that a start reads, and the removal of damaged files.

use std::os::unix::fs::FileExt;

use encryption::{Method, header};
use tempfile::TempDir;

use super::*;
use crate::engine::Removal;

const CF: Cf = Cf::Default;

fn key(number: u32) -> Vec<u8> {
    format!("z{number:06}").into_bytes()
}

/// A directory with its keys.
struct Store {
    dir: TempDir,
    keys: Option<Arc<Keyring>>,
}

impl Store {
    fn plain() -> Self {
        Self { dir: tempfile::tempdir().unwrap(), keys: None }
    }

    fn both() -> [Self; 2] {
        let keys = Keyring::seeded(1);
        keys.adopt(keys.rotated(Method::Aes256Ctr, 0));
        [Self::plain(), Self { keys: Some(Arc::new(keys)), ..Self::plain() }]
    }

    fn open(&self) -> Result<RocksEngine, EngineError> {
        RocksEngine::open_with_keys(1, self.dir.path(), &RocksOptions::default(), self.keys.clone())
    }

    /// Puts the keys one by one in a process of their own, and syncs.
    fn put(&self, numbers: std::ops::Range<u32>) -> RocksEngine {
        let engine = self.open().unwrap();
        numbers.for_each(|number| write(&engine, |batch| batch.put(CF, &key(number), b"old")));
        engine.sync().unwrap();
        engine
    }

    /// The number of keys, which must be the first ones.
    fn count(engine: &RocksEngine) -> usize {
        let has: Vec<_> = (0..40).map(|n| engine.get(CF, &key(n)).unwrap().is_some()).collect();
        assert!(has.is_sorted_by(|a, b| a >= b), "a gap: {has:?}");
        has.iter().filter(|has| **has).count()
    }

    fn copy(&self) -> Self {
        let copy = Self { keys: self.keys.clone(), ..Self::plain() };
        for path in self.files("") {
            std::fs::copy(&path, copy.dir.path().join(path.file_name().unwrap())).unwrap();
        }
        copy
    }

    fn files(&self, part: &str) -> Vec<PathBuf> {
        let entries = std::fs::read_dir(self.dir.path()).unwrap().flatten();
        let named = entries.filter(|entry| entry.file_name().to_string_lossy().contains(part));
        let mut paths: Vec<_> = named.map(|entry| entry.path()).collect();
        paths.sort();
        paths
    }

    fn hidden_bytes(&self) -> u64 {
        if self.keys.is_some() { header::BYTES as u64 } else { 0 }
    }
}

fn length(path: &Path) -> u64 {
    path.metadata().unwrap().len()
}

fn resize(path: &Path, length: u64) {
    File::options().write(true).open(path).unwrap().set_len(length).unwrap();
}

fn flip(path: &Path, at: u64, bits: u8) {
    let file = File::options().read(true).write(true).open(path).unwrap();
    let mut byte = [0];
    file.read_exact_at(&mut byte, at).unwrap();
    file.write_all_at(&[byte[0] ^ bits], at).unwrap();
}

#[test]
fn zeros_behind_the_last_record_cost_nothing() {
    for store in Store::both() {
        store.put(0..10).flush().unwrap();
        drop(store.put(10..20));
        drop(store.put(20..30));
        // Earlier releases have not recorded the synced lengths.
        for has_lengths in [true, false] {
            let store = store.copy();
            let lengths = store.files(".synced").remove(0);
            std::fs::rename(&lengths, store.dir.path().join("aside")).unwrap();
            for path in [".log", "MANIFEST", "CURRENT"].iter().flat_map(|part| store.files(part)) {
                resize(&path, length(&path) + (1 << 20));
            }
            if has_lengths {
                std::fs::rename(store.dir.path().join("aside"), lengths).unwrap();
            }
            for _ in 0..2 {
                let engine = store.open().unwrap();
                assert_eq!((Store::count(&engine), engine.wal_damage()), (30, None));
            }
        }
    }
}

#[test]
fn a_damaged_wal_is_named_and_no_later_wal_leaves_a_gap() {
    // The records of single puts have equal lengths. Bit 2 of a type makes it a recyclable one.
    let damages: [fn(&Path, u64); 4] = [
        |path, record| flip(path, record + 6, 4),
        |path, record| flip(path, record + 5, 0x40),
        |path, record| resize(path, record),
        |path, record| [record, length(path)].into_iter().for_each(|it| resize(path, it)),
    ];
    for store in Store::both() {
        drop(store.put(0..20));
        drop(store.put(20..40));
        for damage in damages {
            let store = store.copy();
            let wal = store.files(".log").remove(0);
            damage(&wal, store.hidden_bytes() + (length(&wal) - store.hidden_bytes()) / 20 * 7);
            let engine = store.open().unwrap();
            assert_eq!(Store::count(&engine), 7);
            assert_eq!(engine.wal_damage().map(|error| &error.path), Some(&wal));
            drop(engine);
            drop(store.put(7..9));
            assert_eq!(Store::count(&store.open().unwrap()), 9);
        }
    }
}

#[test]
fn a_damaged_manifest_or_current_is_named_and_no_file_is_deleted() {
    let damages: [fn(&Path); 5] = [
        |path| flip(path, length(path) - 1, 1),
        |path| flip(path, length(path) / 2, 0x80),
        |path| resize(path, length(path) - 9),
        |path| [length(path) - 9, length(path)].into_iter().for_each(|it| resize(path, it)),
        |path| std::fs::remove_file(path).unwrap(),
    ];
    for store in Store::both() {
        store.put(0..10).flush().unwrap();
        for (damage, part) in damages.iter().flat_map(|it| [(it, "MANIFEST"), (it, "CURRENT")]) {
            let store = store.copy();
            let path = store.files(part).remove(0);
            damage(&path);
            let files = store.files("");
            let error = store.open().err().expect("the damage is noticed");
            let name = path.file_name().unwrap().to_str().unwrap();
            assert!(error.kind == EngineErrorKind::Corrupt, "{error}");
            assert!(error.to_string().contains(name), "{error}");
            assert_eq!(store.files(""), files);
        }
    }
}

/// Old values of 3,000 keys in the last level, and new values in the returned file of level 0.
fn overwritten(store: &Store) -> PathBuf {
    let engine = store.open().unwrap();
    for value in [[b'o'; 100], [b'n'; 100]] {
        engine.compact_range(CF, &KeyRange::all()).unwrap();
        write(&engine, |batch| (0..3_000).for_each(|n| batch.put(CF, &key(n), &value)));
        engine.flush().unwrap();
    }
    drop(engine);
    store.files(".sst").pop().unwrap()
}

fn examined(engine: &RocksEngine, path: &Path) -> DamagedFile {
    assert_eq!(Vec::from_iter(engine.damage().into_iter().map(|error| error.path)), [path]);
    engine.examine(path).unwrap().expect("the file is damaged")
}

#[test]
fn a_damaged_file_of_level_0_stays_and_stops_no_write() {
    for store in Store::both() {
        let path = overwritten(&store);
        flip(&path, length(&path) / 2, 1);
        let engine = store.open().unwrap();
        assert!(engine.compact_range(CF, &KeyRange::all()).is_err());
        let file = examined(&engine, &path);
        assert_eq!(file.removal, Removal::Impossible);
        for number in 0..3_000 {
            let is_listed = file.unreadable[0].contains(&key(number));
            assert!(file.covers[0].contains(&key(number)));
            assert!(is_listed || engine.get(CF, &key(number)).unwrap().unwrap()[0] == b'n');
            assert!(!is_listed || (1_400..1_700).contains(&number), "{number}");
        }
        assert_eq!(engine.remove_damaged(&file), Ok(false));
        write(&engine, |batch| batch.put(CF, b"zz", b""));
        engine.flush().unwrap();
    }
}

#[test]
fn a_file_below_level_0_is_dropped_once_earlier_snapshots_are_closed() {
    // The last three keep the file from being opened.
    let damages: [fn(&Path); 4] = [
        |path| flip(path, length(path) / 3, 1),
        |path| flip(path, length(path) - 1, 1),
        |path| resize(path, length(path) / 2),
        |path| resize(path, length(path) + 4_096),
    ];
    for store in Store::both() {
        overwritten(&store);
        store.open().unwrap().compact_range(CF, &KeyRange::all()).unwrap();
        let header = store.keys.is_some().then_some((|path| flip(path, 20, 1)) as fn(&Path));
        for damage in damages.into_iter().chain(header) {
            let store = store.copy();
            let path = store.files(".sst").pop().unwrap();
            damage(&path);
            let engine = store.open().unwrap();
            let error = (0..3_000).find_map(|number| engine.get(CF, &key(number)).err()).unwrap();
            assert_eq!((error.kind, &error.path), (EngineErrorKind::Corrupt, &path), "{error}");
            let (file, early) = (examined(&engine, &path), engine.snapshot());
            write(&engine, |batch| batch.put(Cf::Raft, b"mark", b""));
            assert_eq!((file.removal, engine.remove_damaged(&file)), (Removal::Drop, Ok(false)));
            let _late = (drop(early), engine.snapshot());
            assert_eq!((engine.remove_damaged(&file), engine.damage()), (Ok(true), vec![]));
            assert!((0..3_000).all(|number| engine.get(CF, &key(number)) == Ok(None)));
            let without_wal = store.copy();
            without_wal.files(".log").iter().for_each(|wal| resize(wal, 0));
            assert!(without_wal.open().unwrap().get(Cf::Raft, b"mark").unwrap().is_some());
        }
    }
}

#[test]
fn a_blob_file_costs_only_its_unreadable_keys_until_they_are_replaced() {
    for store in Store::both() {
        let engine = store.open().unwrap();
        let mut prng = base::Prng::new(1);
        let value = Vec::from_iter((0..40_000).map(|_| prng.next_u64() as u8));
        write(&engine, |batch| (0..3).for_each(|n| batch.put(CF, &key(n), &value)));
        engine.flush().unwrap();
        drop(engine);
        let path = store.files(".blob").remove(0);
        flip(&path, length(&path) / 2, 1);
        let engine = store.open().unwrap();
        engine.get(CF, &key(1)).unwrap_err();
        let file = examined(&engine, &path);
        let lost = [KeyRange::new(key(1), [key(1), vec![0]].concat())];
        assert_eq!((file.removal, &file.covers[..]), (Removal::Overwrite, &lost[..]));
        assert_eq!(engine.remove_damaged(&file), Ok(false));
        write(&engine, |batch| batch.put(CF, &key(1), b"new"));
        assert_eq!((engine.remove_damaged(&file), engine.damage()), (Ok(true), vec![]));
        assert_eq!(engine.get(CF, &key(2)).unwrap().unwrap(), value);
    }
}

#[test]
fn a_read_that_the_system_refuses_is_damage_of_its_file() {
    let store = Store::plain();
    let path = overwritten(&store);
    // A directory can be opened, and each read of it fails.
    std::fs::remove_file(&path).unwrap();
    std::fs::create_dir(&path).unwrap();
    let error = store.open().and_then(|engine| engine.get(CF, &key(0))).unwrap_err();
    assert_eq!((error.kind, &error.path), (EngineErrorKind::Corrupt, &path), "{error}");
}

#[test]
fn a_file_that_is_whole_again_is_forgiven_once() {
    let store = Store::plain();
    let path = overwritten(&store);
    let engine = store.open().unwrap();
    let outcomes = [1, 2].map(|third| {
        flip(&path, length(&path) * third / 3, 1);
        assert!((0..3_000).any(|number| engine.get(CF, &key(number)).is_err()));
        flip(&path, length(&path) * third / 3, 1);
        (engine.examine(&path).unwrap().is_some(), engine.damage().len())
    });
    assert_eq!(outcomes, [(false, 0), (true, 1)]);
}

#[test]
fn a_verification_finds_a_flipped_bit_in_any_lasting_file_and_nothing_in_whole_files() {
    for store in Store::both() {
        let engine = store.put(0..10);
        let mut prng = base::Prng::new(1);
        let value = Vec::from_iter((0..40_000).map(|_| prng.next_u64() as u8));
        write(&engine, |batch| (10..13).for_each(|n| batch.put(CF, &key(n), &value)));
        engine.flush().unwrap();
        let (files, mut damaged) = (engine.files().unwrap(), Vec::new());
        assert_eq!(files.len(), 3, "{files:?}");
        // The keys of a blob file are known only while the SST file can be read.
        let mut paths = Vec::from_iter(files.values());
        paths.sort_by_key(|path| path.extension().is_none_or(|kind| kind != "blob"));
        let mut without_keys = Vec::new();
        for path in paths {
            files.values().for_each(|path| engine.verify(path).unwrap());
            assert_eq!(Vec::from_iter(engine.damage().into_iter().map(|it| it.path)), damaged);
            flip(path, length(path) / 3, 1);
            engine.verify(path).unwrap();
            damaged.push(path.clone());
            damaged.sort();
            let examined = engine.examine(path).unwrap().unwrap();
            without_keys.extend(examined.covers.is_empty().then_some(examined));
        }
        assert_eq!(
            Vec::from_iter(without_keys.iter().map(|it| it.error.path.clone())),
            store.files("MANIFEST")
        );
        assert_eq!(engine.remove_damaged(&without_keys[0]), Ok(true));
        drop(engine);
        store.open().expect("the MANIFEST was written anew");
    }
}
