//! Tables of RocksDB are read, and RocksDB reads the tables that are written here.

use std::sync::Arc;

use backup::format::ctr::{CtrKey, IV_BYTES};
use bytes::Bytes;
use external::{MemoryStorage, Storage};
use runtime::Runtime;
use runtime::clock::Clock;
use storage::engine::{Cf, Engine, RocksEngine, RocksOptions};

use super::*;

/// Files that RocksDB wrote, with blocks of 256 bytes. Version 2 has CRC-32C; the others have XXH3
/// and an index in parts. Versions 2 and 5 are packed by ZSTD, 6 by Snappy.
const SAMPLES: [&[u8]; 3] = [
    include_bytes!("samples/version-2.sst"),
    include_bytes!("samples/version-5.sst"),
    include_bytes!("samples/version-6.sst"),
];

type Pairs = Vec<(String, String)>;

fn pairs(count: usize) -> Pairs {
    (0..count).map(|i| (format!("zkey{i:04}"), format!("value {i} ").repeat(5))).collect()
}

fn written(pairs: &Pairs, codec: Codec) -> Vec<u8> {
    let mut writer = TableWriter::new(codec);
    pairs.iter().for_each(|(key, value)| writer.put(key.as_bytes(), value.as_bytes()));
    writer.finish("test").expect("it has entries")
}

async fn read(file: &[u8], cipher: Option<(CtrKey, Bytes)>, start: &str) -> Result<Pairs, String> {
    let storage = Arc::new(MemoryStorage::default());
    storage.put("f", vec![Bytes::copy_from_slice(file)]).await.expect("no faults");
    let runtime = Runtime::tokio(Clock::start());
    let source = Source { storage, runtime, name: "f".to_owned(), size: 0, cipher };
    let mut table = TableReader::open(source, start.as_bytes()).await?;
    let mut found = Vec::new();
    while let Some(blocks) = table.next_blocks().await? {
        blocks.for_each(|key, value| {
            let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
            found.push((text(key), text(value)));
            Ok(true)
        })?;
    }
    Ok(found)
}

#[tokio::test]
async fn tables_of_others_are_read_from_any_key_on() {
    for file in SAMPLES {
        assert_eq!(read(file, None, "").await, Ok(pairs(200)));
        let rest = read(file, None, "zkey0150").await.expect("whole");
        assert!(rest.ends_with(&pairs(200)[150..]) && rest.len() < 60, "{}", rest.len());
    }
    assert!(read(b"no table", None, "").await.is_err());
}

#[tokio::test]
async fn no_changed_byte_is_taken_for_data() {
    for file in SAMPLES {
        for at in (0..file.len()).step_by(7) {
            let mut damaged = file.to_vec();
            damaged[at] ^= 1;
            // Some bytes are padding, or filters.
            let found = read(&damaged, None, "").await;
            assert!(found.is_err() || found == Ok(pairs(200)), "byte {at}");
        }
    }
}

#[tokio::test]
async fn written_tables_come_back_in_each_codec() {
    let sizes = [Codec::Zstd(0), Codec::Lz4, Codec::Snappy].map(|it| written(&pairs(3_000), it));
    assert!(sizes[0].len() < sizes[1].len(), "ZSTD packs best");
    for file in sizes {
        assert_eq!(read(&file, None, "").await, Ok(pairs(3_000)));
    }
}

#[tokio::test]
async fn a_large_encrypted_table_is_read_window_by_window() {
    let mut prng = base::Prng::new(1);
    let mut noise = || (0..200).map(|_| format!("{:x}", prng.next_u64())).collect();
    let pairs: Pairs = (0..3_000).map(|i| (format!("z{i:04}"), noise())).collect();
    let key = |byte| CtrKey::new(3, &vec![byte; 24].into()).expect("24 bytes").expect("AES-192");
    // The counter wraps within the file.
    let iv = Bytes::from(vec![0xff; IV_BYTES]);
    let mut file = written(&pairs, Codec::Lz4);
    key(1).apply(&iv, 0, &mut file).expect("16 bytes");
    assert!(file.len() > 8 << 20);
    assert!(read(&file, Some((key(1), iv.clone())), "").await == Ok(pairs));
    assert!(read(&file, Some((key(2), iv)), "").await.is_err_and(|why| why.contains("this key")));
}

/// F.5.1 of NIST SP 800-38A, the second block.
#[test]
fn the_counter_mode_is_the_standard() {
    let hex = |digits| backup::format::from_hex(digits).expect("digits");
    let key = CtrKey::new(2, &hex("2b7e151628aed2a6abf7158809cf4f3c").into());
    let mut block = hex("ae2d8a571e03ac9c9eb76fac45af8e51");
    let iv = hex("f0f1f2f3f4f5f6f7f8f9fafbfcfdfeff");
    key.expect("16 bytes").expect("AES-128").apply(&iv, 16, &mut block).expect("16 bytes");
    assert_eq!(block, hex("9806f66b7970fdff8617187bb9fffdff"));
}

#[tokio::test]
async fn the_engine_and_this_module_read_each_others_tables() {
    let folder = tempfile::tempdir().expect("a folder");
    let engine = RocksEngine::open(&folder.path().join("db"), &RocksOptions::default());
    let engine = engine.expect("it opens");
    let (ours, theirs) = (folder.path().join("ours.sst"), folder.path().join("theirs.sst"));
    std::fs::write(&ours, written(&pairs(3_000), Codec::Lz4)).expect("written");
    engine.ingest(Cf::Default, &[ours]).expect("RocksDB takes it");
    let mut writer = engine.sst_writer(Cf::Default, &theirs).expect("begun");
    for (key, value) in pairs(3_000) {
        assert_eq!(engine.get(Cf::Default, key.as_bytes()), Ok(Some(value.clone().into())));
        writer.put(key.as_bytes(), value.as_bytes()).expect("in order");
    }
    writer.finish().expect("finished");
    assert_eq!(read(&std::fs::read(theirs).expect("read"), None, "").await, Ok(pairs(3_000)));
}
