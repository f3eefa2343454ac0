//! The load of the machine, from two readings of Linux's counters.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use proto::diagnosticspb::ServerInfoItem;

use crate::item::{item, read, share, space, values};

/// The columns of the line `cpu` in `/proc/stat`.
const CPU: [&str; 10] =
    ["user", "nice", "system", "idle", "iowait", "irq", "softirq", "steal", "guest", "guest_nice"];

/// The time of guests is also counted as `user` and `nice`.
const CPU_WITHOUT_GUESTS: usize = 8;

/// Columns of `/proc/net/dev`, after the name.
const NET: [(&str, usize); 6] = [
    ("rx-bytes/s", 0),
    ("tx-bytes/s", 8),
    ("rx-packets/s", 1),
    ("tx-packets/s", 9),
    ("rx-errors/s", 2),
    ("tx-errors/s", 10),
];

/// The columns of `/proc/diskstats` after the name, each with its unit: sectors are told as bytes.
const IO: [(&str, u64); 11] = [
    ("read_io/s", 1),
    ("read_merges/s", 1),
    ("read_sectors/s", 512),
    ("read_ticks/s", 1),
    ("write_io/s", 1),
    ("write_merges/s", 1),
    ("write_sectors/s", 512),
    ("write_ticks/s", 1),
    ("in_flight/s", 1),
    ("io_ticks/s", 1),
    ("time_in_queue/s", 1),
];

/// Counters by device.
type Devices = BTreeMap<String, Vec<u64>>;

/// One reading.
pub(crate) struct Counters {
    at: Instant,
    cpu: Vec<u64>,
    net: Devices,
    io: Devices,
}

impl Counters {
    pub(crate) fn read() -> Self {
        Self::parse(&read("/proc/stat"), &read("/proc/net/dev"), &read("/proc/diskstats"))
    }

    fn parse(stat: &str, net: &str, disks: &str) -> Self {
        let numbers = |text: &str| -> Vec<u64> {
            text.split_whitespace().map_while(|word| word.parse().ok()).collect()
        };
        let cpu = stat.strip_prefix("cpu ").map(numbers).unwrap_or_default();
        let net = net.lines().filter_map(|line| line.rsplit_once(':'));
        let net = net.map(|(name, rest)| (name.trim().to_owned(), numbers(rest))).collect();
        let disk = |line: &str| {
            // After the major and the minor number.
            let named = line.trim_start_matches(|it: char| it.is_ascii_digit() || it == ' ');
            named.split_once(' ').map(|(name, rest)| (name.to_owned(), numbers(rest)))
        };
        Self { at: Instant::now(), cpu, net, io: disks.lines().filter_map(disk).collect() }
    }

    /// The items for what has happened in the `time` since `before`.
    fn rates(&self, before: &Self, time: Duration) -> Vec<ServerInfoItem> {
        let rate = |count: u64| format!("{:.2}", count as f64 / time.as_secs_f64());
        let cpu = growth(&self.cpu, &before.cpu);
        let all = cpu.iter().take(CPU_WITHOUT_GUESTS).sum();
        let usage = CPU.into_iter().zip(cpu).map(|(key, ticks)| (key, share(ticks, all)));
        let mut items = vec![item("cpu", "usage", usage)];
        for (name, counts) in growths(&self.net, &before.net) {
            let pair = |(key, at): (&'static str, usize)| Some((key, rate(*counts.get(at)?)));
            items.push(item("net", name, NET.into_iter().filter_map(pair)));
        }
        for (name, counts) in growths(&self.io, &before.io) {
            let pairs = IO.into_iter().zip(counts);
            items.push(item(
                "io",
                name,
                pairs.map(|((key, unit), count)| (key, rate(count * unit))),
            ));
        }
        items
    }
}

/// A counter that has started anew has not grown.
fn growth(now: &[u64], before: &[u64]) -> Vec<u64> {
    now.iter().zip(before).map(|(now, before)| now.saturating_sub(*before)).collect()
}

fn growths<'a>(now: &'a Devices, before: &'a Devices) -> impl Iterator<Item = (&'a str, Vec<u64>)> {
    now.iter().filter_map(|(name, now)| Some((&name[..], growth(now, before.get(name)?))))
}

/// The load between `before` and now.
pub(crate) fn since(before: &Counters) -> Vec<ServerInfoItem> {
    let now = Counters::read();
    let mut items = now.rates(before, now.at - before.at);
    let averages = read("/proc/loadavg");
    let averages = averages.split_whitespace().map(str::to_owned);
    items.push(item("cpu", "cpu", ["load1", "load5", "load15"].into_iter().zip(averages)));
    let memory = read("/proc/meminfo");
    let bytes = |name| {
        let kib = values(&memory, name).next()?.strip_suffix(" kB")?;
        kib.parse::<u64>().ok()?.checked_mul(1_024)
    };
    for (name, total, free) in
        [("virtual", "MemTotal", "MemAvailable"), ("swap", "SwapTotal", "SwapFree")]
    {
        let sizes = bytes(total).zip(bytes(free));
        items.extend(sizes.map(|(total, free)| item("memory", name, space(total, free))));
    }
    items
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counters_become_shares_and_rates() {
        let before = Counters::parse(
            "cpu  100 0 100 100 0 0 0 0 0 0\ncpu0 1 1 1 1",
            "Inter-|   Receive\n  eth0: 1000 10 0 0 0 0 0 0 500 5 0 0 0 0 0 0",
            " 259       0 nvme0n1 1 0 8 0 0 0 0 0 3 0 0 0 0",
        );
        let now = Counters::parse(
            "cpu  150 0 125 125 0 0 0 0 50 0\ncpu0 1 1 1 1",
            "Inter-|   Receive\n  eth0:3000 14 0 0 0 0 0 0 600 5 0 0 0 0 0 0\nnew0: 1 1",
            " 259       0 nvme0n1 3 0 12 0 0 0 0 0 1 0 0 0 0",
        );
        let items = now.rates(&before, Duration::from_secs(2));
        let show = |item: &ServerInfoItem| {
            let pairs = item.pairs.iter().filter(|pair| pair.value != "0.00");
            let pairs: Vec<_> = pairs.map(|pair| format!("{}={}", pair.key, pair.value)).collect();
            format!("{} {}: {}", item.tp, item.name, pairs.join(" "))
        };
        let expected = [
            "cpu usage: user=0.50 system=0.25 idle=0.25 guest=0.50",
            "net eth0: rx-bytes/s=1000.00 tx-bytes/s=50.00 rx-packets/s=2.00",
            "io nvme0n1: read_io/s=1.00 read_sectors/s=1024.00",
        ];
        assert_eq!(items.iter().map(show).collect::<Vec<_>>(), expected);
    }
}
