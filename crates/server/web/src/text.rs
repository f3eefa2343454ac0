//! How PD spells sizes, durations, keys and peers.

use std::fmt::Write;
use std::time::Duration;

use proto::metapb;
use serde::Serialize;

/// A size as people read it: at most four digits and a binary unit, `1.5GiB`.
pub(super) fn size(bytes: u64) -> String {
    const UNITS: [&str; 7] = ["B", "KiB", "MiB", "GiB", "TiB", "PiB", "EiB"];
    let mut value = bytes as f64;
    let mut unit = 0;
    while value >= 1024.0 {
        value /= 1024.0;
        unit += 1;
    }
    let decimals = match value {
        v if v >= 1000.0 => 0,
        v if v >= 100.0 => 1,
        v if v >= 10.0 => 2,
        _ => 3,
    };
    let digits = format!("{value:.decimals$}");
    let digits = if decimals > 0 { digits.trim_end_matches('0') } else { &digits };
    format!("{}{}", digits.trim_end_matches('.'), UNITS[unit])
}

/// Bytes as the MiB that region sizes are told in: a region that holds anything has at least one.
pub(super) fn mib(bytes: u64) -> u64 {
    if bytes == 0 { 0 } else { (bytes >> 20).max(1) }
}

/// A key in upper-case hex.
pub(super) fn hex(key: &[u8]) -> String {
    let mut text = String::with_capacity(2 * key.len());
    for byte in key {
        write!(text, "{byte:02X}").expect("a string takes all that is written to it");
    }
    text
}

/// The key that [`hex`] (or a lower-case one) spells.
pub(super) fn unhex(text: &[u8]) -> Option<Vec<u8>> {
    let digit = |digit: u8| char::from(digit).to_digit(16);
    if !text.len().is_multiple_of(2) {
        return None;
    }
    let byte = |pair: &[u8]| Some((digit(pair[0])? << 4 | digit(pair[1])?) as u8);
    text.chunks_exact(2).map(byte).collect()
}

/// A time span in whole seconds: `1h2m3s`.
pub(super) fn duration(duration: Duration) -> String {
    let seconds = duration.as_secs();
    let hours = seconds / 3600;
    let minutes = seconds / 60 % 60;
    let seconds = seconds % 60;
    match (hours, minutes) {
        (0, 0) => format!("{seconds}s"),
        (0, _) => format!("{minutes}m{seconds}s"),
        _ => format!("{hours}h{minutes}m{seconds}s"),
    }
}

#[derive(Serialize)]
pub(crate) struct PeerPage {
    id: u64,
    store_id: u64,
    role: i32,
    role_name: &'static str,
    is_learner: bool,
}

/// A peer as PD shows it.
pub(crate) fn peer_page(peer: &metapb::Peer) -> PeerPage {
    PeerPage {
        id: peer.id,
        store_id: peer.store_id,
        role: peer.role,
        role_name: peer.role().as_str_name(),
        is_learner: peer.role() == metapb::PeerRole::Learner,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_have_four_digits() {
        let texts = [
            (0, "0B"),
            (1, "1B"),
            (1000, "1000B"),
            (1023, "1023B"),
            (1024, "1KiB"),
            (1536 << 20, "1.5GiB"),
            (100 << 30, "100GiB"),
            (10_000_000_000, "9.313GiB"),
            (123_456_789, "117.7MiB"),
            ((1 << 30) - 1, "1024MiB"),
            (u64::MAX, "16EiB"),
        ];
        for (bytes, text) in texts {
            assert_eq!(size(bytes), text, "{bytes}");
        }
        assert_eq!([0, 1, 1 << 20, 5 << 20].map(mib), [0, 1, 1, 5]);
    }

    #[test]
    fn spans_and_keys() {
        assert_eq!(duration(Duration::from_millis(1999)), "1s");
        assert_eq!(duration(Duration::from_secs(60)), "1m0s");
        assert_eq!(duration(Duration::from_secs(90_061)), "25h1m1s");
        assert_eq!(hex(b"\x00az\xff"), "00617AFF");
        assert_eq!(unhex(b"00617AfF").as_deref(), Some(&b"\x00az\xff"[..]));
        assert_eq!((unhex(b"0"), unhex(b"0g"), unhex(b"\xff\xff")), (None, None, None));
    }
}
