//! Parses statistics that RocksDB reports only as human-readable text.

/// For how long writes were held back, in microseconds. RocksDB counts the time itself, and reports
/// it as text: `Cumulative stall: 01:02:03.456 H:M:S, 0.1 percent`.
pub(super) fn stalled_us(stats: &str) -> Option<u64> {
    let (_, rest) = stats.split_once("Cumulative stall: ")?;
    let (time, _) = rest.split_once(" H:M:S")?;
    let (whole, ms) = time.split_once('.')?;
    let seconds =
        whole.split(':').try_fold(0, |sum, part| Some(sum * 60 + part.parse::<u64>().ok()?));
    Some((seconds? * 1_000 + ms.parse::<u64>().ok()?) * 1_000)
}

#[cfg(test)]
mod tests {
    use super::stalled_us;

    #[test]
    fn the_time_of_stalls_is_read_from_a_text() {
        let text = "Cumulative WAL: 0 writes\nCumulative stall: 01:02:03.456 H:M:S, 0.1 percent\n";
        assert_eq!(stalled_us(text), Some(3_723_456_000));
        assert_eq!(stalled_us("Cumulative stall: ?"), None);
    }
}
