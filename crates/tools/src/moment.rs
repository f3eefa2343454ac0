//! A point in time, as people write it on a command line.

use base::TimeStamp;
use jiff::tz::TimeZone;

use crate::CommandError;

/// Timestamps have 46 bits for milliseconds since 1970.
const MILLISECONDS_END: u64 = 1 << 46;

/// A number up to this one is no timestamp of a cluster, but perhaps a time of Unix.
const UNIX_TIME_MAX: u64 = 1 << 52;

/// The timestamp of `text`: a timestamp, a time with its zone, or a time in the machine's zone.
/// A time stands for the end of its millisecond.
pub(crate) fn read_moment(flag: &str, text: &str) -> Result<TimeStamp, CommandError> {
    read_in(text.trim(), TimeZone::system())
        .map_err(|why| CommandError::new(format!("{flag} {text:?}: {why}")))
}

fn read_in(text: &str, zone: TimeZone) -> Result<TimeStamp, &'static str> {
    const FORMS: &str =
        "write a timestamp, or a time such as '2026-05-04 14:03:59' or 2026-05-04T12:03:59Z";
    if let Ok(number) = text.parse::<u64>() {
        return (number == 0 || number > UNIX_TIME_MAX).then_some(TimeStamp(number)).ok_or(FORMS);
    }
    // `ctl` and `date` set the zone apart.
    let joined = text.replace(" UTC", "Z").replace(" +", "+").replace(" -", "-");
    let time = match joined.parse::<jiff::Timestamp>() {
        Ok(time) => time,
        Err(_) => {
            let local = zone.to_ambiguous_timestamp(text.parse().map_err(|_| FORMS)?);
            local.unambiguous().map_err(|_| "the clocks changed then: add the offset, as +02:00")?
        }
    };
    let ms = u64::try_from(time.as_millisecond()).ok().filter(|ms| *ms < MILLISECONDS_END);
    Ok(TimeStamp::compose(ms.ok_or(FORMS)?, TimeStamp::LOGICAL_MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_moment_is_a_timestamp_or_a_time_in_some_zone() {
        let zone = TimeZone::posix("CET-1CEST,M3.5.0,M10.5.0/3").unwrap();
        let read = |text| read_in(text, zone.clone()).map(TimeStamp::physical_ms);
        for text in [
            "2026-05-04 14:03:59",
            "2026-05-04T12:03:59Z",
            "2026-05-04 13:03:59+01:00",
            "2026-05-04 12:03:59 UTC",
            "2026-05-04 11:03:59 -0100",
        ] {
            assert_eq!(read(text), Ok(1_777_896_239_000), "{text}");
        }
        assert_eq!(read("466064831676416000"), Ok(1_777_896_239_000));
        assert!(read("2026-10-25 02:30").is_err_and(|why| why.contains("offset")));
        for text in ["1777896239", "yesterday", "1960-01-01T00:00:00Z", ""] {
            assert!(read(text).is_err_and(|why| why.contains("write a timestamp")), "{text}");
        }
    }
}
