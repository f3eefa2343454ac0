//! Folders that released formats wrote: they open whole, and go on.
//!
//! Each is an archive under `formats/`, made by `formats/make.sh` with the first program of its
//! format. A new format gets another one, and the older ones stay.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;

use pontoon::{Embedded, OpenOptions, Pair, TxnOptions};

/// The pairs that the script wrote under `raw/` and again under `txn/`.
fn written() -> BTreeMap<String, String> {
    let value = |number: u32| match number {
        51..=60 => format!("second-{number:03}"),
        101.. => format!("late-{number:03}"),
        _ => format!("first-{number:03}"),
    };
    let numbers = (1..=120).filter(|number| *number != 3);
    numbers.map(|number| (format!("{number:03}"), value(number))).collect()
}

fn texts(pairs: Vec<Pair>) -> BTreeMap<String, String> {
    let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).expect("text");
    pairs.iter().map(|pair| (text(&pair.key[4..]), text(&pair.value))).collect()
}

fn unpack(format: u32) -> PathBuf {
    let here = Path::new("tests/it/embedded/formats");
    let folder = Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("format-{format}"));
    let _ = std::fs::remove_dir_all(&folder);
    std::fs::create_dir_all(&folder).expect("a folder");
    let archive = here.join(format!("{format}.tar.gz"));
    let tar = Command::new("tar").arg("-xzf").arg(archive).arg("-C").arg(&folder).status();
    assert!(tar.expect("there is a tar").success());
    folder.join("format")
}

async fn check(store: &Embedded, expected: &BTreeMap<String, String>) {
    let raw = store.raw();
    let snapshot = store.snapshot().await.expect("a timestamp");
    let pairs = raw.scan(b"raw/0", b"raw/2", 1_000).await.expect("scanned");
    assert_eq!(texts(pairs), *expected);
    let pairs = snapshot.scan(b"txn/", b"txn0", 1_000).await.expect("scanned");
    assert_eq!(texts(pairs), *expected);
    assert_eq!(raw.get(b"raw/ttl").await, Ok(Some("later".into())));
    let long = raw.scan(b"long/", b"long0", 1_000).await.expect("scanned");
    assert!(long.len() == 180 && long.iter().all(|pair| pair.value == "x".repeat(10_000)));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_folder_of_a_released_format_opens_whole_and_takes_writes() {
    let folder = unpack(1);
    let mut expected = written();
    let open = async || OpenOptions::new(&folder).open().await.expect("it opens");
    let store = open().await;
    check(&store, &expected).await;
    // The lock of a client that died is on one of these keys.
    for key in ["003", "007", "121"] {
        store.raw().put(format!("raw/{key}").as_bytes(), "new", 0).await.expect("written");
        let mut txn = store.begin(TxnOptions::pessimistic()).await.expect("begun");
        txn.put(format!("txn/{key}").as_bytes(), "new").await.expect("locked");
        txn.commit().await.expect("committed");
        expected.insert(key.to_owned(), "new".to_owned());
    }
    check(&store, &expected).await;
    store.close().await;
    let store = open().await;
    check(&store, &expected).await;
    store.close().await;
}
