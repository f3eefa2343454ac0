//! A finished profile, and the forms in which it is handed out.

mod flame_graph;
mod pprof;

use std::collections::BTreeMap;
use std::ops::AddAssign;
use std::time::{Duration, SystemTime};

/// The form of a profile.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    /// The protobuf of `go tool pprof`.
    Pprof,
    /// A flame graph in SVG.
    FlameGraph,
    /// A line for each stack, with its microseconds.
    Folded,
}

impl Format {
    /// The format with this [name](Self::name).
    pub fn named(name: &str) -> Option<Self> {
        [Self::Pprof, Self::FlameGraph, Self::Folded].into_iter().find(|it| it.name() == name)
    }

    /// As a user names it.
    pub fn name(self) -> &'static str {
        match self {
            Self::Pprof => "pprof",
            Self::FlameGraph => "svg",
            Self::Folded => "folded",
        }
    }

    /// As HTTP names it.
    pub fn content_type(self) -> &'static str {
        match self {
            Self::Pprof => "application/protobuf",
            Self::FlameGraph => "image/svg+xml",
            Self::Folded => "text/plain; charset=utf-8",
        }
    }
}

/// The processor time of a stack.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Weight {
    pub(crate) samples: u64,
    pub(crate) ns: u64,
}

impl AddAssign for Weight {
    fn add_assign(&mut self, other: Self) {
        self.samples += other.samples;
        self.ns += other.ns;
    }
}

/// Where the processor time of a process went.
pub(crate) struct Profile {
    pub(crate) began: SystemTime,
    pub(crate) duration: Duration,
    pub(crate) period: Duration,
    /// Each stack is the name of a thread, and then its functions from the outermost on.
    pub(crate) stacks: BTreeMap<Vec<String>, Weight>,
}

impl Profile {
    pub(crate) fn encode(&self, format: Format) -> Vec<u8> {
        match format {
            Format::Pprof => pprof::encode(self),
            Format::FlameGraph => flame_graph::draw(self).into_bytes(),
            Format::Folded => self.folded().into_bytes(),
        }
    }

    fn folded(&self) -> String {
        let line = |(stack, weight): (&Vec<String>, &Weight)| {
            // The name of an array's type holds the separator.
            let names: Vec<_> = stack.iter().map(|name| name.replace(';', ",")).collect();
            format!("{} {}\n", names.join(";"), weight.ns / 1_000)
        };
        self.stacks.iter().map(line).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text(stacks: &[(&[&str], u64)], format: Format) -> String {
        let stack = |(names, ms): &(&[&str], u64)| {
            let weight = Weight { samples: 1, ns: ms * 1_000_000 };
            (names.iter().map(ToString::to_string).collect(), weight)
        };
        let (duration, stacks) = (Duration::from_secs(1), stacks.iter().map(stack).collect());
        let profile = Profile { began: SystemTime::UNIX_EPOCH, duration, period: duration, stacks };
        String::from_utf8(profile.encode(format)).unwrap()
    }

    #[test]
    fn a_caller_is_as_wide_as_its_callees_and_names_stay_text() {
        let stacks: [(&[&str], u64); 3] =
            [(&["edge", "a"], 10), (&["edge", "a", "<[u8; 4] as B>::c"], 20), (&["store"], 10)];
        let svg = text(&stacks, Format::FlameGraph);
        for title in ["a: 30 ms, 75.0 %", "&lt;[u8; 4] as B&gt;::c: 20 ms, 50.0 %", "store: 10"] {
            assert!(svg.contains(&format!("<title>{title}")), "{title} is not in {svg}");
        }
        let folded = "edge;a 10000\nedge;a;<[u8, 4] as B>::c 20000\nstore 10000\n";
        assert_eq!(text(&stacks, Format::Folded), folded);
        assert!(text(&[], Format::FlameGraph).contains("0 samples"));
    }
}
