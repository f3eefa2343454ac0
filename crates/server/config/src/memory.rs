//! How much memory a node may use: a size, or a share of what the machine has. The upper bound and
//! its warning are in `budget`.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

use crate::{ByteSize, ConfigError, TextOrNumber};

/// A size such as `4GiB`, or a share such as `75%` of what the machine or its container has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MemoryLimit {
    /// So many bytes.
    Size(ByteSize),
    /// So many hundredths, 1 to 100.
    Percent(u8),
}

impl MemoryLimit {
    /// A node needs so much to work at all.
    pub(crate) const BYTES_MIN: u64 = 128 << 20;

    pub(crate) fn check(self) -> Result<(), ConfigError> {
        match self {
            Self::Size(ByteSize(bytes)) if bytes < Self::BYTES_MIN => Err(ConfigError::Range {
                key: "memory-limit",
                value: self.to_string(),
                rule: "at least 128MiB",
            }),
            Self::Size(_) | Self::Percent(_) => Ok(()),
        }
    }
}

impl FromStr for MemoryLimit {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let wrong = || format!("{text:?} is neither a size such as 4GiB nor a share such as 75%");
        match text.trim().strip_suffix('%') {
            Some(percent) => match percent.trim_end().parse() {
                Ok(percent @ 1..=100) => Ok(Self::Percent(percent)),
                Ok(_) | Err(_) => Err(wrong()),
            },
            None => text.parse().map(Self::Size).map_err(|_| wrong()),
        }
    }
}

impl fmt::Display for MemoryLimit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Size(size) => size.fmt(f),
            Self::Percent(percent) => write!(f, "{percent}%"),
        }
    }
}

impl Serialize for MemoryLimit {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for MemoryLimit {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        TextOrNumber::deserialize(deserializer)?.into_text().parse().map_err(de::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_limit_is_a_size_or_a_share() {
        let size = |bytes| MemoryLimit::Size(ByteSize(bytes));
        for (text, limit) in [
            ("4GiB", size(4 << 30)),
            (" 512 MB ", size(512 << 20)),
            ("134217728", size(128 << 20)),
            ("75%", MemoryLimit::Percent(75)),
            (" 5 % ", MemoryLimit::Percent(5)),
        ] {
            assert_eq!(text.parse(), Ok(limit), "{text}");
            assert_eq!(limit.to_string().parse(), Ok(limit), "{text}");
        }
        for wrong in ["", "%", "0%", "101%", "-5%", "much"] {
            let error = wrong.parse::<MemoryLimit>().expect_err(wrong);
            assert!(error.contains("75%"), "{error}");
        }
        assert!(size(1 << 20).check().expect_err("too little").to_string().contains("128MiB"));
    }
}
