//! How long old versions stay: a time, or `never` if they are not to go.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use placement::LifeTime;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

use crate::{ConfigError, Interval, in_range};

/// How long a version stays after something newer was written over it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GcLifeTime {
    /// So long, `1s` to `3650d`.
    After(Interval),
    /// Until a client moves the safe point: `never`.
    Never,
}

impl GcLifeTime {
    /// As the placement driver has it.
    #[doc(hidden)]
    pub fn life_time(self) -> LifeTime {
        match self {
            Self::After(Interval(time)) => LifeTime::After(time),
            Self::Never => LifeTime::Forever,
        }
    }

    pub(crate) fn check(self) -> Result<(), ConfigError> {
        let Self::After(time) = self else { return Ok(()) };
        let second = Duration::from_secs(1);
        let day = Duration::from_secs(86_400);
        let range = Interval(second)..=Interval(3_650 * day);
        in_range("gc.life-time", time, range, "1s to 3650d, or never")
    }
}

impl FromStr for GcLifeTime {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text.trim() {
            "never" => Ok(Self::Never),
            time => time.parse().map(Self::After).map_err(|error| format!("{error}, nor never")),
        }
    }
}

impl fmt::Display for GcLifeTime {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::After(time) => time.fmt(f),
            Self::Never => f.write_str("never"),
        }
    }
}

impl Serialize for GcLifeTime {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for GcLifeTime {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        String::deserialize(deserializer)?.parse().map_err(de::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Config;

    fn read(life_time: &str) -> Result<Option<GcLifeTime>, String> {
        let (config, unknown) = Config::from_text(&format!("[gc]\nlife-time = {life_time}"))?;
        assert_eq!(unknown, Vec::<String>::new());
        config.check().map_err(|error| error.to_string())?;
        Ok(config.gc.life_time)
    }

    #[test]
    fn a_life_time_is_a_time_or_never() {
        let after = |seconds| Some(GcLifeTime::After(Interval(Duration::from_secs(seconds))));
        assert_eq!(read("'1h30m'"), Ok(after(5_400)));
        assert_eq!(read("'never'"), Ok(Some(GcLifeTime::Never)));
        assert_eq!(Config::default().gc.life_time, None);
        for (text, named) in [
            ("'soon'", "gc.life-time"),
            ("10", "gc.life-time"),
            ("'999ms'", "1s to 3650d, or never"),
            ("'0s'", "gc.life-time"),
        ] {
            let error = read(text).expect_err(text);
            assert!(error.contains(named), "{text}: {error}");
        }
    }
}
