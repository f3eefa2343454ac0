//! An encrypted log. `crash` rotates keys under all faults too.

use std::io::ErrorKind;

use encryption::Method;

use super::*;
use crate::log::record::HEAD_LEN;

const DATA_BYTES: usize = 1_500;

fn write_entry(log: &mut RaftLog, index: Index) -> Result<(), LogError> {
    log.write(&batch(&[Change::Append(R1, vec![entry(index, 1, DATA_BYTES)])]))
}

/// All bytes of an entry are equal, so an open entry is a long run.
fn shows_an_entry(disk: &MemoryDisk) -> bool {
    let is_run = |part: &[u8]| part[0] != 0 && part.iter().all(|byte| *byte == part[0]);
    files(disk).iter().any(|path| disk.contents(path).unwrap().windows(32).any(is_run))
}

#[test]
fn a_renewal_leaves_no_file_with_an_old_key() {
    let (disk, keys) = (MemoryDisk::new(), Arc::new(Keyring::seeded(1)));
    let mut log = open_with(&disk, &keys, small()).unwrap();
    (1..=20).for_each(|index| write_entry(&mut log, index).unwrap());
    log.write(&batch(&[Change::Truncate(R1, 6, 1)])).unwrap();
    log.purge().unwrap();
    log.preparer().prepare().unwrap();
    let model = Model::of(&log.reader());
    for method in [Method::Aes256Ctr, Method::Aes128Ctr, Method::Plaintext] {
        keys.adopt(keys.rotated(method, 0));
        (0..20).for_each(|_| log.renew().unwrap());
        let counted = crate::encrypted::Census::new([dir().to_owned()]).take(&disk).unwrap();
        assert!(counted.len() > 5 && counted.iter().all(|file| file.key == keys.current_id()));
        assert_eq!(shows_an_entry(&disk), method == Method::Plaintext);
        assert_eq!(Model::of(&log.reader()), model);
        let without_keys = open(&disk.image(), small()).map(drop).map_err(|it| it.to_string());
        match method {
            Method::Plaintext => without_keys.unwrap(),
            _ => assert!(without_keys.unwrap_err().contains("which the key file lacks")),
        }
    }
}

#[test]
fn a_place_that_is_written_again_gets_another_key_stream() {
    let (disk, keys) = (MemoryDisk::new(), Arc::new(Keyring::seeded(1)));
    keys.adopt(keys.rotated(Method::Aes256Ctr, 0));
    let mut log = open_with(&disk, &keys, small()).unwrap();
    // The same entry lies here at each try, so the same stream would give the same bytes.
    let middle = || disk.contents(&files(&disk)[0]).unwrap()[900..1_000].to_vec();
    disk.fail_next_write(1_100, ErrorKind::StorageFull);
    assert!(write_entry(&mut log, 1).is_err());
    let failed = middle();
    write_entry(&mut log, 1).unwrap();
    let cut_off = middle();

    // A crash loses the record's head, and leaves the rest.
    disk.erase(&files(&disk)[0], 512 + HEAD_LEN as u64, HEAD_LEN as u64);
    let mut log = open_with(&disk, &keys, small()).unwrap();
    assert_eq!(log.reader().last_index(R1), 0);
    write_entry(&mut log, 1).unwrap();
    let kept = middle();
    assert!(failed != [0; 100] && failed != cut_off && cut_off != kept && kept != failed);
}
