//! A cluster of three nodes grows to five under load, each node is restarted in turn, and one is
//! taken out: clients notice none of it, and stores have their shares of leaders and data.
//!
//! With data, and figures worth reading:
//! `REGIONS=180 MIB=2048 CALM_S=600 ./x test -P long all_writes_in_time -- --ignored --nocapture`
//!
//! `CALM_S` is the number of seconds in which the grown cluster must give no order. With
//! `NODE_LOG=info` the slow writes are printed between the lines of the nodes' logs.

use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use base::{Prng, RegionId, codec};
use bytes::Bytes;
use client::{ApiVersion, Raw};
use pontoon::remote::{self, GrpcLink, http};
use serde_json::{Value, json};
use tokio::task::JoinHandle;

use crate::failover::PATIENCE;
use crate::failover::cluster::Cluster;

const WRITERS: usize = 4;
/// Each writes so often: a cluster that has time for it.
const WRITE_INTERVAL: Duration = Duration::from_millis(10);

/// Writes before anything moves.
const QUIET_WRITES: usize = 2_000;

/// No key is away for longer.
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// New nodes have their share of leaders after so long.
const LEADERS_AFTER: Duration = Duration::from_secs(60);
/// ... and of data after so long with the store limit of these tests.
const DATA_AFTER: Duration = Duration::from_secs(150);

/// Balancing counts as finished when nothing has moved for so long: the longest pause between two
/// turns of the schedulers.
const CALM: Duration = Duration::from_secs(5);

/// While data move, the p99 of writes is at most so many times the quiet p99.
const SLOWDOWN_MAX: f64 = 1.5;

/// The interval between two looks at the cluster.
const LOOK: Duration = Duration::from_millis(200);

fn number(name: &str, default: usize) -> usize {
    std::env::var(name).map_or(default, |text| text.parse().expect("a number"))
}

struct Latency {
    p99: Duration,
    longest: Duration,
}

/// Writes that go on all the time, to all regions in turn.
struct Load {
    stop: Arc<AtomicBool>,
    /// When each call began, and how long it took.
    calls: Arc<Mutex<Vec<(Instant, Duration)>>>,
    writers: Vec<JoinHandle<()>>,
}

impl Load {
    async fn start(addresses: &[String], regions: usize) -> Self {
        let stop = Arc::<AtomicBool>::default();
        let calls = Arc::<Mutex<Vec<_>>>::default();
        let mut writers = Vec::new();
        for writer in 0..WRITERS {
            let db = remote::connect(&addresses.join(","), ApiVersion::V1, 1).await;
            let raw = db.expect("it runs").raw();
            let stop = stop.clone();
            let calls = calls.clone();
            writers.push(tokio::spawn(async move {
                let mut pace = tokio::time::interval(WRITE_INTERVAL);
                for at in (0..regions).cycle().skip(writer * regions / WRITERS) {
                    if stop.load(Ordering::Relaxed) {
                        return;
                    }
                    let key = format!("{at:04}/{writer}");
                    let began = Instant::now();
                    let written = raw.put(key.as_bytes(), "v", 0).await;
                    let took = began.elapsed();
                    written.unwrap_or_else(|error| panic!("{key}, after {took:?}: {error}"));
                    if took > PAUSE_MAX / 4 {
                        eprintln!("{key} took {took:.0?}");
                    }
                    calls.lock().expect("nobody panics with it").push((began, took));
                    pace.tick().await;
                }
            }));
        }
        Self { stop, calls, writers }
    }

    /// Until there were so many more writes.
    async fn go_on(&self, more: usize) {
        let count = || self.calls.lock().expect("nobody panics with it").len();
        let wanted = count() + more;
        let began = Instant::now();
        let mut looks = tokio::time::interval(LOOK);
        while count() < wanted {
            assert!(began.elapsed() < PATIENCE, "they write");
            looks.tick().await;
        }
    }

    /// Prints the latency of the writes that began in `period`.
    fn tell(&self, what: &str, period: Range<Instant>) -> Latency {
        let calls = self.calls.lock().expect("nobody panics with it");
        let mut took: Vec<_> =
            calls.iter().filter(|(at, _)| period.contains(at)).map(|c| c.1).collect();
        drop(calls);
        took.sort_unstable();
        let count = took.len();
        let longest = *took.last().expect("they write");
        let p99 = took[count * 99 / 100];
        let [p99_ms, longest_ms] = [p99, longest].map(|time| time.as_secs_f64() * 1e3);
        println!("{what}: {count} writes, p99 {p99_ms:.1} ms, the longest {longest_ms:.0} ms");
        Latency { p99, longest }
    }

    async fn stop(self) {
        self.stop.store(true, Ordering::Relaxed);
        for writer in self.writers {
            writer.await.expect("no write failed");
        }
    }
}

/// Puts so many MiB into each region.
async fn fill(raw: &Raw<GrpcLink>, regions: usize, mib: usize) {
    let mut prng = Prng::new(7);
    let mut value =
        || -> Bytes { (0..1 << 17).flat_map(|_| prng.next_u64().to_le_bytes()).collect() };
    for at in 0..regions {
        let puts = (0..mib).map(|piece| {
            let key = format!("{at:04}/data/{piece}");
            let value = value();
            async move { raw.put(key.as_bytes(), value, 0).await.expect("it is written") }
        });
        futures_util::future::join_all(puts).await;
    }
}

async fn ask(address: &str, method: &str, path: &str, body: Option<&Value>) -> Value {
    let path = format!("/pd/api/v1/{path}");
    let answer = http::request(address, method, &path, body, PATIENCE).await;
    answer.expect("the cluster answers").body
}

/// Leaders and copies of each store that is up.
async fn counts(address: &str) -> Vec<(u64, u64)> {
    let stores = ask(address, "GET", "stores", None).await;
    let count = |store: &Value| {
        let count = |name: &str| store["status"][name].as_u64().unwrap_or(0);
        (count("leader_count"), count("region_count"))
    };
    let up = stores["stores"].as_array().into_iter().flatten();
    up.filter(|store| store["store"]["state_name"] == "Up").map(count).collect()
}

/// Whether each store has its share within 5 %. Shares below 30 are too coarse for a percentage.
fn is_even(counts: impl Iterator<Item = u64>, share: f64) -> bool {
    let off = (0.05 * share).max(1.5);
    counts.into_iter().all(|count| (count as f64 - share).abs() <= off)
}

/// The running orders, and the records of the finished goals.
async fn operators(address: &str) -> [Value; 2] {
    let running = ask(address, "GET", "operators", None).await;
    [running, ask(address, "GET", "operators/records", None).await]
}

/// Checks that the placement driver gives no order for so long.
async fn stay_calm(address: &str, time: Duration) {
    let began = Instant::now();
    let [_, records] = operators(address).await;
    let mut looks = tokio::time::interval(LOOK);
    while began.elapsed() < time {
        looks.tick().await;
        let [running, now] = operators(address).await;
        let passed = began.elapsed();
        assert_eq!(running, json!([]), "an order after {passed:?}");
        assert!(now == records, "an order after {passed:?}: {:?}", counts(address).await);
    }
    println!("no order for {time:?}");
}

/// Waits until leaders and data are even, and nothing has moved for [`CALM`]. Returns the times
/// until leaders were even, until data were even, and until the last move.
async fn even(address: &str, stores: usize, regions: usize) -> [Duration; 3] {
    let began = Instant::now();
    let share = regions as f64 / stores as f64;
    let mut last = Vec::new();
    let mut since = began;
    let mut even_at = [None; 2];
    let mut looks = tokio::time::interval(LOOK);
    loop {
        looks.tick().await;
        let now = counts(address).await;
        let passed = began.elapsed();
        // The counts follow an order only with the stores' next reports.
        if now != last || ask(address, "GET", "operators", None).await != json!([]) {
            (last, since) = (now, Instant::now());
        }
        let leaders = is_even(last.iter().map(|count| count.0), share);
        let copies = is_even(last.iter().map(|count| count.1), 3.0 * share);
        for (at, is_even) in even_at.iter_mut().zip([leaders, copies]) {
            *at = at.filter(|_| is_even).or(is_even.then_some(passed));
        }
        if let [Some(leaders), Some(data)] = even_at
            && last.len() == stores
            && since.elapsed() >= CALM
        {
            return [leaders, data, since - began];
        }
        assert!(passed < DATA_AFTER + CALM, "{last:?}: not {share} leaders each");
    }
}

/// Until every region, the placement driver's too, has all its copies, and none lags.
async fn whole(address: &str, stores: usize) {
    let began = Instant::now();
    let mut looks = tokio::time::interval(LOOK);
    loop {
        looks.tick().await;
        let mut amiss = 0;
        for kind in ["miss-peer", "down-peer", "pending-peer"] {
            let found = ask(address, "GET", &format!("regions/check/{kind}"), None).await;
            amiss += found["count"].as_u64().unwrap_or(1);
        }
        let system = format!("region/id/{}", RegionId::SYSTEM.0);
        let system = ask(address, "GET", &system, None).await;
        let are_well = ["down_peers", "pending_peers"].iter().all(|of| system[of] == json!([]));
        let voters = system["peers"].as_array().map_or(0, Vec::len);
        if amiss == 0 && are_well && voters == 3 && counts(address).await.len() == stores {
            return;
        }
        assert!(began.elapsed() < PATIENCE, "{amiss} regions lack something; {system}");
    }
}

/// The times of a run, which depend on the machine's other work.
struct Times {
    /// Until the new nodes had their share of leaders.
    leaders: Duration,
    longest_write: Duration,
    /// The p99 of writes while data moved, as a multiple of the quiet p99.
    slowdown: Option<f64>,
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_grows_and_shrinks_under_load_and_no_write_fails() {
    grow_and_shrink().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "a limit of latency: ./x hunt"]
async fn a_cluster_grows_and_shrinks_with_all_writes_in_time() {
    let Times { leaders, longest_write, slowdown } = grow_and_shrink().await;
    assert!(leaders <= LEADERS_AFTER, "leaders were even after {leaders:?}");
    assert!(longest_write < PAUSE_MAX, "a write took {longest_write:?}");
    assert!(slowdown.is_none_or(|it| it <= SLOWDOWN_MAX), "p99 was {slowdown:.2?} of the quiet");
}

/// Panics if a write fails, or if the cluster does not become even, calm and whole.
async fn grow_and_shrink() -> Times {
    let regions = number("REGIONS", 24);
    let mib = number("MIB", 0);
    let mut cluster = Cluster::start(3);
    cluster.wait_until_whole().await;
    let address = cluster.addresses()[0].clone();
    // Other files may fill the disk that all of them share.
    ask(&address, "POST", "config", Some(&json!({ "low-space-ratio": 0.99 }))).await;
    let hex = |key: Vec<u8>| key.iter().map(|byte| format!("{byte:02X}")).collect::<String>();
    let border = |at: usize| hex(codec::encode_bytes(format!("{at:04}").as_bytes()));
    let keys: Vec<String> = (1..regions).map(border).collect();
    let cut = ask(&address, "POST", "regions/split", Some(&json!({ "split_keys": keys }))).await;
    assert_eq!(cut["processed-percentage"], 100, "{cut}");
    let raw = remote::connect(&address, ApiVersion::V1, 1).await.expect("it runs").raw();
    fill(&raw, regions, mib.div_ceil(regions)).await;
    even(&address, 3, regions).await;

    let load = Load::start(&cluster.addresses(), regions).await;
    let first_write = Instant::now();
    load.go_on(QUIET_WRITES).await;
    let quiet = load.tell("quiet", first_write..Instant::now());

    let began = Instant::now();
    (3..5).for_each(|_| cluster.join());
    let [leaders, data, moved] = even(&address, 5, regions).await;
    let moving = load.tell("two nodes join", began..began + moved);
    let times = moving.p99.as_secs_f64() / quiet.p99.as_secs_f64();
    println!(
        "leaders even after {leaders:.0?}, data after {data:.0?}; p99 {times:.1} times the quiet"
    );
    stay_calm(&address, Duration::from_secs(number("CALM_S", 5) as u64)).await;
    load.tell("five nodes, calm", began + moved..Instant::now());

    let began = Instant::now();
    for node in 0..5 {
        cluster.stop(node);
        cluster.start_again(node);
        whole(&address, 5).await;
    }
    load.tell("each is restarted", began..Instant::now());

    let began = Instant::now();
    let stores = ask(&address, "GET", "stores", None).await;
    let last = stores["stores"].as_array().and_then(|all| all.last()).expect("there are five");
    cluster.ctl(0, &["remove-store", &last["store"]["id"].to_string()]);
    even(&address, 4, regions).await;
    load.tell("one is taken out", began..Instant::now());
    let longest_write = load.tell("all writes", first_write..Instant::now()).longest;
    load.stop().await;
    // Without data no bytes move, and the ratio measures only the machine's other work.
    Times { leaders, longest_write, slowdown: (mib > 0).then_some(times) }
}
