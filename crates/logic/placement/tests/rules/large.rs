//! The placement driver's costs in a very large cluster: time per second, memory, and the time that
//! a new leader needs.

use std::io::Write;
use std::time::{Duration, Instant};

use base::RegionId;
use pontoon_placement::Repeats;
use proto::{metapb, pdpb};

use crate::host::{Host, header, heartbeat, peer, region, store};
use crate::model::{GIB, MIB};

const STORES: u64 = 1_000;
const REGIONS: u64 = 1_000_000;
/// Leaders report each region so often.
const REPORTS: u64 = 60;
/// Looks at the cluster in a second.
const LOOKS: u64 = 40;

/// Copies and leaders are even to the last.
fn of(at: u64) -> metapb::Region {
    let key = |at: u64| if at == 0 || at == REGIONS { String::new() } else { format!("{at:010}") };
    let id = 1_000 + 10 * at;
    let mut meta = region(id, &key(at), &key(at + 1), 2);
    let first = at % STORES;
    let others = 1 + at / STORES % (STORES / 3);
    let stores = [first, (first + others) % STORES, (first + 2 * others) % STORES];
    meta.peers = (1..).zip(stores).map(|(n, store)| peer(id + n, store + 1)).collect();
    meta
}

fn report(host: &mut Host, at: u64) {
    // The same each time.
    let request = pdpb::RegionHeartbeatRequest {
        approximate_size: 96 * MIB,
        approximate_keys: 960_000,
        keys_read: 600,
        bytes_read: 60_000,
        ..heartbeat(of(at))
    };
    host.placement.region_heartbeat(&request).unwrap();
}

fn report_system(host: &mut Host) {
    let system = metapb::Region { id: u64::MAX, ..region(2, "", "", 1) };
    let peers = (1..=3).map(|store| peer(u64::MAX - store, store)).collect();
    host.heartbeat(metapb::Region { peers, ..system }).unwrap();
}

fn report_stores(host: &mut Host) {
    let now = host.now;
    let wall_ms = host.wall_ms;
    let ids: Vec<u64> = host.placement.stores().map(|store| store.meta.id).collect();
    for store_id in ids {
        let used_size = if store_id <= STORES { 300 * GIB } else { 0 };
        let capacity = 1_024 * GIB;
        let available = capacity - used_size;
        let stats =
            pdpb::StoreStats { store_id, capacity, available, used_size, ..Default::default() };
        let header = header();
        let stats = Some(stats);
        let request = pdpb::StoreHeartbeatRequest { header, stats, ..Default::default() };
        host.placement.store_heartbeat(&request, now, wall_ms).unwrap();
    }
}

/// Returns how many orders were given.
fn look(host: &mut Host) -> usize {
    let now = host.now;
    let regions = host.placement.regions_to_check(now);
    let planned = host.write(|placement| placement.plan_orders(&regions, now)).unwrap();
    host.write(|placement| Ok(placement.bury_stores(now))).unwrap();
    host.placement.start_orders(planned, now).len()
}

fn memory_mib() -> u64 {
    let status = std::fs::read_to_string("/proc/self/status").unwrap();
    let line = status.lines().find(|line| line.starts_with("VmRSS:")).unwrap();
    line.split_whitespace().nth(1).unwrap().parse::<u64>().unwrap() / 1_024
}

/// Also when the test passes.
fn say(text: &str) {
    std::io::stderr().write_all(format!("{text}\n").as_bytes()).unwrap();
}

/// Which regions are reported in the next minute, when no client has used any for a long time.
fn reported_when_idle() -> Vec<bool> {
    let is_sent = |at: u64| {
        let mut repeats = Repeats::default();
        let id = RegionId(1_000 + 10 * at);
        let minutes = (0..20).map(|_| repeats.count(true, id, (REGIONS / STORES) as usize));
        minutes.fold(false, |_, is_sent| is_sent)
    };
    (0..REGIONS).map(is_sent).collect()
}

/// Hundredths of a core.
struct Cost {
    reports: f64,
    checks: f64,
}

/// So many seconds of the cluster's life, in which the regions of `reported` are reported. Prints
/// what a second costs.
fn live(host: &mut Host, seconds: u64, reported: &[bool], what: &str) -> Cost {
    let mut reports = Duration::ZERO;
    let mut looks = Duration::ZERO;
    let mut orders = 0;
    for second in 0..seconds {
        if second % 10 == 0 {
            report_stores(host);
        }
        for part in 0..LOOKS {
            host.pass(Duration::from_secs(1) / LOOKS as u32);
            let of_second = REGIONS / REPORTS;
            let first = (second % REPORTS) * of_second + part * (of_second / LOOKS);
            let began = Instant::now();
            let due = (first..first + of_second / LOOKS).filter(|at| reported[*at as usize]);
            due.for_each(|at| report(host, at));
            reports += began.elapsed();
            let began = Instant::now();
            orders += look(host);
            looks += began.elapsed();
        }
    }
    let percent = |time: Duration| time.as_secs_f64() * 100.0 / seconds as f64;
    let reports = percent(reports);
    let looks = percent(looks);
    say(&format!(
        "{what:<44} reports {reports:>5.1} %  checks {looks:>5.1} % of a core  {orders} orders"
    ));
    Cost { reports, checks: looks }
}

/// Another node takes over, as its host does: it loads the rows and recalls its own replicas.
/// Returns the time until its first timestamp. The election is not included.
fn take_over(host: &mut Host) -> Duration {
    let is_here = |meta: &metapb::Region| meta.peers.iter().any(|peer| peer.store_id == 2);
    let replicas: Vec<_> = (0..REGIONS).map(of).filter(is_here).collect();
    let last = host.timestamps(1);
    // The previous leader's memory is on another node: to free it here would count as waiting.
    std::mem::forget(std::mem::replace(&mut host.placement, Host::new().placement));
    let began = Instant::now();
    let clock = host.now;
    host.restart();
    host.placement.recall(replicas);
    assert!(host.timestamps(1) > last);
    began.elapsed() + host.now.since(clock)
}

/// All leaders report to a new placement driver at once, and stores every ten seconds. The
/// cluster's clock follows the time that the work takes. Returns the time until the first order.
fn schedule_again(host: &mut Host) -> Duration {
    const BATCH: usize = 1_000;
    let begun = host.now;
    let mut unreported = 0..REGIONS;
    let mut stores_at = begun + Duration::from_secs(10);
    report_system(host);
    loop {
        let began = Instant::now();
        if host.now >= stores_at {
            report_stores(host);
            stores_at = stores_at + Duration::from_secs(10);
        }
        unreported.by_ref().take(BATCH).for_each(|at| report(host, at));
        let orders = look(host);
        let idle = if unreported.is_empty() { Duration::from_millis(25) } else { Duration::ZERO };
        // Whole milliseconds keep the host's two clocks together.
        host.pass(Duration::from_millis((began.elapsed() + idle).as_millis() as u64 + 1));
        let took = host.now.since(begun);
        if orders > 0 {
            assert!(unreported.is_empty(), "an order from an incomplete map after {took:?}");
            return took;
        }
        assert!(took < Duration::from_secs(60), "no order; regions {unreported:?} are unreported");
    }
}

#[test]
#[ignore = "takes a minute and two gigabytes: ./x sim placement --large"]
fn a_thousand_stores_and_a_million_regions() {
    let mut host = Host::bootstrapped();
    host.alloc(20_000_000);
    (2..=STORES).for_each(|id| host.put_store(store(id)).unwrap());
    report_system(&mut host);
    report_stores(&mut host);
    let before = memory_mib();
    let began = Instant::now();
    (0..REGIONS).for_each(|at| report(&mut host, at));
    let took = began.elapsed().as_secs_f64();
    let memory = memory_mib() - before;
    say(&format!("{STORES} stores, {REGIONS} regions: {memory} MiB, all reported in {took:.1} s"));
    assert!(memory < 1_536, "{memory} MiB");

    let all = vec![true; REGIONS as usize];
    let round = live(&mut host, 30, &all, "after the start, all regions in turn").checks;
    host.pass(Duration::from_secs(60));
    live(&mut host, 10, &all, "then");
    let calm = live(&mut host, 30, &all, "all regions are read, nothing else changes");
    let idle = live(&mut host, 30, &reported_when_idle(), "all regions are idle");
    assert!(idle.reports < calm.reports / 5.0, "idle regions are reported");
    let calm = calm.checks;
    host.put_store(store(STORES + 1)).unwrap();
    let busy = live(&mut host, 30, &all, "a store joined").checks;
    let memory = memory_mib() - before;
    say(&format!("{memory} MiB after that"));
    let serves = take_over(&mut host);
    let schedules = serves + schedule_again(&mut host);
    say(&format!("a new leader: timestamps after {serves:.1?}, orders after {schedules:.1?}"));
    assert!(serves < Duration::from_secs(1) && schedules < Duration::from_secs(60));
    let most = round.max(calm).max(busy);
    assert!(most < 10.0, "{round:.1} %, {calm:.1} % and {busy:.1} % of a core");
}
