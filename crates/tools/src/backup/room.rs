//! Compares the size of a backup with the free space of the stores, before a restore begins.

use base::KeyRange;

use super::manifest::Listed;
use super::progress::MEGABYTE;
use crate::CommandError;
use crate::remote::Placement;

/// Uncompressed bytes of the rows in `range`, estimated low: files that reach out of the range do
/// not count, and of a chain only the largest backup counts, since later backups replace rows.
pub(super) fn bytes_to_restore(backups: &[Vec<Listed>], range: &KeyRange) -> u64 {
    let is_inside =
        |file: &&Listed| range.contains(&file.about.first) && range.contains(&file.about.last);
    let bytes = |files: &Vec<Listed>| {
        files.iter().filter(is_inside).map(|file| file.about.bytes).sum::<u64>()
    };
    backups.iter().map(bytes).max().unwrap_or(0)
}

/// Fails if the stores lack the space for all replicas of `bytes`. Passes if a store has not
/// reported its space yet: a store that fills up refuses the files itself.
pub(super) async fn check(placement: &Placement, bytes: u64) -> Result<(), CommandError> {
    let mut free = Vec::new();
    for store in placement.stores().await? {
        let Some(available) = placement.free_space(store.id).await? else { return Ok(()) };
        free.push(available);
    }
    let replicas = placement.region_holding(b"").await?.region.peers.len();
    if fits(bytes, replicas, &free) {
        return Ok(());
    }
    let megabytes = |bytes: u64| format!("{:.0} MB", bytes as f64 / MEGABYTE);
    let needed = megabytes(bytes);
    let free = free.into_iter().map(megabytes).collect::<Vec<_>>().join(", ");
    Err(CommandError::new(format!(
        "not enough room for {needed} of rows (replicas: {replicas}; free on the stores: {free}): \
         nothing is restored; if the rows compress well, use --skip-space-check"
    )))
}

/// A store holds at most one replica of a row, so its space beyond `bytes` is of no use.
fn fits(bytes: u64, replicas: usize, free: &[u64]) -> bool {
    let usable: u64 = free.iter().map(|free| bytes.min(*free)).sum();
    usable >= bytes.saturating_mul(replicas as u64)
}

#[cfg(test)]
mod tests {
    use super::super::files::{About, FORMAT, Kind};
    use super::*;

    #[test]
    fn each_replica_needs_its_own_store() {
        assert!(fits(10, 1, &[10]) && !fits(10, 1, &[9]));
        assert!(fits(10, 3, &[10, 10, 5, 5]) && !fits(10, 3, &[1_000, 1_000, 9]));
        assert!(fits(0, 3, &[0, 0, 0]));
    }

    #[test]
    fn the_size_counts_whole_files_of_the_largest_backup() {
        let file = |first: &'static str, last: &'static str, bytes| {
            let about = About {
                format: FORMAT,
                kind: Kind::Raw,
                first: first.into(),
                last: last.into(),
                rows: 1,
                bytes,
                crc32: 0,
            };
            Listed { name: String::new(), about }
        };
        let chain = [vec![file("a", "c", 100), file("d", "f", 20)], vec![file("b", "e", 30)]];
        assert_eq!(bytes_to_restore(&chain, &KeyRange::new("", "")), 120);
        assert_eq!(bytes_to_restore(&chain, &KeyRange::new("b", "")), 30);
        assert_eq!(bytes_to_restore(&chain, &KeyRange::new("b", "c")), 0);
    }
}
